package hqueue

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	// maxPipelined and probeAfter are from sdk/protocol.md.
	maxPipelined = 64
	probeAfter   = 500 * time.Millisecond
	// maxReordered is a broker's limit after reorderReplies. One with a lower limit reads the further calls later.
	maxReordered = 1024
	// maxSpareBytes keeps one large request from holding its memory for the life of the connection.
	maxSpareBytes = 256 << 10
	// watchEvery is the precision of the watchdog's times.
	watchEvery = probeAfter / 2
)

var errSilent = fmt.Errorf("the connection is silent: %w", os.ErrDeadlineExceeded)

// A pipeline carries the calls of many goroutines on one socket. Calls that are ready together share a write.
type pipeline struct {
	socket  *socket
	brokers *brokers
	hold    time.Duration
	slots   chan struct{}
	// hasOutput wakes the writer, and hasCalls the watchdog.
	hasOutput chan struct{}
	hasCalls  chan struct{}
	// retired is closed when it stops taking calls, and ended when it is closed.
	retired chan struct{}
	ended   chan struct{}

	mutex  sync.Mutex
	output []byte
	// pending holds the unanswered calls, oldest first.
	pending   []*pendingCall
	sequence  uint32
	lastHeard time.Time
	// unwritten counts the calls in output, which are the last of pending.
	unwritten int
	// isSilent makes the link replace the pipeline if another call comes before the next reply.
	isSilent bool
	// isRetired means that it closes once its calls are answered.
	isRetired bool
	failure   error
}

type pendingCall struct {
	sequence uint32
	// dueAt is when it was sent, plus the link's hold.
	dueAt time.Time
	done  chan struct{}
	reply wire.Reply
	err   error
	// maxSilence is zero for a call that is not safe to repeat.
	maxSilence time.Duration
	isDone     bool
}

// finish ignores the reply to a call that has left. It needs the pipeline's mutex.
func (c *pendingCall) finish(reply wire.Reply, err error) {
	if !c.isDone {
		c.isDone = true
		c.reply = reply
		c.err = err
		close(c.done)
	}
}

func newPipeline(life context.Context, s *socket, b *brokers, reorders bool, hold time.Duration) *pipeline {
	limit := maxPipelined
	if reorders {
		limit = maxReordered
	}
	p := &pipeline{
		socket:    s,
		brokers:   b,
		hold:      hold,
		slots:     make(chan struct{}, limit),
		hasOutput: make(chan struct{}, 1),
		hasCalls:  make(chan struct{}, 1),
		retired:   make(chan struct{}),
		ended:     make(chan struct{}),
		lastHeard: time.Now(),
	}
	if reorders {
		// Nobody waits for the reply. If the broker refuses, its replies stay in order.
		p.slots <- struct{}{}
		_, _ = p.enqueue("reorderReplies", nil, patience.First)
	}
	go p.read()
	go p.write()
	go p.watch(life)
	return p
}

// call leaves the connection open if the context ends, because other calls share it.
func (p *pipeline) call(ctx context.Context, method string, arguments wire.Fields) (wire.Reply, error) {
	select {
	case p.slots <- struct{}{}:
	case <-p.ended:
		return wire.Reply{}, callError(p.socket.address, p.failure, false)
	case <-p.retired:
		return wire.Reply{}, callError(p.socket.address, net.ErrClosed, false)
	case <-ctx.Done():
		return wire.Reply{}, callError(p.socket.address, ctx.Err(), false)
	}
	allowance := patience.From(ctx)
	pending, err := p.enqueue(method, arguments, allowance.Limit())
	if err != nil {
		return wire.Reply{}, callError(p.socket.address, err, false)
	}
	select {
	case <-pending.done:
		if errors.Is(pending.err, errSilent) {
			allowance.Double()
		}
		return pending.reply, pending.err
	case <-ctx.Done():
		return wire.Reply{}, callError(p.socket.address, ctx.Err(), true)
	}
}

func (p *pipeline) enqueue(method string, arguments wire.Fields, maxSilence time.Duration) (*pendingCall, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.failure != nil {
		return nil, p.failure
	}
	if p.isRetired {
		return nil, net.ErrClosed
	}
	p.sequence++
	p.unwritten++
	pending := &pendingCall{sequence: p.sequence, dueAt: time.Now().Add(p.hold), done: make(chan struct{}), maxSilence: maxSilence}
	p.pending = append(p.pending, pending)
	p.output = wire.AppendCall(p.output, method, p.sequence, arguments)
	signal(p.hasOutput)
	signal(p.hasCalls)
	return pending, nil
}

// signal wakes the reader of a channel of capacity one.
func signal(channel chan struct{}) {
	select {
	case channel <- struct{}{}:
	default:
	}
}

func (p *pipeline) write() {
	var spare []byte
	for {
		select {
		case <-p.hasOutput:
		case <-p.ended:
			return
		}
		p.mutex.Lock()
		output := p.output
		p.output = spare[:0]
		p.unwritten = 0
		p.mutex.Unlock()
		if err := p.socket.write(output); err != nil {
			// The reader ends the pipeline, after the replies that have arrived.
			p.retire()
			return
		}
		if spare = output; cap(spare) > maxSpareBytes {
			spare = nil
		}
	}
}

func (p *pipeline) read() {
	for {
		frame, err := wire.ReadFrame(p.socket.reader)
		if err == nil {
			err = p.deliver(frame)
		}
		if err != nil {
			p.fail(err)
			return
		}
	}
}

// deliver returns an error if the connection must end.
func (p *pipeline) deliver(frame []byte) error {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	sequence := wire.SequenceOf(frame)
	index := slices.IndexFunc(p.pending, func(c *pendingCall) bool { return c.sequence == sequence })
	if index < 0 {
		return wire.ErrMalformed
	}
	pending := p.pending[index]
	reply, err := wire.ParseReply(frame, pending.sequence)
	if errors.Is(err, wire.ErrMalformed) {
		return err
	}
	if err != nil {
		err = callError(p.socket.address, err, true)
	}
	p.pending = slices.Delete(p.pending, index, index+1)
	p.lastHeard = time.Now()
	p.isSilent = false
	pending.finish(reply, err)
	<-p.slots
	if p.isRetired && !p.isAwaited() {
		return net.ErrClosed
	}
	return nil
}

// watch ends the connection if its oldest call times out, or if its broker is frozen and there are others. It sleeps while there are no calls.
func (p *pipeline) watch(life context.Context) {
	for {
		select {
		case <-p.hasCalls:
		case <-p.ended:
			return
		}
		// Counting rounds instead of reading the clock leaves out a stall of this process.
		var silentFor time.Duration
		for oldest := p.oldest(); oldest != nil; oldest = p.oldest() {
			silentFor += watchEvery
			if p.socket.hasMoved.Swap(false) || time.Now().Before(oldest.dueAt) {
				silentFor = 0
			}
			if silentFor >= patience.First {
				p.noteSilence(oldest, silentFor)
			}
			switch waited := time.Since(oldest.dueAt); {
			case waited >= p.brokers.timeout:
				p.fail(fmt.Errorf("no reply within %v: %w", p.brokers.timeout, os.ErrDeadlineExceeded))
			case waited >= probeAfter && p.brokers.isFrozen(p.socket.address) && p.oldest() == oldest:
				p.fail(fmt.Errorf("the broker does not answer: %w", os.ErrDeadlineExceeded))
			}
			select {
			case <-time.After(watchEvery):
			case <-life.Done():
				p.fail(ErrClosed)
			case <-p.ended:
			}
		}
	}
}

// noteSilence fails the calls whose patience has run out, so that they are repeated on another connection.
func (p *pipeline) noteSilence(oldest *pendingCall, silentFor time.Duration) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if len(p.pending) == 0 || p.pending[0] != oldest {
		return
	}
	p.isSilent = true
	for _, pending := range p.pending {
		if pending.maxSilence != 0 && silentFor >= pending.maxSilence {
			pending.finish(wire.Reply{}, callError(p.socket.address, errSilent, true))
		}
	}
	// A lone call may belong to a slow scan, which needs its connection afterwards.
	if len(p.pending) > 1 || oldest.isDone {
		p.retireLocked()
	}
}

// isAwaited needs the mutex.
func (p *pipeline) isAwaited() bool {
	return slices.ContainsFunc(p.pending, func(c *pendingCall) bool { return !c.isDone })
}

func (p *pipeline) oldest() *pendingCall {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if len(p.pending) == 0 {
		return nil
	}
	return p.pending[0]
}

// status reports whether the pipeline takes new calls, and for how long it has been idle.
func (p *pipeline) status() (isOpen bool, idleFor time.Duration) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if len(p.pending) == 0 {
		idleFor = time.Since(p.lastHeard)
	}
	return p.failure == nil && !p.isRetired && !p.isSilent, idleFor
}

func (p *pipeline) retire() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.retireLocked()
}

func (p *pipeline) retireLocked() {
	if !p.isRetired {
		p.isRetired = true
		close(p.retired)
	}
	if !p.isAwaited() {
		p.failLocked(net.ErrClosed)
	}
}

func (p *pipeline) fail(err error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.failLocked(err)
}

func (p *pipeline) failLocked(err error) {
	if p.failure != nil {
		return
	}
	if len(p.pending) > 0 && !errors.Is(err, ErrClosed) {
		p.brokers.avoid(p.socket.address)
	}
	p.failure = err
	p.socket.close()
	close(p.ended)
	for i, pending := range p.pending {
		mayHaveStarted := i < len(p.pending)-p.unwritten
		pending.finish(wire.Reply{}, callError(p.socket.address, err, mayHaveStarted))
	}
	p.pending = nil
}
