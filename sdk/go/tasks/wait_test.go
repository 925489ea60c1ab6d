package tasks_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

// queuedJob returns the id of a job whose task has a handler, and a registry that can run it.
func queuedJob(t *testing.T, broker *testbed.Broker) (string, *tasks.Registry) {
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	send.Handle(ignore, tasks.HandleOptions{})
	return idOf(t, send, "ann", tasks.JobOptions{}), jobs
}

func TestWaitsShareConnectionsOfTheirOwn(t *testing.T) {
	t.Parallel()
	const waits, connections = 70, 3
	broker := testbed.Start(t)
	id, worker := queuedJob(t, broker)
	proxy := testbed.NewProxy(t, broker.Address)
	// Each connection begins with a ping.
	pings := countReplies(proxy, "ping")
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address}, tasks.Config{})
	var waiting sync.WaitGroup
	for range waits {
		waiting.Go(func() {
			if status, err := jobs.Wait(t.Context(), id); status.State != hqueue.JobSucceeded {
				t.Error(status, err)
			}
		})
	}
	testbed.Until(t, "the connections", func() bool { return pings() >= connections })
	run(t, worker)
	waiting.Wait()
	if pings() != connections {
		t.Error(pings(), "connections")
	}
}

func TestAWaitEndsWithItsContextAndNotWithTheClientsTimeout(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	id, _ := queuedJob(t, broker)
	proxy := testbed.NewProxy(t, broker.Address)
	pings := countReplies(proxy, "ping")
	jobs, _ := newRegistry(broker, hqueue.Config{URL: proxy.Address, Timeout: time.Millisecond}, tasks.Config{})
	// That is time for the connection's watchdog to look twice.
	ctx, cancel := context.WithTimeout(t.Context(), 600*time.Millisecond)
	defer cancel()
	if _, err := jobs.Wait(ctx, id); !errors.Is(err, context.DeadlineExceeded) || pings() > 1 {
		t.Error(err, "after", pings(), "connections")
	}
}

func TestAWaitOutlastsARestartOfTheBroker(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	id, worker := queuedJob(t, broker)
	var waiting sync.WaitGroup
	defer waiting.Wait()
	broker.Kill()
	waiting.Go(func() {
		if status, err := worker.Wait(t.Context(), id); status.State != hqueue.JobSucceeded {
			t.Error(status, err)
		}
	})
	broker.Restart()
	run(t, worker)
}

func TestClosingTheClientEndsAWait(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	id, _ := queuedJob(t, broker)
	proxy := testbed.NewProxy(t, broker.Address)
	pings := countReplies(proxy, "ping")
	client := broker.Client(hqueue.Config{URL: proxy.Address})
	jobs := tasks.New("q", tasks.Config{Client: client})
	ended := make(chan error)
	go func() {
		_, err := jobs.Wait(t.Context(), id)
		ended <- err
	}()
	testbed.Until(t, "the connection", func() bool { return pings() > 0 })
	if err := errors.Join(jobs.Close(), client.Close()); err != nil {
		t.Error(err)
	}
	if err := <-ended; !errors.Is(err, hqueue.ErrClosed) {
		t.Error(err)
	}
}
