package worker

import (
	"slices"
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
	// pausedAt is when the last stream ended, or zero while one is open. pausedFor is the total length of the earlier pauses.
	pausedAt  time.Time
	pausedFor time.Duration
}

// clock returns the time by which results age. It stands still while no stream is open.
func (u *unconfirmed) clock(now time.Time) time.Time {
	if !u.pausedAt.IsZero() {
		now = u.pausedAt
	}
	return now.Add(-u.pausedFor)
}

func (u *unconfirmed) pause(now time.Time) {
	u.pausedAt = now
}

func (u *unconfirmed) resume(now time.Time) {
	u.pausedFor = now.Sub(u.clock(now))
	u.pausedAt = time.Time{}
}

func (u *unconfirmed) add(now time.Time, records ...*record) {
	for _, each := range records {
		u.partitions[each.Partition] = true
	}
	u.results.add(u.clock(now), records...)
}

func (u *unconfirmed) expire(now time.Time) {
	u.results.expire(rememberFor, u.clock(now))
}

func (u *unconfirmed) list(now time.Time) []wire.FinishedJobs {
	u.expire(now)
	return u.results.list()
}

// confirm handles a push with messages.
func (u *unconfirmed) confirm(s *Stream, partition int, now time.Time) {
	if u.partitions[partition] {
		delete(u.partitions, partition)
		u.expire(now)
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
		m.unconfirmed.add(now, each.record)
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
	m.unconfirmed.expire(now)
	return len(m.reports) > 0 || !m.unconfirmed.results.isEmpty() || m.HasRunningOrphan()
}

// OwesResults reports whether a draining worker should stay and attach, because its last results may have reached no broker.
func (m *Machine) OwesResults(now time.Time) bool {
	return m.mayOweResults && now.Sub(m.lastJobEnded) < reportWithin && m.HasJobToReport(now)
}

// A JobID identifies a stored message within its queue.
type JobID struct {
	Partition int
	ID        wire.ID
}

// Unreported returns the finished jobs whose results may have reached no broker, newest first.
func (m *Machine) Unreported(now time.Time) []JobID {
	if m.isReported || len(m.streams) > 0 {
		return nil
	}
	jobs := m.unconfirmed.unreported(now)
	m.expireReports(now)
	for _, finished := range m.reports {
		if finished.name.Epoch == 0 {
			for _, id := range finished.name.IDs {
				jobs = append(jobs, JobID{finished.name.Partition, id})
			}
		}
	}
	var distinct []JobID
	seen := map[JobID]bool{}
	for _, job := range slices.Backward(jobs) {
		if !seen[job] {
			seen[job] = true
			distinct = append(distinct, job)
		}
	}
	return distinct
}

// unreported returns the jobs whose results no broker has had for long enough to store them.
func (u *unconfirmed) unreported(now time.Time) (jobs []JobID) {
	for _, each := range u.results.entries {
		if u.clock(now).Sub(each.addedAt) >= recentFor {
			continue
		}
		for _, run := range each.Runs {
			id := run.First
			for range run.Count {
				jobs = append(jobs, JobID{each.Partition, id})
				id.Sequence++
			}
		}
	}
	return jobs
}
