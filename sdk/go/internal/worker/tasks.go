package worker

// TasksKey is the context key with which package tasks marks its worker, so that a new subscriber gets the defaults for tasks.
// The value is the worker's own *hqueue.Queue, because handlers inherit the context and may start other workers with it.
type TasksKey struct{}
