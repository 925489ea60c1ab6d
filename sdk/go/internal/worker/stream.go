package worker

import (
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// A broker keeps a silent worker's jobs for at least 5 heartbeat intervals. The other two allow for delays on the way.
const frozenAfterIntervals = 3

// A Stream is the worker's state for one broker.
type Stream struct {
	heartbeat time.Duration
	// jobs holds the pushes that the broker is waiting for.
	jobs map[int64]*Job
	// partitions counts them by partition.
	partitions map[int]int
	// slowSuccesses holds the slow jobs that have succeeded since the broker's last frame, because the connection may have been dead already.
	// The results of the first few, as many as sent says, have left in a frame.
	slowSuccesses []report
	sent          int
	// recent holds the results that the broker may not have stored yet, whether or not they have left.
	recent history

	frame          wire.ConsumerFrame
	isSendDue      bool
	slots          int
	announcedSlots int
	lastSent       time.Time
	// wokeAt is when the worker noticed that it had been frozen. It is zero unless the stream is suspended for that reason.
	wokeAt time.Time
}

// A Registration is what a worker has told a broker in an attach that has not returned yet.
type Registration struct {
	Running  []wire.RunningJob
	Finished []wire.FinishedJobs
	// version is that of the unconfirmed results in Finished.
	version int
	sentAt  time.Time
}

// Register returns the jobs to report in an attach.
func (m *Machine) Register(now time.Time) Registration {
	return Registration{Running: m.names(now), Finished: m.unconfirmed.list(now), version: m.unconfirmed.version, sentAt: now}
}

// Attached handles a successful attach.
func (m *Machine) Attached(registration Registration, heartbeat time.Duration, now time.Time) *Stream {
	s := &Stream{heartbeat: heartbeat, jobs: map[int64]*Job{}, slots: MaxConcurrency, announcedSlots: MaxConcurrency, lastSent: registration.sentAt}
	s.partitions = map[int]int{}
	m.streams = append(m.streams, s)
	m.unconfirmed.resume(now)
	if registration.version != m.unconfirmed.version {
		m.sendFinished(s, m.unconfirmed.list(now))
	}
	m.introduceOrphans(s, registration.Running, now)
	if m.isDraining {
		m.detach(s)
	}
	return s
}

// Lost handles the end of a stream. isOrderly means that the broker has closed it without an error.
func (m *Machine) Lost(s *Stream, isOrderly bool, now time.Time) {
	m.streams = without(m.streams, s)
	if len(m.streams) == 0 {
		m.unconfirmed.pause(now)
	}
	hasDetached := m.isDraining && !s.frame.Detach
	hasAnswered := len(s.jobs) == 0 && s.Unsent() == 0 && !m.HasRunningOrphan()
	isStored := isOrderly && hasDetached && hasAnswered
	if !isStored {
		m.keepResults(s, now)
	}
	for _, finished := range s.slowSuccesses {
		m.adoptReport(finished, now)
	}
	for _, job := range s.jobs {
		if job.hasBegun {
			m.adopt(job, now)
		} else {
			m.abandon(job, now)
		}
	}
	m.mayOweResults = !isStored
	m.isReported = isStored
}

// TakeFrame returns what to send on a stream now. It must also be called once in every heartbeat interval.
func (m *Machine) TakeFrame(s *Stream, now time.Time) wire.ConsumerFrame {
	if s.isOverdue(now) {
		s.wokeAt = now
	}
	frame := s.frame
	// Without slots, the broker does not push again at once what a suspended stream gives back.
	if s.wokeAt.IsZero() {
		frame.Slots = s.slots
	}
	frame.SetsSlots = frame.Slots != s.announcedSlots
	s.announcedSlots = frame.Slots
	s.frame = wire.ConsumerFrame{}
	s.isSendDue = false
	s.lastSent = now
	s.sent = len(s.slowSuccesses)
	return frame
}

// heard notes a sign of life from the broker.
func (m *Machine) heard(s *Stream, now time.Time) {
	s.slowSuccesses = s.slowSuccesses[s.sent:]
	s.sent = 0
	// The frames of the first interval after a freeze may have waited in a buffer.
	if !s.wokeAt.IsZero() && now.Sub(s.wokeAt) >= s.heartbeat && !s.isOverdue(now) {
		s.wokeAt = time.Time{}
		m.sendSoon(s)
	}
}

// forget notes that the broker no longer waits for a job.
func (s *Stream) forget(job *Job) {
	if s.jobs[job.push.ID] == job {
		delete(s.jobs, job.push.ID)
		s.partitions[job.Partition]--
	}
}

func (s *Stream) isOverdue(now time.Time) bool {
	return now.Sub(s.lastSent) > frozenAfterIntervals*s.heartbeat
}

func (s *Stream) mayStart(now time.Time) bool {
	return s.wokeAt.IsZero() && !s.isOverdue(now)
}

// restoreSlots lets every broker compete for a slot that has become free. It does so even if a waiting job takes that slot, or busier
// brokers could starve one whose slots were lowered.
func (m *Machine) restoreSlots() {
	for _, s := range m.streams {
		if s.slots != MaxConcurrency {
			s.slots = MaxConcurrency
			m.sendSoon(s)
		}
	}
}

func (m *Machine) send(s *Stream, result wire.Result) {
	s.frame.Results = append(s.frame.Results, result)
	m.sendSoon(s)
}

func (m *Machine) sendName(s *Stream, name wire.RunningJob) {
	s.frame.Running = append(s.frame.Running, name)
	m.sendSoon(s)
}

func (m *Machine) detach(s *Stream) {
	s.frame.Detach = true
	m.sendSoon(s)
}

func (m *Machine) sendSoon(s *Stream) {
	if !s.isSendDue {
		s.isSendDue = true
		m.actions = append(m.actions, Action{Kind: Send, Stream: s})
	}
}

// Unsent returns the number of results, names and lists of finished jobs that wait for TakeFrame.
func (s *Stream) Unsent() int {
	return len(s.frame.Results) + len(s.frame.Running) + len(s.frame.Finished)
}
