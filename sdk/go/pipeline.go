package hqueue

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	// maxPipelined and probeAfter are from docs/protocol.md.
	maxPipelined = 64
	probeAfter   = 500 * time.Millisecond
	// maxSpareBytes keeps one large request from holding its memory for the life of the connection.
	maxSpareBytes = 256 << 10
)

// A pipeline carries the calls of many goroutines on one socket. Calls that are ready together share a write.
type pipeline struct {
	socket  *socket
	brokers *brokers
	slots   chan struct{}
	// hasOutput wakes the writer, and hasCalls the watchdog.
	hasOutput chan struct{}
	hasCalls  chan struct{}
	ended     chan struct{}

	mutex  sync.Mutex
	output []byte
	// pending holds the unanswered calls, oldest first.
	pending   []*pendingCall
	sequence  uint32
	lastHeard time.Time
	// isRetired means that it closes once its calls are answered.
	isRetired bool
	failure   error
}

type pendingCall struct {
	sequence uint32
	sentAt   time.Time
	done     chan struct{}
	reply    wire.Reply
	err      error
}

func newPipeline(s *socket, b *brokers) *pipeline {
	p := &pipeline{
		socket:    s,
		brokers:   b,
		slots:     make(chan struct{}, maxPipelined),
		hasOutput: make(chan struct{}, 1),
		hasCalls:  make(chan struct{}, 1),
		ended:     make(chan struct{}),
		lastHeard: time.Now(),
	}
	go p.read()
	go p.write()
	go p.watch()
	return p
}

// call leaves the connection open if the context ends, because other calls share it.
func (p *pipeline) call(ctx context.Context, method string, arguments wire.Fields) (wire.Reply, error) {
	select {
	case p.slots <- struct{}{}:
	case <-p.ended:
		return wire.Reply{}, callError(p.socket.address, p.failure, false)
	case <-ctx.Done():
		return wire.Reply{}, callError(p.socket.address, ctx.Err(), false)
	}
	pending, err := p.enqueue(method, arguments)
	if err != nil {
		return wire.Reply{}, callError(p.socket.address, err, false)
	}
	select {
	case <-pending.done:
		return pending.reply, pending.err
	case <-ctx.Done():
		return wire.Reply{}, callError(p.socket.address, ctx.Err(), true)
	}
}

func (p *pipeline) enqueue(method string, arguments wire.Fields) (*pendingCall, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.failure != nil {
		return nil, p.failure
	}
	p.sequence++
	pending := &pendingCall{sequence: p.sequence, sentAt: time.Now(), done: make(chan struct{})}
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
		p.mutex.Unlock()
		if _, err := p.socket.conn.Write(output); err != nil {
			p.fail(err)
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
	if len(p.pending) == 0 {
		return wire.ErrMalformed
	}
	pending := p.pending[0]
	reply, err := wire.ParseReply(frame, pending.sequence)
	if errors.Is(err, wire.ErrMalformed) {
		return err
	}
	pending.reply = reply
	if err != nil {
		pending.err = callError(p.socket.address, err, true)
	}
	p.pending[0] = nil
	p.pending = p.pending[1:]
	p.lastHeard = time.Now()
	close(pending.done)
	<-p.slots
	if p.isRetired && len(p.pending) == 0 {
		return net.ErrClosed
	}
	return nil
}

// watch ends the connection if its oldest call times out, or if its broker is frozen and there are others. It sleeps while there are no calls.
func (p *pipeline) watch() {
	for {
		select {
		case <-p.hasCalls:
		case <-p.ended:
			return
		}
		for oldest := p.oldest(); oldest != nil; oldest = p.oldest() {
			switch waited := time.Since(oldest.sentAt); {
			case waited >= p.brokers.timeout:
				p.fail(fmt.Errorf("no reply within %v: %w", p.brokers.timeout, os.ErrDeadlineExceeded))
			case waited >= probeAfter && p.brokers.isFrozen(p.socket.address) && p.oldest() == oldest:
				p.fail(fmt.Errorf("the broker does not answer: %w", os.ErrDeadlineExceeded))
			}
			select {
			case <-time.After(probeAfter / 2):
			case <-p.ended:
			}
		}
	}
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
	return p.failure == nil && !p.isRetired, idleFor
}

func (p *pipeline) retire() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.isRetired = true
	if len(p.pending) == 0 {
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
	for _, pending := range p.pending {
		pending.err = callError(p.socket.address, err, true)
		close(pending.done)
	}
	p.pending = nil
}
