package tasks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/backoff"
)

const (
	// Every worker reads the list when it starts, so maxChecked bounds the load that a deployment puts on the brokers.
	maxChecked = 100_000
	// maxNamed keeps the report to one readable line.
	maxNamed = 20
	// checkEvery is well below the shortest interval of a schedule. A check calls no broker.
	checkEvery = 250 * time.Millisecond
)

// maintainSchedules declares the schedules, and again after each lost connection, since the queue may have been created anew.
func (r *Registry) maintainSchedules(ctx context.Context, queue *hqueue.Queue, worker *hqueue.Worker) error {
	r.mutex.Lock()
	handlers := maps.Clone(r.handlers)
	r.mutex.Unlock()
	err := r.declare(ctx, queue, handlers, false)
	isForbidden := hqueue.CodeOf(err) == hqueue.CodeForbidden
	if isForbidden {
		r.logger().Warn("hqueue: the worker runs without declaring its schedules, because that needs the grant produce:" + r.queue)
	} else if err != nil {
		return err
	}
	r.reportStale(ctx, queue, handlers)

	disconnects := 0
	for !isForbidden && backoff.Sleep(ctx, checkEvery) {
		health := worker.Health()
		if health.State != hqueue.StateActive || health.Disconnects == disconnects {
			continue
		}
		disconnects = health.Disconnects
		// A stored schedule is kept, because it may be that of a newer version of the code.
		if err := r.declare(ctx, queue, handlers, true); err != nil {
			r.logger().Warn("hqueue: cannot declare the schedules again", "error", err)
		}
	}
	return nil
}

func (r *Registry) declare(ctx context.Context, queue *hqueue.Queue, handlers map[string]*handler, keepsPending bool) error {
	for _, name := range slices.Sorted(maps.Keys(handlers)) {
		if handlers[name] == nil || handlers[name].schedule == nil {
			continue
		}
		schedule := *handlers[name].schedule
		schedule.KeepPending = keepsPending
		err := r.untilAnswered(ctx, func() error {
			_, err := queue.Put(ctx, schedule)
			return err
		})
		if errors.Is(err, hqueue.ErrClosed) {
			return nil
		} else if err != nil {
			return fmt.Errorf("the schedule of task %s: %w", name, err)
		}
	}
	return nil
}

// reportStale deletes nothing, because a newer version of the code may be running beside this one.
func (r *Registry) reportStale(ctx context.Context, queue *hqueue.Queue, handlers map[string]*handler) {
	stale := map[string]bool{}
	checked := 0
	for stored, err := range queue.Schedules(ctx) {
		if err != nil && ctx.Err() == nil && !errors.Is(err, hqueue.ErrBrokerTooOld) && !errors.Is(err, hqueue.ErrClosed) {
			r.logger().Warn("hqueue: cannot list the schedules", "error", err)
		}
		if checked++; err != nil || checked > maxChecked {
			break
		}
		h, isDefined := handlers[stored.Topic]
		// A schedule with another name or key was made at run time, for example for one customer.
		wasDeclared := stored.Name == stored.Topic && stored.Key == stored.Topic
		if !isDefined || (wasDeclared && h != nil && h.schedule == nil) {
			stale[stored.Topic] = true
		}
	}
	if names := slices.Sorted(maps.Keys(stale)); len(names) > 0 {
		text := fmt.Sprintf("hqueue: the queue has schedules that this code does not have; see `hqueue delayed list %s --schedules`", r.queue)
		r.logger().Warn(text, "tasks", names[:min(len(names), maxNamed)], "count", len(names))
	}
}
