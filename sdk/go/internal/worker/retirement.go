package worker

import (
	"slices"

	"hqueue.invalid/sdk/go/internal/wire"
)

// hungRetryAfterMs keeps the retry of a hung job from spinning, and lets another process get it soon.
const hungRetryAfterMs = 1000

// leftToOthers answers the retry of a hung job in a worker that is retiring. It costs no attempt, because the next process can run the job.
var leftToOthers = wire.Verdict{Failure: wire.Busy, Reason: ErrStillHung.Error(), RetryAfterMs: hungRetryAfterMs}

// RetireAfterHangs makes the worker retire when this many jobs are hung, or when hung jobs fill every slot. It then keeps taking jobs
// until those that were running at that moment have ended or hung too, because its process cannot be replaced any sooner. After that,
// its drain is due.
func (m *Machine) RetireAfterHangs(count int) {
	m.hangsToRetire = count
}

func (m *Machine) retireIfHung() {
	if m.hangsToRetire == 0 || m.isRetiring || m.Hung() < min(m.hangsToRetire, m.limit) {
		return
	}
	m.Retire()
	m.actions = append(m.actions, Action{Kind: ReportRetiring})
}

// Retire begins the retirement, for a job that has hung in this machine or in another one of the same worker.
func (m *Machine) Retire() {
	m.isRetiring = true
	for _, job := range m.active {
		job.delaysDrain = true
	}
}

// IsDrainDue reports whether a retiring worker should stop taking jobs.
func (m *Machine) IsDrainDue() bool {
	return m.isRetiring && !slices.ContainsFunc(m.active, func(job *Job) bool { return job.delaysDrain && !job.isHung })
}

// Unfinished returns the number of jobs that a drain waits for. A retiring worker does not wait for hung ones.
func (m *Machine) Unfinished() int {
	if m.isRetiring {
		return m.Active() - m.Hung()
	}
	return m.Active()
}
