package tasks

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/bridge"
)

const (
	// Every worker reads the list when it starts, so maxChecked bounds the load that a deployment puts on the brokers.
	maxChecked = 100_000
	// maxNamed keeps the report to one readable line.
	maxNamed = 20
	// restoreEvery bounds how long a schedule is missing after a truncation or a cancel. A check costs one call for each schedule.
	restoreEvery = 20 * time.Second
)

var compareSchedule = bridge.CompareSchedule.(func(context.Context, *hqueue.Queue, hqueue.Put) (string, error))

// A comparison is what a worker knows about a stored schedule.
type comparison struct {
	// handle changes with every declaration and occurrence.
	handle string
	// difference is the stored rule if that differs from the code.
	difference string
}

// A scheduler keeps the schedules in the code stored, during one call of Run.
type scheduler struct {
	registry *Registry
	queue    *hqueue.Queue
	// declared holds the tasks whose schedules it has stored at least once.
	declared map[string]bool
	compared map[string]comparison
}

// maintainSchedules declares the schedules, and restores missing ones at intervals and after each attach, since the queue may be new.
func (r *Registry) maintainSchedules(ctx context.Context, queue *hqueue.Queue, attached <-chan struct{}) error {
	s := scheduler{registry: r, queue: queue, declared: map[string]bool{}, compared: map[string]comparison{}}
	if !s.wait(ctx, attached) {
		return nil
	}
	if err := s.declareAll(ctx); err != nil {
		return err
	}
	r.reportStale(ctx, queue, r.currentHandlers())
	for s.wait(ctx, attached) {
		err := s.declareAll(ctx)
		if hqueue.CodeOf(err) == hqueue.CodeForbidden {
			return err
		}
		if err != nil {
			r.logger().Warn("hqueue: cannot declare the schedules again", "error", err)
		}
	}
	return nil
}

func (r *Registry) currentHandlers() map[string]*handler {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return maps.Clone(r.handlers)
}

func (r *Registry) scheduledTasks() []string {
	var names []string
	for name, h := range r.currentHandlers() {
		if h != nil && h.schedule != nil {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

// wait returns true when it is time to declare the schedules, and false if the worker stops.
func (s *scheduler) wait(ctx context.Context, attached <-chan struct{}) bool {
	var due <-chan time.Time
	if len(s.declared) > 0 {
		due = time.After(restoreEvery)
	}
	select {
	case <-due:
	case <-attached:
	case <-ctx.Done():
	}
	return ctx.Err() == nil
}

func (s *scheduler) declareAll(ctx context.Context) error {
	var failures []error
	for _, name := range s.registry.scheduledTasks() {
		err := s.registry.untilAnswered(ctx, func() error { return s.declare(ctx, *s.registry.handlerOf(name).schedule) })
		if errors.Is(err, hqueue.ErrClosed) {
			return nil
		}
		if err != nil {
			failures = append(failures, fmt.Errorf("the schedule of task %s: %w", name, err))
		}
	}
	return errors.Join(failures...)
}

// declare replaces a stored schedule only the first time. Later, it may be that of a newer version of the code.
func (s *scheduler) declare(ctx context.Context, schedule hqueue.Put) error {
	schedule.KeepPending = s.declared[schedule.Topic]
	receipt, err := s.queue.Put(ctx, schedule)
	if err != nil {
		return err
	}
	s.declared[schedule.Topic] = true
	if schedule.KeepPending && !receipt.Duplicate {
		s.registry.logger().Warn("hqueue: restored a missing schedule; to stop its task, use `hqueue pause --topic`", "task", schedule.Topic)
	}
	if receipt.Duplicate && receipt.Handle != s.compared[schedule.Topic].handle {
		s.compare(ctx, schedule, receipt.Handle)
	}
	return nil
}

// compare warns once about each stored rule that differs. After a failure, the next check tries again.
func (s *scheduler) compare(ctx context.Context, schedule hqueue.Put, handle string) {
	stored, err := compareSchedule(ctx, s.queue, schedule)
	if err != nil {
		s.registry.logger().Debug("hqueue: cannot compare a schedule", "task", schedule.Topic, "error", err)
		return
	}
	if stored != "" && stored != s.compared[schedule.Topic].difference {
		const text = "hqueue: the stored schedule differs from the code; if this version should apply, restart one of its workers"
		s.registry.logger().Warn(text, "task", schedule.Topic, "stored", stored)
	}
	s.compared[schedule.Topic] = comparison{handle: handle, difference: stored}
}

// reportStale deletes nothing, because a newer version of the code may be running beside this one.
func (r *Registry) reportStale(ctx context.Context, queue *hqueue.Queue, handlers map[string]*handler) {
	stale := map[string]bool{}
	checked := 0
	for stored, err := range queue.Schedules(ctx) {
		if err != nil && ctx.Err() == nil && !errors.Is(err, hqueue.ErrClosed) {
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
