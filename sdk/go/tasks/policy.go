package tasks

import (
	"errors"
	"fmt"
	"math"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

// maxPolicyTime is the broker's limit.
const maxPolicyTime = 365 * 24 * time.Hour

func policyOf(name string, options HandleOptions) (wire.Task, error) {
	if options.Attempts < 0 {
		return wire.Task{}, errors.New("the number of Attempts must not be negative")
	}
	if options.Slots < 0 || options.Slots > worker.MaxConcurrency {
		return wire.Task{}, fmt.Errorf("the number of Slots must be from 1 to %d", worker.MaxConcurrency)
	}
	for _, duration := range []time.Duration{options.RetryMin, options.RetryMax, options.Timeout, options.Expires} {
		if duration != 0 && (duration < time.Millisecond || duration > maxPolicyTime) {
			return wire.Task{}, errors.New("RetryMin, RetryMax, Timeout and Expires must be from 1 ms to 365 days")
		}
	}
	if options.RetryMax != 0 && options.RetryMin > options.RetryMax {
		return wire.Task{}, errors.New("RetryMin must not exceed RetryMax")
	}
	return wire.Task{
		Topic:       name,
		Attempts:    min(options.Attempts, math.MaxInt32),
		RetryMinMs:  options.RetryMin.Milliseconds(),
		RetryMaxMs:  options.RetryMax.Milliseconds(),
		TimeoutMs:   options.Timeout.Milliseconds(),
		ExpiresMs:   options.Expires.Milliseconds(),
		SkipsMissed: options.SkipMissed,
	}, nil
}

func (r *Registry) currentPolicies() []wire.Task {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.policies
}

func (r *Registry) currentReservations() []worker.Reservation {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.reservations
}
