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

func (r *Registry) handle(ctx context.Context, message *hqueue.Message) error {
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
	ctx = WithMessage(ctx, message)
	switch {
	case h.attempts == 0 || message.Attempt < h.attempts:
		return r.call(ctx, h, message)
	case message.Attempt == h.attempts:
		return r.callLast(ctx, h, message)
	default:
		// The last attempt could not reject the job, because it timed out or its worker died.
		return r.logLast(message, &hqueue.RejectError{Err: fmt.Errorf("task %s is out of attempts: its limit is %d", message.Topic, h.attempts)})
	}
}

func (r *Registry) call(ctx context.Context, h *handler, message *hqueue.Message) error {
	if r.config.Around == nil {
		return h.run(ctx, message.Value)
	}
	return r.config.Around(ctx, message, func(ctx context.Context) error { return h.run(ctx, message.Value) })
}

// callLast turns a failure into a rejection. The task gets a goroutine of its own, because runtime.Goexit cannot be recovered from.
func (r *Registry) callLast(ctx context.Context, h *handler, message *hqueue.Message) error {
	var outcome error
	isDeliberate := false
	ended := make(chan struct{})
	go func() {
		defer close(ended)
		// This runs on the stack that has panicked or exited, which Reject records.
		defer func() {
			if value := recover(); value != nil {
				outcome = hqueue.Reject(fmt.Errorf("panic: %v", value))
			} else if outcome == nil && !isDeliberate {
				outcome = hqueue.Reject(errors.New("the task ended its goroutine"))
			}
		}()
		outcome = r.call(ctx, h, message)
		if isDeliberate = !isFailure(outcome); !isDeliberate {
			outcome = &hqueue.RejectError{Err: outcome}
		}
	}()
	<-ended
	if isDeliberate {
		return outcome
	}
	return r.logLast(message, outcome)
}

// isFailure reports whether an error would be retried and count an attempt.
func isFailure(err error) bool {
	if err == nil {
		return false
	}
	// An error that holds a nil pointer can panic here. Later, that panic would replace the rejection with an ordinary failure.
	_ = err.Error()
	var busy *hqueue.BusyError
	var rejected *hqueue.RejectError
	errors.As(err, &busy)
	errors.As(err, &rejected)
	return busy == nil && rejected == nil
}

func (r *Registry) logLast(message *hqueue.Message, rejection error) error {
	r.logger().Warn("hqueue: a task failed on its last attempt",
		"task", message.Topic, "partition", message.Partition, "id", message.ID.String(), "error", rejection)
	return rejection
}
