// The Go SDK's conformance adapter. ../README.md specifies it.
package main

import (
	"bufio"
	"context"
	"fmt"
	"iter"
	"log"
	"os"
	"strings"
	"sync"
	"time"

	hqueue "hqueue.invalid/sdk/go"
)

// maxLineBytes is more than any value that the suite sends.
const maxLineBytes = 16 << 20

func main() {
	exitOnError(run(context.Background(), os.Args[1], os.Args[2:]))
}

func exitOnError(err error) {
	if err != nil {
		log.Print(err)
		say("fatal", hqueue.CodeOf(err))
		os.Exit(1)
	}
}

func run(ctx context.Context, command string, arguments []string) error {
	switch command {
	case "calls":
		return serveCalls(ctx)
	case "tasks":
		return serveTasks(ctx, arguments[0], arguments[1:])
	}
	client, err := hqueue.Connect(ctx, hqueue.Config{})
	if err != nil {
		return err
	}
	defer client.Close()
	queue := client.Queue(arguments[0])
	switch command {
	case "put":
		put(ctx, queue)
		return nil
	case "produce":
		return produce(ctx, queue)
	case "scan":
		return scan(ctx, queue)
	case "listen":
		return listen(ctx, queue, arguments[1], number(arguments[2]))
	default:
		return fmt.Errorf("unknown command %s", command)
	}
}

func input() iter.Seq[[]string] {
	return func(yield func([]string) bool) {
		lines := bufio.NewScanner(os.Stdin)
		lines.Buffer(nil, maxLineBytes)
		for lines.Scan() && yield(strings.Fields(lines.Text())) {
		}
	}
}

func parsePut(words []string) hqueue.Put {
	put := hqueue.Put{Topic: words[0], Value: []byte(words[2]), Headers: map[string]string{}}
	if words[1] != "-" {
		put.Key = words[1]
	}
	for _, word := range words[3:] {
		switch option, text, _ := strings.Cut(word, "="); option {
		case "idempotency":
			put.IdempotencyKey = text
		case "delay":
			put.Delay = time.Duration(number(text)) * time.Millisecond
		case "header":
			name, value, _ := strings.Cut(text, "=")
			put.Headers[name] = value
		}
	}
	return put
}

func put(ctx context.Context, queue *hqueue.Queue) {
	for words := range input() {
		receipt, err := queue.Put(ctx, parsePut(words))
		if err != nil {
			log.Print(err)
		}
		report(words[2], receipt, err)
	}
}

func produce(ctx context.Context, queue *hqueue.Queue) error {
	producer, err := queue.NewProducer(hqueue.ProducerOptions{})
	if err != nil {
		return err
	}
	var reports sync.WaitGroup
	defer reports.Wait()
	for words := range input() {
		if delivery, err := producer.Send(ctx, parsePut(words)); err == nil {
			reports.Go(func() { reportDelivery(words[2], delivery) })
		} else {
			report(words[2], hqueue.Receipt{}, err)
		}
	}
	if err := producer.Close(ctx); err != nil {
		log.Print(err)
	}
	return nil
}

func scan(ctx context.Context, queue *hqueue.Queue) error {
	for message, err := range queue.Scan(ctx, hqueue.ScanOptions{}) {
		if err != nil {
			return err
		}
		say("message", string(message.Value), message.Partition, message.ID, message.Topic, keyOf(message))
	}
	return nil
}

func listen(ctx context.Context, queue *hqueue.Queue, subscriber string, concurrency int) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	worker, err := queue.StartWorker(ctx, subscriber, handle, hqueue.SubscribeOptions{Start: "earliest", Concurrency: concurrency})
	if err != nil {
		return err
	}
	say("ready")
	for range input() {
	}
	stop()
	if err := worker.Wait(); err != nil {
		log.Print(err)
	}
	say("closed")
	return nil
}
