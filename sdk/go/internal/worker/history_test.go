package worker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// begin starts a push that has an epoch.
func (r *rig) begin(s *Stream, timestamps ...int64) *Job {
	push := pushOf(timestamps[0], timestamps...)
	push.Epoch = 7
	return r.push(s, push)
}

func timestampsOf(list []wire.FinishedJobs) (timestamps []int64) {
	for _, jobs := range list {
		for _, run := range jobs.Runs {
			timestamps = append(timestamps, run.First.Timestamp)
		}
	}
	slices.Sort(timestamps)
	return timestamps
}

func TestEachResultCountsFromThePreviousOne(t *testing.T) {
	r := newRig(t, 1)
	s := r.attach()
	job := r.begin(s, 1, 2, 3, 4, 5)
	r.Finish(job, wire.Verdict{}, r.now)
	r.pass(time.Millisecond)
	r.Finish(job, wire.Verdict{}, r.now)
	r.Finish(job, wire.Verdict{}, r.now)
	r.expect(s, wire.Result{PushID: 1, Consumed: 2, GivesBack: true, Kept: 3})
	r.pass(slowAfter - time.Millisecond)
	r.expect(s, wire.Result{PushID: 1, Consumed: 1, GivesBack: true, Kept: 1})
	r.Lost(s, false, r.now)
	got := r.Register(r.now)
	if !slices.Equal(timestampsOf(got.Finished), []int64{1, 2, 3}) || !slices.Equal(got.Running[0].IDs, []wire.ID{{Timestamp: 4}}) {
		t.Errorf("%+v", got)
	}
}

func TestUnconfirmedResultsAgeOnlyWhileAStreamIsOpen(t *testing.T) {
	r := newRig(t, 1)
	s := r.attach()
	r.Finish(r.begin(s, 1), wire.Verdict{}, r.now)
	r.pass(time.Second)
	r.Finish(r.begin(s, 2), wire.Verdict{}, r.now)
	r.pass(14 * time.Second)
	r.Lost(s, false, r.now)
	r.pass(time.Hour)
	s = r.attach()
	r.pass(time.Minute)
	r.Lost(s, false, r.now)
	if got := r.Unreported(r.now); len(got) > 0 {
		t.Errorf("a broker has had %v for a minute", got)
	}
	r.pass(time.Hour)
	r.attach()
	r.pass(9*time.Minute - time.Second)
	if got := timestampsOf(r.Register(r.now).Finished); !slices.Equal(got, []int64{2}) {
		t.Error(got)
	}
	r.pass(time.Second)
	if r.HasJobToReport(r.now) {
		t.Error("a result was kept for more than 10 minutes")
	}
}

func TestAResultOutlastsItsNameWhileNoStreamIsOpen(t *testing.T) {
	r := newRig(t, 1)
	s := r.attach()
	job := r.begin(s, 1)
	r.Lost(s, false, r.now)
	r.Finish(job, wire.Verdict{}, r.now)
	r.pass(10 * time.Minute)
	got := r.Register(r.now)
	if len(got.Running) > 0 || !slices.Equal(timestampsOf(got.Finished), []int64{1}) || got.Finished[0].Epoch != 7 {
		t.Errorf("%+v", got)
	}
}

func TestTheOldestResultsAreDroppedAtTheLimits(t *testing.T) {
	failure := wire.Verdict{Failure: wire.Failed, Reason: strings.Repeat("€", 300)}
	for verdict, capacity := range map[wire.Verdict]int64{{}: 100_000, failure: 4000} {
		r := newRig(t, 1)
		s := r.attach()
		for timestamp := range capacity + 1 {
			r.Finish(r.begin(s, timestamp), verdict, r.now)
		}
		if oldest := s.recent.entries[0].Runs[0].First; oldest.Timestamp != 1 {
			t.Errorf("a list of %d starts at %v", capacity, oldest)
		}
		list := s.recent.list()
		const listHeaderBytes = 8
		size := len(wire.Fields{}.FinishedJobs(1, list)) - listHeaderBytes
		if newest := slices.Max(timestampsOf(list)); size <= 767<<10 || size > 768<<10 || newest != capacity {
			t.Errorf("a list of %d takes %d bytes and ends at %d", capacity, size, newest)
		}
		if verdict == failure && list[0].Reason != strings.Repeat("€", 42)+"…"+strings.Repeat("€", 42) {
			t.Error(list[0].Reason)
		}
	}
}

func TestAStreamGetsTheResultsThatBecameUnconfirmedDuringItsAttach(t *testing.T) {
	r := newRig(t, 1)
	lost := r.attach()
	r.Finish(r.begin(lost, 1), wire.Verdict{}, r.now)
	registration := r.Register(r.now)
	r.Lost(lost, false, r.now)
	lists := r.expect(r.Attached(registration, time.Second, r.now)).Finished
	if len(lists) != 1 || !slices.Equal(timestampsOf(lists[0]), []int64{1}) {
		t.Errorf("%+v", lists)
	}
}

func TestADrainOwesItsResultsUntilADetachIsComplete(t *testing.T) {
	for _, end := range []struct{ isSent, isOrderly, owes bool }{{true, true, false}, {true, false, true}, {false, true, true}} {
		r := newRig(t, 1)
		s := r.attach()
		job := r.begin(s, 1)
		r.Drain(r.now)
		r.TakeFrame(s, r.now)
		r.Finish(job, wire.Verdict{}, r.now)
		if end.isSent {
			r.TakeFrame(s, r.now)
		}
		r.Lost(s, end.isOrderly, r.now)
		r.pass(4 * time.Second)
		if r.OwesResults(r.now) != end.owes {
			t.Errorf("%+v", end)
		}
		r.pass(time.Second)
		if r.OwesResults(r.now) || r.NeedsTick() {
			t.Errorf("%+v still waits after 5 s", end)
		}
	}
}
