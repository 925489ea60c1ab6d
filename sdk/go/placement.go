package hqueue

import (
	"context"
	"hash/fnv"
	"math/rand/v2"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/backoff"
)

const (
	// trustLayoutFor is how long docs/protocol.md lets a producer use a partition count.
	trustLayoutFor = time.Second
	// readLayoutWithin bounds how long messages wait for a new count. It is long enough to leave a frozen broker.
	readLayoutWithin = 3 * time.Second
)

// A layout is what a producer knows about its queue's partitions.
type layout struct {
	// owners has an address for each partition. It is used only to group requests, and is never dialed.
	owners []string
	readAt time.Time
	// partitions holds those that have been used. They outlast a smaller count, so that no sequence number is used twice.
	partitions map[int]*partition
	lanes      map[string]*lane
}

// place moves the unplaced messages to their partitions, until none is left.
func (p *Producer) place() {
	var pauses backoff.Backoff
	for {
		p.mutex.Lock()
		isKnown := p.layout.owners != nil
		if time.Since(p.layout.readAt) < trustLayoutFor {
			p.placeAll()
		}
		p.isPlacing = len(p.unplaced) > 0
		goesOn := p.isPlacing
		p.mutex.Unlock()
		if !goesOn {
			return
		}
		if !p.readLayout(isKnown) {
			backoff.Sleep(p.life, pauses.Next())
		}
	}
}

// readLayout returns false if it is to be tried again after a pause.
func (p *Producer) readLayout(isKnown bool) bool {
	ctx := p.life
	if isKnown {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, readLayoutWithin)
		defer cancel()
	}
	owners, err := p.queue.owners(ctx, p.queue.client.calls)
	p.mutex.Lock()
	defer p.mutex.Unlock()
	switch {
	case err == nil:
		p.layout.owners = owners
		p.closeUnusedLanes()
	case !asError(err).isTransient():
		p.fail(p.unplaced, asError(err), false)
		p.unplaced = nil
		return true
	case !isKnown:
		p.unplaced = p.failExpired(p.unplaced, asError(err))
		return false
	}
	p.layout.readAt = time.Now()
	return true
}

// failExpired fails the unsent messages whose time is up, and returns the others.
func (p *Producer) failExpired(deliveries []*Delivery, err *Error) []*Delivery {
	now := time.Now()
	count := 0
	for count < len(deliveries) && now.After(deliveries[count].deadline) {
		count++
	}
	p.fail(deliveries[:count], err, false)
	return slices.Delete(deliveries, 0, count)
}

func (p *Producer) placeAll() {
	keyless := p.layout.anyPartition()
	for _, d := range p.unplaced {
		number := keyless
		if d.key != "" {
			number = partitionOf(d.key, len(p.layout.owners))
		}
		part := p.layout.partitions[number]
		if part == nil {
			part = &partition{number: number}
			p.layout.partitions[number] = part
		}
		part.waiting = append(part.waiting, d)
		p.enlist(part)
	}
	p.unplaced = nil
	p.dispatch()
}

func partitionOf(key string, partitions int) int {
	hash := fnv.New64a()
	hash.Write([]byte(key))
	return int(hash.Sum64() % uint64(partitions))
}

// anyPartition chooses a partition for the messages without a key that are placed together. It prefers one that is not failing.
func (l *layout) anyPartition() int {
	first := rand.N(len(l.owners))
	for i := range l.owners {
		number := (first + i) % len(l.owners)
		if part := l.partitions[number]; l.owners[number] != "" && (part == nil || !part.isFailing) {
			return number
		}
	}
	return first
}
