package main

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/tasks"
)

func (s *service) enqueue(ctx context.Context, words []string) ([]any, error) {
	receipt, err := s.declared[words[0]].EnqueueWith(ctx, argument{Script: words[1]}, parseJobOptions(words[2:]))
	if receipt.Duplicate {
		return []any{"duplicate"}, err
	}
	return nil, err
}

func (s *service) enqueueTogether(ctx context.Context, path string) {
	var callers sync.WaitGroup
	for index, words := range readJobs(path) {
		callers.Go(func() {
			if _, err := s.enqueue(ctx, words); err != nil {
				say("failed", index, describe(err))
			}
		})
	}
	callers.Wait()
}

// enqueueInOrder waits for each job, because goroutines have no order.
func (s *service) enqueueInOrder(ctx context.Context, path string) {
	for index, words := range readJobs(path) {
		if _, err := s.enqueue(ctx, words); err != nil {
			say("failed", index, describe(err))
		}
	}
}

func (s *service) enqueueMany(ctx context.Context, path string) ([]any, error) {
	lines := readJobs(path)
	sharesTransaction := len(lines) > 0 && !slices.ContainsFunc(lines, func(words []string) bool { return !slices.Contains(words, "transaction=fake") })
	jobs := func(yield func(tasks.Job) bool) {
		for _, words := range lines {
			if words[0] == "cancel" {
				wasPending, err := s.registry.Cancel(ctx, words[1], "")
				exitOnError(err)
				say("cancelled", wasPending)
				continue
			}
			options := parseJobOptions(words[2:])
			if sharesTransaction {
				options.Transaction = nil
			}
			if !yield(s.declared[words[0]].Job(argument{Script: words[1]}, options)) {
				return
			}
		}
	}
	hasCancel := slices.ContainsFunc(lines, func(words []string) bool { return words[0] == "cancel" })
	hasName := slices.ContainsFunc(lines, func(words []string) bool { return pairs(words[2:])["name"] != "" })
	var count int
	var err error
	if sharesTransaction {
		count, err = s.registry.EnqueueManyIn(ctx, transactions["fake"], jobs)
	} else if hasName && !hasCancel {
		count, err = s.registry.EnqueueAll(ctx, slices.Collect(jobs))
	} else {
		count, err = s.registry.EnqueueMany(ctx, jobs)
	}
	var failure *tasks.ManyError
	if errors.As(err, &failure) {
		say("taken", failure.Taken)
		for _, failed := range failure.Failed {
			say("failed", failed.Index, describe(failed.Err))
		}
	}
	return []any{count}, err
}

func readJobs(path string) (jobs [][]string) {
	text, err := os.ReadFile(path)
	exitOnError(err)
	for line := range strings.Lines(string(text)) {
		jobs = append(jobs, strings.Fields(line))
	}
	return jobs
}

func describe(err error) string {
	if errors.Is(err, errWaitTimedOut) {
		return "TIMEOUT"
	}
	var failure *hqueue.Error
	if errors.As(err, &failure) && failure.MaybeStored {
		return failure.Code.String() + " maybe"
	}
	return hqueue.CodeOf(err).String()
}

func parseJobOptions(words []string) tasks.JobOptions {
	var headers []string
	for _, word := range words {
		if header, isHeader := strings.CutPrefix(word, "header="); isHeader {
			headers = append(headers, header)
		}
	}
	options := pairs(words)
	return tasks.JobOptions{
		Key:            options["key"],
		Name:           options["name"],
		Delay:          milliseconds(options["delay"]),
		Every:          milliseconds(options["every"]),
		KeepPending:    options["if-pending"] == "keep",
		Headers:        pairs(headers),
		IdempotencyKey: options["idempotency"],
		Unique:         uniqueOptions[options["unique"]],
		Transaction:    transactions[options["transaction"]],
	}
}

var uniqueOptions = map[string]*bool{"true": new(true), "false": new(false)}

var transactions = map[string]tasks.Transaction{"fake": tasks.SQL[any](fakeTransaction{}), "autocommit": tasks.SQL[any](fakePool{})}

// A fakePool refuses a savepoint, as PostgreSQL does outside a transaction.
type fakePool struct{}

func (fakePool) ExecContext(ctx context.Context, statement string, parameters ...any) (any, error) {
	if strings.HasPrefix(statement, "SAVEPOINT") {
		return nil, errors.New("SAVEPOINT can only be used in transaction blocks")
	}
	return fakeTransaction{}.ExecContext(ctx, statement, parameters...)
}

type fakeTransaction struct{}

func (fakeTransaction) Rollback() error {
	return nil
}

func (fakeTransaction) ExecContext(_ context.Context, statement string, parameters ...any) (any, error) {
	say("statement", statement)
	for _, parameter := range parameters {
		if parameter != nil {
			say("parameter", parameter)
		}
	}
	return nil, nil
}
