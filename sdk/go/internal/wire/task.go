package wire

// A Task is a TTask. A number that is zero is absent.
type Task struct {
	Topic       string
	Attempts    int
	RetryMinMs  int64
	RetryMaxMs  int64
	TimeoutMs   int64
	ExpiresMs   int64
	SkipsMissed bool
}

func (t Task) fields() Fields {
	fields := Fields{}.String(TaskTopic, t.Topic)
	if t.Attempts != 0 {
		fields = fields.I32(TaskAttempts, t.Attempts)
	}
	return fields.OptionalI64(TaskRetryMinMs, t.RetryMinMs).
		OptionalI64(TaskRetryMaxMs, t.RetryMaxMs).
		OptionalI64(TaskTimeoutMs, t.TimeoutMs).
		OptionalI64(TaskExpiresMs, t.ExpiresMs).
		Flag(TaskSkipsMissed, t.SkipsMissed)
}

// Tasks appends a list of TTask, even if it is empty.
func (f Fields) Tasks(id uint16, tasks []Task) Fields {
	return f.Structs(id, each(tasks, Task.fields)...)
}

// DeclaredSchedules appends a list of TDeclaredSchedule, even if it is empty. Each has its task's name as its topic, name and key.
func (f Fields) DeclaredSchedules(id uint16, tasks []string) Fields {
	schedule := func(task string) Fields {
		return Fields{}.String(DeclaredScheduleTopic, task).String(DeclaredScheduleName, task).String(DeclaredScheduleKey, task)
	}
	return f.Structs(id, each(tasks, schedule)...)
}
