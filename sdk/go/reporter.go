package hqueue

import (
	"cmp"
	"log/slog"
	"sync"
)

// maxUndelivered bounds the errors that wait for a slow callback. An outage causes about one a second for each worker and broker.
const maxUndelivered = 256

// A reporter passes background errors to the application.
type reporter struct {
	configured *slog.Logger
	onError    func(error)

	mutex        sync.Mutex
	undelivered  []error
	isDelivering bool
}

// logger returns the logger. Its handler is application code, so callers must hold no lock that a connection needs.
func (r *reporter) logger() *slog.Logger {
	return cmp.Or(r.configured, slog.Default())
}

// report never waits for the callback.
func (r *reporter) report(err error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.onError == nil || len(r.undelivered) >= maxUndelivered {
		return
	}
	r.undelivered = append(r.undelivered, err)
	if !r.isDelivering {
		r.isDelivering = true
		go r.deliver()
	}
}

func (r *reporter) deliver() {
	for {
		r.mutex.Lock()
		batch := r.undelivered
		r.undelivered = nil
		r.isDelivering = len(batch) > 0
		r.mutex.Unlock()
		if len(batch) == 0 {
			return
		}
		for _, err := range batch {
			r.call(err)
		}
	}
}

func (r *reporter) call(err error) {
	defer func() {
		if value := recover(); value != nil {
			r.logger().Error("hqueue: OnError panicked", "panic", value)
		}
	}()
	r.onError(err)
}
