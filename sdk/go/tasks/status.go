package tasks

import (
	"context"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/patience"
)

// Status reports what has become of a job, by the JobID of its receipt or message. Any process with the produce grant can call it.
// It retries like an enqueue, and has the errors of [hqueue.Queue.JobStatus].
//
// During a recording, a job that [Registry.CancelJob] has cancelled is skipped. The state is unknown for every other id, even an empty one.
func (r *Registry) Status(ctx context.Context, jobID string) (hqueue.JobStatus, error) {
	if recording := r.currentRecording(); recording != nil {
		return recording.status(jobID), nil
	}
	client, end, err := r.beginCall()
	if err != nil {
		return hqueue.JobStatus{}, err
	}
	defer end()
	ctx = patience.With(ctx, &patience.Patience{})
	return retry(ctx, r.config.RetryFor, time.Time{}, func(ctx context.Context) (hqueue.JobStatus, error) {
		return client.Queue(r.queue).JobStatus(ctx, jobID, subscriber)
	})
}
