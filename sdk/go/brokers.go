package hqueue

import (
	"context"
	"slices"
	"sync/atomic"
	"time"
)

// frozenAfter is how long a broker may take to answer a ping if there are others to try.
const frozenAfter = 2500 * time.Millisecond

// brokers chooses among the configured addresses.
type brokers struct {
	addresses   []string
	credentials *credentials
	timeout     time.Duration
	// preferred is the index of the address to try first.
	preferred atomic.Int64
}

func (b *brokers) inOrder() []string {
	first := b.preferred.Load()
	return slices.Concat(b.addresses[first:], b.addresses[:first])
}

// avoid moves an address that has failed to the end of the order, if it is at the front.
func (b *brokers) avoid(address string) {
	if first := b.preferred.Load(); b.addresses[first] == address {
		b.preferred.CompareAndSwap(first, (first+1)%int64(len(b.addresses)))
	}
}

// connect tries each broker once. It settles for one that is cut off from the cluster only if no other answers.
func (b *brokers) connect(ctx context.Context) (*socket, error) {
	var cutOff *socket
	var failure error
	for _, address := range b.inOrder() {
		s, err := b.greet(ctx, address)
		if s != nil && cutOff != nil {
			cutOff.close()
		}
		if err == nil {
			return s, nil
		}
		if s != nil {
			cutOff = s
		}
		// A refusal says more than an unreachable address does.
		if failure == nil || asError(failure).Retryable {
			failure = err
		}
		b.avoid(address)
	}
	if cutOff != nil {
		return cutOff, nil
	}
	return nil, failure
}

// greet connects and pings, since a frozen broker still accepts connections. For NO_SESSION it returns both the socket and the error.
func (b *brokers) greet(ctx context.Context, address string) (*socket, error) {
	limit := connectTimeout
	if len(b.addresses) > 1 {
		limit = frozenAfter
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s, err := b.credentials.dial(ctx, address)
	if err != nil {
		return nil, err
	}
	if _, err = s.call(ctx, "ping", nil); err != nil && asError(err).Reason != ReasonNoSession {
		s.close()
		return nil, err
	}
	return s, err
}

// isFrozen reports whether a broker gives no answer of any kind on a new connection, and there are others to try.
func (b *brokers) isFrozen(address string) bool {
	if len(b.addresses) == 1 {
		return false
	}
	started := time.Now()
	s, _ := b.greet(context.Background(), address)
	if s != nil {
		s.close()
	}
	return s == nil && time.Since(started) >= frozenAfter
}
