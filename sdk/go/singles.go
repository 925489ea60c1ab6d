package hqueue

import (
	"context"
	"crypto/rand"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/backoff"
	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
)

// A single is a job with a delay or an idempotency key. It cannot be numbered, so it is a request of its own.
type single struct {
	index   int
	request wire.Fields
	// isMovable and isRecounted are as in a [Delivery]. The broker chooses the partition of a job that is not movable.
	isMovable   bool
	isRecounted bool
	partition   int
	maybeStored bool
	receipt     Receipt
	err         error
}

func newSingle(index int, put Put, isMovable bool) *single {
	if put.IdempotencyKey == "" {
		put.IdempotencyKey = rand.Text()
	}
	return &single{index: index, request: put.request().Flag(wire.PublishRequestOrderedByKey, true), isMovable: isMovable}
}

// storeSingles gives each job its result. It repeats the failed ones until one fails permanently or the context ends.
func (p *Producer) storeSingles(ctx context.Context, singles []*single) {
	if len(singles) == 0 {
		return
	}
	ctx = patience.With(ctx, &patience.Patience{})
	singles = slices.Clone(singles)
	var pauses backoff.Backoff
	for {
		mayRetry := p.trySingles(ctx, singles)
		singles = slices.DeleteFunc(singles, func(s *single) bool { return s.err == nil })
		if len(singles) == 0 || !mayRetry {
			return
		}
		if !backoff.Sleep(ctx, pauses.Next()) {
			for _, s := range singles {
				s.err = interruptedAfter(ctx, s.err)
			}
			return
		}
	}
}

// trySingles makes one call, and reports whether all its failures are worth another.
func (p *Producer) trySingles(ctx context.Context, singles []*single) bool {
	outcomes, err := p.sendSingles(ctx, singles)
	mayRetry := true
	for i, s := range singles {
		switch {
		case err != nil:
			s.err = err
		case outcomes[i].Error != nil:
			s.err = brokerError(outcomes[i].Error)
		default:
			s.receipt, s.err = receiptOf("publishMany", outcomes[i].Result)
		}
		if s.err != nil && !p.noteFailure(s) {
			mayRetry = false
		}
	}
	return mayRetry
}

func (p *Producer) sendSingles(ctx context.Context, singles []*single) ([]wire.Outcome, error) {
	chosen := 0
	if slices.ContainsFunc(singles, (*single).mayMove) {
		var err error
		if chosen, err = p.choosePartition(ctx); err != nil {
			return nil, err
		}
	}
	requests := make([]wire.Fields, len(singles))
	for i, s := range singles {
		if s.mayMove() {
			s.partition = chosen
		}
		requests[i] = s.request
		if s.isMovable {
			requests[i] = s.request.I16(wire.PublishRequestPartitionID, s.partition)
		}
	}
	return p.queue.publishMany(ctx, p.queue.client.puts, requests)
}

func (s *single) mayMove() bool {
	return s.isMovable && !s.maybeStored
}

// noteFailure reports whether the job is worth another try.
func (p *Producer) noteFailure(s *single) bool {
	failure := asError(s.err)
	s.maybeStored = s.maybeStored || failure.MaybeStored
	failure.MaybeStored = s.maybeStored
	s.err = failure
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if s.mayMove() && failure.mayBeAboutPartitionCount() && !s.isRecounted {
		s.isRecounted = true
		p.layout.readAt = time.Time{}
		return true
	}
	if s.isMovable && failure.isTransient() {
		p.layout.avoid(s.partition)
	}
	return failure.isTransient()
}

func (p *Producer) choosePartition(ctx context.Context) (int, error) {
	p.mutex.Lock()
	isFresh := p.layout.isFresh()
	p.mutex.Unlock()
	if !isFresh {
		p.queue.client.puts.prepare()
		if err := p.readLayout(ctx); err != nil {
			return 0, err
		}
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	return p.layout.anyPartition(), nil
}
