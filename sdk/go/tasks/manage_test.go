package tasks_test

import (
	"bytes"
	"errors"
	"slices"
	"testing"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

// countReplies returns a function that tells how many replies to a method have passed the proxy.
func countReplies(proxy *testbed.Proxy, method string) func() int {
	var replies testbed.Output
	proxy.Tamper(func(frame []byte) []byte {
		if bytes.Contains(frame, []byte(method)) {
			testbed.Must(replies.Write([]byte(method)))
		}
		return frame
	})
	return func() int { return replies.Count(method) }
}

func TestAListReadsOnlyThePagesThatItsLoopReaches(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	broker.Queue()
	proxy := testbed.NewProxy(t, broker.Address)
	pages := countReplies(proxy, "listJobsByState")
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	first := idOf(t, send, "ann", tasks.JobOptions{Key: "k"})
	testbed.Must(jobs.EnqueueAll(t.Context(), slices.Repeat([]tasks.Job{send.Job(mail{}, tasks.JobOptions{Key: "k"})}, 150)))

	var job hqueue.ListedJob
	for listed, err := range jobs.Jobs(t.Context(), hqueue.JobQueued, tasks.JobFilter{}) {
		job = testbed.Must(listed, err)
		break
	}
	if job.JobID != first || job.Arguments != `{"to":"ann"}` || job.QueuedAt.IsZero() || pages() != 1 {
		t.Errorf("%+v after %d pages", job, pages())
	}
}

func TestARecordingManagesJobsWithoutABroker(t *testing.T) {
	// Any call of a closed client would fail.
	client := testbed.Must(hqueue.NewClient(hqueue.Config{}))
	_ = client.Close()
	jobs := tasks.New("q", tasks.Config{Client: client})
	jobs.Record()
	ctx := t.Context()
	id := idOf(t, tasks.Define[mail](jobs, "send"), "ann", tasks.JobOptions{})
	if err := errors.Join(jobs.Pause(ctx, ""), jobs.Unpause(ctx, "send")); err != nil {
		t.Error(err)
	}
	if *testbed.Must(jobs.Counts(ctx, "")).Scheduled != 0 || testbed.Must(jobs.Counts(ctx, "send")) != (hqueue.JobCounts{}) {
		t.Error("the counts are not zero")
	}
	for job, err := range jobs.Jobs(ctx, hqueue.JobQueued, tasks.JobFilter{}) {
		t.Error(job, err)
	}
	if testbed.Must(jobs.RetryJob(ctx, id)) || testbed.Must(jobs.Wait(ctx, id)).State != hqueue.JobUnknown {
		t.Error("the job has a state")
	}
}
