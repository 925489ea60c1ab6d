package hqueue

import "hqueue.invalid/sdk/go/internal/wire"

// taskList returns the tasks to name in an attach.
func (a *attachment) taskList() []wire.Task {
	if a.tasks == nil || a.ownTask != nil {
		return a.ownTask
	}
	return a.tasks.List()
}

// scheduledTasks must be called after taskList, so that an attach never names a task without its schedule.
func (a *attachment) scheduledTasks() []string {
	if a.tasks == nil {
		return nil
	}
	return a.tasks.Scheduled()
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
