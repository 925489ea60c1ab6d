package hqueue

import (
	"context"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// A JobState is the broker's word for what has become of a job.
type JobState string

// docs/job-rules.md describes each state.
const (
	JobScheduled JobState = "scheduled"
	JobQueued    JobState = "queued"
	JobRunning   JobState = "running"
	JobRetrying  JobState = "retrying"
	JobSucceeded JobState = "succeeded"
	JobDead      JobState = "dead"
	JobSkipped   JobState = "skipped"
	JobUnknown   JobState = "unknown"
)

// A JobStatus says what has become of a job, or of any other message. A field that does not apply is zero.
type JobStatus struct {
	State JobState
	// Reason is one word that says more about the state, such as paused or expires. Brokers may add values.
	Reason string
	// Attempts includes one that is running.
	Attempts int
	// Error is that of the last failed attempt, unless the job has succeeded since. It needs the monitor grant.
	Error string
	// Worker is the worker or the URL of the latest attempt. It needs the monitor grant.
	Worker string
	// StartedAt is when the latest attempt began.
	StartedAt time.Time
	// FinishedAt is when the job succeeded, became a dead letter or was skipped.
	FinishedAt time.Time
	// DueAt is when a scheduled job, or the next attempt, is due.
	DueAt time.Time
	// Subscriber is the one that this is about.
	Subscriber string
}

// JobStatus reports what has become of a message for a subscriber, by its [Receipt.JobID]. An empty subscriber selects the one that has
// made the least progress with the message. The produce grant is enough.
//
// It fails with CodeInvalid if the id is malformed.
func (q *Queue) JobStatus(ctx context.Context, jobID, subscriber string) (JobStatus, error) {
	if err := checkJobID(jobID); err != nil {
		return JobStatus{}, err
	}
	arguments := wire.Fields{}.String(wire.GetJobStatusArgsQueueName, q.name).
		String(wire.GetJobStatusArgsJobID, jobID).
		String(wire.GetJobStatusArgsSubscriber, subscriber)
	read, err := request(ctx, q.client.calls, repeatable, "getJobStatus", arguments, wire.DecodeJobStatus)
	if err != nil {
		return JobStatus{}, err
	}
	return jobStatusOf(read), nil
}

func jobStatusOf(read wire.JobStatus) JobStatus {
	return JobStatus{
		State:      JobState(read.State),
		Reason:     read.Reason,
		Attempts:   read.Attempts,
		Error:      read.Error,
		Worker:     read.Worker,
		StartedAt:  timeOf(read.StartedAtMs),
		FinishedAt: timeOf(read.FinishedAtMs),
		DueAt:      timeOf(read.DueAtMs),
		Subscriber: read.Subscriber,
	}
}
