package tasks

import (
	"context"
	"errors"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
	"hqueue.invalid/sdk/go/internal/patience"
)

// releaseMargin is how long before a named job is due its last repeat must be sent. Its release frees the name, so a repeat that
// arrived after that would store a second job. This is the client's default timeout.
const releaseMargin = 30 * time.Second

var putNamedMany = bridge.PutNamedMany.(func(context.Context, *hqueue.Queue, []hqueue.Put, func(int, hqueue.Receipt, error)) error)

// A namedJob can share its first try with others. If that does not store it, it continues alone.
type namedJob struct {
	put        hqueue.Put
	lastRepeat time.Time
	receipt    hqueue.Receipt
	// err is nil once the job is stored.
	err error
}

// storeNamed gives a result to the job of one enqueue, or to those of a chunk. No two of them may have the same name and key.
func (r *Registry) storeNamed(ctx context.Context, jobs ...*namedJob) {
	client, end, err := r.beginCall()
	if err != nil {
		for _, job := range jobs {
			job.err = err
		}
		return
	}
	defer end()
	for _, job := range jobs {
		job.lastRepeat = lastRepeat(job.put)
		job.err = usageError{ErrNotSent}
	}
	limited, cancel := context.WithTimeout(ctx, r.config.RetryFor)
	defer cancel()
	tryTogether := func(ctx context.Context, jobs []*namedJob) { r.tryTogether(ctx, client, jobs) }
	if len(jobs) > 1 {
		tryTogether(limited, jobs)
	} else if ctx.Err() == nil && r.canLeave(jobs[0]) {
		finish := r.namedGroups.join(limited, jobs[0], tryTogether)
		defer finish()
	}
	for _, job := range jobs {
		if job.err == nil {
			continue
		}
		r.storeAlone(limited, client, job)
		if job.err != nil {
			return
		}
		// A whole chunk can take long in this way, so each further job has its own time.
		limited = ctx
	}
}

// canLeave reports whether the job would be repeated after a silent call. Only then can it join the jobs of other callers, because a
// shared call waits for the slowest of its partitions.
func (r *Registry) canLeave(job *namedJob) bool {
	allowance := patience.Patience{LastRepeat: job.lastRepeat}
	return allowance.Limit() != 0 && r.config.RetryFor > patience.First
}

func (r *Registry) tryTogether(ctx context.Context, client *hqueue.Client, jobs []*namedJob) {
	allowance := &patience.Patience{}
	puts := make([]hqueue.Put, len(jobs))
	for i, job := range jobs {
		puts[i] = job.put
		if !r.canLeave(job) {
			allowance = nil
		}
	}
	_, err := withQueue(ctx, r, client, func(queue *hqueue.Queue) (struct{}, error) {
		return struct{}{}, putNamedMany(patience.With(ctx, allowance), queue, puts, func(i int, receipt hqueue.Receipt, err error) {
			jobs[i].receipt = receipt
			jobs[i].err = err
		})
	})
	if maybeStored(err) {
		for _, job := range jobs {
			job.err = err
		}
	}
}

func (r *Registry) storeAlone(ctx context.Context, client *hqueue.Client, job *namedJob) {
	limit := r.config.RetryFor
	isRepeat := maybeStored(job.err)
	if !isRepeat {
		job.lastRepeat = lastRepeat(job.put)
	} else if !job.lastRepeat.IsZero() {
		limit = min(limit, time.Until(job.lastRepeat))
	}
	if limit <= 0 {
		return
	}
	allowance := &patience.Patience{LastRepeat: job.lastRepeat}
	job.receipt, job.err = retry(ctx, limit, job.lastRepeat, func(ctx context.Context) (hqueue.Receipt, error) {
		return withQueue(ctx, r, client, func(queue *hqueue.Queue) (hqueue.Receipt, error) {
			return queue.Put(patience.With(ctx, allowance), job.put)
		})
	})
	var failure *hqueue.Error
	if isRepeat && errors.As(job.err, &failure) {
		// The error of retry is a copy.
		failure.MaybeStored = true
	}
}

// lastRepeat returns until when a named put that may have been stored can be sent again, or the zero time if there is no limit.
func lastRepeat(put hqueue.Put) time.Time {
	switch {
	case put.Cron != "" || put.Every != 0:
		return time.Time{}
	case put.DeliverAt.IsZero():
		return time.Now().Add(put.Delay).Add(-releaseMargin)
	default:
		return put.DeliverAt.Add(-releaseMargin)
	}
}
