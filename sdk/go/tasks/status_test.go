package tasks_test

import (
	"encoding/json"
	"testing"
	"time"

	hqueue "hqueue.invalid/sdk/go"
	"hqueue.invalid/sdk/go/internal/testbed"
	"hqueue.invalid/sdk/go/tasks"
)

func TestExplainPassesOnTheOutcome(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	queue := broker.Queue()
	broker.Run("add_subscriber", "q", "s")
	broker.Run("pause", "q", "s")
	receipt := testbed.Must(queue.Put(t.Context(), hqueue.Put{Topic: "t"}))
	explanation := testbed.Must(queue.Explain(t.Context(), receipt))
	if explanation.Outcome != hqueue.JobQueued || explanation.OutcomeReason != "paused" {
		t.Error(explanation)
	}
	if standing := explanation.Subscribers["s"]; standing.Outcome != hqueue.JobQueued || standing.OutcomeReason != "paused" {
		t.Error(standing)
	}
}

func TestTheJSONOfAReceiptHasItsJobID(t *testing.T) {
	t.Parallel()
	broker := testbed.Start(t)
	queue := broker.Queue()
	jobs, _ := newRegistry(broker, hqueue.Config{}, tasks.Config{})
	send := tasks.Define[mail](jobs, "send")
	producer := testbed.Must(queue.NewProducer(hqueue.ProducerOptions{}))
	receipts := []hqueue.Receipt{
		testbed.Must(queue.Put(t.Context(), hqueue.Put{Topic: "t"})),
		testbed.Must(testbed.Must(producer.Send(t.Context(), hqueue.Put{Topic: "t"})).Wait(t.Context())),
		testbed.Must(send.Enqueue(t.Context(), mail{})),
		testbed.Must(send.EnqueueWith(t.Context(), mail{}, tasks.JobOptions{Delay: time.Hour})),
		testbed.Must(send.EnqueueWith(t.Context(), mail{}, tasks.JobOptions{Name: "trial", Delay: time.Hour})),
	}
	defer jobs.Record().Stop()
	for _, receipt := range append(receipts, testbed.Must(send.Enqueue(t.Context(), mail{}))) {
		// A MarshalJSON method would be promoted to this struct, and would leave out its other field.
		text := testbed.Must(json.Marshal(struct {
			hqueue.Receipt
			Order string
		}{receipt, "17"}))
		var read struct{ JobID, Order string }
		if err := json.Unmarshal(text, &read); err != nil || read.JobID == "" || read.JobID != receipt.JobID() || read.Order != "17" {
			t.Errorf("%s: %v", text, err)
		}
	}
}

func TestOnlyARecordingAcceptsAnEmptyJobID(t *testing.T) {
	t.Parallel()
	jobs, _ := newRegistry(testbed.Start(t), hqueue.Config{}, tasks.Config{})
	for _, id := range []string{"", "\xff"} {
		if _, err := jobs.Status(t.Context(), id); hqueue.CodeOf(err) != hqueue.CodeInvalid {
			t.Errorf("%q: %v", id, err)
		}
	}
	defer jobs.Record().Stop()
	receipt := testbed.Must(tasks.Define[mail](jobs, "send").Enqueue(t.Context(), mail{}))
	if status := testbed.Must(jobs.Status(t.Context(), receipt.JobID())); status.State != hqueue.JobUnknown {
		t.Error(status)
	}
}
