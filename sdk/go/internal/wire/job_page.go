package wire

// A ListedJob is a TListedJob.
type ListedJob struct {
	Status     JobStatus
	Task       string
	Key        string
	Arguments  string
	QueuedAtMs int64
}

func (d *decoder) listedJob() (value ListedJob) {
	d.fields(func(id int) {
		switch id {
		case ListedJobStatus:
			value.Status = d.jobStatus()
		case ListedJobTask:
			value.Task = d.string()
		case ListedJobKey:
			value.Key = d.string()
		case ListedJobArguments:
			value.Arguments = d.string()
		case ListedJobQueuedAtMs:
			value.QueuedAtMs = d.i64()
		}
	})
	return value
}

// A JobPage is a TJobPage.
type JobPage struct {
	Jobs     []ListedJob
	Cursor   string
	Warnings []string
}

func (d *decoder) jobPage() (value JobPage) {
	d.fields(func(id int) {
		switch id {
		case JobPageJobs:
			value.Jobs = list(d, (*decoder).listedJob)
		case JobPageCursor:
			value.Cursor = d.string()
		case JobPageWarnings:
			value.Warnings = list(d, (*decoder).string)
		}
	})
	return value
}

// DecodeJobPage decodes the result of listJobsByState.
func DecodeJobPage(reply Reply) (JobPage, error) {
	return result(reply, (*decoder).jobPage)
}
