package hqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

// A Worker handles the messages of one subscriber.
type Worker struct {
	queue        *Queue
	subscriber   string
	handler      Handler
	registration registration
	// tasks is nil unless package tasks has started the worker.
	tasks *worker.Tasks
	// followsOperator means that the brokers set the concurrency.
	followsOperator bool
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
	result  error

	// The mutex serializes the machine's events. Code that has changed anything releases it with unlock, which acts on the change.
	mutex      sync.Mutex
	machine    *worker.Machine
	streams    map[*worker.Stream]*stream
	cancels    map[*worker.Job]context.CancelFunc
	isTickDue  bool
	isDraining bool
	owners     owners
	health     health
}

func newWorker(ctx context.Context, q *Queue, subscriber string, handler Handler, options SubscribeOptions) *Worker {
	tasks, runsTasks := ctx.Value(worker.TasksKey{Queue: q}).(*worker.Tasks)
	w := &Worker{
		queue:           q,
		subscriber:      subscriber,
		handler:         handler,
		registration:    newRegistration(subscriber, options, runsTasks),
		tasks:           tasks,
		followsOperator: options.Concurrency == 0,
		changed:         make(chan struct{}, 1),
		done:            make(chan struct{}),
		machine:         worker.New(cmp.Or(options.Concurrency, defaultConcurrency)),
		streams:         map[*worker.Stream]*stream{},
		cancels:         map[*worker.Job]context.CancelFunc{},
		owners:          owners{ledTo: map[string]string{}, seeking: map[string]bool{}, pausedUntil: map[string]time.Time{}},
		health:          health{refusing: map[string]bool{}, quietUntil: map[failureKind]time.Time{}},
	}
	if runsTasks && tasks.HungError != nil {
		w.machine.RetireWhenHung()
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
func (w *Worker) Wait() error {
	<-w.done
	return w.result
}

func (w *Worker) logger() *slog.Logger {
	return w.queue.client.reporter.logger().With("queue", w.queue.name, "subscriber", w.subscriber)
}

// unlock carries out the machine's actions, and releases the mutex.
func (w *Worker) unlock() {
	defer w.mutex.Unlock()
	for _, action := range w.machine.Actions() {
		switch action.Kind {
		case worker.Send:
			if s := w.streams[action.Stream]; s != nil {
				signal(s.hasOutput)
			}
		case worker.Start:
			ctx, cancel := context.WithCancel(w.life)
			w.cancels[action.Job] = cancel
			ctx = context.WithValue(ctx, mayHaveRunKey{}, action.Job.MayHaveRun())
			go w.runJob(ctx, action.Job, nil)
		case worker.Cancel:
			w.cancels[action.Job]()
			w.logGivenUp(action.Job)
		case worker.ReportBlocked:
			w.noteBlocked()
		case worker.ReportRetiring:
			go func() {
				w.logger().Warn("hqueue: a job hangs, so the worker will end when its other jobs have finished")
			}()
		case worker.ReportStillHung:
			message, _ := action.Job.Running()
			go w.logFinal(newMessage(message, action.Job.Partition, action.Job.Attempt()), worker.ErrStillHung, "")
		}
	}
	if !w.isTickDue && w.machine.NeedsTick() {
		w.isTickDue = true
		time.AfterFunc(worker.TickInterval, w.tick)
	}
	if w.isDraining {
		signal(w.changed)
	} else if w.machine.IsDrainDue() {
		w.startDrain()
	}
}

func (w *Worker) tick() {
	w.mutex.Lock()
	defer w.unlock()
	w.isTickDue = false
	w.machine.Tick(time.Now())
}

// runJob runs the messages of a job in order. If verdict is not nil, it continues after a message that has ended with that.
func (w *Worker) runJob(ctx context.Context, job *worker.Job, verdict *wire.Verdict) {
	for {
		message := w.advance(job, verdict)
		if message == nil {
			return
		}
		result := w.handle(ctx, job, message)
		verdict = &result
	}
}

func (w *Worker) advance(job *worker.Job, verdict *wire.Verdict) *Message {
	w.mutex.Lock()
	defer w.unlock()
	var next *wire.Message
	if verdict == nil {
		next = w.machine.Begin(job, time.Now())
	} else {
		next = w.machine.Finish(job, *verdict, time.Now())
	}
	if next == nil {
		w.cancels[job]()
		delete(w.cancels, job)
		return nil
	}
	return newMessage(next, job.Partition, job.Attempt())
}

func (w *Worker) handle(ctx context.Context, job *worker.Job, message *Message) (verdict wire.Verdict) {
	limit := w.attemptLimit(job, message)
	err := limit.check(message)
	isAtLimit := limit != 0 && message.Attempt == int(limit)
	hasReturned := false
	defer func() {
		value := recover()
		if !hasReturned {
			verdict = verdictOfPanic(value)
			err = errors.New(verdict.Reason)
			if cause, isError := value.(error); isError {
				err = fmt.Errorf("panic: %w", cause)
			}
		}
		if verdict.Failure == wire.Failed && isAtLimit {
			verdict.Failure = wire.Rejected
		}
		if verdict.Failure != 0 && ctx.Err() == nil {
			w.logFailure(job, message, verdict, err)
		}
		if !hasReturned && value == nil {
			// The handler has called runtime.Goexit, which cannot be stopped.
			last := verdict
			go w.runJob(ctx, job, &last)
		}
	}()
	if err == nil {
		err = w.handler(ctx, message)
	}
	verdict = verdictOf(err)
	hasReturned = true
	return verdict
}

func (w *Worker) drainWhenStopped(timeout time.Duration) {
	<-w.running.Done()
	w.mutex.Lock()
	w.isDraining = true
	w.machine.Drain(time.Now())
	w.unlock()

	w.awaitHealthyJobs()
	deadline := time.After(timeout)
	for isLate := false; !w.finishDrain(isLate); {
		select {
		case <-w.changed:
		case <-deadline:
			isLate = true
		}
	}
	w.writers.Wait()
	w.queue.client.locked(func() { delete(w.queue.client.workers, w) })
	close(w.done)
}

// awaitHealthyJobs lets a drain that a hung job has started take as long as the other jobs need, unless the worker is told to stop.
func (w *Worker) awaitHealthyJobs() {
	defer w.stop()
	for w.unfinished() > 0 {
		select {
		case <-w.changed:
		case <-w.wanted.Done():
			return
		}
	}
}

func (w *Worker) unfinished() int {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return w.machine.Unfinished()
}

// finishDrain ends the worker if it has drained or its time is up, and reports whether it did.
func (w *Worker) finishDrain(isLate bool) bool {
	w.mutex.Lock()
	active := w.machine.Unfinished()
	isBusy := active+len(w.streams) > 0 || w.machine.OwesResults(time.Now())
	if isBusy && !isLate {
		w.mutex.Unlock()
		return false
	}
	defer w.unlock()
	if active > 0 {
		w.result = errorf("subscriber %s of queue %s left %d jobs unfinished: %w", w.subscriber, w.queue.name, active, context.DeadlineExceeded)
	}
	if w.machine.IsRetiring() {
		w.result = errors.Join(errorf("queue %s: %w", w.queue.name, w.tasks.HungError), w.result)
	}
	w.machine.GiveUp(time.Now())
	w.endLife()
	return true
}
