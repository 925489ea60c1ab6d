package worker

import (
	"slices"
	"strings"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// These limits are from "Reporting finished jobs" in sdk/protocol.md.
const (
	recentFor        = 15 * time.Second
	maxHistoryIDs    = 100_000
	failureWeight    = 25
	maxReasonBytes   = 256
	maxFinishedBytes = 768 << 10
)

// A record is what remains of one result for its consumed messages, or for its failed one.
type record struct {
	wire.FinishedJobs
	// weight is how many ids it counts as.
	weight int
}

// A history is a bounded list of results, oldest first. Dropping a result can only cause a repeat.
type history struct {
	entries []entry
	weight  int
}

type entry struct {
	*record
	addedAt time.Time
}

// records describes the job's next result. A push without an epoch has none.
func (job *Job) records(verdict wire.Verdict) (records []*record) {
	if job.push.Epoch == 0 {
		return nil
	}
	outcome := wire.JobOutcome{Partition: job.Partition, Epoch: job.push.Epoch}
	if consumed := job.push.Messages[job.reported:job.consumed]; len(consumed) > 0 {
		records = append(records, &record{wire.FinishedJobs{JobOutcome: outcome, Runs: runsOf(consumed)}, len(consumed)})
	}
	if verdict.Failure == wire.Failed || verdict.Failure == wire.Rejected {
		outcome.Failure = verdict.Failure
		outcome.Attempt = job.Attempt()
		// A short reason may be a substring, which would keep a longer text in memory.
		outcome.Reason = strings.Clone(wire.FitReason(verdict.Reason, maxReasonBytes))
		runs := []wire.Run{{First: job.current().ID, Count: 1}}
		records = append(records, &record{wire.FinishedJobs{JobOutcome: outcome, Runs: runs}, failureWeight})
	}
	return records
}

func runsOf(messages []wire.Message) (runs []wire.Run) {
	var next wire.ID
	for i := range messages {
		if i == 0 || messages[i].ID != next {
			next = messages[i].ID
			runs = append(runs, wire.Run{First: next})
		}
		runs[len(runs)-1].Count++
		next.Sequence++
	}
	return runs
}

func (h *history) isEmpty() bool {
	return len(h.entries) == 0
}

func (h *history) add(now time.Time, records ...*record) {
	for _, added := range records {
		h.entries = append(h.entries, entry{added, now})
		h.weight += added.weight
	}
	for h.weight > maxHistoryIDs {
		h.dropOldest()
	}
}

func (h *history) expire(age time.Duration, now time.Time) {
	for !h.isEmpty() && now.Sub(h.entries[0].addedAt) >= age {
		h.dropOldest()
	}
}

func (h *history) dropOldest() {
	h.weight -= h.entries[0].weight
	h.entries[0] = entry{}
	h.entries = h.entries[1:]
}

// take removes the results of a partition and returns them.
func (h *history) take(partition int) (taken []*record) {
	for _, each := range h.entries {
		if each.Partition == partition {
			taken = append(taken, each.record)
			h.weight -= each.weight
		}
	}
	h.entries = slices.DeleteFunc(h.entries, func(each entry) bool { return each.Partition == partition })
	return taken
}

// list returns the newest results that fit into one frame or registration.
func (h *history) list() (list []wire.FinishedJobs) {
	// The answer to a named job is recorded on every stream, but is listed only once.
	seen := map[*record]bool{}
	consumedAt := map[wire.JobOutcome]int{}
	size := 0
	for _, each := range slices.Backward(h.entries) {
		if seen[each.record] {
			continue
		}
		seen[each.record] = true
		index, isListed := consumedAt[each.JobOutcome]
		size += wire.RunBytes * len(each.Runs)
		if !isListed {
			size += each.JobOutcome.Bytes()
		}
		if size > maxFinishedBytes {
			break
		}
		if !isListed {
			index = len(list)
			list = append(list, wire.FinishedJobs{JobOutcome: each.JobOutcome})
		}
		if each.Failure == 0 {
			consumedAt[each.JobOutcome] = index
		}
		list[index].Runs = append(list[index].Runs, each.Runs...)
	}
	slices.Reverse(list)
	return list
}
