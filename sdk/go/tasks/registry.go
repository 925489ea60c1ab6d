// Package tasks runs typed background jobs on HQueue. A task is a name and an argument type, and a job is one stored call of it.
// docs/job-rules.md has the rules, which are the same in every SDK, so that one language can enqueue for another.
package tasks

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

var declareJobQueue = bridge.DeclareJobQueue.(func(context.Context, *hqueue.Client, string, hqueue.QueueOptions, time.Duration) error)

const (
	defaultRetryFor = 30 * time.Second
	// maxRetryFor keeps every try well within the default deduplication window of two minutes.
	maxRetryFor = time.Minute
	// The retries of a delayed job need the default window, and a broker allows no more than a day.
	minDedupWindow = 2 * time.Minute
	maxDedupWindow = 24 * time.Hour
)

// A Config holds the settings of a [Registry].
type Config struct {
	// Client is the client to use. By default the registry creates one from the environment on first use.
	Client *hqueue.Client
	// Queue holds the settings of the queue, which is created if it is missing. Its TTL never deletes an unfinished job.
	Queue hqueue.QueueOptions
	// RetryFor is how long a call other than Wait may take while no broker answers. The default is 30 seconds, and the range 1 to 60.
	RetryFor time.Duration
	// Around wraps every task, for tracing and clean-up. It must call run, and should return its error.
	Around func(ctx context.Context, message *hqueue.Message, run func(context.Context) error) error
	// Logger gets the worker's warnings and errors, and those of a client that the registry creates. The default is [slog.Default].
	Logger *slog.Logger
	// LossyArguments lets encoding/json change an argument instead of failing the enqueue or the job. It then rounds a large integer
	// in an untyped field, replaces invalid Unicode, and writes a struct without exported fields as an empty object.
	LossyArguments bool
	// DedupWindow is how long an idempotency key is remembered, from 2 minutes, the default, to 24 hours. It also applies to an
	// existing queue, unless it is shorter or an operator has set one.
	DedupWindow time.Duration
}

// A Registry defines, enqueues and runs the tasks of one queue. It is safe for concurrent use.
type Registry struct {
	queue  string
	config Config

	// closing makes a second Close wait for the first.
	closing     sync.Mutex
	namedGroups namedGroups
	isDeclared  atomic.Bool

	mutex  sync.Mutex
	client *hqueue.Client
	// calls counts the enqueues and cancels in progress. Close replaces it, so that later ones cannot hold it up.
	calls *sync.WaitGroup
	// handlers has an entry for each defined task, which is nil until the task has a handler.
	handlers map[string]*handler
	// Each handler has an entry in reservations if it has its own slots, and otherwise in policies. Both are only appended to, so a copy
	// of either slice can be read without the mutex.
	policies     []wire.Task
	reservations []worker.Reservation
	recording    *Recording
	// running is set during all of Run, and worker once that has attached.
	running *running
	worker  *hqueue.Worker
	// startError says why Run is still waiting.
	startError error
}

// New returns a registry for a queue. It needs no broker, so it can initialize a package variable. It panics if RetryFor or
// DedupWindow is out of range.
func New(queue string, config Config) *Registry {
	if config.RetryFor == 0 {
		config.RetryFor = defaultRetryFor
	}
	if config.RetryFor < time.Second || config.RetryFor > maxRetryFor {
		panic("tasks: RetryFor must be 1 to 60 seconds")
	}
	if config.DedupWindow != 0 && (config.DedupWindow < minDedupWindow || config.DedupWindow > maxDedupWindow) {
		panic("tasks: DedupWindow must be 2 minutes to 24 hours")
	}
	return &Registry{queue: queue, config: config, client: config.Client, calls: &sync.WaitGroup{}, handlers: map[string]*handler{}}
}

// Queue returns the queue of the jobs, for example to explain a receipt. It fails only if the environment's settings are invalid.
func (r *Registry) Queue() (*hqueue.Queue, error) {
	client, err := r.connect()
	if err != nil {
		return nil, err
	}
	return client.Queue(r.queue), nil
}

// Close drains the worker, waits for the enqueues and cancels in progress, and closes the client if the registry has created it.
// It fails if the drain times out. The registry stays usable: a later call connects again.
func (r *Registry) Close() error {
	r.closing.Lock()
	defer r.closing.Unlock()
	// Running tasks can still enqueue while the worker drains.
	err := r.drain()

	r.mutex.Lock()
	client := r.client
	calls := r.calls
	r.client = r.config.Client
	r.calls = &sync.WaitGroup{}
	r.mutex.Unlock()
	calls.Wait()
	if client == r.config.Client {
		return err
	}
	return errors.Join(err, client.Close())
}

// beginCall returns a client that Close leaves open until end is called.
func (r *Registry) beginCall() (client *hqueue.Client, end func(), err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if client, err = r.connectLocked(); err != nil {
		return nil, nil, err
	}
	r.calls.Add(1)
	return client, r.calls.Done, nil
}

// request makes a call that is safe to repeat, and retries it for RetryFor.
func (r *Registry) request[T any](ctx context.Context, call func(context.Context, *hqueue.Queue) (T, error)) (result T, err error) {
	client, end, err := r.beginCall()
	if err != nil {
		return result, err
	}
	defer end()
	ctx = patience.With(ctx, &patience.Patience{})
	return retry(ctx, r.config.RetryFor, time.Time{}, func(ctx context.Context) (T, error) {
		return call(ctx, client.Queue(r.queue))
	})
}

func (r *Registry) connect() (*hqueue.Client, error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.connectLocked()
}

func (r *Registry) connectLocked() (*hqueue.Client, error) {
	if r.client != nil {
		return r.client, nil
	}
	client, err := hqueue.NewClient(hqueue.Config{Logger: r.config.Logger})
	r.client = client
	return client, err
}

func (r *Registry) logger() *slog.Logger {
	logger := r.config.Logger
	if logger == nil {
		logger = slog.Default()
	}
	return logger.With("queue", r.queue)
}

// withQueue declares the queue before the first call, and again if a call finds it missing.
func withQueue[T any](ctx context.Context, r *Registry, client *hqueue.Client, call func(*hqueue.Queue) (T, error)) (T, error) {
	if err := r.declareOnce(ctx, client); err != nil {
		var none T
		return none, err
	}
	result, err := call(client.Queue(r.queue))
	if !isQueueMissing(err) {
		return result, err
	}
	if err := r.declareQueue(ctx, client); err != nil {
		return result, err
	}
	return call(client.Queue(r.queue))
}

func isQueueMissing(err error) bool {
	return err != nil && hqueue.CodeOf(err) == hqueue.CodeNotFound && !maybeStored(err)
}

// declareOnce declares the queue before its first use.
func (r *Registry) declareOnce(ctx context.Context, client *hqueue.Client) error {
	if r.isDeclared.Load() {
		return nil
	}
	_, err := retry(ctx, r.config.RetryFor, time.Time{}, func(ctx context.Context) (struct{}, error) {
		return struct{}{}, r.declareQueue(ctx, client)
	})
	return err
}

// declareQueue stores no job, so its error never has MaybeStored.
func (r *Registry) declareQueue(ctx context.Context, client *hqueue.Client) error {
	err := declareJobQueue(ctx, client, r.queue, r.config.Queue, r.config.DedupWindow)
	if err == nil {
		r.isDeclared.Store(true)
	}
	var failure *hqueue.Error
	if !errors.As(err, &failure) {
		return err
	}
	certain := *failure
	certain.MaybeStored = false
	return &certain
}
