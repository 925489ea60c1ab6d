package hqueue

import (
	"cmp"
	"context"
	"math"
	"time"

	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	defaultPartitions = 4
	defaultTTL        = 7 * 24 * time.Hour
)

// QueueOptions are the settings of a queue.
type QueueOptions struct {
	// Partitions is 1 to 32,767, and applies only to a new queue. The default is 4.
	Partitions int
	// TTL is how long a message is kept, in whole seconds. It also applies to an existing queue, unless it is shorter or an operator has
	// set one. By default a message is kept for 7 days, and until every subscriber has finished it.
	TTL time.Duration
}

type queueWarning struct {
	queue string
	text  string
}

// EnsureQueue creates a queue if it is missing. It needs the admin grant only then.
func (c *Client) EnsureQueue(ctx context.Context, name string, options QueueOptions) (*Queue, error) {
	if err := c.declareQueue(ctx, name, options, "", 0); err != nil {
		return nil, err
	}
	return c.Queue(name), nil
}

func declareJobQueue(ctx context.Context, client *Client, name string, options QueueOptions, dedupWindow time.Duration) error {
	return client.declareQueue(ctx, name, options, "jobs", dedupWindow)
}

func (c *Client) declareQueue(ctx context.Context, name string, options QueueOptions, purpose string, dedupWindow time.Duration) error {
	partitions := cmp.Or(options.Partitions, defaultPartitions)
	ttl := cmp.Or(options.TTL, defaultTTL)
	if partitions < 1 || partitions > math.MaxInt16 || ttl < time.Second {
		return errorf("a queue needs 1 to %d partitions, and a TTL of at least one second", math.MaxInt16)
	}
	spec := wire.Fields{}.String(wire.QueueSpecName, name).
		I32(wire.QueueSpecPartitions, partitions).
		I64(wire.QueueSpecTTLSeconds, int64(ttl/time.Second)).
		Flag(wire.QueueSpecTTLIsDefault, options.TTL == 0).
		Map(wire.QueueSpecConfiguration, nil).
		OptionalI64(wire.QueueSpecDedupWindowMs, dedupWindow.Milliseconds()).
		OptionalString(wire.QueueSpecPurpose, purpose)
	ctx = patience.With(ctx, &patience.Patience{})
	warnings, err := request(ctx, c.calls, repeatable, "declareQueue", wire.Fields{}.Struct(wire.DeclareQueueArgsSpec, spec), wire.Strings)
	for _, text := range warnings {
		c.logOnce(queueWarning{queue: name, text: text})
	}
	return err
}

func (c *Client) logOnce(warning queueWarning) {
	c.mutex.Lock()
	isLogged := c.loggedWarnings[warning]
	c.loggedWarnings[warning] = true
	c.mutex.Unlock()
	if !isLogged {
		c.reporter.logger().Warn("hqueue: "+warning.text, "queue", warning.queue)
	}
}
