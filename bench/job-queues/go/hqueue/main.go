// Command hqueue is the producer and the worker of HQueue, through its Go SDK. It does what python/with_hqueue.py does.
package main

import (
	"context"
	"encoding/json"
	"log"
	"time"

	hqueue "hqueue.invalid/sdk/go"

	"hqueue-bench-job-queues/harness"
)

func main() {
	if err := run(context.Background()); err != nil {
		log.Fatal(err)
	}
}

func run(ctx context.Context) error {
	settings, err := harness.ReadSettings()
	if err != nil {
		return err
	}
	client, err := hqueue.Connect(ctx, hqueue.Config{URL: settings.URL})
	if err != nil {
		return err
	}
	defer client.Close()
	if settings.IsProducer {
		return produce(ctx, client)
	}
	return work(ctx, client, settings)
}

func produce(ctx context.Context, client *hqueue.Client) error {
	jobs, err := client.EnsureQueue(ctx, "jobs", hqueue.QueueOptions{Partitions: 1, TTL: 24 * time.Hour})
	if err != nil {
		return err
	}
	return harness.ServeLoads("HQueue's SDK", func(job harness.Job) error {
		value, err := json.Marshal(job)
		if err != nil {
			return err
		}
		_, err = jobs.Put(ctx, hqueue.Put{Topic: "job", Value: value})
		return err
	})
}

func work(ctx context.Context, client *hqueue.Client, settings harness.Settings) error {
	runner, err := harness.NewRunner(settings)
	if err != nil {
		return err
	}
	options := hqueue.SubscribeOptions{Start: "earliest", Concurrency: settings.Concurrency, Options: map[string]string{"ordering": "none"}}
	return client.Queue("jobs").Subscribe(ctx, "workers", func(_ context.Context, message *hqueue.Message) error {
		var job harness.Job
		if err := json.Unmarshal(message.Value, &job); err != nil {
			return err
		}
		runner.Run(job)
		return nil
	}, options)
}
