package hqueue

import (
	"context"
	"errors"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"time"

	"hqueue.invalid/sdk/go/internal/worker"
)

// maxLoggedJobs keeps a line of the log to about 2 KiB.
const maxLoggedJobs = 100

// A Worker handles the messages of one subscriber.
type Worker struct {
	queue      *Queue
	subscriber string
	handler    Handler
	// tasks is nil unless package tasks has started the worker.
	tasks *worker.Tasks
	// wanted ends when the worker is told to stop, which starts the drain timeout. Only a hung job starts the drain before that.
	wanted context.Context
	stop   context.CancelFunc
	// running ends when the drain starts, and life when it is over. Handlers' contexts derive from life.
	running    context.Context
	startDrain context.CancelFunc
	life       context.Context
	endLife    context.CancelFunc
	// writers counts the goroutines that write to streams, so that the drain can wait for the last frames.
	writers sync.WaitGroup
	changed chan struct{}
	done    chan struct{}

	// The mutex serializes the machines' events. Code that has changed anything releases it with unlock, which acts on the change.
	mutex sync.Mutex
	// attachments starts with the main one.
	attachments []*attachment
	isRetiring  bool
	isDraining  bool
	health      health
	// result is final once done is closed.
	result error
	// unreported holds the jobs whose results the drain could not report. Only its goroutine uses them.
	unreported []worker.JobID
}

func newWorker(ctx context.Context, q *Queue, subscriber string, handler Handler) *Worker {
	tasks, _ := ctx.Value(worker.TasksKey{Queue: q}).(*worker.Tasks)
	w := &Worker{
		queue:      q,
		subscriber: subscriber,
		handler:    handler,
		tasks:      tasks,
		changed:    make(chan struct{}, 1),
		done:       make(chan struct{}),
		health:     health{refusing: map[string]bool{}, quietUntil: map[failureKind]time.Time{}},
	}
	w.wanted, w.stop = context.WithCancel(ctx)
	w.running, w.startDrain = context.WithCancel(w.wanted)
	w.life, w.endLife = context.WithCancel(context.WithValue(context.WithoutCancel(ctx), stoppingKey{}, w.running.Done()))
	return w
}

// Wait returns when the worker has drained: its handlers have returned, and the brokers have stored its progress or are out of reach.
//
// If handlers outlast the DrainTimeout, their contexts end, and Wait returns an error that wraps [context.DeadlineExceeded] without
// waiting for them. Their messages are delivered again.
//
// If the broker is down, a drain waits for it until 5 seconds after the last job, within the DrainTimeout, to report the results.
func (w *Worker) Wait() error {
	<-w.done
	return w.result
}

func (w *Worker) logger() *slog.Logger {
	return w.queue.client.reporter.logger().With("queue", w.queue.name, "subscriber", w.subscriber)
}

// unlockAll carries out the actions of every attachment's machine, and releases the mutex.
func (w *Worker) unlockAll() {
	defer w.mutex.Unlock()
	for _, a := range w.attachments {
		a.act()
	}
}

// retire tells every attachment that a job has hung in one of them. It needs the mutex.
func (w *Worker) retire() {
	w.isRetiring = true
	for _, a := range w.attachments {
		a.machine.Retire()
	}
	go func() {
		w.logger().Warn("hqueue: a job hangs, so the worker will end when its other jobs have finished")
	}()
}

// isDrainDue needs the mutex.
func (w *Worker) isDrainDue() bool {
	return !slices.ContainsFunc(w.attachments, func(a *attachment) bool { return !a.machine.IsDrainDue() })
}

func (w *Worker) drainWhenStopped(timeout time.Duration) {
	<-w.running.Done()
	w.mutex.Lock()
	w.isDraining = true
	for _, a := range w.attachments {
		a.machine.Drain(time.Now())
	}
	w.unlockAll()

	w.awaitHealthyJobs()
	deadline := time.After(timeout)
	for isLate := false; !w.finishDrain(isLate); {
		select {
		case <-w.changed:
		case <-deadline:
			isLate = true
		}
	}
	w.warnOfUnreported()
	w.writers.Wait()
	w.queue.client.locked(func() { delete(w.queue.client.workers, w) })
	close(w.done)
}

func (w *Worker) warnOfUnreported() {
	total := len(w.unreported)
	if total == 0 {
		return
	}
	var ids []string
	for _, job := range w.unreported[:min(total, maxLoggedJobs)] {
		ids = append(ids, storedJobID(job.Partition, ID(job.ID)))
	}
	w.logger().Warn("hqueue: could not report finished jobs to a broker, so they may run again", "total", total, "job_ids", strings.Join(ids, " "))
}

// awaitHealthyJobs lets a drain that a hung job has started take as long as the other jobs need, unless the worker is told to stop.
func (w *Worker) awaitHealthyJobs() {
	defer w.stop()
	for w.hasUnfinished() {
		select {
		case <-w.changed:
		case <-w.wanted.Done():
			return
		}
	}
}

func (w *Worker) hasUnfinished() bool {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return slices.ContainsFunc(w.attachments, func(a *attachment) bool { return a.machine.Unfinished() > 0 })
}

// finishDrain ends the worker if it has drained or its time is up, and reports whether it did.
func (w *Worker) finishDrain(isLate bool) bool {
	w.mutex.Lock()
	active := 0
	isBusy := false
	for _, a := range w.attachments {
		active += a.machine.Unfinished()
		isBusy = isBusy || active+len(a.streams) > 0 || a.machine.OwesResults(time.Now())
	}
	if isBusy && !isLate {
		w.mutex.Unlock()
		return false
	}
	defer w.unlockAll()
	if active > 0 && w.result == nil {
		w.result = errorf("subscriber %s of queue %s left %d jobs unfinished: %w", w.subscriber, w.queue.name, active, context.DeadlineExceeded)
	}
	if w.isRetiring {
		w.result = errors.Join(errorf("queue %s: %w", w.queue.name, w.tasks.HungError), w.result)
	}
	for _, a := range w.attachments {
		w.unreported = append(w.unreported, a.machine.Unreported(time.Now())...)
		a.machine.GiveUp(time.Now())
	}
	w.endLife()
	return true
}
