package tasks

import (
	"context"
	"errors"
	"maps"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/backoff"
	internal "hqueue.invalid/sdk/go/internal/worker"
)

const (
	subscriber = "tasks"
	// repeatLogAfter is how often a worker logs that it is still waiting, as it does once it has attached.
	repeatLogAfter = 30 * time.Second
)

// ErrHung ends a worker when hung jobs fill its shared slots or those of a task. Exit then, so that a supervisor restarts the process.
//
// The worker first takes jobs until those that were running at that moment have ended, and then drains. DrainTimeout cuts off a job
// only once the worker is told to stop.
var ErrHung = errors.New("a job was given up and has not returned")

// RunOptions are the settings of a worker. The first three fields are as in [hqueue.SubscribeOptions].
type RunOptions struct {
	// Concurrency is how many jobs run at a time, apart from those of tasks with their own slots.
	Concurrency int
	// Options are the subscriber's, such as "max-run-time": "4h".
	Options map[string]string
	// DrainTimeout is how long running jobs get once the worker stops. The default is 30 seconds.
	DrainTimeout time.Duration
	// EndWhenHung makes the first hung job end Run with [ErrHung], although other slots are free.
	EndWhenHung bool
}

// running is one call of Run.
type running struct {
	stop context.CancelFunc
	done chan struct{}
	// drainError is set before done is closed.
	drainError error
}

// Run declares the schedules, and runs jobs until the context ends or Close is called. Then it drains, and returns like
// [hqueue.Worker.Wait]. It waits for a broker that is unreachable, but returns a permanent error, such as an invalid option or a
// denied grant, at once. Hung jobs can end it with [ErrHung].
func (r *Registry) Run(ctx context.Context, options RunOptions) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	current := &running{stop: stop, done: make(chan struct{})}
	if !r.swapRunning(nil, current) {
		return usagef("the registry is already running")
	}
	defer close(current.done)
	defer r.swapRunning(current, nil)
	client, err := r.connect()
	if err != nil {
		return err
	}

	subscription := hqueue.SubscribeOptions{
		Start:        "earliest",
		Concurrency:  options.Concurrency,
		Options:      map[string]string{"ordering": "key"},
		DrainTimeout: options.DrainTimeout,
	}
	maps.Copy(subscription.Options, options.Options)
	attached := make(chan struct{}, 1)
	link := r.newLink(attached)
	if options.EndWhenHung {
		link.HangsToRetire = 1
	}
	var worker *hqueue.Worker
	err = r.untilAnswered(ctx, func() (err error) {
		worker, err = withQueue(ctx, r, client, func(queue *hqueue.Queue) (*hqueue.Worker, error) {
			return queue.StartWorker(context.WithValue(ctx, internal.TasksKey{Queue: queue}, link), subscriber, r.handle, subscription)
		})
		return err
	})
	if worker == nil {
		return err
	}
	r.mutex.Lock()
	r.worker = worker
	r.mutex.Unlock()
	r.logger().Info("hqueue: the worker is ready")

	// Closing the client also ends the worker.
	go func() {
		_ = worker.Wait()
		stop()
	}()
	if err = r.maintainSchedules(ctx, client.Queue(r.queue), attached); err != nil {
		stop()
	}
	current.drainError = worker.Wait()
	return errors.Join(err, current.drainError)
}

// newLink returns what the worker needs of the registry. It signals each attach on the channel, without waiting.
func (r *Registry) newLink(attached chan<- struct{}) *internal.Tasks {
	onAttach := func() {
		select {
		case attached <- struct{}{}:
		default:
		}
	}
	return &internal.Tasks{
		List:          r.currentPolicies,
		Reservations:  r.currentReservations,
		Scheduled:     r.scheduledTasks,
		OnAttach:      onAttach,
		HangsToRetire: internal.MaxConcurrency,
		HungError:     ErrHung,
		Logger:        r.config.Logger,
	}
}

// drain ends Run, if that is in progress.
func (r *Registry) drain() error {
	r.mutex.Lock()
	current := r.running
	r.mutex.Unlock()
	if current == nil {
		return nil
	}
	current.stop()
	<-current.done
	return current.drainError
}

// swapRunning reports whether it found the old value.
func (r *Registry) swapRunning(old, next *running) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.running != old {
		return false
	}
	r.running = next
	r.worker = nil
	r.startError = nil
	return true
}

// untilAnswered repeats try until it succeeds or fails permanently. It returns nil if the context ends.
func (r *Registry) untilAnswered(ctx context.Context, try func() error) error {
	var pauses backoff.Backoff
	var loggedAt time.Time
	for {
		err := try()
		if err == nil || ctx.Err() != nil {
			return nil
		}
		var failure *hqueue.Error
		// A queue that is disabled or is being created again is waited out.
		if !errors.As(err, &failure) || (!failure.Retryable && failure.Code != hqueue.CodeNotFound && failure.Code != hqueue.CodeWrongState) {
			return err
		}
		r.mutex.Lock()
		r.startError = err
		r.mutex.Unlock()
		if time.Since(loggedAt) >= repeatLogAfter {
			loggedAt = time.Now()
			r.logger().Warn("hqueue: the worker is waiting for the broker", "error", err)
		}
		if !backoff.Sleep(ctx, pauses.Next()) {
			return nil
		}
	}
}

// Health returns the condition of this process's worker. Its state is StateStopped outside [Registry.Run].
func (r *Registry) Health() hqueue.Health {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	switch {
	case r.worker != nil:
		return r.worker.Health()
	case r.running != nil:
		return hqueue.Health{State: hqueue.StateConnecting, LastError: r.startError}
	default:
		return hqueue.Health{State: hqueue.StateStopped}
	}
}
