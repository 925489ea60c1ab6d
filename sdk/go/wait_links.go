package hqueue

import (
	"context"
	"slices"
	"sync"

	"hqueue.invalid/sdk/go/internal/wire"
)

// maxWaitsPerLink is from sdk/protocol.md.
const maxWaitsPerLink = 32

// waitLinks carries long polls on connections of their own, because any other call on its connection ends a poll early.
type waitLinks struct {
	brokers *brokers

	mutex    sync.Mutex
	links    []*waitLink
	isClosed bool
}

type waitLink struct {
	*link
	// seats has an element for each unanswered call.
	seats chan struct{}
}

// call keeps its seat until the reply, even if the context ends, because the broker goes on waiting.
func (w *waitLinks) call(ctx context.Context, method string, arguments wire.Fields) (wire.Reply, error) {
	if ctx.Err() != nil {
		return wire.Reply{}, interrupted(ctx)
	}
	l, err := w.takeSeat()
	if err != nil {
		return wire.Reply{}, err
	}
	var reply wire.Reply
	done := make(chan struct{})
	go func() {
		reply, err = l.call(context.WithoutCancel(ctx), method, arguments)
		<-l.seats
		close(done)
	}()
	if !await(ctx, done) {
		return wire.Reply{}, interrupted(ctx)
	}
	return reply, err
}

func (w *waitLinks) takeSeat() (*waitLink, error) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if w.isClosed {
		return nil, errorf("%w", ErrClosed)
	}
	index := slices.IndexFunc(w.links, func(l *waitLink) bool { return len(l.seats) < cap(l.seats) })
	if index < 0 {
		added := &waitLink{link: newLink(w.brokers), seats: make(chan struct{}, maxWaitsPerLink)}
		added.hold = maxPoll
		index = len(w.links)
		w.links = append(w.links, added)
	}
	w.links[index].seats <- struct{}{}
	return w.links[index], nil
}

func (w *waitLinks) close() {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.isClosed = true
	for _, l := range w.links {
		l.close()
	}
}
