package worker

import (
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// maxNames is more than a worker has slots, and few enough for a registration. Beyond it the names of finished jobs are forgotten.
const maxNames = 12_000

// A report is a finished job whose result a broker may have missed.
type report struct {
	name       wire.RunningJob
	result     wire.Result
	records    []*record
	finishedAt time.Time
}

func (job *Job) isOrphan() bool {
	return job.stream == nil && !job.isAbandoned
}

// HasRunningOrphan reports whether a job is running that has lost its stream or its owner. A worker that drains still attaches for those.
func (m *Machine) HasRunningOrphan() bool {
	return slices.ContainsFunc(m.active, (*Job).isOrphan)
}

func (m *Machine) expireReports(now time.Time) {
	m.reports = slices.DeleteFunc(m.reports, func(r report) bool { return now.Sub(r.finishedAt) >= rememberFor })
}

func (m *Machine) names(now time.Time) []wire.RunningJob {
	m.expireReports(now)
	var names []wire.RunningJob
	for _, job := range m.active {
		if job.isOrphan() {
			names = append(names, job.name(now))
		}
	}
	for _, finished := range m.reports {
		names = append(names, finished.name)
	}
	return names
}

// moved handles a push whose result this stream's broker no longer takes.
func (m *Machine) moved(s *Stream, id int64, now time.Time) {
	job := s.jobs[id]
	switch {
	case id < 0:
		// The broker has forgotten the job, although its partition may come back.
		m.retell(s, id, now)
	case job == nil:
		if i := slices.IndexFunc(s.slowSuccesses, func(r report) bool { return r.name.PushID == id }); i >= 0 {
			m.adoptReport(s.slowSuccesses[i], now)
			s.slowSuccesses = slices.Delete(s.slowSuccesses, i, i+1)
			if i < s.sent {
				s.sent--
			}
		}
	case job.hasBegun:
		m.adopt(job, now)
	default:
		m.giveBack(job, now)
		m.abandon(job, now)
	}
}

// adopt makes an orphan of a running job.
func (m *Machine) adopt(job *Job, now time.Time) {
	job.stream.forget(job)
	m.lastOrphanID--
	job.push.ID = m.lastOrphanID
	job.stream = nil
	job.end = job.consumed + 1
	for _, s := range m.streams {
		m.sendName(s, job.name(now))
	}
}

// adoptReport names and answers a job that has already finished.
func (m *Machine) adoptReport(finished report, now time.Time) {
	m.lastOrphanID--
	finished.name.PushID = m.lastOrphanID
	finished.result.PushID = m.lastOrphanID
	for _, s := range m.streams {
		m.sendName(s, finished.name)
	}
	m.publish(finished, now)
}

// publish sends the result of an orphan on every stream, and keeps it for later ones.
func (m *Machine) publish(finished report, now time.Time) {
	for _, s := range m.streams {
		m.sendReport(s, finished, now)
	}
	m.reports = append(m.reports[max(0, len(m.reports)+len(m.active)+1-maxNames):], finished)
	// The result may outlast its name. An attach in progress still gets it under that name.
	m.unconfirmed.add(now, finished.records...)
	m.mayOweResults = true
	m.isReported = false
}

func (m *Machine) sendReport(s *Stream, finished report, now time.Time) {
	m.send(s, finished.result)
	s.remember(finished.records, now)
}

// retell names an orphan on a stream, and answers it if it has finished.
func (m *Machine) retell(s *Stream, id int64, now time.Time) {
	for _, job := range m.active {
		if job.isOrphan() && job.push.ID == id {
			m.sendName(s, job.name(now))
		}
	}
	m.expireReports(now)
	for _, finished := range m.reports {
		if finished.name.PushID == id {
			m.sendName(s, finished.name)
			m.sendReport(s, finished, now)
		}
	}
}

// introduceOrphans tells a new stream what its registration did not: the results, and what has changed meanwhile.
func (m *Machine) introduceOrphans(s *Stream, registered []wire.RunningJob, now time.Time) {
	current := m.names(now)
	isCurrent := idsOf(current)
	isRegistered := idsOf(registered)
	for _, name := range current {
		if !isRegistered[name.PushID] {
			m.sendName(s, name)
		}
	}
	for _, finished := range m.reports {
		m.sendReport(s, finished, now)
	}
	for _, name := range registered {
		if !isCurrent[name.PushID] {
			m.send(s, wire.Result{PushID: name.PushID, GivesBack: true})
		}
	}
}

func idsOf(names []wire.RunningJob) map[int64]bool {
	ids := make(map[int64]bool, len(names))
	for _, name := range names {
		ids[name.PushID] = true
	}
	return ids
}

func (m *Machine) cancelOrphan(origin *Stream, id int64, now time.Time) {
	m.reports = slices.DeleteFunc(m.reports, func(r report) bool { return r.name.PushID == id })
	for _, job := range m.active {
		if job.isOrphan() && job.push.ID == id {
			m.withdraw(job, origin, now)
		}
	}
}

// withdraw abandons an orphan, and tells the brokers not to wait for it, except for the one that has cancelled it.
func (m *Machine) withdraw(job *Job, except *Stream, now time.Time) {
	m.abandon(job, now)
	for _, s := range m.streams {
		if s != except {
			m.send(s, wire.Result{PushID: job.push.ID, GivesBack: true})
		}
	}
}

// notePushToOrphans draws the conclusions from a push: the owner of its partition has heard the results, and has not adopted a job that
// the push repeats.
func (m *Machine) notePushToOrphans(pushed *Job, now time.Time) {
	m.reports = slices.DeleteFunc(m.reports, func(r report) bool { return r.name.Partition == pushed.Partition })
	if !m.mayHaveRivals(pushed) {
		return
	}
	for _, job := range m.active {
		if job.isOrphan() && job.Partition == pushed.Partition && shares(pushed.held(), job.held(), idOf) {
			m.withdraw(job, nil, now)
		}
	}
}
