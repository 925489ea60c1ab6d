package tasks

import (
	"context"
	"errors"
	"slices"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/backoff"
	"hqueue.invalid/sdk/go/internal/bridge"
)

var storeJobs = bridge.StoreJobs.(func(context.Context, *hqueue.Queue, []hqueue.Put) ([]hqueue.Receipt, []error))

func (r *Registry) enqueue(ctx context.Context, job Job) (hqueue.Receipt, error) {
	switch recording := r.currentRecording(); {
	case job.registry != r:
		return hqueue.Receipt{}, usagef("the job was not made by a task of this registry")
	case job.err != nil:
		return hqueue.Receipt{}, job.err
	case recording != nil:
		return recording.addJob(job)
	case job.options.Transaction != nil:
		return hqueue.Receipt{}, r.putInOutbox(ctx, job.options.Transaction, []hqueue.Put{job.put})
	case job.put.Name != "":
		named := &namedJob{put: job.put}
		r.storeNamed(ctx, named)
		return named.receipt, named.err
	default:
		receipts, failures := r.store(ctx, []hqueue.Put{job.put})
		return receipts[0], failures[0]
	}
}

// store returns a receipt or an error for each job. It creates the queue if that is missing.
func (r *Registry) store(ctx context.Context, puts []hqueue.Put) ([]hqueue.Receipt, []error) {
	client, end, err := r.beginCall()
	if err != nil {
		return make([]hqueue.Receipt, len(puts)), slices.Repeat([]error{err}, len(puts))
	}
	defer end()
	ctx, cancel := context.WithTimeout(ctx, r.config.RetryFor)
	defer cancel()
	if err := r.declareOnce(ctx, client); err != nil {
		return make([]hqueue.Receipt, len(puts)), slices.Repeat([]error{err}, len(puts))
	}
	queue := client.Queue(r.queue)
	receipts, failures := storeJobs(ctx, queue, puts)
	// A job can share a lookup that began before the queue was created, so one repeat is not always enough.
	for range 2 {
		var indexes []int
		var refused []hqueue.Put
		for i, failure := range failures {
			if isQueueMissing(failure) {
				indexes = append(indexes, i)
				refused = append(refused, puts[i])
			}
		}
		if len(refused) == 0 {
			break
		}
		if err := r.declareQueue(ctx, client); err != nil {
			for _, i := range indexes {
				failures[i] = err
			}
			break
		}
		newReceipts, newFailures := storeJobs(ctx, queue, refused)
		for n, i := range indexes {
			receipts[i] = newReceipts[n]
			failures[i] = newFailures[n]
		}
	}
	return receipts, failures
}

// retry repeats try after transient errors for up to limit. Once a try may have taken effect, it also ends at lastRepeat, unless that is zero.
func retry[T any](ctx context.Context, limit time.Duration, lastRepeat time.Time, try func(context.Context) (T, error)) (T, error) {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	isUncertain := false
	var pauses backoff.Backoff
	for {
		result, err := try(ctx)
		var failure *hqueue.Error
		if !errors.As(err, &failure) {
			return result, err
		}
		if failure.MaybeStored && !isUncertain && !lastRepeat.IsZero() {
			ctx, cancel = context.WithDeadline(ctx, lastRepeat)
			defer cancel()
		}
		isUncertain = isUncertain || failure.MaybeStored
		if !isTransient(failure) || !backoff.Sleep(ctx, pauses.Next()) {
			last := *failure
			last.MaybeStored = isUncertain
			return result, &last
		}
	}
}

// isTransient leaves out a full queue and an internal error, which the caller should hear of at once.
func isTransient(err *hqueue.Error) bool {
	return err.Retryable && err.Code != hqueue.CodeNoSpace && err.Code != hqueue.CodeFailed
}

func maybeStored(err error) bool {
	var failure *hqueue.Error
	return errors.As(err, &failure) && failure.MaybeStored
}
