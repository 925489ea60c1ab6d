package tasks

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sync"

	hqueue "hqueue.invalid/sdk/go"
)

// Larger chunks are hardly faster, and take longer to repeat. A single larger job goes alone.
const (
	maxChunkJobs  = 1000
	maxChunkBytes = 1 << 20
)

// ErrNotSent is the error of a job that [Registry.EnqueueMany] had taken when an earlier one failed.
var ErrNotSent = errors.New("not sent, because an earlier job has failed")

// A ManyError says how far [Registry.EnqueueMany] has got. Every taken job that is not in Failed is stored.
type ManyError struct {
	// Taken counts the jobs that were taken from the sequence.
	Taken int
	// Failed is in the order of the sequence.
	Failed []FailedJob
}

// A FailedJob is not known to be stored.
type FailedJob struct {
	// Index is the job's position in the sequence, from 0.
	Index       int
	Job         Job
	Err         error
	MaybeStored bool
}

func (e *ManyError) Error() string {
	return fmt.Sprintf("%d of the first %d jobs have failed: %v", len(e.Failed), e.Taken, e.Unwrap())
}

// Unwrap returns the error of the first failed job.
func (e *ManyError) Unwrap() error {
	if len(e.Failed) == 0 {
		return nil
	}
	return e.Failed[0].Err
}

// EnqueueMany stores jobs in chunks, keeps the order of each key, and returns how many are stored, including duplicates. RetryFor applies
// to each chunk. It is not atomic: after a failure it stops, and returns a [*ManyError].
//
// A job with a Name or a Transaction is stored before the next one is taken, so the sequence may cancel it, commit or block in between.
// [Registry.EnqueueAll] and [Registry.EnqueueManyIn] are faster for such jobs.
func (r *Registry) EnqueueMany(ctx context.Context, jobs iter.Seq[Job]) (int, error) {
	b := bulk{registry: r}
	return b.run(ctx, jobs)
}

// EnqueueAll is like [Registry.EnqueueMany], but jobs with a Name share their calls too.
func (r *Registry) EnqueueAll(ctx context.Context, jobs []Job) (int, error) {
	b := bulk{registry: r, isFromSlice: true}
	return b.run(ctx, slices.Values(jobs))
}

// EnqueueManyWithIDs is like [Registry.EnqueueAll], but returns the job ids in the order of the jobs. A duplicate has the id of the
// earlier job. With a [*ManyError], the ids of the jobs that are not known to be stored are empty.
//
// If any job has a Transaction, it stores nothing and fails, because such a job gets its id only after the commit.
func (r *Registry) EnqueueManyWithIDs(ctx context.Context, jobs []Job) ([]string, error) {
	for i, job := range jobs {
		if job.options.Transaction != nil {
			return nil, usagef("job %d has a Transaction, so it gets its id only after the commit: use EnqueueAll or EnqueueManyIn", i)
		}
	}
	b := bulk{registry: r, isFromSlice: true, ids: make([]string, len(jobs))}
	_, err := b.run(ctx, slices.Values(jobs))
	return b.ids, err
}

// EnqueueManyIn is like [Registry.EnqueueMany], but puts all jobs into the outbox of one transaction, with one statement for each chunk.
// The transaction must stay open until it returns. A job cannot have a Name, an IdempotencyKey or a Transaction of its own.
func (r *Registry) EnqueueManyIn(ctx context.Context, tx Transaction, jobs iter.Seq[Job]) (int, error) {
	if tx == nil {
		return 0, usagef("EnqueueManyIn needs a transaction")
	}
	b := bulk{registry: r, transaction: tx}
	return b.run(ctx, jobs)
}

func (b *bulk) run(ctx context.Context, jobs iter.Seq[Job]) (int, error) {
	b.ways = map[string]way{}
	b.slots = map[slot]bool{}
	b.takeAll(ctx, jobs)
	if len(b.failed) > 0 {
		return b.taken - len(b.failed), &ManyError{Taken: b.taken, Failed: b.failed}
	}
	return b.taken, nil
}

// A way is how a job is sent. Jobs that are sent in different ways can overtake each other.
type way struct {
	isIdempotent bool
	isNamed      bool
}

// A slot holds one pending named job.
type slot struct {
	name string
	key  string
}

// A bulk is one call of EnqueueMany.
type bulk struct {
	registry *Registry
	// transaction is that of EnqueueManyIn, or nil.
	transaction Transaction
	isFromSlice bool
	taken       int
	failed      []FailedJob
	// ids has an entry for each job of EnqueueManyWithIDs, and is otherwise nil.
	ids []string
	// chunk holds the last jobs taken, which are not sent yet.
	chunk []Job
	bytes int
	// ways has the way of each key's undelayed jobs in the chunk.
	ways map[string]way
	// slots has those of the chunk's named jobs. Each has one job, so that a repeat cannot undo a later one.
	slots map[slot]bool
}

func (b *bulk) takeAll(ctx context.Context, jobs iter.Seq[Job]) {
	// The earlier jobs are stored even if the sequence panics.
	defer b.flush(ctx)
	for job := range jobs {
		b.take(ctx, job)
		if len(b.chunk) == maxChunkJobs || ctx.Err() != nil {
			b.flush(ctx)
		}
		if len(b.failed) > 0 {
			return
		}
	}
}

func (b *bulk) take(ctx context.Context, job Job) {
	r := b.registry
	put := job.put
	size := sizeOf(put)
	// A failure reports the job as it was given, so that it can go into another transaction.
	bound := job.in(b.transaction)
	cannotWait := job.options.Transaction != nil || (put.Name != "" && !b.isFromSlice)
	goesAlone := job.registry != r || bound.err != nil || cannotWait || r.currentRecording() != nil
	isOrdered := put.Key != "" && put.Delay == 0 && put.DeliverAt.IsZero()
	how := way{isIdempotent: put.IdempotencyKey != "", isNamed: put.Name != ""}
	earlier, hasEarlier := b.ways[put.Key]
	canOvertake := (isOrdered && hasEarlier && earlier != how) || b.slots[slot{put.Name, put.Key}]
	if goesAlone || canOvertake || b.bytes+size > maxChunkBytes {
		b.flush(ctx)
	}
	switch {
	case len(b.failed) > 0:
		b.note(b.taken, job, hqueue.Receipt{}, usageError{ErrNotSent})
	case goesAlone:
		receipt, err := r.enqueue(ctx, bound)
		b.note(b.taken, job, receipt, err)
	default:
		b.chunk = append(b.chunk, job)
		b.bytes += size
		if isOrdered {
			b.ways[put.Key] = how
		}
		if how.isNamed {
			b.slots[slot{put.Name, put.Key}] = true
		}
	}
	b.taken++
}

func (b *bulk) flush(ctx context.Context) {
	if len(b.chunk) == 0 {
		return
	}
	puts := make([]hqueue.Put, len(b.chunk))
	for i, job := range b.chunk {
		puts[i] = job.put
	}
	var receipts []hqueue.Receipt
	var failures []error
	if b.transaction != nil {
		receipts = make([]hqueue.Receipt, len(puts))
		failures = slices.Repeat([]error{b.registry.putInOutbox(ctx, b.transaction, puts)}, len(puts))
	} else {
		receipts, failures = b.store(ctx, puts)
	}
	for i, job := range b.chunk {
		b.note(b.taken-len(b.chunk)+i, job, receipts[i], failures[i])
	}
	clear(b.chunk)
	b.chunk = b.chunk[:0]
	b.bytes = 0
	clear(b.ways)
	clear(b.slots)
}

// store sends the jobs with and without names at the same time, and returns a receipt or an error for each.
func (b *bulk) store(ctx context.Context, puts []hqueue.Put) ([]hqueue.Receipt, []error) {
	if len(b.slots) == 0 {
		return b.registry.store(ctx, puts)
	}
	var named []*namedJob
	var unnamed []hqueue.Put
	for _, put := range puts {
		if put.Name == "" {
			unnamed = append(unnamed, put)
		} else {
			named = append(named, &namedJob{put: put})
		}
	}
	var receipts []hqueue.Receipt
	var failures []error
	var storing sync.WaitGroup
	if len(unnamed) > 0 {
		storing.Go(func() { receipts, failures = b.registry.store(ctx, unnamed) })
	}
	b.registry.storeNamed(ctx, named...)
	storing.Wait()
	for i, put := range puts {
		if put.Name != "" {
			receipts = slices.Insert(receipts, i, named[0].receipt)
			failures = slices.Insert(failures, i, named[0].err)
			named = named[1:]
		}
	}
	return receipts, failures
}

func (b *bulk) note(index int, job Job, receipt hqueue.Receipt, err error) {
	if err != nil {
		b.failed = append(b.failed, FailedJob{Index: index, Job: job, Err: err, MaybeStored: maybeStored(err)})
	} else if b.ids != nil {
		b.ids[index] = receipt.JobID()
	}
}

func sizeOf(put hqueue.Put) int {
	size := len(put.Topic) + len(put.Key) + len(put.Value) + len(put.Cron) + len(put.TimeZone)
	for name, value := range put.Headers {
		size += len(name) + len(value)
	}
	return size
}
