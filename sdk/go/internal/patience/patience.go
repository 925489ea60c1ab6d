// Package patience says how long a call that is safe to repeat stays on a silent connection.
package patience

import (
	"context"
	"time"
)

// First is how long a connection that owes replies may be silent, by sdk/protocol.md.
const First = 3 * time.Second

// A Patience belongs to the tries of one operation. It doubles whenever it runs out, so that a slow broker can still answer.
type Patience struct {
	// LastRepeat, unless it is zero, is when repeating the operation stops being safe.
	LastRepeat time.Time
	doublings  int
}

type key struct{}

// With marks the calls made with the returned context as safe to repeat. They must be made one at a time.
func With(ctx context.Context, p *Patience) context.Context {
	return context.WithValue(ctx, key{}, p)
}

// From returns nil if the call must wait for its reply.
func From(ctx context.Context) *Patience {
	p, _ := ctx.Value(key{}).(*Patience)
	return p
}

// Limit returns after how much silence the next try is given up, or zero if it is not.
func (p *Patience) Limit() time.Duration {
	if p == nil {
		return 0
	}
	limit := First << p.doublings
	// There must be time for this try, and for a repeat that waits twice as long.
	if !p.LastRepeat.IsZero() && time.Until(p.LastRepeat) < 3*limit {
		return 0
	}
	return limit
}

// Double notes that a try was given up.
func (p *Patience) Double() {
	p.doublings++
}
