package tasks_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

func TestManyIDsAreThoseOfTheMessages(t *testing.T) {
	t.Parallel()
	// This is more than a chunk.
	const count = 1100
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	var list []tasks.Job
	for n := range count {
		to := fmt.Sprint(n)
		kinds := []tasks.JobOptions{{}, {Key: fmt.Sprint(n % 7)}, {Delay: time.Millisecond}, {Name: to}, {IdempotencyKey: to}}
		list = append(list, send.Job(mail{To: to}, kinds[n%len(kinds)]))
	}
	ids := testbed.Must(jobs.EnqueueManyWithIDs(t.Context(), list))
	queue := testbed.Must(jobs.Queue())
	testbed.Until(t, "the delayed jobs", func() bool { return len(testbed.Values(t, queue, hqueue.ScanOptions{})) == count })
	stored := make([]string, count)
	for message, err := range queue.Scan(t.Context(), hqueue.ScanOptions{}) {
		var argument struct {
			To int `json:"to,string"`
		}
		if err := json.Unmarshal(testbed.Must(message, err).Value, &argument); err != nil {
			t.Fatal(err)
		}
		stored[argument.To] = message.JobID()
	}
	if !slices.Equal(ids, stored) {
		t.Error(ids, stored)
	}
}

func TestADuplicateHasTheIDOfTheEarlierJob(t *testing.T) {
	t.Parallel()
	connected, _ := newRegistry(testbed.Start(t), hqueue.Config{}, tasks.Config{})
	recorded := tasks.New("q", tasks.Config{})
	recorded.Record()
	for _, jobs := range []*tasks.Registry{connected, recorded} {
		send := tasks.Define[mail](jobs, "send")
		once := send.Job(mail{}, tasks.JobOptions{IdempotencyKey: "i"})
		kept := send.Job(mail{}, tasks.JobOptions{Name: "n", Delay: time.Hour, KeepPending: true})
		plain := send.Job(mail{}, tasks.JobOptions{})
		ids := testbed.Must(jobs.EnqueueManyWithIDs(t.Context(), []tasks.Job{once, kept, plain, once, kept, plain}))
		if ids[0] != ids[3] || ids[1] != ids[4] || len(slices.Compact(slices.Sorted(slices.Values(ids)))) != 4 {
			t.Error(ids)
		}
	}
}

func TestOnlyStoredJobsHaveIDsAfterAFailure(t *testing.T) {
	t.Parallel()
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, tasks.Config{})
	job := tasks.Define[mail](jobs, "send").Job(mail{}, tasks.JobOptions{})
	ids, err := jobs.EnqueueManyWithIDs(t.Context(), []tasks.Job{job, {}, job})
	var failure *tasks.ManyError
	if !errors.As(err, &failure) || len(ids) != 3 || ids[0] == "" || ids[1] != "" || ids[2] != "" {
		t.Error(ids, err)
	}
}

func TestEnqueueManyWithIDsRefusesATransactionBeforeItStores(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	recording := jobs.Record()
	send := tasks.Define[mail](jobs, "send")
	statements := 0
	list := []tasks.Job{send.Job(mail{}, tasks.JobOptions{}), send.Job(mail{}, tasks.JobOptions{Transaction: counting(&statements, nil)})}
	if ids, err := jobs.EnqueueManyWithIDs(t.Context(), list); err == nil || ids != nil || len(recording.Jobs()) != 0 {
		t.Error(ids, err, recording.Jobs())
	}
}
