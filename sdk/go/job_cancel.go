package hqueue

import (
	"context"

	"hqueue.invalid/sdk/go/internal/wire"
)

// cancelJob cancels a job for package tasks, and reports whether the broker has applied that.
func cancelJob(ctx context.Context, q *Queue, jobID, subscriber string) (bool, error) {
	if err := checkJobID(jobID); err != nil {
		return false, err
	}
	arguments := wire.Fields{}.String(wire.CancelJobArgsQueueName, q.name).
		String(wire.CancelJobArgsJobID, jobID).
		String(wire.CancelJobArgsSubscriber, subscriber)
	return request(ctx, q.client.cancels, repeatable, "cancelJob", arguments, wire.DecodeApplied)
}
