package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log"
	"log/slog"
	"os"
	"strings"
	"sync"
	"time"

	"hqueue.invalid/sdk/go/tasks"
)

type argument struct {
	Script string `json:"script"`
}

// A service is the state of the command `tasks`.
type service struct {
	registry *tasks.Registry
	declared map[string]*tasks.Task[argument]
	worker   sync.WaitGroup
}

func serveTasks(ctx context.Context, queue string, declarations []string) error {
	slog.SetLogLoggerLevel(slog.LevelWarn)
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	registry, err := newRegistry(queue)
	if err != nil {
		return err
	}
	s := &service{registry: registry, declared: map[string]*tasks.Task[argument]{}}
	for _, declaration := range declarations {
		words := strings.Split(declaration, ",")
		if err := s.declare(words[0], pairs(words[1:])); err != nil {
			return err
		}
	}
	for words := range input() {
		if results, err := s.call(ctx, words[0], words[1:]); err != nil {
			log.Print(err)
			say("raise", describe(err))
		} else {
			say(append([]any{"return"}, results...)...)
		}
	}
	stop()
	s.worker.Wait()
	if err := s.registry.Close(); err != nil {
		return err
	}
	say("closed")
	return nil
}

// catch turns the panic with which the SDK refuses a setting into an error.
func catch(err *error) {
	if value := recover(); value != nil {
		*err = fmt.Errorf("%v", value)
	}
}

func newRegistry(queue string) (_ *tasks.Registry, err error) {
	defer catch(&err)
	config := tasks.Config{RetryFor: milliseconds(os.Getenv("RETRY_MS")), DedupWindow: milliseconds(os.Getenv("DEDUP_MS"))}
	return tasks.New(queue, config), nil
}

func (s *service) declare(name string, options map[string]string) (err error) {
	defer catch(&err)
	if _, isUntyped := options["untyped"]; isUntyped {
		tasks.Define[map[string]any](s.registry, name).Handle(sayNumber, tasks.HandleOptions{Attempts: number(options["attempts"])})
		return nil
	}
	_, isUnique := options["unique"]
	s.declared[name] = tasks.DefineWith[argument](s.registry, name, tasks.TaskOptions{Unique: isUnique})
	if _, isEnqueueOnly := options["enqueue-only"]; isEnqueueOnly {
		return nil
	}
	s.declared[name].Handle(runScript, tasks.HandleOptions{
		Attempts:   number(options["attempts"]),
		RetryMin:   milliseconds(options["retry-min"]),
		RetryMax:   milliseconds(options["retry-max"]),
		Timeout:    milliseconds(options["timeout"]),
		Expires:    milliseconds(options["expires"]),
		Slots:      number(options["slots"]),
		SkipMissed: options["missed"] == "skip",
		Every:      milliseconds(options["every"]),
	})
	return nil
}

func sayNumber(_ context.Context, given map[string]any) error {
	say("number", given["number"])
	return nil
}

func runScript(ctx context.Context, given argument) error {
	message := *tasks.Message(ctx)
	message.Value = []byte(cmp.Or(given.Script, message.Topic))
	return handle(ctx, &message)
}

func (s *service) call(ctx context.Context, call string, words []string) ([]any, error) {
	switch call {
	case "enqueue":
		return s.enqueue(ctx, words)
	case "enqueue-id":
		receipt, err := s.declared[words[0]].EnqueueWith(ctx, argument{Script: words[1]}, parseJobOptions(words[2:]))
		return []any{cmp.Or(receipt.JobID(), "-")}, err
	case "status":
		return statusWords(s.registry.Status(ctx, words[0]))
	case "wait":
		return s.wait(ctx, words[0], milliseconds(words[1]))
	case "counts":
		return s.counts(ctx, strings.Join(words, ""))
	case "jobs":
		return s.listJobs(ctx, words[0], pairs(words[1:]))
	case "retry-job":
		isApplied, err := s.registry.RetryJob(ctx, words[0])
		return []any{isApplied}, err
	case "pause":
		return nil, s.registry.Pause(ctx, strings.Join(words, ""))
	case "unpause":
		return nil, s.registry.Unpause(ctx, strings.Join(words, ""))
	case "together":
		s.enqueueTogether(ctx, words[0])
		return nil, nil
	case "in-order":
		s.enqueueInOrder(ctx, words[0])
		return nil, nil
	case "record":
		s.registry.Record()
		return nil, nil
	case "many":
		return s.enqueueMany(ctx, words[0])
	case "cancel":
		wasPending, err := s.registry.Cancel(ctx, words[0], strings.Join(words[1:], ""))
		return []any{wasPending}, err
	case "work":
		s.worker.Go(func() { s.work(ctx, number(words[0]), pairs(words[1:])) })
		return nil, nil
	default:
		return nil, fmt.Errorf("unknown call %s", call)
	}
}

func (s *service) work(ctx context.Context, concurrency int, options map[string]string) {
	settings := tasks.RunOptions{Concurrency: concurrency, Options: options}
	if options["hung"] == "end" {
		delete(options, "hung")
		settings.EndWhenHung = true
		settings.DrainTimeout = time.Second
	}
	err := s.registry.Run(ctx, settings)
	if errors.Is(err, tasks.ErrHung) {
		say("fatal", "HUNG")
		os.Exit(1)
	}
	exitOnError(err)
}

// pairs splits each word NAME=VALUE.
func pairs(words []string) map[string]string {
	values := map[string]string{}
	for _, word := range words {
		name, value, _ := strings.Cut(word, "=")
		values[name] = value
	}
	return values
}

func milliseconds(text string) time.Duration {
	return time.Duration(number(text)) * time.Millisecond
}
