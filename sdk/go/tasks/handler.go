package tasks

import (
	"context"
	"encoding/json"
	"errors"

	hqueue "hqueue.invalid/sdk/go"
)

type handler struct {
	run      func(ctx context.Context, value []byte) error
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

// WithMessage returns a context for which [Message] returns this message, for example to test the last attempt.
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
		// The broker sends only the listed tasks. Any other job goes back without costing an attempt.
		return &hqueue.BusyError{Reason: "unknown task " + message.Topic}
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
