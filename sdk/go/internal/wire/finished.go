package wire

import "encoding/binary"

// RunBytes is the encoded size of a [Run].
const RunBytes = 12

// A Run is a range of consecutive ids with the same timestamp. It is encoded in big-endian order:
//
//	| timestamp: 8 | first sequence number: 2 | count: 2 |
type Run struct {
	First ID
	Count int
}

// A JobOutcome is what the messages of a TFinishedJobs have in common. Attempt and Reason are set only with a Failure.
type JobOutcome struct {
	Partition int
	Epoch     int64
	Failure   Failure
	Attempt   int
	Reason    string
}

// Bytes returns the encoded size of a TFinishedJobs with this outcome and no runs, including its closing byte.
func (outcome JobOutcome) Bytes() int {
	return len(FinishedJobs{JobOutcome: outcome}.fields()) + 1
}

// FinishedJobs is a TFinishedJobs.
type FinishedJobs struct {
	JobOutcome
	Runs []Run
}

func (jobs FinishedJobs) fields() Fields {
	runs := make([]byte, 0, RunBytes*len(jobs.Runs))
	for _, run := range jobs.Runs {
		runs = binary.BigEndian.AppendUint64(runs, uint64(run.First.Timestamp))
		runs = binary.BigEndian.AppendUint16(runs, uint16(run.First.Sequence))
		runs = binary.BigEndian.AppendUint16(runs, uint16(run.Count))
	}
	fields := Fields{}.I16(FinishedJobsPartitionID, jobs.Partition).I64(FinishedJobsEpoch, jobs.Epoch).Bytes(FinishedJobsRuns, runs)
	if jobs.Failure == 0 {
		return fields
	}
	return fields.I32(FinishedJobsFailure, int(jobs.Failure)).
		I32(FinishedJobsAttempt, jobs.Attempt).
		OptionalString(FinishedJobsReason, jobs.Reason)
}

// FinishedJobs appends a list of TFinishedJobs unless it is empty.
func (f Fields) FinishedJobs(id uint16, jobs []FinishedJobs) Fields {
	if len(jobs) == 0 {
		return f
	}
	return f.Structs(id, each(jobs, FinishedJobs.fields)...)
}
