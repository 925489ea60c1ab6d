package hqueue

import (
	"context"
	"fmt"
	"os"
	"sync"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// trustIdleFor is how long an idle connection is used without a ping, and how long that ping may take. A load balancer may have forgotten it.
const trustIdleFor = 2 * time.Second

// A link keeps one pipeline to any of the configured brokers, and replaces it when needed.
type link struct {
	brokers *brokers
	// reorders lets the broker answer each put as soon as it has finished, so that a partition that is down delays no other.
	reorders bool
	// hold is how long a healthy broker may keep each call waiting. The times after which a connection is given up begin after it.
	hold time.Duration
	// life ends when the link is closed.
	life    context.Context
	endLife context.CancelFunc

	mutex   sync.Mutex
	current *pipeline
	renewal *renewal
}

// A renewal checks or replaces the pipeline for all callers that wait. It does not depend on the context of any of them.
type renewal struct {
	// idle is the pipeline that is being checked, or nil.
	idle     *pipeline
	done     chan struct{}
	pipeline *pipeline
	err      error
}

func newLink(b *brokers) *link {
	l := &link{brokers: b}
	l.life, l.endLife = context.WithCancel(context.Background())
	return l
}

func newReorderingLink(b *brokers) *link {
	l := newLink(b)
	l.reorders = true
	return l
}

func (l *link) call(ctx context.Context, method string, arguments wire.Fields) (wire.Reply, error) {
	for mayRepeat := true; ; mayRepeat = false {
		p, err := l.get(ctx)
		if err != nil {
			return wire.Reply{}, err
		}
		reply, err := p.call(ctx, method, arguments)
		if err == nil {
			return reply, nil
		}
		failure := asError(err)
		if failure.Reason == ReasonNoSession {
			l.brokers.avoid(p.socket.address)
			p.retire()
		}
		if failure.Code != CodeUnauthenticated {
			return reply, err
		}
		// The connection's token may have been rotated, and a new connection reads the file again.
		p.retire()
		if !mayRepeat {
			return reply, err
		}
	}
}

// get returns a pipeline that is known to work.
func (l *link) get(ctx context.Context) (*pipeline, error) {
	if ctx.Err() != nil {
		return nil, interrupted(ctx)
	}
	p, pending := l.currentOrRenewal(trustIdleFor)
	if p != nil {
		return p, nil
	}
	select {
	case <-pending.done:
		return pending.pipeline, pending.err
	case <-ctx.Done():
		return nil, interrupted(ctx)
	}
}

// prepare starts the check of an idle pipeline that will be needed after a lookup, so that the two share a round trip.
func (l *link) prepare() {
	l.mutex.Lock()
	isConnected := l.current != nil
	l.mutex.Unlock()
	if isConnected {
		// The other half is for the lookup, during which the pipeline stays idle.
		l.currentOrRenewal(trustIdleFor / 2)
	}
}

// A lookupLink makes calls that change nothing, and so need not wait for the check of an idle pipeline.
type lookupLink struct {
	link *link
}

func (l lookupLink) call(ctx context.Context, method string, arguments wire.Fields) (wire.Reply, error) {
	if _, pending := l.link.currentOrRenewal(trustIdleFor); pending != nil && pending.idle != nil {
		if reply, err := pending.idle.call(ctx, method, arguments); err == nil {
			return reply, nil
		}
	}
	return l.link.call(ctx, method, arguments)
}

func (l *link) currentOrRenewal(trustFor time.Duration) (*pipeline, *renewal) {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.renewal != nil {
		return nil, l.renewal
	}
	if l.current != nil {
		isOpen, idleFor := l.current.status()
		if !isOpen {
			l.current.retire()
			l.current = nil
		} else if idleFor < trustFor {
			return l.current, nil
		}
	}
	l.renewal = &renewal{idle: l.current, done: make(chan struct{})}
	go l.renew(l.renewal)
	return nil, l.renewal
}

func (l *link) renew(r *renewal) {
	if r.idle != nil && l.isAlive(r.idle) {
		r.pipeline = r.idle
	} else if s, err := l.brokers.connect(l.life); err == nil {
		r.pipeline = newPipeline(l.life, s, l.brokers, l.reorders, l.hold)
	} else {
		r.err = err
	}
	l.mutex.Lock()
	defer l.mutex.Unlock()
	if l.life.Err() != nil {
		if r.pipeline != nil {
			r.pipeline.fail(ErrClosed)
		}
		r.pipeline = nil
		r.err = errorf("%w", ErrClosed)
	}
	l.current = r.pipeline
	l.renewal = nil
	close(r.done)
}

func (l *link) isAlive(p *pipeline) bool {
	ctx, cancel := context.WithTimeout(l.life, trustIdleFor)
	defer cancel()
	_, err := p.call(ctx, "ping", nil)
	if err != nil {
		p.fail(fmt.Errorf("an idle connection does not answer: %w", os.ErrDeadlineExceeded))
	}
	return err == nil
}

func (l *link) close() {
	l.mutex.Lock()
	defer l.mutex.Unlock()
	l.endLife()
	if l.current != nil {
		l.current.fail(ErrClosed)
	}
}
