package hqueue

import (
	"fmt"

	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

// taskList returns the tasks to name in an attach.
func (a *attachment) taskList() []wire.Task {
	if a.tasks == nil || a.ownTask != nil {
		return a.ownTask
	}
	return a.tasks.List()
}

// An attemptLimit enforces a task's attempts with rejections, for brokers up to 0.1.3. Zero enforces nothing.
type attemptLimit int

func (w *Worker) attemptLimit(job *worker.Job, message *Message) attemptLimit {
	if w.tasks == nil || job.HasPolicy() {
		return 0
	}
	return attemptLimit(w.tasks.Attempts(message.Topic))
}

// check rejects a job whose last attempt could not do so, because it timed out or its worker died.
func (limit attemptLimit) check(message *Message) error {
	if limit == 0 || message.Attempt <= int(limit) {
		return nil
	}
	return &RejectError{Err: fmt.Errorf("task %s is out of attempts: its limit is %d", message.Topic, limit)}
}

// logFinal logs an error, because error trackers and alerts ignore warnings.
func (w *Worker) logFinal(message *Message, err error, trace string) {
	logger := w.logger()
	if w.tasks != nil && w.tasks.Logger != nil {
		logger = w.tasks.Logger.With("queue", w.queue.name)
	}
	logger = logger.With("task", message.Topic, "partition", message.Partition, "id", message.ID.String(), "attempt", message.Attempt)
	if trace != "" {
		logger = logger.With("trace", trace)
	}
	logger.Error("hqueue: a task failed on its last attempt", "error", err, "job_id", message.JobID())
}
