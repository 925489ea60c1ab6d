package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

func TestMain(m *testing.M) {
	testbed.Main(m)
}

type mail struct {
	To string `json:"to"`
}

func ignore(context.Context, mail) error {
	return nil
}

// newRegistry returns a registry of the queue q, and its log.
func newRegistry(broker *testbed.Broker, client hqueue.Config, config tasks.Config) (*tasks.Registry, *testbed.Output) {
	log := &testbed.Output{}
	client.Logger = log.Logger()
	config.Logger = client.Logger
	config.Client = broker.Client(client)
	return tasks.New("q", config), log
}

// run starts the worker, and returns a function that drains it.
func run(t *testing.T, jobs *tasks.Registry) (stop func()) {
	return runWith(t, jobs, tasks.RunOptions{Options: map[string]string{"retry-min": "10ms", "retry-max": "20ms"}})
}

func runWith(t *testing.T, jobs *tasks.Registry, options tasks.RunOptions) (stop func()) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan bool)
	go func() {
		defer close(ended)
		if err := jobs.Run(ctx, options); err != nil {
			t.Error(err)
		}
	}()
	stop = func() {
		cancel()
		<-ended
	}
	t.Cleanup(stop)
	return stop
}

func waitFor(t *testing.T, queue *hqueue.Queue, receipt hqueue.Receipt, state string) (standing hqueue.Standing) {
	t.Helper()
	testbed.Until(t, state, func() bool {
		standing = testbed.Must(queue.Explain(t.Context(), receipt)).Subscribers["tasks"]
		return standing.State == state
	})
	return standing
}

func waitForSchedule(t *testing.T, queue *hqueue.Queue) {
	t.Helper()
	testbed.Until(t, "the schedule", func() bool {
		for _, err := range queue.Schedules(t.Context()) {
			return err == nil
		}
		return false
	})
}

func TestEachKindOfFailureIsFinalOnTheLastAttempt(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	queue := broker.Queue()
	var calls testbed.Output
	jobs, log := newRegistry(broker, hqueue.Config{}, tasks.Config{Around: func(ctx context.Context, m *hqueue.Message, run func(context.Context) error) error {
		defer fmt.Fprintln(&calls, string(m.Value))
		return run(ctx)
	}})
	tasks.Define[mail](jobs, "send").Handle(func(_ context.Context, m mail) error {
		switch m.To {
		case "panic":
			panic("out of stamps")
		case "exit":
			runtime.Goexit()
		}
		return (*hqueue.Error)(nil)
	}, tasks.HandleOptions{Attempts: 2})
	run(t, jobs)

	reasons := map[string]string{
		`{"to":"panic"}`: "out of stamps",
		`{"to":"exit"}`:  "ended its goroutine",
		`{"to":"nil"}`:   "nil pointer",
		`{"cc":"x"}`:     "do not fit",
	}
	for value, reason := range reasons {
		// A name needs no delay.
		receipt := testbed.Must(queue.Put(t.Context(), hqueue.Put{Topic: "send", Name: value, Key: value, Value: []byte(value)}))
		if standing := waitFor(t, queue, receipt, "dead_lettered"); calls.Count(value) != 2 || !strings.Contains(standing.LastError, reason) {
			t.Errorf("%s: %+v after %s", value, standing, &calls)
		}
	}
	if log.Count("ERROR") != len(reasons) || !strings.Contains(broker.Run("attempts", "q", "tasks", "--trace"), "tasks_test.go") {
		t.Error("the log or the trace has missed a failure:", log)
	}
}

func TestATaskCanGetItsHandlerWhileAJobIsRunning(t *testing.T) {
	t.Parallel()
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, tasks.Config{})
	gate, open := context.WithCancel(t.Context())
	defer open()
	first := startBlockedJob(t, jobs, gate.Done())
	queue := testbed.Must(jobs.Queue())

	late := tasks.Define[mail](jobs, "late")
	second := testbed.Must(late.Enqueue(t.Context(), mail{}))
	late.Handle(ignore, tasks.HandleOptions{Every: time.Hour})
	waitFor(t, queue, second, "delivered")
	waitForSchedule(t, queue)
	open()
	waitFor(t, queue, first, "delivered")
}

func TestAHungJobThatUsesUpItsAttemptsIsLogged(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	jobs, log := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	startBlockedJob(t, jobs, t.Context().Done())
	broker.Run("set_subscriber", "q", "tasks", "--max-run-time", "5s")
	testbed.Until(t, "the error", func() bool { return log.Count("failed on its last attempt") > 0 })
}

// startBlockedJob starts the worker, and a job with two attempts that ignores its context.
func startBlockedJob(t *testing.T, jobs *tasks.Registry, gate <-chan struct{}) hqueue.Receipt {
	var hasStarted atomic.Bool
	blocked := tasks.Define[mail](jobs, "blocked")
	blocked.Handle(func(context.Context, mail) error {
		hasStarted.Store(true)
		<-gate
		return nil
	}, tasks.HandleOptions{Attempts: 2})
	receipt := testbed.Must(blocked.Enqueue(t.Context(), mail{}))
	run(t, jobs)
	testbed.Until(t, "the start", hasStarted.Load)
	return receipt
}

func TestAWorkerThatWaitsForTheBrokerCanBeStopped(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	broker.Kill()
	jobs, log := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	send.Handle(ignore, tasks.HandleOptions{})
	stop := run(t, jobs)
	testbed.Until(t, "the log line", func() bool { return log.Count("waiting for the broker") > 0 })
	if health := jobs.Health(); health.State != hqueue.StateConnecting || health.LastError == nil {
		t.Error(health)
	}
	stop()
}

func TestARecordingValidatesAndNeedsNoBroker(t *testing.T) {
	ctx := t.Context()
	jobs := tasks.New("q", tasks.Config{})
	recording := jobs.Record()
	defer recording.Stop()
	send := tasks.Define[mail](jobs, "send")
	testbed.Must(send.EnqueueWith(ctx, mail{To: "ann"}, tasks.JobOptions{Name: "trial", Delay: time.Hour}))
	_, nameless := send.EnqueueWith(ctx, mail{}, tasks.JobOptions{Every: time.Hour})
	_, scalar := tasks.Define[int](jobs, "count").Enqueue(ctx, 1)
	_, unnamed := jobs.Cancel(ctx, "", "k")
	var failure *hqueue.Error
	if !errors.As(nameless, &failure) || !errors.As(scalar, &failure) || !errors.As(unnamed, &failure) {
		t.Error(nameless, scalar, unnamed)
	}
	if !testbed.Must(jobs.Cancel(ctx, "trial", "")) || testbed.Must(jobs.Cancel(ctx, "trial", "")) || len(recording.Cancels()) != 2 {
		t.Error(recording.Cancels())
	}
	if got := recording.Jobs(); len(got) != 1 || string(got[0].Value) != `{"to":"ann"}` {
		t.Error(got)
	}
	defer func() {
		if recover() == nil {
			t.Error("a second task with the same name must panic")
		}
	}()
	tasks.Define[mail](jobs, "send")
}

func TestAScheduleReturnsInAQueueThatWasCreatedAgain(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	queue := broker.Queue()
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	tasks.Define[mail](jobs, "nightly").Handle(ignore, tasks.HandleOptions{Cron: "0 3 * * *"})
	run(t, jobs)
	waitForSchedule(t, queue)
	broker.Run("disable", "q")
	broker.Run("drop", "q", "--yes")
	waitForSchedule(t, broker.Queue())
}

// This test is not parallel, because it sets a variable.
func TestClosingWaitsForAnEnqueueAndEndsTheWorker(t *testing.T) {
	broker := testbed.Start(t)
	broker.Queue()
	proxy := testbed.NewProxy(t, broker.Address)
	t.Setenv("HQUEUE_CONNECT", proxy.Address)
	jobs := tasks.New("q", tasks.Config{Logger: new(testbed.Output).Logger()})
	send := tasks.Define[mail](jobs, "send")
	closed := make(chan error, 1)
	var once sync.Once
	proxy.Tamper(func(frame []byte) []byte {
		once.Do(func() {
			go func() { closed <- jobs.Close() }()
			// A Close that does not wait has ended the connection by then.
			time.Sleep(100 * time.Millisecond)
		})
		return frame
	})
	if _, err := send.Enqueue(t.Context(), mail{}); errors.Join(err, <-closed) != nil {
		t.Error(err)
	}
	run(t, jobs)
	testbed.Until(t, "the worker", func() bool { return jobs.Health().State == hqueue.StateActive })
	if err := jobs.Close(); err != nil || jobs.Health().State != hqueue.StateStopped {
		t.Error(err, jobs.Health())
	}
}
