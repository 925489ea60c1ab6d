package main

import (
	"cmp"
	"context"
	"errors"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/tasks"
)

var errWaitTimedOut = errors.New("the wait has timed out")

func (s *service) wait(ctx context.Context, jobID string, timeout time.Duration) ([]any, error) {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	status, err := s.registry.Wait(ctx, jobID)
	if errors.Is(err, context.DeadlineExceeded) {
		return nil, errWaitTimedOut
	}
	return statusWords(status, err)
}

func (s *service) counts(ctx context.Context, task string) ([]any, error) {
	counts, err := s.registry.Counts(ctx, task)
	var scheduled any = "-"
	if counts.Scheduled != nil {
		scheduled = *counts.Scheduled
	}
	return []any{scheduled, counts.Queued, counts.Running, counts.Retrying, counts.Dead, counts.Paused}, err
}

func (s *service) listJobs(ctx context.Context, state string, options map[string]string) ([]any, error) {
	count := 0
	for job, err := range s.registry.Jobs(ctx, hqueue.JobState(state), tasks.JobFilter{Task: options["task"], Key: options["key"]}) {
		if err != nil {
			return nil, err
		}
		say("job", job.JobID, job.Task, cmp.Or(job.Key, "-"), job.Status.State)
		count++
	}
	return []any{count}, nil
}
