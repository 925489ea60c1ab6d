package hqueue

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/bridge"
	"hqueue.invalid/sdk/go/internal/wire"
)

func init() {
	bridge.StoreJobs = storeJobs
	bridge.PutNamedMany = putNamedMany
	bridge.CancelJob = cancelJob
	bridge.RetryJob = retryJob
	bridge.AwaitJob = awaitJob
	bridge.CountJobs = countJobs
	bridge.ListJobs = listJobs
	bridge.SetPaused = setPaused
	bridge.CompareSchedule = compareSchedule
	bridge.DeclareJobQueue = declareJobQueue
}

// storeJobs stores valid puts without names for package tasks, and returns a receipt or an error for each. It retries until the context
// ends. The puts must fit into one call. Those of one key keep their order, unless only some have a delay or an idempotency key.
func storeJobs(ctx context.Context, q *Queue, puts []Put) ([]Receipt, []error) {
	receipts := make([]Receipt, len(puts))
	p, err := q.jobProducer()
	if ctx.Err() != nil {
		err = interrupted(ctx)
	}
	failures := slices.Repeat([]error{err}, len(puts))
	if err != nil {
		return receipts, failures
	}
	var deliveries []*Delivery
	var indexes []int
	var singles []*single
	for i, put := range puts {
		isMovable := put.Key == ""
		if isMovable {
			put.Key = bridge.NoKeyPrefix + rand.Text()
		}
		if put.isDelayed() || put.IdempotencyKey != "" {
			singles = append(singles, newSingle(i, put, isMovable))
			continue
		}
		message := wire.EncodeMessage(put.Topic, put.Value, put.Headers, put.Key)
		deliveries = append(deliveries, &Delivery{done: make(chan struct{}), key: put.Key, message: message, isMovable: isMovable})
		indexes = append(indexes, i)
	}
	p.submit(deliveries)
	p.storeSingles(ctx, singles)
	for _, s := range singles {
		receipts[s.index] = s.receipt
		failures[s.index] = s.err
	}
	for n, d := range deliveries {
		receipts[indexes[n]], failures[indexes[n]] = p.waitOrWithdraw(ctx, d)
	}
	return receipts, failures
}

// jobProducer returns the producer that the client's enqueues to this queue share.
func (q *Queue) jobProducer() (*Producer, error) {
	c := q.client
	c.mutex.Lock()
	defer c.mutex.Unlock()
	if c.jobProducers == nil {
		return nil, errorf("%w", ErrClosed)
	}
	p := c.jobProducers[q.name]
	if p == nil {
		p = q.newProducer(ProducerOptions{RetryFor: maxRetryFor})
		p.isForJobs = true
		c.jobProducers[q.name] = p
	}
	return p, nil
}

// submit ignores the size of the buffer, because each job's caller waits for it.
func (p *Producer) submit(deliveries []*Delivery) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	for _, d := range deliveries {
		p.admit(d)
	}
	if p.life.Err() != nil {
		p.abandon(errorf("%w", ErrClosed))
	}
	p.startPlacing()
}

func (p *Producer) waitOrWithdraw(ctx context.Context, d *Delivery) (Receipt, error) {
	if await(ctx, d.done) {
		return d.receipt.withJob(), d.err
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if await(ctx, d.done) {
		return d.receipt.withJob(), d.err
	}
	d.isWithdrawn = true
	failure := interrupted(ctx)
	if d.partition != nil && d.partition.failure != nil {
		failure = interruptedAfter(ctx, d.partition.failure)
	} else if p.layout.failure != nil {
		failure = interruptedAfter(ctx, p.layout.failure)
	}
	failure.MaybeStored = d.batch != nil && (d.batch.isInFlight || d.batch.maybeStored)
	return Receipt{}, failure
}

// leaveSlow takes back the jobs without a key that wait for a lane's next call.
func (p *Producer) leaveSlow(l *lane) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	l.isSlow = l.isBusy
	if len(slices.Compact(slices.Clone(p.layout.owners))) == 1 {
		// There is no other owner to go to.
		return
	}
	p.layout.keyless = nil
	for number, part := range p.layout.partitions {
		if p.layout.lanes[p.layout.ownerOf(number)] == l {
			p.placeAgain(part, func(d *Delivery) bool { return d.isMovable && d.batch == nil })
		}
	}
}

// The remaining methods need the producer's mutex.

// errWithdrawn reaches no caller.
var errWithdrawn = errors.New("withdrawn")

func (p *Producer) withoutWithdrawn(deliveries []*Delivery) []*Delivery {
	if !p.isForJobs {
		return deliveries
	}
	return slices.DeleteFunc(deliveries, func(d *Delivery) bool {
		if d.isWithdrawn {
			p.finish(d, Receipt{}, errWithdrawn)
		}
		return d.isWithdrawn
	})
}

// dropWithdrawn leaves a batch that may be stored as it is while any caller waits for it, because a repeat must not differ.
func (p *Producer) dropWithdrawn(part *partition) {
	part.batches = slices.DeleteFunc(part.batches, func(b *batch) bool {
		if !b.maybeStored || !slices.ContainsFunc(b.deliveries, func(d *Delivery) bool { return !d.isWithdrawn }) {
			b.deliveries = p.withoutWithdrawn(b.deliveries)
		}
		return len(b.deliveries) == 0
	})
	part.waiting = p.withoutWithdrawn(part.waiting)
}

// takeUnstored takes the chosen jobs back from a partition, unless they may be stored. None of them may be in a call.
func (part *partition) takeUnstored(isChosen func(*Delivery) bool) []*Delivery {
	var taken []*Delivery
	take := func(d *Delivery) bool {
		if !isChosen(d) {
			return false
		}
		d.batch = nil
		taken = append(taken, d)
		return true
	}
	part.batches = slices.DeleteFunc(part.batches, func(b *batch) bool {
		if !b.maybeStored {
			b.deliveries = slices.DeleteFunc(b.deliveries, take)
		}
		return len(b.deliveries) == 0
	})
	part.waiting = slices.DeleteFunc(part.waiting, take)
	return taken
}

func (p *Producer) placeAgain(part *partition, isChosen func(*Delivery) bool) {
	p.unplaced = append(part.takeUnstored(isChosen), p.unplaced...)
	p.startPlacing()
}

// recount places a partition's jobs by a new count, because the queue may have been created again with fewer partitions.
func (p *Producer) recount(part *partition) {
	p.layout.readAt = time.Time{}
	p.placeAgain(part, func(d *Delivery) bool {
		d.isRecounted = true
		return true
	})
}
