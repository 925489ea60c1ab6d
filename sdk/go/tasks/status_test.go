package tasks_test

import (
	"testing"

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
