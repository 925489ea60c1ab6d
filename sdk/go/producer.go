package hqueue

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	defaultBufferBytes = 32 << 20
	defaultRetryFor    = time.Minute
	// maxRetryFor is half the time for which a broker remembers a batch.
	maxRetryFor = 5 * time.Minute
	// deliveryBytes is about what a message costs besides its encoding. It bounds the memory for tiny messages too.
	deliveryBytes = 256
)

// ProducerOptions are the settings of a [Producer].
type ProducerOptions struct {
	// BufferBytes bounds the messages that are not acknowledged yet. The default is 32 MiB. One larger message is let through alone.
	BufferBytes int
	// RetryFor is how long a message is retried while no broker can take it. The default is one minute, and the most is five.
	RetryFor time.Duration
}

// A Producer stores messages in batches, in the background. It keeps the order of each key, and its retries store nothing twice.
// Close it before the program exits, or its unsent messages are lost without a log line.
type Producer struct {
	queue    *Queue
	id       string
	capacity int
	retryFor time.Duration
	drops    *drops
	// isForJobs means that each message has a caller who waits for it, and who alone is told of its failure.
	isForJobs bool
	// life ends when Close has finished or given up.
	life    context.Context
	endLife context.CancelFunc

	mutex    sync.Mutex
	isClosed bool
	used     int
	// turn is held by the one sender that waits for room, so that small messages cannot starve a large one. hasRoom wakes it.
	turn    chan struct{}
	hasRoom chan struct{}
	// lastNumber counts the accepted messages, and unfinished those without a result.
	lastNumber uint64
	unfinished int
	flushes    map[*flush]bool
	unreported error
	// unseen is set together with unreported.
	unseen *unseen

	// unplaced holds the messages that have no partition yet. A goroutine is placing them while isPlacing is set.
	unplaced  []*Delivery
	isPlacing bool
	layout    layout
}

// A Delivery is the future result of one [Producer.Send].
type Delivery struct {
	done    chan struct{}
	receipt Receipt
	err     error
	// unseen counts this message from its failure until Wait has returned that.
	unseen atomic.Pointer[unseen]

	number   uint64
	key      string
	message  wire.Fields
	deadline time.Time

	// The remaining fields matter only for jobs, and need the producer's mutex.
	partition *partition
	batch     *batch
	// isMovable means that the key is invented, so that any partition will do.
	isMovable bool
	// isRecounted means that the job was refused once, and placed again by a new partition count.
	isRecounted bool
	// isWithdrawn means that the caller has stopped waiting.
	isWithdrawn bool
}

// unseen counts the failed messages that neither a flush nor their own Wait has reported.
type unseen struct {
	count atomic.Int64
	// err is the first failure since the count was zero. It needs the producer's mutex.
	err error
}

// Done returns a channel that is closed when the message is stored or has failed.
func (d *Delivery) Done() <-chan struct{} {
	return d.done
}

// Wait returns the result. If the context ends first, the message is still being sent.
func (d *Delivery) Wait(ctx context.Context) (Receipt, error) {
	if !await(ctx, d.done) {
		return Receipt{}, stillSending(ctx)
	}
	if failures := d.unseen.Swap(nil); failures != nil {
		failures.count.Add(-1)
	}
	return d.receipt.withJob(), d.err
}

// await reports whether the channel was closed. That counts even if the context has ended too.
func await(ctx context.Context, done <-chan struct{}) bool {
	select {
	case <-done:
	case <-ctx.Done():
	}
	select {
	case <-done:
		return true
	default:
		return false
	}
}

func stillSending(ctx context.Context) *Error {
	return &Error{Retryable: true, MaybeStored: true, cause: fmt.Errorf("not stored yet: %w", ctx.Err())}
}

// A flush waits for the messages up to a number.
type flush struct {
	upTo      uint64
	remaining int
	done      chan struct{}
}

// NewProducer returns a producer, which connects on first use. Brokers keep state for each producer, so share one.
func (q *Queue) NewProducer(options ProducerOptions) (*Producer, error) {
	if options.BufferBytes < 0 || options.RetryFor < 0 || options.RetryFor > maxRetryFor {
		return nil, errorf("BufferBytes must not be negative, and RetryFor must be 0 to %v", maxRetryFor)
	}
	p := q.newProducer(options)
	q.client.mutex.Lock()
	defer q.client.mutex.Unlock()
	if q.client.producers == nil {
		return nil, errorf("%w", ErrClosed)
	}
	q.client.producers[p] = true
	return p, nil
}

func (q *Queue) newProducer(options ProducerOptions) *Producer {
	p := &Producer{
		queue:    q,
		id:       rand.Text(),
		capacity: cmp.Or(options.BufferBytes, defaultBufferBytes),
		retryFor: cmp.Or(options.RetryFor, defaultRetryFor),
		drops:    &drops{queue: q.name, reporter: q.client.reporter},
		turn:     make(chan struct{}, 1),
		hasRoom:  make(chan struct{}, 1),
		flushes:  map[*flush]bool{},
		layout:   layout{partitions: map[int]*partition{}, lanes: map[string]*lane{}, avoidedOwners: map[string]time.Time{}},
	}
	p.life, p.endLife = context.WithCancel(context.Background())
	return p
}

// Send copies a message into the buffer, and waits only while that is full. The context covers only that wait. If Send fails, the
// message is never stored. The put may have only Topic, Key, Value and Headers.
//
// The caller may ignore the delivery, since a failure is also logged and makes the next [Producer.Flush] fail.
func (p *Producer) Send(ctx context.Context, put Put) (*Delivery, error) {
	if err := put.Validate(); err != nil {
		return nil, err
	}
	if put.isDelayed() || put.Name != "" || put.IdempotencyKey != "" {
		return nil, errorf("a producer takes no delay, name or idempotency key: use Queue.Put")
	}
	d := &Delivery{
		done:    make(chan struct{}),
		key:     cmp.Or(put.Key, put.Headers[wire.KeyHeader]),
		message: wire.EncodeMessage(put.Topic, put.Value, put.Headers, put.Key),
	}
	select {
	case p.turn <- struct{}{}:
	default:
		select {
		case p.turn <- struct{}{}:
		case <-ctx.Done():
			return nil, bufferFull(ctx)
		}
	}
	defer func() { <-p.turn }()
	for {
		if isAccepted, err := p.accept(d); err != nil {
			return nil, err
		} else if isAccepted {
			return d, nil
		}
		select {
		case <-p.hasRoom:
		case <-ctx.Done():
			return nil, bufferFull(ctx)
		}
	}
}

func bufferFull(ctx context.Context) *Error {
	return &Error{Retryable: true, cause: fmt.Errorf("waiting for room in the producer's buffer: %w", ctx.Err())}
}

func (d *Delivery) cost() int {
	return len(d.message) + deliveryBytes
}

func (p *Producer) accept(d *Delivery) (bool, error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.isClosed {
		return false, errorf("%w", ErrClosed)
	}
	if p.used > 0 && p.used+d.cost() > p.capacity {
		return false, nil
	}
	p.admit(d)
	p.startPlacing()
	return true, nil
}

// admit needs the mutex.
func (p *Producer) admit(d *Delivery) {
	p.used += d.cost()
	p.unfinished++
	p.lastNumber++
	d.number = p.lastNumber
	d.deadline = time.Now().Add(p.retryFor)
	p.unplaced = append(p.unplaced, d)
}

// finish gives a message its result. It needs the mutex.
func (p *Producer) finish(d *Delivery, receipt Receipt, err error) {
	p.used -= d.cost()
	p.unfinished--
	d.message = nil
	d.batch = nil
	d.receipt = receipt
	d.err = err
	close(d.done)
	signal(p.hasRoom)
	for f := range p.flushes {
		if d.number > f.upTo {
			continue
		}
		if f.remaining--; f.remaining == 0 {
			close(f.done)
		}
	}
}

// fail needs the mutex.
func (p *Producer) fail(deliveries []*Delivery, err *Error, maybeStored bool) {
	if len(deliveries) == 0 {
		return
	}
	failure := asError(err)
	failure.MaybeStored = maybeStored
	if p.unreported == nil {
		p.unreported = failure
		p.unseen = &unseen{}
	}
	if count := int64(len(deliveries)); p.unseen.count.Add(count) == count {
		p.unseen.err = failure
	}
	if !p.isForJobs {
		p.drops.add(len(deliveries), failure)
	}
	for _, d := range deliveries {
		d.unseen.Store(p.unseen)
		p.finish(d, Receipt{}, failure)
	}
}

// forgetSeen keeps the next flush from returning failures that the application has had from their deliveries.
func (p *Producer) forgetSeen() {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	if p.unreported != nil && p.unseen.count.Load() > 0 {
		p.unreported = p.unseen.err
	} else {
		p.unreported = nil
	}
}

// Flush waits until every message that was sent before it is stored or has failed. It returns the first failure that no flush has
// returned yet, whoever sent that message. Goroutines that share a producer should therefore wait for their own deliveries.
//
// If the context ends first, the messages are still being sent, and the next flush returns their failures.
func (p *Producer) Flush(ctx context.Context) error {
	if !p.wait(ctx) {
		return stillSending(ctx)
	}
	p.mutex.Lock()
	defer p.mutex.Unlock()
	err := p.unreported
	p.unreported = nil
	return err
}

func (p *Producer) wait(ctx context.Context) bool {
	p.mutex.Lock()
	if p.unfinished == 0 {
		p.mutex.Unlock()
		return true
	}
	f := &flush{upTo: p.lastNumber, remaining: p.unfinished, done: make(chan struct{})}
	p.flushes[f] = true
	p.mutex.Unlock()
	isDone := await(ctx, f.done)
	p.mutex.Lock()
	defer p.mutex.Unlock()
	delete(p.flushes, f)
	return isDone
}

// Close refuses further messages, and flushes. If the context ends first, the remaining messages fail and their number is logged.
// Those in flight may still be stored.
func (p *Producer) Close(ctx context.Context) error {
	p.mutex.Lock()
	p.isClosed = true
	signal(p.hasRoom)
	p.mutex.Unlock()

	err := p.Flush(ctx)
	p.end(errorf("the producer was closed: %w", ctx.Err()))
	p.drops.log()
	p.queue.client.locked(func() { delete(p.queue.client.producers, p) })
	return err
}

// end fails the unfinished messages, and closes the connections.
func (p *Producer) end(err *Error) {
	p.mutex.Lock()
	defer p.mutex.Unlock()
	p.endLife()
	if p.unfinished > 0 {
		p.abandon(err)
		p.unreported = nil
	}
	for _, l := range p.layout.lanes {
		l.link.close()
	}
}
