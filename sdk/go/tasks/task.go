package tasks

import (
	"context"
	"fmt"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/worker"
)

// A Task is a kind of job whose argument has the type A, which encoding/json must write as an object. Use struct{} for none.
//
// An enqueue refuses a string that is not UTF-8, and a struct whose content is all in unexported fields. Other unexported fields are
// left out.
//
// In a worker, a missing field gets its zero value, and a field that A lacks fails the job. A number in an any arrives as a float64, and
// an integer that this would round fails the job. So does a large float that another program has written without a decimal point, because
// it looks like such an integer. [Config.LossyArguments] turns off the checks for values that JSON changes.
type Task[A any] struct {
	registry *Registry
	name     string
	options  TaskOptions
}

// TaskOptions are the defaults of a task's jobs. They apply in the process that enqueues.
type TaskOptions struct {
	// Unique is the default of [JobOptions.Unique]. Such a task cannot have a schedule in its [HandleOptions].
	Unique bool
}

// Define adds a task to a registry. A program that only enqueues it needs no handler. Define panics if the name is invalid or taken.
func Define[A any](registry *Registry, name string) *Task[A] {
	return DefineWith[A](registry, name, TaskOptions{})
}

// DefineWith is like [Define], with options.
func DefineWith[A any](registry *Registry, name string, options TaskOptions) *Task[A] {
	if err := (hqueue.Put{Topic: name}).Validate(); err != nil {
		panic(fmt.Sprintf("tasks: invalid task name %q: %v", name, err))
	}
	registry.mutex.Lock()
	defer registry.mutex.Unlock()
	if _, isTaken := registry.handlers[name]; isTaken {
		panic(fmt.Sprintf("tasks: there is already a task named %q", name))
	}
	registry.handlers[name] = nil
	return &Task[A]{registry: registry, name: name, options: options}
}

// Name returns the task's name, which is the topic of its jobs.
func (t *Task[A]) Name() string {
	return t.name
}

// HandleOptions say how a worker runs a task. A field that is zero has no effect.
type HandleOptions struct {
	// Attempts is how often a job may fail or time out, even during an outage. It replaces the subscriber's max-attempts.
	Attempts int
	// Cron with TimeZone, or Every, makes [Registry.Run] declare a schedule that runs the task with the zero argument.
	// They are as in [hqueue.Put].
	Cron     string
	TimeZone string
	Every    time.Duration
	// SkipMissed skips an occurrence of a schedule if a later one is waiting.
	SkipMissed bool
	// RetryMin, RetryMax and Timeout replace the subscriber's retry-min, retry-max and max-run-time. Each is from 1 ms to 365 days.
	RetryMin time.Duration
	RetryMax time.Duration
	Timeout  time.Duration
	// Expires skips a job that has been due for longer than this when it would start. It has the same range.
	Expires time.Duration
	// Slots gives the task 1 to 10,000 slots of its own in each worker, in addition to [RunOptions.Concurrency]. Its jobs run only in these
	// slots, and no other job does.
	Slots int
}

// Handle sets the function that runs the task's jobs. Its context and result are those of a [hqueue.Handler].
// It panics if the task has a handler, or the options are invalid.
//
// A worker gets only the jobs of tasks that have a handler. Call Handle before [Registry.Run]: a later call makes the worker reconnect,
// which can repeat a job that finishes at that moment.
func (t *Task[A]) Handle(run func(ctx context.Context, argument A) error, options HandleOptions) {
	if run == nil {
		panic(fmt.Sprintf("tasks: task %q needs a function", t.name))
	}
	policy, err := policyOf(t.name, options)
	if err != nil {
		panic(fmt.Sprintf("tasks: invalid options of task %q: %v", t.name, err))
	}
	h := &handler{run: func(ctx context.Context, value []byte) error {
		argument, err := decode[A](value, t.registry.config.LossyArguments)
		if err != nil {
			return fmt.Errorf("the arguments do not fit task %s: %w", t.name, err)
		}
		return run(ctx, argument)
	}}
	if options.Cron != "" || options.TimeZone != "" || options.Every != 0 {
		if t.options.Unique {
			panic(fmt.Sprintf("tasks: task %q cannot be unique and have a schedule: set Unique in the JobOptions of its other jobs instead", t.name))
		}
		h.schedule = &hqueue.Put{
			Topic:    t.name,
			Value:    []byte("{}"),
			Name:     t.name,
			Key:      t.name,
			Cron:     options.Cron,
			TimeZone: options.TimeZone,
			Every:    options.Every,
		}
		if err := h.schedule.Validate(); err != nil {
			panic(fmt.Sprintf("tasks: invalid schedule of task %q: %v", t.name, err))
		}
	}
	t.registry.mutex.Lock()
	defer t.registry.mutex.Unlock()
	if t.registry.handlers[t.name] != nil {
		panic(fmt.Sprintf("tasks: task %q already has a handler", t.name))
	}
	t.registry.handlers[t.name] = h
	if options.Slots == 0 {
		t.registry.policies = append(t.registry.policies, policy)
	} else {
		t.registry.reservations = append(t.registry.reservations, worker.Reservation{Task: policy, Slots: options.Slots})
	}
}

// JobOptions say when and in which order a job runs. The fields are as in [hqueue.Put].
type JobOptions struct {
	// Key makes jobs run one at a time, in order, unless the subscriber has a higher concurrency-per-key. The default is Name.
	// A job with neither runs in parallel with the rest of its task.
	Key         string
	Headers     map[string]string
	Delay       time.Duration
	DeliverAt   time.Time
	Name        string
	KeepPending bool
	Cron        string
	TimeZone    string
	Every       time.Duration
	// IdempotencyKey makes a repeat within the queue's deduplication window store nothing. It excludes Name.
	IdempotencyKey string `json:",omitzero"`
	// Unique, as new(true), skips the job if an equal one has started after it was stored, and has succeeded. Jobs are equal if both are
	// unique, and have the same task, key, argument and headers, apart from tracing headers. They never run at the same time.
	// It excludes Name and a schedule. The default is [TaskOptions.Unique], which new(false) overrides.
	Unique *bool `json:",omitzero"`
	// Transaction puts the job into the outbox, so that it is stored only if the transaction commits. The receipt is then empty.
	// It excludes Name and IdempotencyKey. Options that have one cannot be written as JSON.
	Transaction Transaction `json:",omitzero"`
}

// Enqueue stores a job to run now, and returns when it is durable. It retries while no broker answers, and never stores the job twice.
// If it gives up, its [*hqueue.Error] says whether the job may have been stored.
func (t *Task[A]) Enqueue(ctx context.Context, argument A) (hqueue.Receipt, error) {
	return t.EnqueueWith(ctx, argument, JobOptions{})
}

// EnqueueWith is like [Task.Enqueue], with options.
func (t *Task[A]) EnqueueWith(ctx context.Context, argument A, options JobOptions) (hqueue.Receipt, error) {
	return t.registry.enqueue(ctx, t.Job(argument, options))
}

// Call runs the task's handler for a unit test, without a broker or the hook Around. The argument goes through JSON, as for a worker.
func (t *Task[A]) Call(ctx context.Context, argument A) error {
	h := t.registry.handlerOf(t.name)
	if h == nil {
		return usagef("task %s has no handler", t.name)
	}
	job := t.Job(argument, JobOptions{})
	if job.err != nil {
		return job.err
	}
	return h.run(ctx, job.put.Value)
}
