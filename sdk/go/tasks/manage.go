package tasks

import (
	"context"
	"iter"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
)

var (
	countJobs = bridge.CountJobs.(func(context.Context, *hqueue.Queue, string, string) (hqueue.JobCounts, error))
	listJobs  = bridge.ListJobs.(func(context.Context, *hqueue.Queue, string, hqueue.JobState, string, string, string) ([]hqueue.ListedJob, string, error))
	retryJob  = bridge.RetryJob.(func(context.Context, *hqueue.Queue, string, string) (bool, error))
	setPaused = bridge.SetPaused.(func(context.Context, *hqueue.Queue, string, string, bool) error)
	awaitJob  = bridge.AwaitJob.(func(context.Context, *hqueue.Queue, string, string) (hqueue.JobStatus, error))
)

// Counts counts the jobs of one task, or of all if the task is empty. It retries like an enqueue, also while a partition is offline.
// During a recording, the counts are zero.
func (r *Registry) Counts(ctx context.Context, task string) (counts hqueue.JobCounts, err error) {
	if r.currentRecording() != nil {
		if task == "" {
			counts.Scheduled = new(int64)
		}
		return counts, nil
	}
	return r.request(ctx, func(ctx context.Context, queue *hqueue.Queue) (hqueue.JobCounts, error) {
		return countJobs(ctx, queue, subscriber, task)
	})
}

// A JobFilter selects the jobs that match every field that is not empty.
type JobFilter struct {
	Task string
	Key  string
}

// Jobs lists the jobs in one state, and reads each page when the loop reaches it. Dead, succeeded and skipped jobs come newest first, and
// the others oldest first. An error ends the sequence, such as CodeOffline if a page stays incomplete for RetryFor.
// During a recording, the sequence is empty.
func (r *Registry) Jobs(ctx context.Context, state hqueue.JobState, filter JobFilter) iter.Seq2[hqueue.ListedJob, error] {
	return func(yield func(hqueue.ListedJob, error) bool) {
		for cursor := ""; r.currentRecording() == nil; {
			var next string
			page, err := r.request(ctx, func(ctx context.Context, queue *hqueue.Queue) (page []hqueue.ListedJob, err error) {
				page, next, err = listJobs(ctx, queue, subscriber, state, filter.Task, filter.Key, cursor)
				return page, err
			})
			if err != nil {
				yield(hqueue.ListedJob{}, err)
				return
			}
			for _, job := range page {
				if !yield(job, nil) {
					return
				}
			}
			if next == "" {
				return
			}
			cursor = next
		}
	}
}

// RetryJob gives a dead job new attempts, or runs a scheduled or retrying one now. It also returns true for a queued or running job, which
// stays as it is. It needs the operate grant. During a recording, it returns false.
//
// Once a try may have taken effect, it fails with MaybeStored and makes no other, because the job could have died again meanwhile.
func (r *Registry) RetryJob(ctx context.Context, jobID string) (bool, error) {
	if r.currentRecording() != nil {
		return false, nil
	}
	client, end, err := r.beginCall()
	if err != nil {
		return false, err
	}
	defer end()
	lastRepeat := time.Now()
	return retry(ctx, r.config.RetryFor, lastRepeat, func(ctx context.Context) (bool, error) {
		return retryJob(ctx, client.Queue(r.queue), jobID, subscriber)
	})
}

// Pause stops all workers from starting the jobs of one task, or of all if the task is empty. Running jobs finish, and enqueues go on.
// It retries like an enqueue, and needs the operate grant. During a recording, it does nothing.
func (r *Registry) Pause(ctx context.Context, task string) error {
	return r.setPaused(ctx, task, true)
}

// Unpause undoes [Registry.Pause] with the same argument. So a task that was paused by its name stays paused if the argument is empty.
func (r *Registry) Unpause(ctx context.Context, task string) error {
	return r.setPaused(ctx, task, false)
}

func (r *Registry) setPaused(ctx context.Context, task string, isPaused bool) error {
	if r.currentRecording() != nil {
		return nil
	}
	_, err := r.request(ctx, func(ctx context.Context, queue *hqueue.Queue) (struct{}, error) {
		return struct{}{}, setPaused(ctx, queue, subscriber, task, isPaused)
	})
	return err
}

// Wait is like [Registry.Status], but returns only when the job is succeeded, dead, skipped or unknown. It retries while no broker answers.
// If the context ends first, the error wraps the context's. Closing the client ends it with [hqueue.ErrClosed].
// During a recording, it returns at once.
func (r *Registry) Wait(ctx context.Context, jobID string) (hqueue.JobStatus, error) {
	if recording := r.currentRecording(); recording != nil {
		return recording.status(jobID), nil
	}
	// Close would wait for a call that beginCall has counted, and this one may never end.
	queue, err := r.Queue()
	if err != nil {
		return hqueue.JobStatus{}, err
	}
	return awaitJob(ctx, queue, jobID, subscriber)
}
