package worker

import (
	"errors"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// ErrStillHung is why the retry of a hung job fails without running.
var ErrStillHung = errors.New("an earlier run of this job was given up and has not returned")

var (
	stopping    = wire.Verdict{Failure: wire.Busy, Reason: "the consumer is stopping"}
	conflicting = wire.Verdict{Failure: wire.Busy, Reason: "the handler is still running an earlier push"}
	stillHung   = wire.Verdict{Failure: wire.Failed, Reason: ErrStillHung.Error()}
)

// A Job is a push on its way from arrival to its last result. Its messages are divided by three indexes:
//
//	| acknowledged | consumed since | running and unstarted | given back |
//	0           reported         consumed                  end
type Job struct {
	Partition int

	push wire.Push
	// stream gets the result. It is nil for an orphan, which has lost its stream or its owner and is named to all brokers.
	stream   *Stream
	reported int
	consumed int
	end      int
	// since is when it arrived, and later when it got a slot.
	since       time.Time
	abandonedAt time.Time
	// reportedAt is when its first message began, and later when it last sent a partial result.
	reportedAt time.Time
	// hasBegun means that a handler is running, since Finish starts the next message or ends the job in one step.
	hasBegun    bool
	isSlow      bool
	isAbandoned bool
	isHung      bool
	// delaysDrain means that it had a slot when the worker began to retire.
	delaysDrain bool
}

// Attempt returns the attempt of the running message.
func (job *Job) Attempt() int {
	return job.attemptAt(job.consumed)
}

// attemptAt returns the attempt of a message. Only the first message of a push can have failed before.
func (job *Job) attemptAt(index int) int {
	if index > 0 {
		return 1
	}
	return job.push.Attempt
}

// MayHaveRun reports whether one of the job's messages may have run before.
func (job *Job) MayHaveRun() bool {
	return job.push.MayHaveRun
}

// IsLastAttempt reports whether the broker has said that a failure is final.
func (job *Job) IsLastAttempt() bool {
	return job.push.IsLastAttempt
}

// Running returns the running message, and when the job got its slot.
func (job *Job) Running() (*wire.Message, time.Time) {
	return job.current(), job.since
}

func (job *Job) current() *wire.Message {
	return &job.push.Messages[job.consumed]
}

// held returns the messages that the next result is about.
func (job *Job) held() []wire.Message {
	return job.push.Messages[job.reported:job.end]
}

func (job *Job) name(now time.Time) wire.RunningJob {
	name := wire.RunningJob{PushID: job.push.ID, Partition: job.Partition, RunningMs: now.Sub(job.since).Milliseconds(), Attempt: job.attemptAt(job.reported)}
	name.Epoch = job.push.Epoch
	for _, message := range job.held() {
		name.IDs = append(name.IDs, message.ID)
	}
	return name
}

func (job *Job) endedName(now time.Time) wire.RunningJob {
	name := job.name(now)
	name.HasEnded = true
	return name
}

func (job *Job) maySlowDown() bool {
	return !job.isSlow && !job.isAbandoned
}

func (job *Job) mayHang() bool {
	return job.isAbandoned && job.hasBegun && !job.isHung
}

// mayHaveRivals reports whether a new job's partition may have a job that its stream is not waiting for. That is rare, and only then must
// the new job be compared with the others, of which there can be thousands.
func (m *Machine) mayHaveRivals(job *Job) bool {
	awaited := 0
	for _, s := range m.streams {
		if s != job.stream && s.partitions[job.Partition] > 0 {
			return true
		}
		awaited += len(s.jobs)
	}
	return len(m.active)+len(m.waiting) > awaited
}

// obstacle returns the answer to a new job that must not run beside an unfinished one, or else the zero verdict.
func (m *Machine) obstacle(job *Job) (verdict wire.Verdict) {
	if !m.mayHaveRivals(job) {
		return verdict
	}
	for _, others := range [][]*Job{m.active, m.waiting} {
		for _, other := range others {
			// A broker keeps the order among the pushes that it is waiting for.
			if other.Partition != job.Partition || (other.stream == job.stream && !other.isAbandoned) {
				continue
			}
			if other.isHung && other.current().ID == job.current().ID && job.Attempt() > other.Attempt() {
				if m.isRetiring {
					return leftToOthers
				}
				return stillHung
			}
			if job.conflictsWith(other) {
				verdict = conflicting
			}
		}
	}
	return verdict
}

func (job *Job) conflictsWith(other *Job) bool {
	switch ordering := job.push.Ordering; {
	case other.isHung:
		return shares(job.held(), other.push.Messages[other.consumed:other.end], idOf)
	case ordering == "key" && other.push.Ordering == ordering:
		return shares(job.held(), other.held(), func(message wire.Message) string { return message.Key })
	case ordering == "none" && other.push.Ordering == ordering:
		return shares(job.held(), other.held(), idOf)
	default:
		return true
	}
}

func idOf(message wire.Message) wire.ID {
	return message.ID
}

func shares[T comparable](some, others []wire.Message, property func(wire.Message) T) bool {
	seen := make(map[T]bool, len(others))
	for _, message := range others {
		seen[property(message)] = true
	}
	return slices.ContainsFunc(some, func(message wire.Message) bool { return seen[property(message)] })
}
