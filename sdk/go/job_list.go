package hqueue

import (
	"context"
	"errors"
	"strings"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// pageJobs is from sdk/protocol.md.
const pageJobs = 100

// A ListedJob is one job of a list. Its Key and Arguments are empty without the consume grant.
type ListedJob struct {
	JobID string
	Task  string
	Key   string
	// Arguments is for display. The broker cuts it to 256 bytes, so it may not be valid JSON.
	Arguments string
	// QueuedAt is when the job entered its partition. It is zero for a scheduled job.
	QueuedAt time.Time
	Status   JobStatus
}

// listJobs returns a page of jobs for package tasks, and the cursor of the next, which is empty after the last. An empty task or key
// selects all.
func listJobs(ctx context.Context, q *Queue, subscriber string, state JobState, task, key, cursor string) ([]ListedJob, string, error) {
	selector := wire.Fields{}.OptionalString(wire.JobSelectorTopic, task).OptionalString(wire.JobSelectorKey, key)
	arguments := wire.Fields{}.String(wire.ListJobsByStateArgsQueueName, q.name).
		String(wire.ListJobsByStateArgsSubscriber, subscriber).
		String(wire.ListJobsByStateArgsState, string(state)).
		Struct(wire.ListJobsByStateArgsSelector, selector).
		String(wire.ListJobsByStateArgsCursor, cursor).
		I32(wire.ListJobsByStateArgsLimit, pageJobs)
	page, err := request(ctx, q.client.searches, repeatable, "listJobsByState", arguments, wire.DecodeJobPage)
	if err != nil {
		return nil, "", err
	}
	if len(page.Warnings) > 0 {
		return nil, "", &Error{Code: CodeOffline, Retryable: true, cause: errors.New(strings.Join(page.Warnings, "; "))}
	}
	jobs := make([]ListedJob, len(page.Jobs))
	for i, job := range page.Jobs {
		jobs[i] = ListedJob{
			JobID:     job.Status.JobID,
			Task:      job.Task,
			Key:       job.Key,
			Arguments: job.Arguments,
			QueuedAt:  timeOf(job.QueuedAtMs),
			Status:    jobStatusOf(job.Status),
		}
	}
	return jobs, page.Cursor, nil
}
