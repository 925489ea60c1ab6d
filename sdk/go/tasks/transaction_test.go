package tasks_test

import (
	"context"
	"errors"
	"slices"
	"testing"

	"hqueue.invalid/sdk/go/tasks"
)

// counting returns a transaction that counts its statements, and gives each the same result.
func counting(statements *int, result error) tasks.Transaction {
	return func(context.Context, string, ...any) error {
		*statements++
		return result
	}
}

func TestASequenceCanCommitAfterEachJobWithATransaction(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	statements := 0
	job := tasks.Define[mail](jobs, "send").Job(mail{}, tasks.JobOptions{Transaction: counting(&statements, nil)})
	count, err := jobs.EnqueueMany(t.Context(), func(yield func(tasks.Job) bool) {
		for taken := 1; taken <= 3 && yield(job); taken++ {
			if statements != taken {
				t.Error(statements, "statements for", taken, "jobs")
			}
		}
	})
	if count != 3 || err != nil {
		t.Error(count, err)
	}
}

func TestTheJobsOfAFailedStatementCanGoIntoAnotherTransaction(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	job := tasks.Define[mail](jobs, "send").Job(mail{}, tasks.JobOptions{})
	statements := 0
	deadlock := errors.New("deadlock")
	count, err := jobs.EnqueueManyIn(t.Context(), counting(&statements, deadlock), slices.Values([]tasks.Job{job, job}))
	var failure *tasks.ManyError
	if count != 0 || !errors.Is(err, deadlock) || !errors.As(err, &failure) || len(failure.Failed) != 2 {
		t.Fatal(count, err)
	}
	again := []tasks.Job{failure.Failed[0].Job, failure.Failed[1].Job}
	count, err = jobs.EnqueueManyIn(t.Context(), counting(&statements, nil), slices.Values(again))
	if count != 2 || err != nil || statements != 2 {
		t.Error(count, err, statements)
	}
}

func TestEnqueueManyInRefusesJobsThatWouldLeaveItsTransaction(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	recording := jobs.Record()
	send := tasks.Define[mail](jobs, "send")
	statements := 0
	tx := counting(&statements, nil)
	valid := send.Job(mail{}, tasks.JobOptions{})
	for _, options := range []tasks.JobOptions{{Name: "n"}, {IdempotencyKey: "i"}, {Transaction: tx}} {
		count, err := jobs.EnqueueManyIn(t.Context(), tx, slices.Values([]tasks.Job{valid, send.Job(mail{}, options)}))
		if count != 1 || err == nil {
			t.Error(options, count, err)
		}
	}
	if _, err := jobs.EnqueueManyIn(t.Context(), nil, slices.Values([]tasks.Job{valid})); err == nil {
		t.Error("a nil transaction was accepted")
	}
	if got := recording.Jobs(); len(got) != 3 || got[0].Options.Transaction == nil || statements != 0 {
		t.Error(got, statements)
	}
}
