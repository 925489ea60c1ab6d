package tasks

import (
	"cmp"
	"context"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
)

var cancelJob = bridge.CancelJob.(func(context.Context, *hqueue.Queue, string, string) (bool, error))

// CancelJob cancels an unfinished job, by the JobID of its receipt or message. If the job is running, its context ends.
// True means that the job is skipped with the reason cancelled, and does not start again. A repeated call is true too. False means that
// the job has finished in another way, or is unknown.
//
// It retries like an enqueue. It needs the operate grant, or else produce for a scheduled job and consume for one that is due.
// It fails with CodeInvalid if the id is empty or malformed, and with CodeWrongState for the next run of a schedule.
func (r *Registry) CancelJob(ctx context.Context, jobID string) (bool, error) {
	if recording := r.currentRecording(); recording != nil {
		return recording.addJobCancel(jobID)
	}
	return r.request(ctx, func(ctx context.Context, queue *hqueue.Queue) (bool, error) {
		return cancelJob(ctx, queue, jobID, subscriber)
	})
}

// Cancel cancels the delayed job or the schedule with this name and key, and reports whether one was pending. An empty key means the name.
// It retries like an enqueue. After a lost reply, the result is false if the first try had cancelled the job.
//
// To cancel a job by its id, use [Registry.CancelJob].
func (r *Registry) Cancel(ctx context.Context, name, key string) (bool, error) {
	if err := (hqueue.Put{Topic: "cancel", Name: name, Every: time.Second}).Validate(); err != nil {
		return false, usagef("the name to cancel must have 1 to 255 bytes of UTF-8")
	}
	if recording := r.currentRecording(); recording != nil {
		return recording.addCancel(RecordedCancel{Name: name, Key: key}), nil
	}
	wasPending, err := r.request(ctx, func(ctx context.Context, queue *hqueue.Queue) (bool, error) {
		return queue.Cancel(ctx, name, cmp.Or(key, name))
	})
	if hqueue.CodeOf(err) == hqueue.CodeNotFound {
		return false, nil
	}
	return wasPending, err
}
