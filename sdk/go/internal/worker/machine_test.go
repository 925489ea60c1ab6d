package worker

import (
	"math/rand/v2"
	"reflect"
	"slices"
	"testing"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// A rig drives a machine with a clock of its own.
type rig struct {
	*Machine
	t   *testing.T
	now time.Time
}

func newRig(t *testing.T, limit int) *rig {
	return &rig{New(limit), t, time.Unix(1, 0)}
}

func (r *rig) attach() *Stream {
	return r.Attached(r.Register(r.now), time.Second, r.now)
}

func (r *rig) pass(duration time.Duration) {
	r.now = r.now.Add(duration)
	r.Tick(r.now)
}

func pushOf(id int64, timestamps ...int64) wire.Push {
	push := wire.Push{ID: id, Attempt: 1, Ordering: "none"}
	for _, timestamp := range timestamps {
		push.Messages = append(push.Messages, wire.Message{ID: wire.ID{Timestamp: timestamp}})
	}
	return push
}

// push returns the job if its first message has begun.
func (r *rig) push(s *Stream, push wire.Push) *Job {
	r.Actions()
	r.Received(s, wire.BrokerFrame{Pushes: []wire.Push{push}}, r.now)
	for _, action := range r.Actions() {
		if action.Kind == Start && r.Begin(action.Job, r.now) != nil {
			return action.Job
		}
	}
	return nil
}

func (r *rig) expect(s *Stream, results ...wire.Result) wire.ConsumerFrame {
	r.t.Helper()
	frame := r.TakeFrame(s, r.now)
	if !reflect.DeepEqual(frame.Results, results) {
		r.t.Fatalf("got %+v, want %+v", frame.Results, results)
	}
	return frame
}

func TestASlowJobIsNamedOnEveryStreamAfterItMoves(t *testing.T) {
	r := newRig(t, 1)
	old := r.attach()
	other := r.attach()
	job := r.push(old, pushOf(1, 10, 11, 12))
	r.Finish(job, wire.Verdict{}, r.now)
	r.pass(slowAfter)
	r.expect(old, wire.Result{PushID: 1, Consumed: 1, GivesBack: true, Kept: 1})

	r.Received(old, wire.BrokerFrame{Moved: []int64{1}}, r.now)
	if r.Finish(job, wire.Verdict{}, r.now) != nil {
		t.Error("a message that was given back has started")
	}
	for _, s := range []*Stream{old, other} {
		names := r.expect(s, wire.Result{PushID: -1, Consumed: 1}).Running
		if len(names) != 1 || !slices.Equal(names[0].IDs, []wire.ID{{Timestamp: 11}}) {
			t.Errorf("%+v", names)
		}
	}
	r.expect(r.attach(), wire.Result{PushID: -1, Consumed: 1})
	r.push(other, pushOf(2, 12))
	if r.HasJobToReport(r.now) {
		t.Error("a push shows that the owner has the result")
	}
}

func TestACancelledOrphanIsWithdrawnAndItsSuccessCountsOnce(t *testing.T) {
	r := newRig(t, 2)
	lost := r.attach()
	job := r.push(lost, pushOf(1, 10))
	r.Lost(lost, false, r.now)
	owner := r.attach()
	other := r.attach()
	r.Received(owner, wire.BrokerFrame{Cancelled: []int64{-1}}, r.now)
	r.expect(other, wire.Result{PushID: -1, GivesBack: true})
	r.push(owner, pushOf(1, 10))
	r.expect(owner, wire.Result{PushID: 1, Verdict: conflicting})

	r.Finish(job, wire.Verdict{}, r.now)
	r.push(owner, pushOf(2, 10))
	r.expect(owner, wire.Result{PushID: 2, Consumed: 1})
	if r.push(owner, pushOf(3, 10)) == nil {
		t.Error("a replay must run")
	}
}

func TestSlotsAreLoweredUntilOneIsFree(t *testing.T) {
	r := newRig(t, 1)
	first := r.attach()
	second := r.attach()
	job := r.push(first, pushOf(1, 10))
	r.push(second, pushOf(1, 20))
	r.pass(slowAfter)
	if frame := r.expect(second, wire.Result{PushID: 1, GivesBack: true}); !frame.SetsSlots || frame.Slots != 0 {
		t.Errorf("%+v", frame)
	}
	r.Finish(job, wire.Verdict{}, r.now)
	if frame := r.expect(second); !frame.SetsSlots || frame.Slots != MaxConcurrency {
		t.Errorf("%+v", frame)
	}
}

func TestASuccessIsConfirmedOnlyByAFrameAfterItWasSent(t *testing.T) {
	for _, wasSent := range []bool{false, true} {
		r := newRig(t, 1)
		s := r.attach()
		job := r.push(s, pushOf(1, 10))
		r.pass(slowAfter)
		r.Finish(job, wire.Verdict{}, r.now)
		if wasSent {
			r.TakeFrame(s, r.now)
		}
		r.Received(s, wire.BrokerFrame{}, r.now)
		r.Lost(s, false, r.now)
		if r.HasJobToReport(r.now) == wasSent {
			t.Error("wrong for wasSent =", wasSent)
		}
	}
}

func TestAHandlerThatWakesFirstFromAFreezeStartsNothing(t *testing.T) {
	r := newRig(t, 1)
	s := r.attach()
	job := r.push(s, pushOf(1, 10, 11))
	r.now = r.now.Add(4 * time.Second)
	if r.Finish(job, wire.Verdict{}, r.now) != nil {
		t.Error("a message has started")
	}
	if frame := r.expect(s, wire.Result{PushID: 1, Consumed: 1, GivesBack: true}); !frame.SetsSlots || frame.Slots != 0 {
		t.Errorf("%+v", frame)
	}
}

// The brokers here break every rule. The machine must not panic, exceed its limit, keep a slot or leave a push unanswered.
func TestRandomEvents(t *testing.T) {
	const limit = 3
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		r := newRig(t, limit)
		streams := []*Stream{r.attach(), r.attach()}
		var started []*Job
		step := func(job *Job) {
			var next *wire.Message
			if job.hasBegun {
				next = r.Finish(job, wire.Verdict{Failure: wire.Failure(max(0, random.IntN(8)-4))}, r.now)
			} else {
				next = r.Begin(job, r.now)
			}
			if next == nil {
				started = without(started, job)
			}
		}
		for turn := int64(0); turn < 500 || len(started) > 0; turn++ {
			i := random.IntN(len(streams))
			id := random.Int64N(12) - 4
			switch choice := random.IntN(10); {
			case turn == 499:
				r.Drain(r.now)
			case choice < 3:
				push := pushOf(id, []int64{turn % 7, turn%7 + 1, turn%7 + 2}[:random.IntN(4)]...)
				push.Ordering = []string{"none", "key", "partition"}[seed%3]
				push.Epoch = random.Int64N(3)
				push.Attempt = random.IntN(3)
				r.Received(streams[i], wire.BrokerFrame{Pushes: []wire.Push{push}}, r.now)
			case choice == 3:
				r.Received(streams[i], wire.BrokerFrame{Cancelled: []int64{id}, Moved: []int64{random.Int64N(12) - 4}}, r.now)
			case choice == 4 && id < 0:
				r.Lost(streams[i], false, r.now)
				streams[i] = r.attach()
			case choice < 6:
				r.pass(time.Duration(random.IntN(700)) * time.Millisecond)
				r.TakeFrame(streams[i], r.now)
			case len(started) > 0:
				step(started[random.IntN(len(started))])
			}
			for _, action := range r.Actions() {
				if action.Kind == Start {
					started = append(started, action.Job)
				} else if action.Kind == Cancel {
					action.Job.Running()
				}
			}
			if len(started) > limit || len(started) != r.Active() {
				t.Fatalf("seed %d: %d jobs run in %d slots", seed, len(started), r.Active())
			}
		}
		if left := len(r.waiting) + len(streams[0].jobs) + len(streams[1].jobs); left > 0 {
			t.Fatalf("seed %d: %d pushes are unanswered", seed, left)
		}
	}
}
