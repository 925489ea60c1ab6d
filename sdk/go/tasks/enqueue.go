package tasks

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/backoff"
)

// releaseMargin is how long before a named job is due its last repeat must be sent. Its release frees the name, so a repeat that
// arrived after that would store a second job. This is the client's default timeout.
const releaseMargin = 30 * time.Second

// inventedKeyPrefix tells a broker that a job has no key. One before 0.1.4 runs such jobs in parallel only because their keys differ.
const inventedKeyPrefix = "hq-any-"

func (r *Registry) put(ctx context.Context, put hqueue.Put) (hqueue.Receipt, error) {
	client, end, err := r.beginCall()
	if err != nil {
		return hqueue.Receipt{}, err
	}
	defer end()
	if put.Name == "" {
		put.IdempotencyKey = inventedKeyPrefix + rand.Text()
	}
	put.Key = cmp.Or(put.Key, put.Name, put.IdempotencyKey)
	return retry(ctx, r.config.RetryFor, lastRepeat(put), func(ctx context.Context) (hqueue.Receipt, error) {
		return withQueue(ctx, r, client, func(queue *hqueue.Queue) (hqueue.Receipt, error) { return queue.Put(ctx, put) })
	})
}

// lastRepeat returns until when a put that may have been stored can be sent again, or the zero time if there is no limit.
func lastRepeat(put hqueue.Put) time.Time {
	switch {
	case put.Name == "" || put.Cron != "" || put.Every != 0:
		return time.Time{}
	case put.DeliverAt.IsZero():
		return time.Now().Add(put.Delay).Add(-releaseMargin)
	default:
		return put.DeliverAt.Add(-releaseMargin)
	}
}

// Cancel cancels the delayed job or the schedule with this name and key, and reports whether one was pending. An empty key means the name.
// It retries like an enqueue. After a lost reply, the result is false if the first try had cancelled the job.
func (r *Registry) Cancel(ctx context.Context, name, key string) (bool, error) {
	if err := (hqueue.Put{Topic: "cancel", Name: name, Every: time.Second}).Validate(); err != nil {
		return false, usagef("the name to cancel must have 1 to 255 bytes of UTF-8")
	}
	if recording := r.currentRecording(); recording != nil {
		return recording.addCancel(RecordedCancel{Name: name, Key: key}), nil
	}
	client, end, err := r.beginCall()
	if err != nil {
		return false, err
	}
	defer end()
	wasPending, err := retry(ctx, r.config.RetryFor, time.Time{}, func(ctx context.Context) (bool, error) {
		return client.Queue(r.queue).Cancel(ctx, name, cmp.Or(key, name))
	})
	if hqueue.CodeOf(err) == hqueue.CodeNotFound {
		return false, nil
	}
	return wasPending, err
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
