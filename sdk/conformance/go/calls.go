package main

import (
	"context"
	"fmt"
	"iter"
	"log"
	"os"
	"os/signal"
	"strings"
	"sync"
	"syscall"
	"time"

	hqueue "hqueue.invalid/sdk/go"
)

// maxQueuedCalls is more than the suite sends to one caller without waiting.
const maxQueuedCalls = 1024

// An application is what the callers share.
type application struct {
	client *hqueue.Client

	mutex    sync.Mutex
	producer *hqueue.Producer
	workers  map[string]*hqueue.Worker
	next     func() (*hqueue.Message, error, bool)
}

func serveCalls(ctx context.Context) error {
	client, err := hqueue.Connect(ctx, hqueue.Config{OnError: func(err error) {
		say("callback", hqueue.CodeOf(err))
		panic("the error callback fails on purpose")
	}})
	if err != nil {
		return err
	}
	app := &application{client: client, workers: map[string]*hqueue.Worker{}}
	callers := map[string]chan []string{}
	for words := range input() {
		caller := words[0]
		if callers[caller] == nil {
			calls := make(chan []string, maxQueuedCalls)
			callers[caller] = calls
			go app.serve(ctx, caller, calls)
		}
		callers[caller] <- words[1:]
	}
	return nil
}

func (app *application) serve(ctx context.Context, caller string, calls <-chan []string) {
	for words := range calls {
		// The empty word stands for an optional argument that is absent.
		results, err := app.call(ctx, words[0], append(words[1:], ""))
		if err != nil {
			say("raise", caller, hqueue.CodeOf(err))
		} else {
			say(append([]any{"return", caller}, results...)...)
		}
	}
}

func (app *application) call(ctx context.Context, call string, arguments []string) ([]any, error) {
	switch call {
	case "create":
		_, err := app.client.EnsureQueue(ctx, arguments[0], hqueue.QueueOptions{Partitions: number(arguments[1]), TTL: 24 * time.Hour})
		return nil, err
	case "lag":
		lag, err := app.client.Queue(arguments[0]).Lag(ctx, arguments[1])
		return []any{lag.Messages}, err
	case "put":
		receipt, err := app.client.Queue(arguments[0]).Put(ctx, hqueue.Put{Topic: "t", Value: []byte(arguments[1])})
		return []any{receipt.JobID()}, err
	case "status":
		return statusWords(app.client.Queue(arguments[0]).JobStatus(ctx, arguments[1], arguments[2]))
	case "send":
		return nil, app.withProducer(ctx, arguments[1], func(producer *hqueue.Producer, ctx context.Context) error {
			delivery, err := producer.Send(ctx, hqueue.Put{Topic: "t", Value: []byte(arguments[0])})
			if err == nil {
				go reportDelivery(arguments[0], delivery)
			}
			return err
		})
	case "flush":
		return nil, app.withProducer(ctx, arguments[0], (*hqueue.Producer).Flush)
	case "close":
		return nil, app.withProducer(ctx, arguments[0], (*hqueue.Producer).Close)
	case "run":
		app.runUntilSignal(ctx)
	}
	app.mutex.Lock()
	defer app.mutex.Unlock()
	return app.callLocked(ctx, call, arguments)
}

func (app *application) callLocked(ctx context.Context, call string, arguments []string) (results []any, err error) {
	switch call {
	case "producer":
		app.producer, err = app.client.Queue(arguments[0]).NewProducer(hqueue.ProducerOptions{BufferBytes: number(arguments[1])})
	case "subscribe":
		app.workers[arguments[1]], err = app.client.Queue(arguments[0]).StartWorker(ctx, arguments[1], handle, parseOptions(arguments[2:]))
	case "state":
		health := app.workers[arguments[0]].Health()
		if health.LastError == nil {
			return []any{health.State, "-"}, nil
		}
		return []any{health.State, hqueue.CodeOf(health.LastError)}, nil
	case "scanner":
		app.next, _ = iter.Pull2(app.client.Queue(arguments[0]).Scan(ctx, hqueue.ScanOptions{}))
	case "next":
		message, err, _ := app.next()
		if message == nil {
			return []any{"-"}, err
		}
		return []any{string(message.Value[:min(len(message.Value), 32)])}, nil
	default:
		err = fmt.Errorf("unknown call %s", call)
	}
	return nil, err
}

func (app *application) withProducer(ctx context.Context, timeout string, call func(*hqueue.Producer, context.Context) error) error {
	app.mutex.Lock()
	producer := app.producer
	app.mutex.Unlock()
	if timeout != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, time.Duration(number(timeout))*time.Millisecond)
		defer cancel()
	}
	return call(producer, ctx)
}

func (app *application) runUntilSignal(ctx context.Context) {
	ctx, stop := signal.NotifyContext(ctx, syscall.SIGTERM)
	<-ctx.Done()
	stop()
	if err := app.client.Close(); err != nil {
		log.Print(err)
	}
	os.Exit(0)
}

func parseOptions(words []string) (options hqueue.SubscribeOptions) {
	for _, word := range words {
		switch name, value, _ := strings.Cut(word, "="); name {
		case "start":
			options.Start = value
		case "topic":
			options.Filter.Topics = []string{value}
		case "concurrency":
			options.Concurrency = number(value)
		case "ordering":
			options.Options = map[string]string{"ordering": value}
		}
	}
	return options
}
