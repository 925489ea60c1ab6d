package tasks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	hqueue "hqueue.invalid/sdk/go"
)

const (
	// Every worker reads the list when it starts, so maxChecked bounds the load that a deployment puts on the brokers.
	maxChecked = 100_000
	// maxNamed keeps the report to one readable line.
	maxNamed = 20
)

func (r *Registry) updateSchedules(ctx context.Context, queue *hqueue.Queue) error {
	r.mutex.Lock()
	handlers := maps.Clone(r.handlers)
	r.mutex.Unlock()
	if err := r.declare(ctx, queue, handlers); err != nil {
		return err
	}
	r.reportStale(ctx, queue, handlers)
	return nil
}

func (r *Registry) declare(ctx context.Context, queue *hqueue.Queue, handlers map[string]*handler) error {
	for _, name := range slices.Sorted(maps.Keys(handlers)) {
		if handlers[name] == nil || handlers[name].schedule == nil {
			continue
		}
		err := r.untilAnswered(ctx, func() error {
			_, err := queue.Put(ctx, *handlers[name].schedule)
			return err
		})
		switch {
		case hqueue.CodeOf(err) == hqueue.CodeForbidden:
			r.logger().Warn("hqueue: the worker runs without declaring its schedules, because that needs the grant produce:" + r.queue)
			return nil
		case errors.Is(err, hqueue.ErrClosed):
			return nil
		case err != nil:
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
