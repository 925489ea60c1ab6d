package hqueue

import (
	"context"

	"hqueue.invalid/sdk/go/internal/wire"
)

// setPaused pauses or unpauses a task for package tasks, or the whole subscriber if the task is empty.
func setPaused(ctx context.Context, q *Queue, subscriber, task string, isPaused bool) error {
	verb := "unpause"
	if isPaused {
		verb = "pause"
	}
	// The four methods number their arguments alike.
	arguments := wire.Fields{}.String(wire.PauseTopicsArgsQueueName, q.name).String(wire.PauseTopicsArgsSubscriber, subscriber)
	method := verb + "Subscriber"
	if task != "" {
		method = verb + "Topics"
		arguments = arguments.Strings(wire.PauseTopicsArgsTopics, []string{task})
	}
	_, err := request(ctx, q.client.calls, repeatable, method, arguments, wire.Void)
	return err
}
