package wire

// JobCounts is a TJobCounts.
type JobCounts struct {
	Scheduled *int64
	Queued    int64
	Running   int64
	Retrying  int64
	Dead      int64
	Paused    bool
}

func (d *decoder) jobCounts() (value JobCounts) {
	d.fields(func(id int) {
		switch id {
		case JobCountsScheduled:
			value.Scheduled = new(d.i64())
		case JobCountsQueued:
			value.Queued = d.i64()
		case JobCountsRunning:
			value.Running = d.i64()
		case JobCountsRetrying:
			value.Retrying = d.i64()
		case JobCountsDead:
			value.Dead = d.i64()
		case JobCountsIsPaused:
			value.Paused = d.bool()
		}
	})
	return value
}

// DecodeJobCounts decodes the result of countJobs.
func DecodeJobCounts(reply Reply) (JobCounts, error) {
	return result(reply, (*decoder).jobCounts)
}
