package tasks_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

func TestSlotsOutOfRangeAreRefused(t *testing.T) {
	for _, slots := range []int{-1, 10_001} {
		t.Run(fmt.Sprint(slots), func(t *testing.T) {
			defer func() {
				if text := fmt.Sprint(recover()); !strings.Contains(text, "Slots must be from 1 to 10000") {
					t.Error(text)
				}
			}()
			tasks.Define[mail](tasks.New("q", tasks.Config{}), "send").Handle(ignore, tasks.HandleOptions{Slots: slots})
		})
	}
}

func TestALateHandlerGetsItsOwnSlots(t *testing.T) {
	t.Parallel()
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, onePartition)
	var started testbed.Output
	hold := func(ctx context.Context, _ mail) error {
		fmt.Fprintln(&started, tasks.Message(ctx).Topic)
		<-hqueue.Stopping(ctx)
		return nil
	}
	export := tasks.Define[mail](jobs, "export")
	export.Handle(hold, tasks.HandleOptions{})
	testbed.Must(export.Enqueue(t.Context(), mail{}))
	runWith(t, jobs, tasks.RunOptions{Concurrency: 1})
	testbed.Until(t, "the export", func() bool { return started.Count("export") == 1 })

	reset := tasks.Define[mail](jobs, "reset")
	reset.Handle(hold, tasks.HandleOptions{Slots: 1})
	testbed.Must(reset.Enqueue(t.Context(), mail{}))
	testbed.Until(t, "the reset", func() bool { return started.Count("reset") == 1 })
	testbed.Until(t, "an active worker", func() bool { return jobs.Health().State == hqueue.StateActive })
}

func TestAHangInOwnSlotsEndsTheWorkerAfterItsOtherJobs(t *testing.T) {
	t.Parallel()
	jobs, log := newRegistry(testbed.Start(t), hqueue.Config{}, onePartition)
	gate, open := context.WithCancel(t.Context())
	defer open()
	stuck := tasks.Define[mail](jobs, "stuck")
	stuck.Handle(func(context.Context, mail) error {
		<-t.Context().Done()
		return nil
	}, tasks.HandleOptions{Slots: 1, Timeout: time.Second})
	export := tasks.Define[mail](jobs, "export")
	export.Handle(func(ctx context.Context, _ mail) error {
		_, err := stuck.Enqueue(ctx, mail{})
		<-gate.Done()
		return err
	}, tasks.HandleOptions{})
	testbed.Must(export.Enqueue(t.Context(), mail{}))
	ended := make(chan error, 1)
	go func() { ended <- jobs.Run(t.Context(), tasks.RunOptions{EndWhenHung: true}) }()

	testbed.Until(t, "the hang", func() bool { return log.Count("a job hangs") == 1 })
	if health := jobs.Health(); health.State != hqueue.StateRefused || !strings.Contains(fmt.Sprint(health.LastError), "task stuck") {
		t.Error(health)
	}
	open()
	if err := <-ended; !errors.Is(err, tasks.ErrHung) || errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
}
