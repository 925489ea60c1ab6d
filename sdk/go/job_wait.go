package hqueue

import (
	"context"
	"math"
	"time"

	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	// maxPoll is below the broker's limit of 20 s, because a frozen broker or a dead connection is noticed only after it.
	maxPoll = 5 * time.Second
	forever = time.Duration(math.MaxInt64)
)

// awaitJob returns a job's status for package tasks once the job has ended. It retries until the context ends.
func awaitJob(ctx context.Context, q *Queue, jobID, subscriber string) (JobStatus, error) {
	if err := checkJobID(jobID); err != nil {
		return JobStatus{}, err
	}
	for {
		patient := patience.With(ctx, &patience.Patience{})
		read, err := retry(ctx, forever, repeatable, func() (wire.JobStatus, error) { return pollJob(patient, q, jobID, subscriber) })
		if err != nil {
			failure := asError(err)
			failure.MaybeStored = false
			return JobStatus{}, failure
		}
		switch status := jobStatusOf(read); status.State {
		case JobScheduled, JobQueued, JobRunning, JobRetrying:
		default:
			return status, nil
		}
	}
}

func pollJob(ctx context.Context, q *Queue, jobID, subscriber string) (wire.JobStatus, error) {
	wait := maxPoll
	if deadline, isSet := ctx.Deadline(); isSet {
		wait = min(wait, time.Until(deadline))
	}
	arguments := wire.Fields{}.String(wire.AwaitJobArgsQueueName, q.name).
		String(wire.AwaitJobArgsJobID, jobID).
		String(wire.AwaitJobArgsSubscriber, subscriber).
		I32(wire.AwaitJobArgsWaitMs, int(max(1, millisecondsOf(wait))))
	return invoke(ctx, q.client.waits, "awaitJob", arguments, wire.DecodeJobStatus)
}
