package worker

import (
	"log/slog"

	"hqueue.invalid/sdk/go/internal/wire"
)

// TasksKey is the context key under which package tasks passes a [*Tasks] to its worker.
type TasksKey struct {
	// Queue is the worker's own *hqueue.Queue, because handlers inherit the context and may start other workers with it.
	Queue any
}

// A Reservation is a task with its own slots.
type Reservation struct {
	Task  wire.Task
	Slots int
}

// Tasks links a worker to package tasks. The worker calls the functions without its mutex.
type Tasks struct {
	// List returns the tasks that have a handler and share the worker's slots. It only grows.
	List func() []wire.Task
	// Reservations returns the tasks that have their own slots. It only grows.
	Reservations func() []Reservation
	// Scheduled returns the tasks for which the code declares a schedule.
	Scheduled func() []string
	// OnAttach is called after each successful attach.
	OnAttach func()
	// HangsToRetire is the argument of [Machine.RetireAfterHangs].
	HangsToRetire int
	// HungError is the result of a worker that has retired.
	HungError error
	// Logger gets the final failures. If it is nil, the client's logger does.
	Logger *slog.Logger
}
