package wire

import "encoding/binary"

// A Failure is a TPushFailure, or zero for none.
type Failure int

// The values of TPushFailure.
const (
	Failed   Failure = 1
	Busy     Failure = 2
	Rejected Failure = 3
)

// A Verdict says what became of one message. The zero value means that it was consumed.
type Verdict struct {
	Failure      Failure
	Reason       string
	RetryAfterMs int64
	Trace        string
}

// A Result is a TPushResult.
type Result struct {
	PushID   int64
	Consumed int
	// Verdict describes the first message that was not consumed.
	Verdict
	// GivesBack returns the unstarted messages to the broker, except for the number in Kept.
	GivesBack bool
	Kept      int
}

func (r Result) fields() Fields {
	const successBytes = 18
	fields := make(Fields, 0, successBytes).I64(PushResultPushID, r.PushID).I32(PushResultConsumed, r.Consumed)
	if r.GivesBack {
		return fields.I32(PushResultKept, r.Kept)
	}
	if r.Failure == 0 {
		return fields
	}
	return fields.I32(PushResultFailure, int(r.Failure)).
		OptionalString(PushResultReason, r.Reason).
		OptionalI64(PushResultRetryAfterMs, r.RetryAfterMs).
		OptionalString(PushResultTrace, r.Trace)
}

// A RunningJob is a TRunningJob.
type RunningJob struct {
	PushID    int64
	Partition int
	IDs       []ID
	RunningMs int64
	Attempt   int
	// Epoch is that of the original push, or zero if it had none.
	Epoch    int64
	HasEnded bool
}

func (job RunningJob) fields() Fields {
	return Fields{}.I64(RunningJobPushID, job.PushID).
		I16(RunningJobPartitionID, job.Partition).
		Structs(RunningJobIDs, each(job.IDs, ID.Fields)...).
		I64(RunningJobRunningMs, job.RunningMs).
		I32(RunningJobAttempt, job.Attempt).
		OptionalI64(RunningJobEpoch, job.Epoch).
		Flag(RunningJobEnded, job.HasEnded)
}

// RunningJobs appends a list of TRunningJob unless it is empty.
func (f Fields) RunningJobs(id uint16, jobs []RunningJob) Fields {
	if len(jobs) == 0 {
		return f
	}
	return f.Structs(id, each(jobs, RunningJob.fields)...)
}

func each[T any](items []T, encode func(T) Fields) []Fields {
	encoded := make([]Fields, len(items))
	for i, item := range items {
		encoded[i] = encode(item)
	}
	return encoded
}

// A ConsumerFrame is a TConsumerFrame of any size. The zero value is a heartbeat.
type ConsumerFrame struct {
	// Finished holds lists that each need a frame of their own.
	Finished  [][]FinishedJobs
	Running   []RunningJob
	Results   []Result
	SetsSlots bool
	Slots     int
	Detach    bool
}

// A result has at most 1 KiB of reason and 4 KiB of trace, so this many stay within a frame's limit of 1 MiB.
const resultsPerFrame = 128

// Append appends as many frames as the content needs. Finished jobs come first, then named jobs, and then results.
// Slots are lowered with the first result.
func (frame ConsumerFrame) Append(buffer []byte) []byte {
	for _, list := range frame.Finished {
		buffer = appendFrame(buffer, func(f Fields) Fields { return f.FinishedJobs(ConsumerFrameFinished, list) })
	}
	for i := range frame.Running {
		buffer = appendFrame(buffer, func(f Fields) Fields { return f.RunningJobs(ConsumerFrameRunning, frame.Running[i:i+1]) })
	}
	for {
		count := min(len(frame.Results), resultsPerFrame)
		isLast := count == len(frame.Results)
		buffer = appendFrame(buffer, func(f Fields) Fields {
			if frame.SetsSlots {
				f = f.I32(ConsumerFrameSlots, frame.Slots)
			}
			if count > 0 {
				f = f.Structs(ConsumerFrameResults, each(frame.Results[:count], Result.fields)...)
			}
			return f.Flag(ConsumerFrameDetach, frame.Detach && isLast)
		})
		if isLast {
			return buffer
		}
		frame.Results = frame.Results[count:]
	}
}

func appendFrame(buffer []byte, appendFields func(Fields) Fields) []byte {
	start := len(buffer)
	buffer = append(appendFields(Fields(buffer).count(0)), typeStop)
	binary.BigEndian.PutUint32(buffer[start:], uint32(len(buffer)-start-4))
	return buffer
}
