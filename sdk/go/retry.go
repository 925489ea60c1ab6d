package hqueue

import (
	"context"
	"errors"
	"fmt"
	"time"

	"hqueue.invalid/sdk/go/internal/backoff"
	"hqueue.invalid/sdk/go/internal/wire"
)

// A repetition says whether an operation may be tried again after it may have taken effect.
type repetition bool

const (
	repeatable repetition = true
	atMostOnce repetition = false
)

// retry repeats try after transient errors, for up to limit. Its error has MaybeStored if that of any try had.
func retry[T any](ctx context.Context, limit time.Duration, kind repetition, try func() (T, error)) (T, error) {
	deadline := time.Now().Add(limit)
	maybeStored := false
	var pauses backoff.Backoff
	for {
		result, err := try()
		if err == nil {
			return result, nil
		}
		failure := asError(err)
		maybeStored = maybeStored || failure.MaybeStored
		failure.MaybeStored = maybeStored
		pause := pauses.Next()
		if !failure.isTransient() || (maybeStored && kind == atMostOnce) || time.Until(deadline) < pause {
			return result, failure
		}
		if !backoff.Sleep(ctx, pause) {
			return result, interruptedAfter(ctx, failure)
		}
	}
}

// request makes a call through a link, with retries.
func request[T any](
	ctx context.Context, via *link, kind repetition, method string, arguments wire.Fields, decode func(wire.Reply) (T, error),
) (T, error) {
	return retry(ctx, via.brokers.timeout, kind, func() (T, error) { return invoke(ctx, via, method, arguments, decode) })
}

// interrupted returns the error of an operation whose context ended while it was waiting, before it had done anything.
func interrupted(ctx context.Context) *Error {
	return &Error{Retryable: true, cause: ctx.Err()}
}

// interruptedAfter returns the error of an operation whose context ended after a failed try.
func interruptedAfter(ctx context.Context, last error) *Error {
	failure := asError(last)
	if !errors.Is(failure, ctx.Err()) {
		failure.cause = fmt.Errorf("%w, after: %w", ctx.Err(), failure.cause)
	}
	return failure
}
