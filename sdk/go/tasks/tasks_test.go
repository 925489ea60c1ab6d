package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"sync"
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

func TestEachKindOfJobGetsItsOutcome(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	broker := testbed.Start(t)
	var calls testbed.Output
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{Around: func(ctx context.Context, m *hqueue.Message, run func(context.Context) error) error {
		defer fmt.Fprintln(&calls, "after", string(m.Value))
		return run(ctx)
	}})
	send := tasks.Define[mail](jobs, "send")
	send.Handle(func(ctx context.Context, m mail) error {
		switch {
		case m.To == "panic":
			panic("out of stamps")
		case m.To == "never" || tasks.Message(ctx).Attempt == 1:
			return errors.New("no route")
		}
		return nil
	}, tasks.HandleOptions{Attempts: 2})
	retried := testbed.Must(send.Enqueue(ctx, mail{To: "ann"}))
	queue := testbed.Must(jobs.Queue())
	raw := func(task, value string) hqueue.Receipt {
		return testbed.Must(queue.Put(ctx, hqueue.Put{Topic: task, Key: value, Value: []byte(value)}))
	}
	unknown := raw("new", "{}")
	run(t, jobs)

	if attempts := waitFor(t, queue, retried, "delivered").Attempts; attempts != 2 {
		t.Error(attempts)
	}
	for value, reason := range map[string]string{
		`{"to":"never"}`: "no route", `{"to":"panic"}`: "out of stamps", `{"cc":"x"}`: "do not fit", `[1]`: "not a JSON object", `{`: "not a JSON object",
	} {
		if standing := waitFor(t, queue, raw("send", value), "dead_lettered"); standing.Attempts > 2 || !strings.Contains(standing.LastError, reason) {
			t.Errorf("%s: %+v", value, standing)
		}
	}
	if calls.Count(`after {"to":"panic"}`) != 2 || !strings.Contains(broker.Run("attempts", "q", "tasks", "--trace"), "tasks_test.go") {
		t.Error("the hook or the trace has missed the panic:", &calls)
	}
	if stored := broker.Run("definitions", "q"); !strings.Contains(stored, `keyless = "parallel"`) {
		t.Error("the subscriber lacks the defaults for tasks:", stored)
	}
	testbed.Until(t, "the deferral", func() bool { return strings.Contains(broker.Run("status", "q"), "unknown task new") })
	tasks.Define[struct{}](jobs, "new").Handle(func(context.Context, struct{}) error { return nil }, tasks.HandleOptions{Attempts: 1})
	waitFor(t, queue, unknown, "delivered")
}

func TestALostReplyNeverStoresAJobTwice(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	broker := testbed.Start(t)
	queue := broker.Queue()
	proxy := testbed.NewProxy(t, broker.Address)
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")

	proxy.LoseReply("publish")
	testbed.Must(send.Enqueue(ctx, mail{To: "ann"}))
	if values := testbed.Values(t, queue, hqueue.ScanOptions{}); !slices.Equal(values, []string{`{"to":"ann"}`}) {
		t.Error(values)
	}
	proxy.LoseReply("publishNamed")
	if !testbed.Must(send.EnqueueWith(ctx, mail{}, tasks.JobOptions{Name: "late", Delay: time.Hour})).Replaced {
		t.Error("a job that is due late is repeated")
	}
	proxy.LoseReply("publishNamed")
	var failure *hqueue.Error
	if _, err := send.EnqueueWith(ctx, mail{}, tasks.JobOptions{Name: "soon", Delay: time.Second}); !errors.As(err, &failure) || !failure.MaybeStored {
		t.Error("a job that is due soon is not repeated:", err)
	}
	proxy.LoseReply("cancelNamed")
	if testbed.Must(jobs.Cancel(ctx, "late", "")) || testbed.Must(queue.Cancel(ctx, "late", "late")) {
		t.Error("the first try has cancelled the job, by its name as the key")
	}
}

func TestAnEnqueueAndAWorkerWaitForTheBroker(t *testing.T) {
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

	run(t, jobs)
	receipts := make(chan hqueue.Receipt)
	go func() { receipts <- testbed.Must(send.Enqueue(t.Context(), mail{})) }()
	broker.Restart()
	waitFor(t, testbed.Must(jobs.Queue()), <-receipts, "delivered")

	other, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	if err := other.Run(ctx, tasks.RunOptions{Options: map[string]string{"colour": "red"}}); hqueue.CodeOf(err) != hqueue.CodeInvalid {
		t.Error(err)
	}
}

func TestSchedulesAreDeclaredAndStaleOnesReported(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	queue := broker.Queue()
	for _, name := range []string{"removed", "unscheduled"} {
		testbed.Must(queue.Put(t.Context(), hqueue.Put{Topic: name, Name: name, Key: name, Every: time.Hour}))
	}
	jobs, log := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	tasks.Define[mail](jobs, "unscheduled").Handle(ignore, tasks.HandleOptions{})
	nightly := tasks.Define[mail](jobs, "nightly")
	nightly.Handle(ignore, tasks.HandleOptions{Cron: "0 3 * * *"})
	testbed.Must(nightly.EnqueueWith(t.Context(), mail{}, tasks.JobOptions{Name: "digest", Key: "acme", Every: time.Hour}))
	run(t, jobs)
	testbed.Until(t, "the report", func() bool { return log.Count("[removed unscheduled]") == 1 })
	if !testbed.Must(jobs.Cancel(t.Context(), "nightly", "")) || !testbed.Must(jobs.Cancel(t.Context(), "removed", "")) {
		t.Error("both schedules are stored")
	}
}

func TestEachSideNeedsOnlyItsGrant(t *testing.T) {
	t.Parallel()
	broker := testbed.StartSecured(t, "produce:q", "consume:q")
	broker.Run("create", "q", "--partitions", "1", "--ttl", "1d")
	testbed.Must(broker.Client(hqueue.Config{TokenFile: broker.TokenFile("admin")}).Queue("q").Put(t.Context(), hqueue.Put{Topic: "gone", Name: "n", Every: time.Hour}))
	web, webLog := newRegistry(broker, hqueue.Config{TokenFile: broker.TokenFile("produce:q")}, tasks.Config{})
	receipt := testbed.Must(tasks.Define[mail](web, "send").Enqueue(t.Context(), mail{}))
	worker, log := newRegistry(broker, hqueue.Config{TokenFile: broker.TokenFile("consume:q")}, tasks.Config{})
	tasks.Define[mail](worker, "send").Handle(ignore, tasks.HandleOptions{Every: time.Hour})
	run(t, worker)
	waitFor(t, testbed.Must(worker.Queue()), receipt, "delivered")
	testbed.Until(t, "the last step of the start", func() bool { return log.Count("[gone]") == 1 })
	if webLog.String() != "" || log.Count("WARN") != 2 || log.Count("produce:q") != 1 {
		t.Error(webLog, log)
	}
	if err := web.Run(t.Context(), tasks.RunOptions{}); hqueue.CodeOf(err) != hqueue.CodeForbidden {
		t.Error(err)
	}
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

func TestTheAttemptLimitHoldsHoweverATaskEnds(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	var calls testbed.Output
	send := tasks.Define[mail](jobs, "send")
	send.Handle(func(ctx context.Context, m mail) error {
		fmt.Fprintln(&calls, m.To)
		switch m.To {
		case "exit":
			runtime.Goexit()
		case "nil":
			return (*hqueue.Error)(nil)
		}
		<-ctx.Done()
		return ctx.Err()
	}, tasks.HandleOptions{Attempts: 1})
	run(t, jobs)
	reasons := map[string]string{"exit": "ended its goroutine", "nil": "nil pointer", "slow": "out of attempts"}
	for _, to := range []string{"exit", "nil", "slow"} {
		// A name needs no delay.
		receipt := testbed.Must(send.EnqueueWith(t.Context(), mail{To: to}, tasks.JobOptions{Name: to}))
		if to == "slow" {
			testbed.Until(t, "the start", func() bool { return calls.Count(to) > 0 })
			broker.Run("set_subscriber", "q", "tasks", "--max-run-time", "1s")
		}
		standing := waitFor(t, testbed.Must(jobs.Queue()), receipt, "dead_lettered")
		if calls.Count(to) != 1 || !strings.Contains(standing.LastError, reasons[to]) {
			t.Errorf("%s: %+v after %s", to, standing, &calls)
		}
	}
}

func TestMissingSchedulesAreDeclaredAgainAfterALostConnection(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	queue := broker.Queue()
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	for _, name := range []string{"changed", "lost"} {
		tasks.Define[mail](jobs, name).Handle(ignore, tasks.HandleOptions{Every: time.Hour})
	}
	waitForSchedules := func(changed time.Duration) {
		testbed.Until(t, "the schedules", func() bool {
			every := map[string]time.Duration{}
			for schedule, err := range queue.Schedules(t.Context()) {
				every[testbed.Must(schedule, err).Name] = schedule.Every
			}
			return every["changed"] == changed && every["lost"] == time.Hour
		})
	}
	run(t, jobs)
	waitForSchedules(time.Hour)
	broker.Run("disable", "q")
	broker.Run("drop", "q", "--yes")
	broker.Queue()
	waitForSchedules(time.Hour)

	testbed.Must(queue.Put(t.Context(), hqueue.Put{Topic: "changed", Name: "changed", Key: "changed", Every: 2 * time.Hour}))
	testbed.Must(jobs.Cancel(t.Context(), "lost", ""))
	broker.Kill()
	broker.Restart()
	waitForSchedules(2 * time.Hour)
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
