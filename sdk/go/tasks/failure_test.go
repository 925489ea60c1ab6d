package tasks_test

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"sync/atomic"
	"testing"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

func TestTheLogGetsTheErrorOfAFinalFailureOnce(t *testing.T) {
	t.Parallel()
	cause := errors.New("declined")
	var logged atomic.Int32
	count := func(_ []string, attribute slog.Attr) slog.Attr {
		if err, isError := attribute.Value.Any().(error); isError && errors.Is(err, cause) {
			logged.Add(1)
		}
		return attribute
	}
	logger := slog.New(slog.NewTextHandler(io.Discard, &slog.HandlerOptions{Level: slog.LevelError, ReplaceAttr: count}))
	jobs := tasks.New("q", tasks.Config{Client: testbed.Start(t).Client(hqueue.Config{Logger: logger})})
	send := tasks.Define[mail](jobs, "send")
	send.Handle(func(_ context.Context, given mail) error {
		switch given.To {
		case "panics":
			panic(cause)
		case "rejects":
			return hqueue.Reject(cause)
		default:
			return cause
		}
	}, tasks.HandleOptions{Attempts: 2})
	run(t, jobs)
	for _, outcome := range []string{"fails", "rejects", "panics"} {
		receipt := testbed.Must(send.Enqueue(t.Context(), mail{To: outcome}))
		waitFor(t, testbed.Must(jobs.Queue()), receipt, "dead_lettered")
		if times := logged.Swap(0); times != 1 {
			t.Errorf("the error of a job that %s was logged %d times", outcome, times)
		}
	}
}
