package hqueue_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"runtime"
	"strings"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
)

// A tracedError prints a long trace for %+v.
type tracedError struct{ error }

func (e tracedError) Format(state fmt.State, _ rune) {
	_, _ = io.WriteString(state, "first-frame"+strings.Repeat("ü", 5000)+"last-frame")
}

func misbehave(_ context.Context, message *hqueue.Message) error {
	switch message.Topic {
	case "panic":
		panic("out of cheese")
	case "exit":
		runtime.Goexit()
	case "traced":
		return tracedError{errors.New("plain text")}
	case "reject":
		return fmt.Errorf("wrapped: %w", hqueue.Reject(errors.New("no such account")))
	}
	return nil
}

func TestFailuresReachTheBrokerWithTheirTraces(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	q := broker.Queue()
	options := hqueue.SubscribeOptions{Start: "earliest", Concurrency: 1, Options: map[string]string{"max-attempts": "1", "ordering": "none"}}
	testbed.Must(q.StartWorker(t.Context(), "s", misbehave, options))
	for topic, wanted := range map[string][]string{
		"panic":  {"panic: out of cheese", "misbehave"},
		"exit":   {"ended its goroutine", "misbehave"},
		"traced": {"plain text", "first-frame", "last-frame"},
		"reject": {"wrapped: no such account", "rejected", "misbehave"},
	} {
		receipt := testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: topic}))
		testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: "fine"}))
		testbed.Until(t, topic, func() bool {
			return testbed.Must(q.Explain(t.Context(), receipt)).Subscribers["s"].State == "dead_lettered"
		})
		attempts := broker.Run("attempts", "q", "s", "--topic", topic, "--trace")
		for _, text := range wanted {
			if !strings.Contains(attempts, text) {
				t.Errorf("%q is not in %s", text, attempts)
			}
		}
	}
}

func TestAFilterSelectsMessagesAndDifferentOptionsAreLoggedOnce(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	options := hqueue.SubscribeOptions{Filter: hqueue.Filter{TopicPrefixes: []string{"order."}}, Options: map[string]string{"max-attempts": "5"}}
	ctx, stop := context.WithCancel(t.Context())
	first := testbed.Must(broker.Queue().StartWorker(ctx, "s", misbehave, options))
	stop()
	if err := first.Wait(); err != nil {
		t.Fatal(err)
	}
	broker.Run("set_subscriber", "q", "s", "--max-attempts", "5")
	var log testbed.Output
	q := broker.Client(hqueue.Config{Logger: log.Logger()}).Queue("q")
	topics := make(chan string, 10)
	options.Options["max-attempts"] = "3"
	testbed.Must(q.StartWorker(t.Context(), "s", func(_ context.Context, message *hqueue.Message) error {
		topics <- message.Topic
		return nil
	}, options))
	broker.Kill()
	broker.Restart()
	for _, topic := range []string{"user", "order.paid"} {
		testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: topic, IdempotencyKey: topic}))
	}
	if topic := <-topics; topic != "order.paid" || linesWith(log.String(), "max-attempts") != 1 {
		t.Error(topic, log.String())
	}
}

func linesWith(text, word string) (count int) {
	for line := range strings.Lines(text) {
		if strings.Contains(line, word) {
			count++
		}
	}
	return count
}

func TestADrainThatTimesOutEndsTheHandlersContextAndCostsNoAttempt(t *testing.T) {
	t.Parallel()
	q := testbed.Start(t).Queue()
	testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: "t"}))
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	ended := make(chan bool)
	err := q.Subscribe(ctx, "s", func(ctx context.Context, _ *hqueue.Message) error {
		defer close(ended)
		stop()
		<-ctx.Done()
		return ctx.Err()
	}, hqueue.SubscribeOptions{Start: "earliest", DrainTimeout: 100 * time.Millisecond})
	if <-ended; !errors.Is(err, context.DeadlineExceeded) {
		t.Error(err)
	}
	attempts := make(chan int, 1)
	testbed.Must(q.StartWorker(t.Context(), "s", func(_ context.Context, message *hqueue.Message) error {
		attempts <- message.Attempt
		return nil
	}, hqueue.SubscribeOptions{}))
	if attempt := <-attempts; attempt != 1 {
		t.Error(attempt)
	}
}
