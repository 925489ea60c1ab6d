// A program that uses what commit e6430ea added to the Go SDK. Frozen: do not edit.
// HQUEUE_CONNECT names an empty broker.
package main

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/tasks"
)

// Only a failing run waits this long.
const timeout = time.Minute

type mail struct {
	To string `json:"to"`
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// equal also compares the types.
func equal(got, want any) {
	if !reflect.DeepEqual(got, want) {
		panic(fmt.Sprintf("got %#v, want %#v", got, want))
	}
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), timeout)
	defer cancel()
	states := []hqueue.JobState{hqueue.JobRetrying, hqueue.JobDead, hqueue.JobSkipped, hqueue.JobUnknown}
	equal(states, []hqueue.JobState{"retrying", "dead", "skipped", "unknown"})

	registry := tasks.New("jobs", tasks.Config{Queue: hqueue.QueueOptions{Partitions: 1}, DedupWindow: time.Hour, LossyArguments: true})
	enqueueForLater(ctx, registry)
	check(registry.Close())
	follow(ctx)
}

// These stop compiling if a member is removed or changes its type.
var (
	_ func(*hqueue.Queue, context.Context, string, string) (hqueue.JobStatus, error) = (*hqueue.Queue).JobStatus

	_ = hqueue.Explanation{Outcome: hqueue.JobQueued, OutcomeReason: "paused"}
)

func enqueueForLater(ctx context.Context, registry *tasks.Registry) {
	send := tasks.Define[mail](registry, "send")
	receipt := must(send.EnqueueWith(ctx, mail{}, tasks.JobOptions{Delay: time.Hour}))
	status := must(registry.Status(ctx, receipt.JobID()))
	equal([]any{status.State, status.DueAt.IsZero()}, []any{hqueue.JobScheduled, false})

	named := func(name string) tasks.Job {
		return send.Job(mail{To: name}, tasks.JobOptions{Name: name, Delay: time.Hour})
	}
	equal(must(registry.EnqueueAll(ctx, []tasks.Job{named("ann"), named("bob")})), 2)

	statements := 0
	transaction := func(context.Context, string, ...any) error {
		statements++
		return nil
	}
	job := send.Job(mail{To: "relayed"}, tasks.JobOptions{})
	equal(must(registry.EnqueueManyIn(ctx, transaction, slices.Values([]tasks.Job{job, job}))), 2)
	equal(statements, 1)
}

func follow(ctx context.Context) {
	registry := tasks.New("followed", tasks.Config{Queue: hqueue.QueueOptions{Partitions: 1}})
	send := tasks.Define[mail](registry, "send")
	id := must(send.Enqueue(ctx, mail{To: "ann"})).JobID()
	status := must(registry.Status(ctx, id))
	equal([]any{status.State, status.Reason}, []any{hqueue.JobQueued, "no_subscriber"})

	var seen []any
	running, stop := context.WithCancel(ctx)
	defer stop()
	send.Handle(func(job context.Context, _ mail) error {
		seen = append(seen, tasks.Message(job).JobID())
		if len(seen) == 1 {
			return errors.New("on purpose")
		}
		seen = append(seen, hqueue.MayHaveRun(job))
		stop()
		return nil
	}, tasks.HandleOptions{Slots: 1, RetryMin: time.Millisecond})
	check(registry.Run(running, tasks.RunOptions{}))
	equal(seen, []any{id, id, true})

	status = must(registry.Status(ctx, id))
	for status.State == hqueue.JobRunning {
		status = must(registry.Status(ctx, id))
	}
	equal([]any{status.State, status.Attempts, status.Error, status.Subscriber}, []any{hqueue.JobSucceeded, 2, "", "tasks"})
	equal([]bool{status.Worker == "", status.StartedAt.IsZero(), status.FinishedAt.IsZero()}, []bool{false, false, false})
	check(registry.Close())
}
