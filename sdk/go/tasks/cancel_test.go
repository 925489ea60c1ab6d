package tasks_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"slices"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

func idOf(t *testing.T, task *tasks.Task[mail], to string, options tasks.JobOptions) string {
	return testbed.Must(task.EnqueueWith(t.Context(), mail{To: to}, options)).JobID()
}

// mustCancel also checks that a repeat has the same result.
func mustCancel(t *testing.T, jobs *tasks.Registry, id string) {
	t.Helper()
	for range 2 {
		isApplied, err := jobs.CancelJob(t.Context(), id)
		status := testbed.Must(jobs.Status(t.Context(), id))
		if !isApplied || err != nil || status.State != hqueue.JobSkipped || status.Reason != "cancelled" {
			t.Fatal(id, isApplied, err, status)
		}
	}
}

func TestCancelJobStopsOnlyUnfinishedJobs(t *testing.T) {
	t.Parallel()
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	var calls testbed.Output
	send.Handle(func(ctx context.Context, m mail) error {
		testbed.Must(calls.Write([]byte(m.To + " ")))
		if m.To == "running" {
			<-ctx.Done()
		}
		return ctx.Err()
	}, tasks.HandleOptions{})
	run(t, jobs)
	running := idOf(t, send, "running", tasks.JobOptions{Key: "k"})
	testbed.Until(t, "the first job", func() bool { return calls.Count("running") == 1 })
	queued := idOf(t, send, "queued", tasks.JobOptions{Key: "k"})
	last := idOf(t, send, "last", tasks.JobOptions{Key: "k"})
	mustCancel(t, jobs, idOf(t, send, "scheduled", tasks.JobOptions{Delay: time.Hour}))
	mustCancel(t, jobs, queued)
	mustCancel(t, jobs, running)
	testbed.Until(t, "the last job", func() bool { return testbed.Must(jobs.Status(t.Context(), last)).State == hqueue.JobSucceeded })
	if testbed.Must(jobs.CancelJob(t.Context(), last)) || calls.String() != "running last " {
		t.Error(calls.String())
	}
}

func TestCancelJobRefusesABadID(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	broker.Queue()
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	for _, id := range []string{"", "\xff", "trial"} {
		if _, err := jobs.CancelJob(t.Context(), id); hqueue.CodeOf(err) != hqueue.CodeInvalid {
			t.Errorf("%q: %v", id, err)
		}
	}
}

func TestCancelJobIsRepeatedAfterALostReply(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	proxy := testbed.NewProxy(t, broker.Address)
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	id := idOf(t, tasks.Define[mail](jobs, "send"), "ann", tasks.JobOptions{Delay: time.Hour})
	proxy.LoseReply("cancelJob")
	mustCancel(t, jobs, id)
}

func TestCancelJobReportsAnUnknownMethod(t *testing.T) {
	t.Parallel()
	const method = "cancelJob"
	broker := testbed.Start(t)
	proxy := testbed.NewProxy(t, broker.Address)
	proxy.Tamper(func(frame []byte) []byte {
		start := bytes.Index(frame, []byte(method))
		if start < 0 {
			return frame
		}
		// The sequence id follows the name. The new body is an application exception whose field 2 is UNKNOWN_METHOD.
		const exceptionHeader = 0x80010003
		binary.BigEndian.PutUint32(frame, exceptionHeader)
		return append(frame[:start+len(method)+4], 8, 0, 2, 0, 0, 0, 1, 0)
	})
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	if _, err := jobs.CancelJob(t.Context(), "0-1798773434123-0"); !errors.Is(err, hqueue.ErrBrokerTooOld) {
		t.Error(err)
	}
}

func TestARecordingCancelsByIDAsABrokerDoes(t *testing.T) {
	t.Parallel()
	const unknown = "0-1798773434123-0"
	connected, _ := newRegistry(testbed.Start(t), hqueue.Config{}, tasks.Config{})
	recorded := tasks.New("q", tasks.Config{})
	recording := recorded.Record()
	for _, jobs := range []*tasks.Registry{connected, recorded} {
		send := tasks.Define[mail](jobs, "send")
		named := idOf(t, send, "ann", tasks.JobOptions{Name: "trial", Delay: time.Hour})
		schedule := idOf(t, send, "ann", tasks.JobOptions{Name: "hourly", Every: time.Hour})
		mustCancel(t, jobs, named)
		if testbed.Must(jobs.Cancel(t.Context(), "trial", "")) {
			t.Error("the cancelled job is still pending")
		}
		if _, err := jobs.CancelJob(t.Context(), schedule); hqueue.CodeOf(err) != hqueue.CodeWrongState {
			t.Error(err)
		}
		if testbed.Must(jobs.CancelJob(t.Context(), unknown)) || testbed.Must(jobs.Status(t.Context(), unknown)).State != hqueue.JobUnknown {
			t.Error("an unknown job was cancelled")
		}
		if got := recording.JobCancels(); jobs == recorded && !slices.Equal(got, []string{named, named, schedule, unknown}) {
			t.Error(got)
		}
	}
}

func TestARecordingRefusesToCancelAnEmptyID(t *testing.T) {
	jobs := tasks.New("q", tasks.Config{})
	jobs.Record()
	if _, err := jobs.CancelJob(t.Context(), ""); hqueue.CodeOf(err) != hqueue.CodeInvalid {
		t.Error(err)
	}
}
