package hqueue

import (
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/backoff"
	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	// Larger batches and calls are no faster, and take longer to repeat. A single larger message goes alone.
	maxBatchBytes    = 1 << 20
	maxBatchMessages = 10_000
	maxCallBytes     = 4 << 20
	// requestBytes covers the fields of a request other than its messages.
	requestBytes = 64
	// slowAfter is longer than a healthy owner takes, and leaves a job without a key time to go to another.
	slowAfter = 500 * time.Millisecond
)

// A partition sends one batch at a time, which keeps the order without pipelined requests.
type partition struct {
	number int
	// batches were cut from waiting. There are several only after a split. The first may have been sent.
	batches      []*batch
	waiting      []*Delivery
	lastSequence int64
	// isEnlisted means that it waits in a lane, is in a call, or pauses after a failure.
	isEnlisted bool
	// failure is why the last request is being repeated, or nil.
	failure      *Error
	avoidedUntil time.Time
	pauses       backoff.Backoff
}

type batch struct {
	deliveries []*Delivery
	// sequence is assigned when the batch is first sent.
	sequence    int64
	isInFlight  bool
	maybeStored bool
	// isProbing means that it was refused for its size after a try that may be stored, so that only its first message is sent.
	// A broker refuses that if it has stored the whole batch under this number. See "A batch that is too large" in sdk/protocol.md.
	isProbing bool
	// probeMaybeStored keeps the number from going to the next message, which a broker would take for a repeat of the first.
	probeMaybeStored bool
}

func (b *batch) toSend() []*Delivery {
	if b.isProbing {
		return b.deliveries[:1]
	}
	return b.deliveries
}

func newBatch(deliveries []*Delivery) *batch {
	b := &batch{deliveries: slices.Clone(deliveries)}
	for _, d := range deliveries {
		d.batch = b
	}
	return b
}

// A lane carries the requests for one owner's partitions, one call at a time, through a configured broker. It has a connection of
// its own, so that an owner that is down delays no other.
type lane struct {
	link   *link
	ready  []*partition
	isBusy bool
	// isSlow means that its call has lasted for slowAfter.
	isSlow bool
	// patience belongs to the goroutine that makes the call.
	patience patience.Patience
}

// Except for call and send, the methods of Producer in this file need its mutex.

func (p *Producer) enlist(part *partition) {
	if part.isEnlisted || len(part.batches)+len(part.waiting) == 0 {
		return
	}
	part.isEnlisted = true
	owner := p.layout.ownerOf(part.number)
	l := p.layout.lanes[owner]
	if l == nil {
		l = &lane{link: newLink(p.queue.client.brokers)}
		p.layout.lanes[owner] = l
	}
	l.ready = append(l.ready, part)
}

func (p *Producer) closeUnusedLanes() {
	for owner, l := range p.layout.lanes {
		if !l.isBusy && len(l.ready) == 0 && !slices.Contains(p.layout.owners, owner) {
			l.link.close()
			delete(p.layout.lanes, owner)
		}
	}
}

// dispatch starts a call in every idle lane that has something to send.
func (p *Producer) dispatch() {
	for _, l := range p.layout.lanes {
		if !l.isBusy && len(l.ready) > 0 {
			l.isBusy = true
			go p.call(l)
		}
	}
}

// takeRequests takes as many partitions from a lane as fit into a call.
func (p *Producer) takeRequests(l *lane) (requests []publishRequest) {
	size := 0
	for ; len(l.ready) > 0; l.ready = l.ready[1:] {
		part := l.ready[0]
		if part == p.layout.keyless {
			p.layout.keyless = nil
		}
		p.dropWithdrawn(part)
		if len(part.batches)+len(part.waiting) == 0 {
			p.proceed(part, nil)
			continue
		}
		request := part.nextRequest()
		if size += request.size; size > maxCallBytes && len(requests) > 0 {
			break
		}
		request.batch.isInFlight = true
		requests = append(requests, request)
	}
	return requests
}

// A publishRequest holds what a call needs of a batch, so that it can be encoded without the mutex.
type publishRequest struct {
	partition *partition
	batch     *batch
	messages  []wire.Fields
	size      int
}

func (part *partition) nextRequest() publishRequest {
	if len(part.batches) == 0 {
		part.cutBatch()
	}
	b := part.batches[0]
	if b.sequence == 0 {
		part.lastSequence++
		b.sequence = part.lastSequence
	}
	request := publishRequest{partition: part, batch: b, messages: make([]wire.Fields, len(b.toSend())), size: requestBytes}
	for i, d := range b.toSend() {
		request.messages[i] = d.message
		request.size += len(d.message) + 1
	}
	return request
}

func (part *partition) cutBatch() {
	count := 0
	size := 0
	for _, d := range part.waiting {
		if size += len(d.message); count == maxBatchMessages || (size > maxBatchBytes && count > 0) {
			break
		}
		count++
	}
	part.batches = []*batch{newBatch(part.waiting[:count])}
	clear(part.waiting[:count])
	part.waiting = part.waiting[count:]
}

func (p *Producer) send(l *lane, requests []publishRequest) ([]wire.Outcome, error) {
	encoded := make([]wire.Fields, len(requests))
	for i, r := range requests {
		encoded[i] = make(wire.Fields, 0, r.size).Structs(wire.PublishRequestMessages, r.messages...).
			I16(wire.PublishRequestPartitionID, r.partition.number).
			String(wire.PublishRequestProducerID, p.id).
			I64(wire.PublishRequestSequenceNumber, r.batch.sequence)
	}
	outcomes, err := p.queue.publishMany(patience.With(p.life, &l.patience), l.link, encoded)
	if err == nil {
		l.patience = patience.Patience{}
	}
	return outcomes, err
}

// call connects before it takes the batches, so that a job which is withdrawn meanwhile is certainly not stored.
func (p *Producer) call(l *lane) {
	if p.isForJobs {
		defer time.AfterFunc(slowAfter, func() { p.leaveSlow(l) }).Stop()
	}
	_, err := l.link.get(p.life)
	p.mutex.Lock()
	defer p.mutex.Unlock()
	requests := p.takeRequests(l)
	var outcomes []wire.Outcome
	if err == nil && len(requests) > 0 {
		p.mutex.Unlock()
		outcomes, err = p.send(l, requests)
		p.mutex.Lock()
	}
	if p.life.Err() != nil {
		return
	}
	l.isBusy = false
	l.isSlow = false
	for i, r := range requests {
		r.batch.isInFlight = false
		switch {
		case err != nil:
			p.handleFailure(r.partition, asError(err))
		case outcomes[i].Error != nil:
			p.handleFailure(r.partition, brokerError(outcomes[i].Error))
		case len(outcomes[i].Result.IDs) != len(r.messages):
			p.handleFailure(r.partition, badReply("publishMany"))
		default:
			p.handleSuccess(r.partition, outcomes[i].Result.IDs)
		}
	}
	p.dispatch()
}

func (p *Producer) handleSuccess(part *partition, ids []wire.ID) {
	b := part.batches[0]
	for i, d := range b.toSend() {
		p.finish(d, Receipt{Partition: part.number, ID: ID(ids[i])}, nil)
	}
	part.failure = nil
	part.pauses = backoff.Backoff{}
	later := part.batches[1:]
	if unsent := b.deliveries[len(ids):]; len(unsent) > 0 {
		later = append([]*batch{newBatch(unsent)}, later...)
	}
	p.proceed(part, later)
}

func (p *Producer) handleFailure(part *partition, err *Error) {
	b := part.batches[0]
	b.maybeStored = b.maybeStored || err.MaybeStored
	b.probeMaybeStored = b.probeMaybeStored || (b.isProbing && err.MaybeStored)
	count := len(b.deliveries)
	mayBeAboutOne := err.Code == CodeTooLarge || err.Code == CodeNoSpace || (p.isForJobs && err.Code == CodeInvalid)
	switch {
	case p.isForJobs && err.mayBeAboutPartitionCount() && !b.maybeStored && !b.deliveries[0].isRecounted:
		p.recount(part)
		p.proceed(part, part.batches)
	case mayBeAboutOne && count > 1 && !b.maybeStored:
		halves := []*batch{newBatch(b.deliveries[:count/2]), newBatch(b.deliveries[count/2:])}
		p.proceed(part, append(halves, part.batches[1:]...))
	case err.Code == CodeTooLarge && count > 1 && !b.probeMaybeStored:
		if b.isProbing {
			p.fail(b.deliveries[:1], err, true)
			b.deliveries = b.deliveries[1:]
		}
		b.isProbing = true
		p.proceed(part, part.batches)
	case p.isForJobs && err.Code == CodeNoSpace && !b.maybeStored:
		// Jobs that are no smaller cannot fit either, and a call for each would outlast their retry time.
		size := len(b.deliveries[0].message)
		p.fail(part.takeUnstored(func(d *Delivery) bool { return len(d.message) >= size }), err, false)
		p.proceed(part, part.batches)
	case !err.isTransient():
		// The queue may have been created again with fewer partitions.
		p.layout.readAt = time.Time{}
		p.fail(b.deliveries, err, b.maybeStored)
		p.proceed(part, part.batches[1:])
	case time.Now().After(b.deliveries[count-1].deadline):
		p.fail(b.deliveries, err, b.maybeStored)
		part.waiting = p.failExpired(part.waiting, err)
		p.proceed(part, part.batches[1:])
	default:
		part.failure = err
		p.layout.avoid(part.number)
		time.AfterFunc(part.pauses.Next(), func() {
			p.mutex.Lock()
			defer p.mutex.Unlock()
			p.placeAgain(part, func(d *Delivery) bool { return d.isMovable })
			p.proceed(part, part.batches)
			p.dispatch()
		})
	}
}

// proceed lines a partition up again with these batches, if it has anything to send.
func (p *Producer) proceed(part *partition, batches []*batch) {
	part.batches = slices.Clone(batches)
	part.isEnlisted = false
	if len(part.batches)+len(part.waiting) == 0 {
		part.failure = nil
	}
	p.enlist(part)
}

// abandon fails every unfinished message.
func (p *Producer) abandon(err *Error) {
	for _, part := range p.layout.partitions {
		for _, b := range part.batches {
			p.fail(b.deliveries, err, b.maybeStored || b.isInFlight)
		}
		p.fail(part.waiting, err, false)
		part.batches = nil
		part.waiting = nil
	}
	for _, l := range p.layout.lanes {
		l.ready = nil
	}
	p.fail(p.unplaced, err, false)
	p.unplaced = nil
}
