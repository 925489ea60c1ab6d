// Package worker holds the rules that sdk/protocol.md gives a worker, as a state machine without I/O, clocks or goroutines.
//
// The caller serializes the events, which are the methods of [Machine] that take the time. After each, it carries out [Machine.Actions].
package worker

import (
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	// MaxConcurrency is the most slots of a worker. In a frame, this many leave its registration as the only limit.
	MaxConcurrency = 10_000
	// slowAfter is how long a message may wait for a slot, or behind the other messages of its push.
	slowAfter = 200 * time.Millisecond
	// hungAfter is how long the handler of an abandoned job may take to return, so that one that stops promptly fails no health check.
	hungAfter = time.Second
	// TickInterval is the precision of both times.
	TickInterval = slowAfter / 4
	// rememberFor is how long the result of a job is kept for a broker that may have missed it.
	rememberFor = 10 * time.Minute
	// reportEvery is the least time between the partial results of a push, so that very quick messages share one.
	reportEvery = time.Millisecond
)

// An Action is something that the caller must do.
type Action struct {
	Kind   ActionKind
	Job    *Job
	Stream *Stream
}

// An ActionKind says what to do.
type ActionKind int

const (
	// Send asks for [Machine.TakeFrame] of the Stream soon.
	Send ActionKind = iota
	// Start asks for a goroutine that calls [Machine.Begin] with the Job.
	Start
	// Cancel ends the context of the Job's handler, because the job is abandoned.
	Cancel
	// ReportBlocked says that hung jobs have taken the last slot.
	ReportBlocked
	// ReportStillHung says that the last attempt of the Job has failed with [ErrStillHung].
	ReportStillHung
	// ReportRetiring says that a hung job is going to end the worker.
	ReportRetiring
)

// A Machine is the state of one attachment of a worker.
type Machine struct {
	limit   int
	streams []*Stream
	// waiting holds the jobs without a slot, oldest first, and active those with one.
	waiting []*Job
	active  []*Job
	// reports holds the named jobs that have finished, oldest first.
	reports      []report
	lastOrphanID int64
	consumed     memory
	isDraining   bool
	// hangsToRetire is zero if hung jobs never end the worker.
	hangsToRetire int
	isRetiring    bool
	actions       []Action

	unconfirmed  unconfirmed
	lastJobEnded time.Time
	// mayOweResults means that a stream has broken or an orphan has finished since a broker last completed a detach.
	mayOweResults bool
	// isReported is the opposite, except that it stays false when a drain stops waiting for a broker.
	isReported bool
}

// New returns a worker that runs up to limit jobs at a time.
func New(limit int) *Machine {
	return &Machine{limit: limit, consumed: memory{}, unconfirmed: unconfirmed{partitions: map[int]bool{}}}
}

// Actions returns what the events since the last call ask for. The slice is valid until the next event.
func (m *Machine) Actions() []Action {
	actions := m.actions
	m.actions = m.actions[:0]
	return actions
}

// SetLimit changes the number of jobs that run at a time.
func (m *Machine) SetLimit(limit int, now time.Time) {
	limit = min(limit, MaxConcurrency)
	if limit > m.limit {
		m.restoreSlots()
	}
	m.limit = limit
	m.retireIfHung()
	m.fillSlots(now)
}

// Received handles a broker's frame.
func (m *Machine) Received(s *Stream, frame wire.BrokerFrame, now time.Time) {
	for _, id := range frame.Cancelled {
		m.cancelled(s, id, now)
	}
	for _, id := range frame.Moved {
		m.moved(s, id, now)
	}
	for _, push := range frame.Pushes {
		if frame.Error == nil && !slices.Contains(frame.Cancelled, push.ID) && !slices.Contains(frame.Moved, push.ID) {
			m.pushed(s, push, now)
		}
	}
	m.heard(s, now)
	m.fillSlots(now)
}

func (m *Machine) cancelled(s *Stream, id int64, now time.Time) {
	if id < 0 {
		m.cancelOrphan(s, id, now)
	} else if job := s.jobs[id]; job != nil {
		m.abandon(job, now)
	}
}

func (m *Machine) pushed(s *Stream, push wire.Push, now time.Time) {
	job := &Job{Partition: push.Partition, push: push, stream: s, end: len(push.Messages), since: now}
	if len(push.Messages) == 0 {
		m.answer(job, wire.Verdict{}, now)
		return
	}
	// A broker never reuses an id on a stream, and the negative ids are the worker's.
	if push.ID < 0 || s.jobs[push.ID] != nil {
		return
	}
	m.unconfirmed.confirm(s, job.Partition, now)
	m.notePushToOrphans(job, now)
	if verdict := m.obstacle(job); verdict.Failure != 0 {
		if verdict == stillHung && job.IsLastAttempt() {
			m.actions = append(m.actions, Action{Kind: ReportStillHung, Job: job})
		}
		m.answer(job, verdict, now)
		return
	}
	job.consumed = m.consumed.take(job.Partition, push.Epoch, push.Messages, now)
	switch {
	case job.consumed == job.end:
		m.answer(job, wire.Verdict{}, now)
	case m.isDraining:
		m.answer(job, stopping, now)
	default:
		s.jobs[push.ID] = job
		s.partitions[job.Partition]++
		m.waiting = append(m.waiting, job)
	}
}

func (m *Machine) fillSlots(now time.Time) {
	for len(m.waiting) > 0 && len(m.active) < m.limit {
		job := m.waiting[0]
		m.waiting[0] = nil
		m.waiting = m.waiting[1:]
		job.since = now
		m.active = append(m.active, job)
		m.actions = append(m.actions, Action{Kind: Start, Job: job})
	}
}

// Begin returns the message to run next, or nil if the job has ended. The goroutine that runs the message must make the call,
// because it may wake from a freeze before any other.
func (m *Machine) Begin(job *Job, now time.Time) *wire.Message {
	switch {
	case job.isAbandoned:
	case job.consumed == job.end:
		m.answer(job, wire.Verdict{}, now)
	case m.isDraining:
		m.answer(job, stopping, now)
	case !job.stream.mayStart(now):
		m.giveBack(job, now)
	case !job.hasBegun:
		job.hasBegun = true
		job.reportedAt = now
		return job.current()
	default:
		if job.push.Epoch != 0 && now.Sub(job.reportedAt) >= reportEvery {
			m.keep(job, job.end-job.consumed, now)
		}
		return job.current()
	}
	m.release(job, now)
	return nil
}

// Finish handles the verdict on the job's running message, and continues like Begin.
func (m *Machine) Finish(job *Job, verdict wire.Verdict, now time.Time) *wire.Message {
	if verdict.Failure == 0 {
		job.consumed++
		return m.Begin(job, now)
	}
	if !job.isAbandoned {
		m.answer(job, verdict, now)
	}
	m.release(job, now)
	return nil
}

func (m *Machine) release(job *Job, now time.Time) {
	if job.isAbandoned {
		m.consumed.add(job.Partition, job.push.Epoch, job.push.Messages[job.reported:job.consumed], now)
	} else if job.hasBegun {
		m.lastJobEnded = now
	}
	m.active = without(m.active, job)
	m.restoreSlots()
	m.fillSlots(now)
}

// answer sends the last result of a job.
func (m *Machine) answer(job *Job, verdict wire.Verdict, now time.Time) {
	result := wire.Result{PushID: job.push.ID, Consumed: job.consumed - job.reported, Verdict: verdict}
	records := job.records(verdict)
	s := job.stream
	if s == nil {
		m.publish(report{job.endedName(now), result, records, now}, now)
		return
	}
	s.forget(job)
	m.send(s, result)
	s.remember(records, now)
	if job.isSlow && verdict.Failure == 0 {
		s.slowSuccesses = append(s.slowSuccesses, report{job.endedName(now), result, records, now})
	}
}

// giveBack returns a job without a running message to its broker.
func (m *Machine) giveBack(job *Job, now time.Time) {
	job.stream.forget(job)
	m.waiting = without(m.waiting, job)
	m.sendProgress(job, 0, now)
}

// keep reports the consumed messages of a running job, which then consists of the next count messages.
func (m *Machine) keep(job *Job, count int, now time.Time) {
	m.sendProgress(job, count, now)
	job.reported = job.consumed
	job.reportedAt = now
	job.end = job.consumed + count
}

func (m *Machine) sendProgress(job *Job, kept int, now time.Time) {
	m.send(job.stream, wire.Result{PushID: job.push.ID, Consumed: job.consumed - job.reported, GivesBack: true, Kept: kept})
	job.stream.remember(job.records(wire.Verdict{}), now)
}

// abandon ends a job without an answer. If it has a slot, it keeps that until its goroutine returns.
func (m *Machine) abandon(job *Job, now time.Time) {
	if job.isAbandoned {
		return
	}
	job.isAbandoned = true
	job.abandonedAt = now
	m.waiting = without(m.waiting, job)
	if job.stream != nil {
		job.stream.forget(job)
	}
	if job.hasBegun {
		job.end = job.consumed + 1
		m.actions = append(m.actions, Action{Kind: Cancel, Job: job})
	}
}

// NeedsTick reports whether Tick must be called within TickInterval.
func (m *Machine) NeedsTick() bool {
	if m.isDraining && m.mayOweResults {
		return true
	}
	return len(m.waiting) > 0 || slices.ContainsFunc(m.active, func(job *Job) bool { return job.maySlowDown() || job.mayHang() })
}

// Tick gives back the messages that have waited too long, notices hung jobs, and ends a drain's wait for a broker.
func (m *Machine) Tick(now time.Time) {
	if m.isDraining {
		m.mayOweResults = m.OwesResults(now)
	}
	wasBlocked := m.IsBlocked()
	for _, job := range m.active {
		if job.maySlowDown() && job.hasBegun && now.Sub(job.since) >= slowAfter {
			m.split(job, now)
		}
		if job.mayHang() && now.Sub(job.abandonedAt) >= hungAfter {
			job.isHung = true
			m.retireIfHung()
		}
	}
	declining := map[*Stream]bool{}
	for len(m.waiting) > 0 && now.Sub(m.waiting[0].since) >= slowAfter {
		job := m.waiting[0]
		m.giveBack(job, now)
		declining[job.stream] = true
	}
	for s := range declining {
		s.slots = m.countActive(func(job *Job) bool { return job.stream == s && !job.isAbandoned })
	}
	if m.IsBlocked() && !wasBlocked {
		m.actions = append(m.actions, Action{Kind: ReportBlocked})
	}
}

// split keeps only the running message of a slow job.
func (m *Machine) split(job *Job, now time.Time) {
	job.isSlow = true
	if job.stream != nil && len(job.held()) > 1 {
		m.keep(job, 1, now)
	}
}

// Drain detaches from every stream, and starts no further message.
func (m *Machine) Drain(now time.Time) {
	m.isDraining = true
	for _, job := range m.waiting {
		m.answer(job, stopping, now)
	}
	m.waiting = nil
	for _, s := range m.streams {
		m.detach(s)
	}
}

// GiveUp abandons the jobs that a drain has not finished.
func (m *Machine) GiveUp(now time.Time) {
	for _, job := range m.active {
		m.abandon(job, now)
	}
}

// Active returns the number of jobs that have a slot.
func (m *Machine) Active() int {
	return len(m.active)
}

// Hung returns the number of hung jobs.
func (m *Machine) Hung() int {
	return m.countActive(func(job *Job) bool { return job.isHung })
}

// IsBlocked reports whether hung jobs fill every slot.
func (m *Machine) IsBlocked() bool {
	return m.Hung() >= m.limit
}

func (m *Machine) countActive(matches func(*Job) bool) int {
	count := 0
	for _, job := range m.active {
		if matches(job) {
			count++
		}
	}
	return count
}

func without[T comparable](items []T, item T) []T {
	if i := slices.Index(items, item); i >= 0 {
		return slices.Delete(items, i, i+1)
	}
	return items
}
