package tasks

import (
	"context"

	hqueue "hqueue.invalid/sdk/go"
)

// Status reports what has become of a job, by the JobID of its receipt or message. Any process with the produce grant can call it.
// It retries like an enqueue, and has the errors of [hqueue.Queue.JobStatus].
//
// During a recording, a job that [Registry.CancelJob] has cancelled is skipped. The state is unknown for every other id, even an empty one.
func (r *Registry) Status(ctx context.Context, jobID string) (hqueue.JobStatus, error) {
	if recording := r.currentRecording(); recording != nil {
		return recording.status(jobID), nil
	}
	return r.request(ctx, func(ctx context.Context, queue *hqueue.Queue) (hqueue.JobStatus, error) {
		return queue.JobStatus(ctx, jobID, subscriber)
	})
}
