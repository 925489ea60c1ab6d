package tasks_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

var onePartition = tasks.Config{Queue: hqueue.QueueOptions{Partitions: 1}}

func TestAKeyRunsAsManyJobsAsItsLimit(t *testing.T) {
	t.Parallel()
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, onePartition)
	var started testbed.Output
	gate, open := context.WithCancel(t.Context())
	defer open()
	send := tasks.Define[mail](jobs, "send")
	send.Handle(func(ctx context.Context, _ mail) error {
		fmt.Fprintln(&started, tasks.Message(ctx).Key)
		<-gate.Done()
		return nil
	}, tasks.HandleOptions{})
	for range 6 {
		testbed.Must(send.EnqueueWith(t.Context(), mail{}, tasks.JobOptions{Key: "acme"}))
	}
	runWith(t, jobs, tasks.RunOptions{Options: map[string]string{"concurrency-per-key": "3", "keyless": "parallel"}})

	testbed.Until(t, "three jobs", func() bool { return started.Count("acme") >= 3 })
	testbed.Must(send.Enqueue(t.Context(), mail{}))
	testbed.Until(t, "the job without a key", func() bool { return started.Count("hq-any-") == 1 })
	if started.Count("acme") != 3 {
		t.Error(&started)
	}
	open()
	testbed.Until(t, "the other jobs", func() bool { return started.Count("acme") == 6 })
}

func TestAJobPassesTheBacklogOfAnotherTask(t *testing.T) {
	t.Parallel()
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, onePartition)
	var started testbed.Output
	handle := func(ctx context.Context, _ mail) error {
		fmt.Fprintln(&started, tasks.Message(ctx).Topic)
		// Quick jobs could all fit into one batch.
		time.Sleep(100 * time.Millisecond)
		return nil
	}
	newsletter := tasks.Define[mail](jobs, "newsletter")
	newsletter.Handle(handle, tasks.HandleOptions{})
	reset := tasks.Define[mail](jobs, "reset")
	reset.Handle(handle, tasks.HandleOptions{})
	for range 100 {
		testbed.Must(newsletter.Enqueue(t.Context(), mail{}))
	}
	testbed.Must(reset.Enqueue(t.Context(), mail{}))
	runWith(t, jobs, tasks.RunOptions{Concurrency: 2})

	testbed.Until(t, "the reset", func() bool { return started.Count("reset") == 1 })
	if ahead := slices.Index(strings.Fields(started.String()), "reset"); ahead >= 50 {
		t.Errorf("%d jobs went first", ahead)
	}
}
