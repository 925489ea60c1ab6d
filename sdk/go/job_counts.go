package hqueue

import (
	"context"

	"hqueue.invalid/sdk/go/internal/wire"
)

// JobCounts says how many jobs are in each state.
type JobCounts struct {
	// Scheduled counts delayed jobs, without schedules. It is nil for a single task, because they are not counted by task.
	Scheduled *int64
	Queued    int64
	Running   int64
	Retrying  int64
	Dead      int64
	// Paused means that all tasks are paused, or the one that was asked for.
	Paused bool
}

// countJobs counts the jobs of a task for package tasks, or all jobs if the task is empty.
func countJobs(ctx context.Context, q *Queue, subscriber, task string) (JobCounts, error) {
	arguments := wire.Fields{}.String(wire.CountJobsArgsQueueName, q.name).
		String(wire.CountJobsArgsSubscriber, subscriber).
		String(wire.CountJobsArgsTask, task)
	counts, err := request(ctx, q.client.searches, repeatable, "countJobs", arguments, wire.DecodeJobCounts)
	return JobCounts(counts), err
}
