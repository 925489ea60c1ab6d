package hqueue

import (
	"context"

	"hqueue.invalid/sdk/go/internal/wire"
)

// retryJob retries a job for package tasks, and reports whether the broker has applied that. It is not repeated once it may have taken
// effect, because the job could have died again meanwhile.
func retryJob(ctx context.Context, q *Queue, jobID, subscriber string) (bool, error) {
	if err := checkJobID(jobID); err != nil {
		return false, err
	}
	arguments := wire.Fields{}.String(wire.RetryJobArgsQueueName, q.name).
		String(wire.RetryJobArgsJobID, jobID).
		String(wire.RetryJobArgsSubscriber, subscriber)
	return request(ctx, q.client.cancels, atMostOnce, "retryJob", arguments, wire.DecodeApplied)
}
