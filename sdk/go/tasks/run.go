package tasks

import (
	"context"
	"errors"
	"maps"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/backoff"
)

const (
	subscriber = "tasks"
	// repeatLogAfter is how often a worker logs that it is still waiting, as it does once it has attached.
	repeatLogAfter = 30 * time.Second
)

// RunOptions are the settings of a worker. The fields are as in [hqueue.SubscribeOptions].
type RunOptions struct {
	Concurrency  int
	Options      map[string]string
	DrainTimeout time.Duration
}

// Run declares the schedules and runs jobs until the context ends. Then it drains, and returns like [hqueue.Worker.Wait].
// It waits for a broker that is unreachable, but returns a permanent error, such as an invalid option or a denied grant, at once.
func (r *Registry) Run(ctx context.Context, options RunOptions) error {
	client, err := r.connect()
	if err != nil {
		return err
	}
	if !r.setRunning(true) {
		return errors.New("the registry is already running")
	}
	defer r.setRunning(false)
	ctx, stop := context.WithCancel(ctx)
	defer stop()

	subscription := hqueue.SubscribeOptions{
		Start:        "earliest",
		Concurrency:  options.Concurrency,
		Options:      map[string]string{"ordering": "key"},
		DrainTimeout: options.DrainTimeout,
	}
	maps.Copy(subscription.Options, options.Options)
	var worker *hqueue.Worker
	err = r.untilAnswered(ctx, func() (err error) {
		worker, err = withQueue(ctx, r, client, func(queue *hqueue.Queue) (*hqueue.Worker, error) {
			return queue.StartWorker(ctx, subscriber, r.handle, subscription)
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

	if err = r.updateSchedules(ctx, client.Queue(r.queue)); err != nil {
		stop()
	}
	return errors.Join(err, worker.Wait())
}

// setRunning reports whether that was a change.
func (r *Registry) setRunning(isRunning bool) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.isRunning == isRunning {
		return false
	}
	r.isRunning = isRunning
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
	case r.isRunning:
		return hqueue.Health{State: hqueue.StateConnecting, LastError: r.startError}
	default:
		return hqueue.Health{State: hqueue.StateStopped}
	}
}
