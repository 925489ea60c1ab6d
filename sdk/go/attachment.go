package hqueue

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

// An attachment is a set of slots with its own streams, which the brokers see as one worker. A Worker has a main attachment, and one
// more for each task that has its own slots.
type attachment struct {
	*Worker
	registration registration
	// ownTask is nil in the main attachment. In any other, it holds the one task that runs there.
	ownTask []wire.Task
	// followsOperator means that the brokers set the concurrency.
	followsOperator bool

	// These fields need the worker's mutex.
	machine   *worker.Machine
	streams   map[*worker.Stream]*stream
	cancels   map[*worker.Job]context.CancelFunc
	isTickDue bool
	owners    owners
}

// addAttachment needs the mutex once the worker has started. A concurrency of zero selects the default.
func (w *Worker) addAttachment(registration registration, concurrency int) *attachment {
	a := &attachment{
		Worker:          w,
		registration:    registration.forAttachment(concurrency),
		followsOperator: concurrency == 0,
		machine:         worker.New(cmp.Or(concurrency, defaultConcurrency)),
		streams:         map[*worker.Stream]*stream{},
		cancels:         map[*worker.Job]context.CancelFunc{},
		owners:          owners{ledTo: map[string]string{}, seeking: map[string]bool{}, pausedUntil: map[string]time.Time{}},
	}
	if w.tasks != nil {
		a.machine.RetireAfterHangs(w.tasks.HangsToRetire)
	}
	if w.isRetiring {
		a.machine.Retire()
	}
	w.attachments = append(w.attachments, a)
	return a
}

// unlock carries out the machine's actions, and releases the mutex.
func (a *attachment) unlock() {
	defer a.mutex.Unlock()
	a.act()
}

func (a *attachment) act() {
	for _, action := range a.machine.Actions() {
		switch action.Kind {
		case worker.Send:
			if s := a.streams[action.Stream]; s != nil {
				signal(s.hasOutput)
			}
		case worker.Start:
			ctx, cancel := context.WithCancel(a.life)
			a.cancels[action.Job] = cancel
			ctx = context.WithValue(ctx, mayHaveRunKey{}, action.Job.MayHaveRun())
			go a.runJob(ctx, action.Job, nil)
		case worker.Cancel:
			a.cancels[action.Job]()
			a.logGivenUp(action.Job)
		case worker.ReportBlocked:
			a.noteBlocked()
		case worker.ReportRetiring:
			a.retire()
		case worker.ReportStillHung:
			message, _ := action.Job.Running()
			go a.logFinal(newMessage(message, action.Job.Partition, action.Job.Attempt()), worker.ErrStillHung, "")
		}
	}
	if !a.isTickDue && a.machine.NeedsTick() {
		a.isTickDue = true
		time.AfterFunc(worker.TickInterval, a.tick)
	}
	if a.isDraining {
		signal(a.changed)
	} else if a.isDrainDue() {
		a.startDrain()
	}
}

func (a *attachment) tick() {
	a.mutex.Lock()
	defer a.unlock()
	a.isTickDue = false
	a.machine.Tick(time.Now())
}

// runJob runs the messages of a job in order. If verdict is not nil, it continues after a message that has ended with that.
func (a *attachment) runJob(ctx context.Context, job *worker.Job, verdict *wire.Verdict) {
	for {
		message := a.advance(job, verdict)
		if message == nil {
			return
		}
		result := a.handle(ctx, job, message)
		verdict = &result
	}
}

func (a *attachment) advance(job *worker.Job, verdict *wire.Verdict) *Message {
	a.mutex.Lock()
	defer a.unlock()
	var next *wire.Message
	if verdict == nil {
		next = a.machine.Begin(job, time.Now())
	} else {
		next = a.machine.Finish(job, *verdict, time.Now())
	}
	if next == nil {
		a.cancels[job]()
		delete(a.cancels, job)
		return nil
	}
	message := newMessage(next, job.Partition, job.Attempt())
	message.LastAttempt = job.IsLastAttempt()
	return message
}

func (a *attachment) handle(ctx context.Context, job *worker.Job, message *Message) (verdict wire.Verdict) {
	var err error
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
		if verdict.Failure != 0 && ctx.Err() == nil {
			a.logFailure(job, message, verdict, err)
		}
		if !hasReturned && value == nil {
			// The handler has called runtime.Goexit, which cannot be stopped.
			last := verdict
			go a.runJob(ctx, job, &last)
		}
	}()
	err = a.handler(ctx, message)
	verdict = verdictOf(err)
	hasReturned = true
	return verdict
}
