package hqueue

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
)

// A Client holds the connections to one cluster. Create one for the life of the program, and close it before the program exits.
type Client struct {
	brokers  *brokers
	reporter *reporter
	// Replies arrive in order, so puts have their own connection, where a slow call such as declareQueue cannot delay them.
	puts  *link
	calls *link
	// cancels is separate because a cancel or a retry that waits for its partition holds up its whole connection.
	cancels *link
	// searches is separate because a list of jobs can take a second, and a count waits for every broker.
	searches *link
	waits    *waitLinks

	mutex     sync.Mutex
	isClosing bool
	workers   map[*Worker]bool
	producers map[*Producer]bool
	// loggedWarnings holds what the brokers have said about declared queues.
	loggedWarnings map[queueWarning]bool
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
		brokers:        b,
		reporter:       &reporter{configured: config.Logger, onError: config.OnError},
		puts:           newReorderingLink(b),
		cancels:        newLink(b),
		calls:          newLink(b),
		searches:       newLink(b),
		waits:          &waitLinks{brokers: b},
		workers:        map[*Worker]bool{},
		producers:      map[*Producer]bool{},
		loggedWarnings: map[queueWarning]bool{},
		jobProducers:   map[string]*Producer{},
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
	c.searches.close()
	c.waits.close()
	c.calls.close()
	return errors.Join(failures...)
}

// locked runs a function that reads or changes the client's workers and producers.
func (c *Client) locked(change func()) {
	c.mutex.Lock()
	defer c.mutex.Unlock()
	change()
}
