package tasks

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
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

func (r *Registry) handle(ctx context.Context, message *hqueue.Message) (err error) {
	r.mutex.Lock()
	h := r.handlers[message.Topic]
	r.mutex.Unlock()
	if h == nil {
		// Deferring a job by its age means that a large backlog of such jobs is tried less and less often.
		return &hqueue.BusyError{Reason: "unknown task " + message.Topic, RetryAfter: min(max(time.Since(message.ID.Time()), minDefer), maxDefer)}
	}
	if !json.Valid(message.Value) || !isObject(message.Value) {
		return &hqueue.RejectError{Err: errors.New("the value is not a JSON object")}
	}
	if h.attempts > 0 && message.Attempt >= h.attempts {
		defer func() { err = r.rejectFailure(message, err, recover()) }()
	}
	ctx = WithMessage(ctx, message)
	if r.config.Around == nil {
		return h.run(ctx, message.Value)
	}
	return r.config.Around(ctx, message, func(ctx context.Context) error { return h.run(ctx, message.Value) })
}

// rejectFailure handles the outcome of a task's last attempt. After a panic it runs on the stack that panicked, which Reject records.
func (r *Registry) rejectFailure(message *hqueue.Message, err error, panicked any) error {
	var busy *hqueue.BusyError
	var rejected *hqueue.RejectError
	rejection := error(&hqueue.RejectError{Err: err})
	if panicked != nil {
		rejection = hqueue.Reject(fmt.Errorf("panic: %v", panicked))
	} else if err == nil || errors.As(err, &busy) || errors.As(err, &rejected) {
		return err
	}
	r.logger().Warn("hqueue: a task failed on its last attempt",
		"task", message.Topic, "partition", message.Partition, "id", message.ID.String(), "error", rejection)
	return rejection
}
