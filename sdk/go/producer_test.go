package hqueue_test

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
)

func TestSendersShareASmallBufferAndKeepTheirOrder(t *testing.T) {
	t.Parallel()
	q := testbed.Must(testbed.Start(t).Client(hqueue.Config{}).EnsureQueue(t.Context(), "q", hqueue.QueueOptions{}))
	producer := testbed.Must(q.NewProducer(hqueue.ProducerOptions{BufferBytes: 32 << 10}))
	var senders sync.WaitGroup
	for sender := range 8 {
		senders.Go(func() {
			for n := range 200 {
				// The first message of each sender is larger than the buffer.
				value := fmt.Appendf(nil, "%-*d", max(0, 1-n)*40_000, n)
				testbed.Must(producer.Send(t.Context(), hqueue.Put{Topic: "t", Key: fmt.Sprint(sender), Value: value}))
			}
			if err := producer.Flush(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	senders.Wait()
	next := map[string]int{}
	for message, err := range q.Scan(t.Context(), hqueue.ScanOptions{}) {
		if got := strings.TrimSpace(string(testbed.Must(message, err).Value)); got != fmt.Sprint(next[message.Key]) {
			t.Fatal(message.Key, got)
		}
		next[message.Key]++
	}
	if fmt.Sprint(next) != "map[0:200 1:200 2:200 3:200 4:200 5:200 6:200 7:200]" {
		t.Error(next)
	}
}

func TestMessagesFailWhenTheirRetryTimeIsUp(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	q := broker.Queue()
	options := hqueue.ProducerOptions{RetryFor: 200 * time.Millisecond}
	used := testbed.Must(q.NewProducer(options))
	testbed.Must(testbed.Must(used.Send(t.Context(), hqueue.Put{Topic: "t"})).Wait(t.Context()))
	broker.Kill()
	for _, producer := range []*hqueue.Producer{used, testbed.Must(q.NewProducer(options))} {
		delivery := testbed.Must(producer.Send(t.Context(), hqueue.Put{Topic: "t"}))
		if producer.Flush(t.Context()) == nil || !errorOf(delivery.Wait(t.Context())).Retryable || producer.Flush(t.Context()) != nil {
			t.Error("the delivery and exactly one flush report the failure")
		}
	}
}

// This test is not parallel, because it looks at all goroutines.
func TestClosingAClientDrainsThenFlushesAndLeavesNoGoroutine(t *testing.T) {
	broker := testbed.Start(t)
	client := broker.Client(hqueue.Config{})
	q := testbed.Must(client.EnsureQueue(t.Context(), "q", hqueue.QueueOptions{Partitions: 1}))
	producer := testbed.Must(q.NewProducer(hqueue.ProducerOptions{}))
	begun := make(chan bool)
	worker := testbed.Must(q.StartWorker(t.Context(), "s", func(ctx context.Context, _ *hqueue.Message) error {
		close(begun)
		<-hqueue.Stopping(ctx)
		_, err := producer.Send(ctx, hqueue.Put{Topic: "t", Value: []byte("last")})
		return errors.Join(err, ctx.Err())
	}, hqueue.SubscribeOptions{Start: "earliest"}))
	testbed.Must(q.Put(t.Context(), hqueue.Put{Topic: "t"}))
	<-begun
	if err := client.Close(); err != nil || worker.Health().State != hqueue.StateStopped {
		t.Error(err, worker.Health())
	}
	if _, err := q.Put(t.Context(), hqueue.Put{Topic: "t"}); !errors.Is(err, hqueue.ErrClosed) {
		t.Error(err)
	}
	testbed.Until(t, "the goroutines' end", func() bool {
		stacks := make([]byte, 1<<20)
		return !strings.Contains(string(stacks[:runtime.Stack(stacks, true)]), "hqueue.invalid/sdk/go.")
	})
	if lag := testbed.Must(broker.Queue().Lag(t.Context(), "s")); lag.Messages != 1 || !strings.Contains(broker.Run("scan", "q"), "last") {
		t.Error(lag)
	}
}

func TestClosingAClientReportsOnlyFailuresThatNobodyHasSeen(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	for ignored := range 2 {
		client := broker.Client(hqueue.Config{})
		producer := testbed.Must(client.Queue("missing").NewProducer(hqueue.ProducerOptions{}))
		for range ignored {
			<-testbed.Must(producer.Send(t.Context(), hqueue.Put{Topic: "t"})).Done()
		}
		seen := testbed.Must(producer.Send(t.Context(), hqueue.Put{Topic: "t"}))
		for range 2 {
			if _, err := seen.Wait(t.Context()); hqueue.CodeOf(err) != hqueue.CodeNotFound {
				t.Error(err)
			}
		}
		if err := client.Close(); (err != nil) != (ignored > 0) {
			t.Error(ignored, err)
		}
	}
}
