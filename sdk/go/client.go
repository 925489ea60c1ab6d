package hqueue

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	defaultPartitions = 4
	defaultTTL        = 7 * 24 * time.Hour
)

// A Client holds the connections to one cluster. Create one for the life of the program, and close it before the program exits.
type Client struct {
	brokers  *brokers
	reporter *reporter
	// Replies arrive in order, so puts have their own connection, where a slow call such as createQueue cannot delay them.
	puts  *link
	calls *link
	// cancels is separate because a cancel that waits for its partition holds up its whole connection.
	cancels *link

	mutex     sync.Mutex
	isClosing bool
	workers   map[*Worker]bool
	producers map[*Producer]bool
	// jobProducers has one for each queue to which package tasks has enqueued.
	jobProducers map[string]*Producer
}

// NewClient checks the settings and reads the credentials, but connects only on first use.
func NewClient(config Config) (*Client, error) {
	addresses, err := parseAddresses(config.URL)
	if err != nil {
		return nil, err
	}
	if config.Timeout < 0 {
		return nil, errorf("Timeout must not be negative")
	}
	credentials, err := newCredentials(config)
	if err != nil {
		return nil, err
	}
	b := &brokers{addresses: addresses, credentials: credentials, timeout: cmp.Or(config.Timeout, defaultTimeout)}
	return &Client{
		brokers:      b,
		reporter:     &reporter{configured: config.Logger, onError: config.OnError},
		puts:         newReorderingLink(b),
		cancels:      newLink(b),
		calls:        newLink(b),
		workers:      map[*Worker]bool{},
		producers:    map[*Producer]bool{},
		jobProducers: map[string]*Producer{},
	}, nil
}

// Connect is like [NewClient], but tries each broker once, and fails if none answers. The context covers only that.
func Connect(ctx context.Context, config Config) (*Client, error) {
	c, err := NewClient(config)
	if err != nil {
		return nil, err
	}
	if _, err := identify(ctx, c.puts, ""); err != nil {
		c.puts.close()
		return nil, err
	}
	return c, nil
}

// A Queue is a client's handle on one queue.
type Queue struct {
	client *Client
	name   string
}

// Name returns the queue's name.
func (q *Queue) Name() string {
	return q.name
}

// Queue returns the queue with this name. It makes no call, so a missing queue is reported by its first use, with CodeNotFound.
func (c *Client) Queue(name string) *Queue {
	return &Queue{client: c, name: name}
}

// QueueOptions are the settings of a new queue.
type QueueOptions struct {
	// Partitions is 1 to 32,767. The default is 4.
	Partitions int
	// TTL is how long a message is kept, in whole seconds. The default is 7 days.
	TTL time.Duration
}

// EnsureQueue creates a queue if it is missing. An existing queue is left as it is, and needs no admin grant.
func (c *Client) EnsureQueue(ctx context.Context, name string, options QueueOptions) (*Queue, error) {
	return c.ensureQueue(ctx, name, options, "", 0)
}

func (c *Client) ensureQueue(ctx context.Context, name string, options QueueOptions, purpose string, dedupWindow time.Duration) (*Queue, error) {
	partitions := cmp.Or(options.Partitions, defaultPartitions)
	ttl := cmp.Or(options.TTL, defaultTTL)
	if partitions < 1 || partitions > math.MaxInt16 || ttl < time.Second {
		return nil, errorf("a queue needs 1 to %d partitions, and a TTL of at least one second", math.MaxInt16)
	}
	lookup := patience.With(ctx, &patience.Patience{})
	_, err := request(lookup, c.calls, repeatable, "describeQueue", wire.Fields{}.String(wire.DescribeQueueArgsQueueName, name), wire.Void)
	if CodeOf(err) == CodeNotFound {
		spec := wire.Fields{}.String(wire.QueueSpecName, name).
			I32(wire.QueueSpecPartitions, partitions).
			I64(wire.QueueSpecTTLSeconds, int64(ttl/time.Second)).
			Map(wire.QueueSpecConfiguration, nil).
			OptionalI64(wire.QueueSpecDedupWindowMs, dedupWindow.Milliseconds()).
			String(wire.QueueSpecPurpose, purpose)
		_, err = request(ctx, c.calls, repeatable, "createQueue", wire.Fields{}.Struct(wire.CreateQueueArgsSpec, spec), wire.Void)
	}
	if err != nil && CodeOf(err) != CodeExists {
		return nil, err
	}
	return c.Queue(name), nil
}

// Close drains the client's workers together, then closes its producers, and then its connections. Handlers can put until they return.
// The producers get the client's Timeout to store their messages. To wait for another time, close them first.
//
// It fails if a drain times out, if a message fails meanwhile, or if one has failed that neither a flush nor its
// [Delivery.Wait] has reported.
func (c *Client) Close() error {
	c.mutex.Lock()
	c.isClosing = true
	workers := slices.Collect(maps.Keys(c.workers))
	c.mutex.Unlock()
	for _, w := range workers {
		w.stop()
	}
	var failures []error
	for _, w := range workers {
		failures = append(failures, w.Wait())
	}

	c.mutex.Lock()
	producers := slices.Collect(maps.Keys(c.producers))
	c.producers = nil
	jobProducers := c.jobProducers
	c.jobProducers = nil
	c.mutex.Unlock()
	ctx, cancel := context.WithTimeout(context.Background(), c.brokers.timeout)
	defer cancel()
	for _, p := range producers {
		p.forgetSeen()
	}
	for _, p := range producers {
		failures = append(failures, p.Close(ctx))
	}
	for _, p := range jobProducers {
		p.end(errorf("%w", ErrClosed))
	}
	c.puts.close()
	c.cancels.close()
	c.calls.close()
	return errors.Join(failures...)
}

// locked runs a function that reads or changes the client's workers and producers.
func (c *Client) locked(change func()) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	change()
}
