package worker

import (
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// reportWithin is how long after its last job a draining worker waits for a broker to report to. That is enough for a restart.
const reportWithin = 5 * time.Second

// unconfirmed holds the results of streams that have ended, which their brokers may not have stored.
//
// They are sent to every broker until a push shows that the owner of their partition has had its chance to apply them. That owner can
// crash too, so they then join the recent results of its stream.
type unconfirmed struct {
	results history
	// partitions includes every partition with a result, so that other pushes need not search the list.
	partitions map[int]bool
	// version changes when results are added, which shows that an attach in progress lacks them.
	version int
}

func (u *unconfirmed) list(now time.Time) []wire.FinishedJobs {
	u.results.expire(rememberFor, now)
	return u.results.list()
}

// confirm handles a push with messages.
func (u *unconfirmed) confirm(s *Stream, partition int, now time.Time) {
	if u.partitions[partition] {
		delete(u.partitions, partition)
		u.results.expire(rememberFor, now)
		s.remember(u.results.take(partition), now)
	}
}

func (s *Stream) remember(records []*record, now time.Time) {
	s.recent.expire(recentFor, now)
	s.recent.add(now, records...)
}

// keepResults makes the results of a stream that has ended unconfirmed, and sends them on the other streams.
func (m *Machine) keepResults(ended *Stream, now time.Time) {
	ended.recent.expire(recentFor, now)
	if ended.recent.isEmpty() {
		return
	}
	m.unconfirmed.version++
	for _, each := range ended.recent.entries {
		m.unconfirmed.partitions[each.Partition] = true
		m.unconfirmed.results.add(now, each.record)
	}
	list := ended.recent.list()
	for _, s := range m.streams {
		m.sendFinished(s, list)
	}
}

func (m *Machine) sendFinished(s *Stream, list []wire.FinishedJobs) {
	if len(list) > 0 {
		s.frame.Finished = append(s.frame.Finished, list)
		m.sendSoon(s)
	}
}

// HasJobToReport reports whether an owner may be waiting to hear of a running or finished job.
func (m *Machine) HasJobToReport(now time.Time) bool {
	m.expireReports(now)
	m.unconfirmed.results.expire(rememberFor, now)
	return len(m.reports) > 0 || !m.unconfirmed.results.isEmpty() || m.HasRunningOrphan()
}

// OwesResults reports whether a draining worker should stay and attach, because its last results may have reached no broker.
func (m *Machine) OwesResults(now time.Time) bool {
	return m.mayOweResults && now.Sub(m.lastJobEnded) < reportWithin && m.HasJobToReport(now)
}
