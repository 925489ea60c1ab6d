package hqueue

import (
	"context"
	"errors"
	"fmt"
	"runtime/debug"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// The broker keeps no more than this of a reason and a trace.
const (
	maxReasonBytes = 1024
	maxTraceBytes  = 4096
)

// A Handler handles one message. Returning nil consumes it. Any other error or a panic is a failure, and the broker retries the
// message after a backoff. [Busy] and [Reject] return the two errors that mean something else, also when they are wrapped.
//
// The context has the values of the worker's. It ends when the job is abandoned or a drain times out, but not when a drain starts:
// see [Stopping].
//
// The stored text of an error includes the errors that Unwrap returns, such as the members of [errors.Join].
// The command "hqueue attempts QUEUE SUBSCRIBER --trace" shows the stack of a panic or a rejection, and that of an error which prints
// one for %+v.
type Handler func(ctx context.Context, message *Message) error

// A BusyError makes the broker deliver a message again without counting an attempt.
type BusyError struct {
	// RetryAfter is when to deliver it again. Zero means after the usual backoff.
	RetryAfter time.Duration
	// Reason is shown in the subscriber's status.
	Reason string
}

// Busy returns a [*BusyError].
func Busy(retryAfter time.Duration) error {
	return &BusyError{RetryAfter: retryAfter}
}

// Error returns the reason.
func (e *BusyError) Error() string {
	if e.Reason == "" {
		return "busy"
	}
	return e.Reason
}

// A RejectError makes a message a dead letter at once.
type RejectError struct {
	// Err says why the message can never be consumed.
	Err error

	stack []byte
}

// Reject returns a [*RejectError] that records the caller's stack.
func Reject(err error) error {
	return &RejectError{Err: err, stack: debug.Stack()}
}

// Error returns the text of Err.
func (e *RejectError) Error() string {
	if e.Err == nil {
		return "rejected"
	}
	return e.Err.Error()
}

// Unwrap returns Err.
func (e *RejectError) Unwrap() error {
	return e.Err
}

type stoppingKey struct{}

// Stopping returns a channel that is closed when the worker of a handler's context starts to drain. A long job can then save its
// progress and return [Busy]. For any other context it returns nil, which blocks for ever.
func Stopping(ctx context.Context) <-chan struct{} {
	stopping, _ := ctx.Value(stoppingKey{}).(<-chan struct{})
	return stopping
}

type mayHaveRunKey struct{}

// MayHaveRun reports whether the message of a handler's or task's context may have run before, even if this is its first attempt.
// It can be true for a first run. For any other context it returns false.
func MayHaveRun(ctx context.Context) bool {
	mayHaveRun, _ := ctx.Value(mayHaveRunKey{}).(bool)
	return mayHaveRun
}

func verdictOf(err error) wire.Verdict {
	if err == nil {
		return wire.Verdict{}
	}
	verdict := wire.Verdict{Failure: wire.Failed, Reason: cutReason(withCauses(err.Error(), err))}
	if isCyclic(err, 0) {
		return verdict
	}
	var rejected *RejectError
	var busy *BusyError
	if errors.As(err, &rejected) {
		verdict.Failure = wire.Rejected
		verdict.Trace = string(rejected.stack)
	} else if errors.As(err, &busy) {
		verdict.Failure = wire.Busy
		verdict.RetryAfterMs = max(0, millisecondsOf(busy.RetryAfter))
		return verdict
	}
	// By convention, an error that has recorded its stack prints it for %+v.
	var detailed fmt.Formatter
	if errors.As(err, &detailed) {
		verdict.Trace = fmt.Sprintf("%+v", detailed)
	}
	verdict.Trace = cutTrace(verdict.Trace)
	return verdict
}

// verdictOfPanic must be called while the goroutine unwinds. The value is nil after runtime.Goexit.
func verdictOfPanic(value any) wire.Verdict {
	reason := fmt.Sprintf("panic: %v", value)
	if value == nil {
		reason = "the handler ended its goroutine"
	} else if err, isError := value.(error); isError {
		reason = withCauses(reason, err)
	}
	return wire.Verdict{Failure: wire.Failed, Reason: cutReason(reason), Trace: cutTrace(reason + "\n\n" + string(debug.Stack()))}
}

func cutReason(text string) string {
	return wire.FitReason(text, maxReasonBytes)
}

func cutTrace(text string) string {
	return wire.Shorten(text, maxTraceBytes, wire.TraceGap)
}
