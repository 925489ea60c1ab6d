package hqueue

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

const (
	// repeatLogAfter keeps a long outage visible without filling the log.
	repeatLogAfter = 30 * time.Second
	// maxWarnings is far more than one registration gets. A warning that is forgotten is merely logged again.
	maxWarnings = 100
)

// A State describes a worker, for health checks.
type State string

const (
	// StateActive means that the worker is attached to every broker that owns one of its partitions.
	StateActive State = "ACTIVE"
	// StateConnecting means that a broker is out of reach, or that the queue is missing. The worker keeps trying.
	StateConnecting State = "CONNECTING"
	// StateRefused means that credentials or settings are not accepted, or that handlers which ignore their contexts fill every slot.
	// The worker keeps trying, but waiting alone may not help.
	StateRefused State = "REFUSED"
	// StateStopping means that the worker is draining.
	StateStopping State = "STOPPING"
	// StateStopped means that the worker is not running.
	StateStopped State = "STOPPED"
)

// Health is the condition of a worker.
type Health struct {
	State State
	// LastError is the latest background error, or nil. It stays after the worker has recovered.
	LastError error
	// Disconnects counts the connections that the worker has lost, including those that it has replaced at once.
	Disconnects int
}

// health needs the worker's mutex.
type health struct {
	lastError   error
	disconnects int
	// refusing holds the addresses whose last answer was a refusal.
	refusing   map[string]bool
	quietUntil map[failureKind]time.Time
	warnings   []string
}

// Failures of one kind share a rate limit in the log.
type failureKind struct {
	address   string
	event     string
	code      Code
	isRefusal bool
}

// Health returns the worker's condition, without calling a broker.
func (w *Worker) Health() Health {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return Health{State: w.state(), LastError: w.health.lastError, Disconnects: w.health.disconnects}
}

func (w *Worker) state() State {
	switch {
	case w.life.Err() != nil:
		return StateStopped
	case w.running.Err() != nil:
		return StateStopping
	case slices.ContainsFunc(w.attachments, func(a *attachment) bool { return a.machine.IsBlocked() }):
		return StateRefused
	case !slices.ContainsFunc(w.attachments, func(a *attachment) bool { return len(a.missingOwners()) > 0 }):
		return StateActive
	case len(w.health.refusing) > 0:
		return StateRefused
	default:
		return StateConnecting
	}
}

func (w *Worker) noteFailure(address, event string, err *Error) {
	kind := failureKind{address, event, err.Code, err.isRefusal()}
	now := time.Now()
	w.mutex.Lock()
	h := &w.health
	delete(h.refusing, address)
	if kind.isRefusal {
		h.refusing[address] = true
	}
	// While the worker is refused, the last error says why.
	if kind.isRefusal || len(h.refusing) == 0 {
		h.lastError = err
	}
	maps.DeleteFunc(h.quietUntil, func(_ failureKind, until time.Time) bool { return now.After(until) })
	_, isQuiet := h.quietUntil[kind]
	if !isQuiet {
		h.quietUntil[kind] = now.Add(repeatLogAfter)
	}
	w.mutex.Unlock()

	w.queue.client.reporter.report(err)
	level := slog.LevelWarn
	if kind.isRefusal {
		level = slog.LevelError
	}
	if !isQuiet {
		// A slow log must not delay the next attempt to attach.
		go func() { w.logger().Log(context.WithoutCancel(w.life), level, event, "address", address, "error", err) }()
	}
}

// noteBlocked needs the mutex.
func (a *attachment) noteBlocked() {
	if a.isDraining {
		return
	}
	jobs := "jobs"
	if a.ownTask != nil {
		jobs = "jobs of task " + a.ownTask[0].Topic
	}
	const text = "subscriber %s of queue %s cannot run %s: every slot is held by an abandoned job that has not returned"
	err := errorf(text, a.subscriber, a.queue.name, jobs)
	a.health.lastError = err
	a.queue.client.reporter.report(err)
	go func() { a.logger().Error(err.Error()) }()
}

// logGivenUp needs the mutex.
func (a *attachment) logGivenUp(job *worker.Job) {
	running, since := job.Running()
	message := newMessage(running, job.Partition, job.Attempt())
	ranFor := time.Since(since).Round(time.Millisecond)
	// A job that a drain leaves unfinished is delivered again.
	isLastAttempt := job.IsLastAttempt() && a.life.Err() == nil
	go func() {
		if isLastAttempt && a.hasReachedLimit(message.Topic, ranFor) {
			a.logFinal(message, fmt.Errorf("the job was given up after %s", ranFor), "")
			return
		}
		a.logger().Warn("hqueue: a job was given up", "partition", job.Partition, "id", message.ID.String(), "ran_for", ranFor, "job_id", message.JobID())
	}()
}

// logSkipped logs the last failures of jobs that the broker has skipped instead of retrying them.
func (w *Worker) logSkipped(jobs []wire.SkippedJob) {
	for _, job := range jobs {
		w.logFinal(newMessage(&job.Message, job.Partition, job.Attempt), errors.New(job.Reason), job.Trace)
	}
}

func (w *Worker) logFailure(job *worker.Job, message *Message, verdict wire.Verdict, err error) {
	switch {
	case verdict.Failure == wire.Rejected && w.tasks != nil, verdict.Failure == wire.Failed && job.IsLastAttempt():
		w.logFinal(message, err, verdict.Trace)
	case verdict.Failure == wire.Failed:
		w.logRetried(message, verdict)
	}
}

func (w *Worker) logRetried(message *Message, verdict wire.Verdict) {
	logger := w.logger().With("topic", message.Topic, "partition", message.Partition, "id", message.ID.String(), "attempt", message.Attempt)
	if verdict.Trace != "" {
		logger = logger.With("trace", verdict.Trace)
	}
	logger.Warn("hqueue: the handler failed", "error", verdict.Reason, "job_id", message.JobID())
}

// logWarnings logs each warning once, although the brokers repeat them at every attach.
func (w *Worker) logWarnings(warnings []string) {
	for _, text := range warnings[:min(len(warnings), maxWarnings)] {
		w.mutex.Lock()
		known := w.health.warnings
		isNew := !slices.Contains(known, text)
		if isNew {
			w.health.warnings = append(known[max(0, len(known)+1-maxWarnings):], text)
		}
		w.mutex.Unlock()
		if isNew {
			w.logger().Warn("hqueue: " + text)
		}
	}
}
