// Package backoff spaces out the tries of an operation.
package backoff

import (
	"context"
	"math/rand/v2"
	"time"
)

// The range that sdk/protocol.md gives.
const (
	shortest = 100 * time.Millisecond
	longest  = time.Second
)

// A Backoff yields pauses that double. The zero value is ready for use.
type Backoff struct {
	last time.Duration
}

// Next returns the next pause. It is shortened at random, so that clients which failed together do not return together.
func (b *Backoff) Next() time.Duration {
	b.last = min(max(2*b.last, shortest), longest)
	return b.last - rand.N(b.last/4)
}

// Sleep waits, and returns false if the context ends first.
func Sleep(ctx context.Context, pause time.Duration) bool {
	select {
	case <-time.After(pause):
		return ctx.Err() == nil
	case <-ctx.Done():
		return false
	}
}
