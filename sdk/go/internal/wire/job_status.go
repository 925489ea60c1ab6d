package wire

// A JobStatus is a TJobStatus.
type JobStatus struct {
	JobID        string
	State        string
	Reason       string
	Attempts     int
	Error        string
	Worker       string
	StartedAtMs  int64
	FinishedAtMs int64
	DueAtMs      int64
	Subscriber   string
}

func (d *decoder) jobStatus() (value JobStatus) {
	d.fields(func(id int) {
		switch id {
		case JobStatusJobID:
			value.JobID = d.string()
		case JobStatusState:
			value.State = d.string()
		case JobStatusReason:
			value.Reason = d.string()
		case JobStatusAttempts:
			value.Attempts = d.i32()
		case JobStatusError:
			value.Error = d.string()
		case JobStatusWorker:
			value.Worker = d.string()
		case JobStatusStartedAtMs:
			value.StartedAtMs = d.i64()
		case JobStatusFinishedAtMs:
			value.FinishedAtMs = d.i64()
		case JobStatusDueAtMs:
			value.DueAtMs = d.i64()
		case JobStatusSubscriber:
			value.Subscriber = d.string()
		}
	})
	return value
}

// DecodeJobStatus decodes the result of getJobStatus and awaitJob.
func DecodeJobStatus(reply Reply) (JobStatus, error) {
	return result(reply, (*decoder).jobStatus)
}
