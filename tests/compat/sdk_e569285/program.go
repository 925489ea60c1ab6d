// A program that uses what commit e569285 added to the Go SDK. Frozen: do not edit.
// HQUEUE_CONNECT names an empty broker.
package main

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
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
	equal(int(hqueue.ReasonNotStored), 5)
	call(ctx)
	transact(ctx)
	enqueueAndRun(ctx)
	hang(ctx)
}

func call(ctx context.Context) {
	var seen map[string]any
	task := tasks.Define[map[string]any](tasks.New("called", tasks.Config{}), "count")
	task.Handle(func(_ context.Context, argument map[string]any) error {
		seen = argument
		return nil
	}, tasks.HandleOptions{})
	check(task.Call(ctx, map[string]any{"count": 7}))
	equal(seen, map[string]any{"count": 7.0})
}

// A database has the methods of both database/sql and pgx, and keeps the arguments of its last statement.
type database struct {
	arguments []any
}

func (d *database) Exec(_ context.Context, statement string, arguments ...any) (int, error) {
	equal(strings.Contains(statement, "hqueue_outbox.put("), true)
	d.arguments = arguments
	return 1, nil
}

func (d *database) ExecContext(ctx context.Context, statement string, arguments ...any) (int, error) {
	return d.Exec(ctx, statement, arguments...)
}

func transact(ctx context.Context) {
	send := tasks.Define[mail](tasks.New("relayed", tasks.Config{}), "send")
	db := &database{}
	own := func(ctx context.Context, statement string, arguments ...any) error {
		_, err := db.Exec(ctx, statement, arguments...)
		return err
	}
	for _, transaction := range []tasks.Transaction{tasks.SQL(db), tasks.Pgx(db), own} {
		db.arguments = nil
		receipt := must(send.EnqueueWith(ctx, mail{To: "ann"}, tasks.JobOptions{Transaction: transaction}))
		equal(receipt, hqueue.Receipt{})
		equal(slices.Contains(db.arguments, `{"to":"ann"}`), true)
	}
}

func enqueueAndRun(ctx context.Context) {
	registry := tasks.New("jobs", tasks.Config{Queue: hqueue.QueueOptions{Partitions: 1}})
	send := tasks.Define[mail](registry, "send")
	keyed := tasks.JobOptions{Key: "k"}
	jobs := []tasks.Job{send.Job(mail{To: "ann"}, keyed), send.Job(mail{To: "nobody"}, keyed)}
	equal(must(registry.EnqueueMany(ctx, slices.Values(jobs))), 2)

	invalid := tasks.JobOptions{Name: "n", IdempotencyKey: "excludes a name"}
	jobs = []tasks.Job{send.Job(mail{To: "bob"}, keyed), send.Job(mail{To: "invalid"}, invalid)}
	stored, err := registry.EnqueueMany(ctx, slices.Values(jobs))
	var many *tasks.ManyError
	equal(errors.As(err, &many), true)
	equal([]int{stored, many.Taken, len(many.Failed)}, []int{1, 2, 1})
	var failed tasks.FailedJob = many.Failed[0]
	equal([]any{failed.Index, failed.MaybeStored}, []any{1, false})
	equal([]any{failed.Job.Task(), failed.Job.Argument()}, []any{"send", mail{To: "invalid"}})
	equal(many.Unwrap(), failed.Err)
	equal(errors.Is(err, tasks.ErrNotSent), false)

	once := tasks.JobOptions{Key: "k", IdempotencyKey: "order-17"}
	equal(must(send.EnqueueWith(ctx, mail{To: "last"}, once)).Duplicate, false)
	equal(must(send.EnqueueWith(ctx, mail{To: "last"}, once)).Duplicate, true)

	var seen []string
	running, stop := context.WithCancel(ctx)
	defer stop()
	policy := tasks.HandleOptions{Attempts: 2, RetryMin: time.Millisecond, RetryMax: time.Second, Expires: time.Hour, SkipMissed: true}
	send.Handle(func(_ context.Context, argument mail) error {
		seen = append(seen, argument.To)
		switch argument.To {
		case "nobody":
			return errors.New("on purpose")
		case "last":
			stop()
		}
		return nil
	}, policy)
	check(registry.Run(running, tasks.RunOptions{Concurrency: 1, Options: map[string]string{"max-attempts": "1"}}))
	equal(seen, []string{"ann", "nobody", "nobody", "bob", "last"})
	check(registry.Close())
}

func hang(ctx context.Context) {
	registry := tasks.New("hung", tasks.Config{Queue: hqueue.QueueOptions{Partitions: 1}})
	task := tasks.Define[struct{}](registry, "hang")
	task.Handle(func(context.Context, struct{}) error {
		select {}
	}, tasks.HandleOptions{Timeout: 200 * time.Millisecond})
	must(task.Enqueue(ctx, struct{}{}))
	err := registry.Run(ctx, tasks.RunOptions{EndWhenHung: true})
	equal(errors.Is(err, tasks.ErrHung), true)
}
