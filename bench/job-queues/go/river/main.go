// Command river is the producer and the worker of River, on PostgreSQL.
package main

import (
	"context"
	"log"
	"runtime/debug"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/riverqueue/river"
	"github.com/riverqueue/river/riverdriver/riverpgxv5"
	"github.com/riverqueue/river/rivermigrate"

	"hqueue-bench-job-queues/harness"
)

const (
	// River fetches at most one job per free worker in each cooldown, so the default of 100 ms would allow 160 jobs per second.
	// A producer also sends at most one notification per cooldown.
	fetchCooldown = river.FetchCooldownMin
	// A job whose notification was left out waits for the next poll, by default for up to a second. Each poll is a query,
	// so a much shorter interval would make the idle worker disturb the other systems.
	fetchPollInterval = 20 * time.Millisecond
)

type arguments struct {
	harness.Job
}

func (arguments) Kind() string {
	return "job"
}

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
	config, err := pgxpool.ParseConfig(settings.URL)
	if err != nil {
		return err
	}
	// There is a connection for each caller, and one that listens. The default is four on a small machine.
	config.MaxConns = int32(settings.Concurrency) + 1
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return err
	}
	defer pool.Close()
	if settings.IsProducer {
		return produce(ctx, riverpgxv5.New(pool))
	}
	return work(ctx, riverpgxv5.New(pool), settings)
}

func produce(ctx context.Context, driver *riverpgxv5.Driver) error {
	migrator, err := rivermigrate.New(driver, nil)
	if err != nil {
		return err
	}
	if _, err := migrator.Migrate(ctx, rivermigrate.DirectionUp, nil); err != nil {
		return err
	}
	client, err := river.NewClient(driver, &river.Config{FetchCooldown: fetchCooldown})
	if err != nil {
		return err
	}
	insert := func(job harness.Job) error {
		_, err := client.Insert(ctx, arguments{job}, nil)
		return err
	}
	insertMany := func(jobs []harness.Job) error {
		rows := make([]river.InsertManyParams, len(jobs))
		for index, job := range jobs {
			rows[index].Args = arguments{job}
		}
		// Unlike InsertMany, this uses COPY and returns only a count.
		_, err := client.InsertManyFast(ctx, rows)
		return err
	}
	return harness.ServeLoads("River "+version(), insert, insertMany)
}

func work(ctx context.Context, driver *riverpgxv5.Driver, settings harness.Settings) error {
	runner, err := harness.NewRunner(settings)
	if err != nil {
		return err
	}
	workers := river.NewWorkers()
	river.AddWorker(workers, river.WorkFunc(func(_ context.Context, job *river.Job[arguments]) error {
		runner.Run(job.Args.Job)
		return nil
	}))
	client, err := river.NewClient(driver, &river.Config{
		FetchCooldown:     fetchCooldown,
		FetchPollInterval: fetchPollInterval,
		Queues:            map[string]river.QueueConfig{river.QueueDefault: {MaxWorkers: settings.Concurrency}},
		Workers:           workers,
	})
	if err != nil {
		return err
	}
	if err := client.Start(ctx); err != nil {
		return err
	}
	<-client.Stopped()
	return nil
}

func version() string {
	if build, ok := debug.ReadBuildInfo(); ok {
		for _, module := range build.Deps {
			if module.Path == "github.com/riverqueue/river" {
				return module.Version
			}
		}
	}
	return "of an unknown version"
}
