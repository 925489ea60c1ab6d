package hqueue

import (
	"context"
	"hash/fnv"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/backoff"
	"hqueue.invalid/sdk/go/internal/patience"
)

const (
	// trustLayoutFor is how long sdk/protocol.md lets a producer use a partition count.
	trustLayoutFor = time.Second
	// readLayoutWithin bounds how long messages wait for a new count. It is long enough to leave a frozen broker.
	readLayoutWithin = 3 * time.Second
	// avoidFor is how long messages without a key stay away after a failure. Each new try can cost them 2 s.
	avoidFor = 5 * time.Second
)

// A layout is what a producer knows about its queue's partitions.
type layout struct {
	// owners has an address for each partition. It is used only to group requests, and is never dialed.
	owners []string
	readAt time.Time
	// failure is why the last read has failed, if that is worth a retry.
	failure *Error
	// keyless is where the messages without a key gather until its next batch is cut, or nil.
	keyless *partition
	// partitions holds those that have been used. They outlast a smaller count, so that no sequence number is used twice.
	partitions map[int]*partition
	lanes      map[string]*lane
	// avoidedOwners says until when each is avoided.
	avoidedOwners map[string]time.Time
}

func (l *layout) isFresh() bool {
	return time.Since(l.readAt) < trustLayoutFor
}

func (l *layout) partition(number int) *partition {
	if l.partitions[number] == nil {
		l.partitions[number] = &partition{number: number}
	}
	return l.partitions[number]
}

func (l *layout) ownerOf(number int) string {
	if number >= len(l.owners) {
		return ""
	}
	return l.owners[number]
}

// startPlacing needs the mutex.
func (p *Producer) startPlacing() {
	if !p.isPlacing && len(p.unplaced) > 0 {
		p.isPlacing = true
		go p.place()
	}
}

// place moves the unplaced messages to their partitions, until none is left.
func (p *Producer) place() {
	ctx := patience.With(p.life, &patience.Patience{})
	var pauses backoff.Backoff
	for {
		p.mutex.Lock()
		p.unplaced = p.withoutWithdrawn(p.unplaced)
		if p.layout.isFresh() {
			p.placeAll()
		}
		p.isPlacing = len(p.unplaced) > 0
		goesOn := p.isPlacing
		if goesOn {
			for _, l := range p.layout.lanes {
				l.link.prepare()
			}
		}
		p.mutex.Unlock()
		if !goesOn {
			return
		}
		if err := p.readLayout(ctx); err != nil && p.failUnplaced(err) {
			backoff.Sleep(ctx, pauses.Next())
		}
	}
}

// failUnplaced fails the messages that cannot wait for another read of the layout, and reports whether any are left.
func (p *Producer) failUnplaced(err *Error) bool {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if err.isTransient() {
		p.unplaced = p.failExpired(p.unplaced, err)
	} else {
		p.fail(p.unplaced, err, false)
		p.unplaced = nil
	}
	return len(p.unplaced) > 0
}

// readLayout keeps a known layout while no broker answers.
func (p *Producer) readLayout(ctx context.Context) *Error {
	p.mutex.Lock()
	isKnown := p.layout.owners != nil
	p.mutex.Unlock()
	if isKnown {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, readLayoutWithin)
		defer cancel()
	}
	owners, err := p.queue.owners(ctx, lookupLink{p.queue.client.calls})
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.layout.failure = nil
	if err == nil {
		p.layout.owners = owners
		p.layout.keyless = nil
		p.closeUnusedLanes()
	} else if failure := asError(err); !isKnown || !failure.isTransient() {
		failure.MaybeStored = false
		if failure.isTransient() {
			p.layout.failure = failure
		}
		return failure
	}
	p.layout.readAt = time.Now()
	return nil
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
	for _, d := range p.unplaced {
		part := p.layout.partitionFor(d)
		d.partition = part
		part.waiting = append(part.waiting, d)
		p.enlist(part)
	}
	p.unplaced = nil
	p.dispatch()
}

func (l *layout) partitionFor(d *Delivery) *partition {
	if d.key != "" && !d.isMovable {
		return l.partition(partitionOf(d.key, len(l.owners)))
	}
	if l.keyless == nil {
		l.keyless = l.partition(l.anyPartition())
	}
	return l.keyless
}

func partitionOf(key string, partitions int) int {
	hash := fnv.New64a()
	hash.Write([]byte(key))
	return int(hash.Sum64() % uint64(partitions))
}

// avoid keeps messages without a key away from a partition for a while, and from its owner if there are others.
func (l *layout) avoid(number int) {
	until := time.Now().Add(avoidFor)
	l.partition(number).avoidedUntil = until
	maps.DeleteFunc(l.avoidedOwners, func(_ string, end time.Time) bool { return time.Now().After(end) })
	l.avoidedOwners[l.ownerOf(number)] = until
	l.keyless = nil
}

// anyPartition chooses a partition for messages without a key. A slow owner is the second choice, and one that has failed the third.
func (l *layout) anyPartition() int {
	now := time.Now()
	first := rand.N(len(l.owners))
	fallback := first
	slow := -1
	for i := range l.owners {
		number := (first + i) % len(l.owners)
		owner := l.owners[number]
		if part := l.partitions[number]; owner == "" || (part != nil && now.Before(part.avoidedUntil)) {
			continue
		}
		switch via := l.lanes[owner]; {
		case now.Before(l.avoidedOwners[owner]):
			fallback = number
		case via != nil && via.isSlow:
			slow = number
		default:
			return number
		}
	}
	if slow >= 0 {
		return slow
	}
	return fallback
}
