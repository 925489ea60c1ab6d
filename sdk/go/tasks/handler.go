package tasks

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	hqueue "hqueue.invalid/sdk/go"
)

const (
	// minDefer keeps a new job from spinning between workers that do not know its task.
	minDefer = time.Second
	// maxDefer bounds how long a job waits once a worker that knows its task has started.
	maxDefer = 30 * time.Second
)

type handler struct {
	run      func(ctx context.Context, value []byte) error
	attempts int
	schedule *hqueue.Put
}

type messageKey struct{}

// Message returns the message of the running task, with its attempt, key, id and headers. Outside a task, such as in a unit test that
// calls the function directly, it returns an empty message at its first attempt.
func Message(ctx context.Context) *hqueue.Message {
	if message, isSet := ctx.Value(messageKey{}).(*hqueue.Message); isSet {
		return message
	}
	return &hqueue.Message{Value: []byte("{}"), Attempt: 1}
}

// WithMessage returns a context for which [Message] returns this message, for example to test a later attempt.
func WithMessage(ctx context.Context, message *hqueue.Message) context.Context {
	return context.WithValue(ctx, messageKey{}, message)
}

func (r *Registry) handlerOf(name string) *handler {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.handlers[name]
}

func (r *Registry) handle(ctx context.Context, message *hqueue.Message) error {
	h := r.handlerOf(message.Topic)
	if h == nil {
		// Only a broker up to 0.1.3 sends such a job. Deferring it by its age means that a large backlog is tried less and less often.
		return &hqueue.BusyError{Reason: "unknown task " + message.Topic, RetryAfter: min(max(time.Since(message.ID.Time()), minDefer), maxDefer)}
	}
	if value := argumentsOf(message); !json.Valid(value) || !isObject(value) {
		return &hqueue.RejectError{Err: errors.New("the value is not a JSON object")}
	}
	ctx = WithMessage(ctx, message)
	run := func(ctx context.Context) error { return h.run(ctx, argumentsOf(message)) }
	if r.config.Around == nil {
		return run(ctx)
	}
	return r.config.Around(ctx, message, run)
}

func argumentsOf(message *hqueue.Message) []byte {
	if len(message.Value) == 0 {
		return []byte("{}")
	}
	return message.Value
}
