// A program that uses every exported name of the Go SDK at commit c9cccdb. Frozen: do not edit.
// HQUEUE_CONNECT names an empty broker.
package main

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"iter"
	"log/slog"
	"os"
	"reflect"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/tasks"
)

const (
	// Only a failing run waits this long.
	patience = time.Minute
	// These keep delayed puts and schedules from becoming due during the run.
	later   = time.Hour
	leapDay = "0 3 29 2 *"
	zone    = "Europe/Berlin"
)

var (
	eu     = map[string]string{"region": "eu"}
	filter = hqueue.Filter{Topics: []string{"paid"}, TopicPrefixes: []string{"pa"}, Headers: eu}
)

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

func collect[T any](items iter.Seq2[T, error]) (list []T) {
	for item, err := range items {
		list = append(list, must(item, err))
	}
	return list
}

func main() {
	ctx, cancel := context.WithTimeout(context.Background(), patience)
	defer cancel()
	client := must[*hqueue.Client](hqueue.Connect(ctx, hqueue.Config{
		URL:       os.Getenv("HQUEUE_CONNECT"),
		CAFile:    "",
		CertFile:  "",
		KeyFile:   "",
		TLS:       (*tls.Config)(nil),
		Token:     "",
		TokenFile: "",
		Timeout:   patience,
		Logger:    slog.Default(),
		OnError:   func(err error) { fmt.Println(err) },
	}))
	queue := must(client.EnsureQueue(ctx, "orders", hqueue.QueueOptions{Partitions: 1, TTL: 24 * time.Hour}))
	equal(queue.Name(), "orders")
	constants()
	failures(ctx)
	receipt := putAndScan(ctx, queue)
	subscribe(ctx, queue, receipt)
	produce(ctx, queue)
	delay(ctx, queue)
	record(ctx)
	runTasks(ctx, client)
	check(client.Close())
}

func constants() {
	codes := []hqueue.Code{
		hqueue.CodeClient, hqueue.CodeInvalid, hqueue.CodeNotFound, hqueue.CodeExists, hqueue.CodeWrongState, hqueue.CodeTooLarge,
		hqueue.CodeOffline, hqueue.CodeNoSpace, hqueue.CodeBusy, hqueue.CodeFailed, hqueue.CodeUnauthenticated, hqueue.CodeForbidden,
	}
	for number, code := range codes {
		equal(int(code), number)
	}
	reasons := []hqueue.Reason{hqueue.ReasonNotOwner, hqueue.ReasonNoSession, hqueue.ReasonEarlierFailed, hqueue.ReasonOwnerTooOld}
	equal(reasons, []hqueue.Reason{1, 2, 3, 4})
	states := []hqueue.State{hqueue.StateActive, hqueue.StateConnecting, hqueue.StateRefused, hqueue.StateStopping, hqueue.StateStopped}
	equal(states, []hqueue.State{"ACTIVE", "CONNECTING", "REFUSED", "STOPPING", "STOPPED"})
	id := hqueue.ID{Timestamp: int64(100), Sequence: int(2)}
	equal(id.String(), "100:2")
	equal(id.Time().Equal(time.UnixMilli(100)), true)
}

func failures(ctx context.Context) {
	client := must(hqueue.NewClient(hqueue.Config{}))
	_, err := client.Queue("missing").Put(ctx, hqueue.Put{Topic: "t"})
	var failure *hqueue.Error
	equal(errors.As(err, &failure), true)
	equal(failure.Code, hqueue.CodeNotFound)
	equal(failure.Reason, hqueue.Reason(0))
	equal(failure.Retryable || failure.MaybeStored, false)
	equal(failure.Error(), err.Error())
	equal(hqueue.CodeOf(err).String(), "NOT_FOUND")
	equal(errors.Is(failure.Unwrap(), hqueue.ErrBrokerTooOld), false)
	equal(errors.Is(err, hqueue.ErrDamaged), false)
	check(client.Close())
	_, err = client.Queue("orders").Put(ctx, hqueue.Put{Topic: "t"})
	equal(errors.Is(err, hqueue.ErrClosed), true)

	busy := &hqueue.BusyError{RetryAfter: later, Reason: "limited"}
	equal(busy.Error() != "", true)
	var rejection *hqueue.RejectError
	equal(errors.As(hqueue.Reject(io.EOF), &rejection), true)
	equal(rejection.Err, io.EOF)
	equal(rejection.Unwrap(), io.EOF)
	equal(rejection.Error() != "", true)
}

func putAndScan(ctx context.Context, queue *hqueue.Queue) hqueue.Receipt {
	must(queue.Put(ctx, hqueue.Put{Topic: "other"}))
	put := hqueue.Put{Topic: "paid", Key: "k", Value: []byte("a"), Headers: eu, IdempotencyKey: "once"}
	check(put.Validate())
	receipt := must(queue.Put(ctx, put))
	equal(must(queue.Put(ctx, put)).Duplicate, true)
	found := collect(queue.Scan(ctx, hqueue.ScanOptions{Start: "earliest", Stop: "latest", Partitions: []int{0}, Filter: filter}))
	equal(len(found), 1)
	equal(found[0].Topic, "paid")
	equal(found[0].Key, "k")
	equal(found[0].Value, []byte("a"))
	equal(found[0].Headers["region"], "eu")
	equal(found[0].Partition, receipt.Partition)
	equal(found[0].ID, receipt.ID)
	return receipt
}

func subscribe(ctx context.Context, queue *hqueue.Queue, receipt hqueue.Receipt) {
	options := hqueue.SubscribeOptions{
		Concurrency:  1,
		Start:        "earliest",
		Filter:       filter,
		Options:      map[string]string{"ordering": "key"},
		DrainTimeout: patience,
	}
	attempts := make(chan int)
	results := make(chan error)
	var handler hqueue.Handler = func(_ context.Context, message *hqueue.Message) error {
		attempts <- message.Attempt
		return <-results
	}
	running, stop := context.WithCancel(ctx)
	worker := must[*hqueue.Worker](queue.StartWorker(running, "s", handler, options))
	equal(<-attempts, 1)
	results <- hqueue.Busy(time.Millisecond)
	equal(<-attempts, 1)
	inspect(ctx, queue, receipt)
	results <- nil
	stop()
	check(worker.Wait())
	var health hqueue.Health = worker.Health()
	equal(health.State, hqueue.StateStopped)
	equal(health.Disconnects, 0)
	check(health.LastError)

	running, stop = context.WithCancel(ctx)
	defer stop()
	check(queue.Subscribe(running, "draining", func(ctx context.Context, _ *hqueue.Message) error {
		stop()
		<-hqueue.Stopping(ctx)
		return nil
	}, options))
}

// inspect runs while the subscriber s is handling the message.
func inspect(ctx context.Context, queue *hqueue.Queue, receipt hqueue.Receipt) {
	explanation := must[hqueue.Explanation](queue.Explain(ctx, receipt))
	equal(explanation.State, "stored")
	equal(explanation.Partition, 0)
	equal(explanation.ID, receipt.ID)
	var standing hqueue.Standing = explanation.Subscribers["s"]
	equal(standing.State, "in_flight")
	equal(standing.Attempts, 1)
	lag := must[hqueue.Lag](queue.Lag(ctx, "s"))
	equal(lag.Messages > int64(0), true)
	_ = []string{explanation.Text, standing.Reason, standing.Text, standing.LastError}
	_ = []time.Duration{standing.Wait, lag.Age}
	var _ bool = lag.Exact
}

func produce(ctx context.Context, queue *hqueue.Queue) {
	producer := must[*hqueue.Producer](queue.NewProducer(hqueue.ProducerOptions{BufferBytes: 1 << 20, RetryFor: patience}))
	delivery := must[*hqueue.Delivery](producer.Send(ctx, hqueue.Put{Topic: "sent"}))
	check(producer.Flush(ctx))
	<-delivery.Done()
	equal(must(delivery.Wait(ctx)).ID != hqueue.ID{}, true)
	check(producer.Close(ctx))
}

func delay(ctx context.Context, queue *hqueue.Queue) {
	due := time.Now().Add(later).Truncate(time.Second)
	receipt := must(queue.Put(ctx, hqueue.Put{Topic: "t", DeliverAt: due}))
	equal(receipt.DeliverAt.Equal(due), true)
	equal(must(queue.Explain(ctx, receipt)).DeliverAt.Equal(due), true)
	check(queue.CancelHandle(ctx, receipt.Handle))

	must(queue.Put(ctx, hqueue.Put{Topic: "t", Key: "k", Name: "n", Every: later}))
	equal(must(queue.Put(ctx, hqueue.Put{Topic: "t", Key: "k", Name: "n", Delay: later, KeepPending: true})).Duplicate, true)
	equal(collect(queue.Schedules(ctx))[0].Every, later)
	equal(must(queue.Put(ctx, hqueue.Put{Topic: "t", Key: "k", Name: "n", Cron: leapDay, TimeZone: zone})).Replaced, true)
	schedule := collect[hqueue.Schedule](queue.Schedules(ctx))[0]
	equal([]string{schedule.Topic, schedule.Key, schedule.Name, schedule.Cron, schedule.TimeZone}, []string{"t", "k", "n", leapDay, zone})
	equal(schedule.Next.After(time.Now()), true)
	equal(must(queue.Cancel(ctx, "n", "k")), true)
}

func record(ctx context.Context) {
	var registry *tasks.Registry = tasks.New("recorded", tasks.Config{})
	var send *tasks.Task[mail] = tasks.Define[mail](registry, "send")
	var recording *tasks.Recording = registry.Record()
	defer recording.Stop()
	for index, options := range []tasks.JobOptions{
		{Key: "k", Headers: eu, Delay: later, Name: "n", KeepPending: true},
		{DeliverAt: time.Now().Add(later)},
		{Name: "cron", Cron: leapDay, TimeZone: zone},
		{Name: "every", Every: later},
	} {
		must(send.EnqueueWith(ctx, mail{To: "ann"}, options))
		var job tasks.RecordedJob = recording.Jobs()[index]
		equal(job.Task, send.Name())
		equal(job.Argument, mail{To: "ann"})
		equal(job.Value, []byte(`{"to":"ann"}`))
		equal(job.Options, options)
	}
	equal(must(registry.Cancel(ctx, "n", "k")), true)
	equal(recording.Cancels(), []tasks.RecordedCancel{{Name: "n", Key: "k"}})
	equal(tasks.Message(tasks.WithMessage(ctx, &hqueue.Message{Attempt: 2})).Attempt, 2)
}

func runTasks(ctx context.Context, client *hqueue.Client) {
	var seen []any
	registry := tasks.New("jobs", tasks.Config{
		Client:   client,
		Queue:    hqueue.QueueOptions{Partitions: 1},
		RetryFor: patience,
		Logger:   slog.Default(),
		Around: func(ctx context.Context, message *hqueue.Message, run func(context.Context) error) error {
			seen = append(seen, message.Topic)
			return run(ctx)
		},
	})
	idle := func(context.Context, struct{}) error { return nil }
	tasks.Define[struct{}](registry, "cron").Handle(idle, tasks.HandleOptions{Cron: leapDay, TimeZone: zone})
	tasks.Define[struct{}](registry, "every").Handle(idle, tasks.HandleOptions{Every: later})
	running, stop := context.WithCancel(ctx)
	defer stop()
	send := tasks.Define[mail](registry, "send")
	send.Handle(func(ctx context.Context, argument mail) error {
		seen = append(seen, argument.To, tasks.Message(ctx).ID)
		stop()
		return nil
	}, tasks.HandleOptions{Attempts: 3})
	receipt := must(send.Enqueue(ctx, mail{To: "ann"}))
	check(registry.Run(running, tasks.RunOptions{Concurrency: 1, Options: map[string]string{"retry-max": "5m"}, DrainTimeout: patience}))
	equal(seen, []any{"send", "ann", receipt.ID})
	equal(registry.Health().State, hqueue.StateStopped)
	equal(must(registry.Queue()).Name(), "jobs")
	check(registry.Close())
}
