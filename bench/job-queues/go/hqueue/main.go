// Command hqueue is the producer and the worker of HQueue, through the tasks of its Go SDK with their defaults.
package main

import (
	"context"
	"log"
	"slices"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/tasks"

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
	registry := tasks.New("jobs", tasks.Config{Client: client})
	defer registry.Close()
	task := tasks.Define[harness.Job](registry, "job")
	if settings.IsProducer {
		return produce(ctx, registry, task)
	}
	runner, err := harness.NewRunner(settings)
	if err != nil {
		return err
	}
	task.Handle(func(_ context.Context, job harness.Job) error {
		runner.Run(job)
		return nil
	}, tasks.HandleOptions{})
	return registry.Run(ctx, tasks.RunOptions{Concurrency: settings.Concurrency})
}

func produce(ctx context.Context, registry *tasks.Registry, task *tasks.Task[harness.Job]) error {
	enqueue := func(job harness.Job) error {
		_, err := task.Enqueue(ctx, job)
		return err
	}
	enqueueMany := func(arguments []harness.Job) error {
		jobs := make([]tasks.Job, len(arguments))
		for index, job := range arguments {
			jobs[index] = task.Job(job, tasks.JobOptions{})
		}
		_, err := registry.EnqueueMany(ctx, slices.Values(jobs))
		return err
	}
	return harness.ServeLoads("HQueue's SDK", enqueue, enqueueMany)
}
