package hqueue

import (
	"fmt"
	"sync"
	"time"
)

// logDropsEvery is from sdk/protocol.md.
const logDropsEvery = 10 * time.Second

// drops logs a producer's failed messages: the first at once, and later ones together.
type drops struct {
	queue    string
	reporter *reporter
	// logging is held while a line is written, so that Close does not return before a line that another goroutine has begun.
	logging sync.Mutex

	mutex       sync.Mutex
	count       int
	last        *Error
	maybeStored bool
	isPaused    bool
}

func (d *drops) add(count int, err *Error) {
	d.mutex.Lock()
	defer d.mutex.Unlock()
	d.count += count
	d.last = err
	d.maybeStored = d.maybeStored || err.MaybeStored
	if !d.isPaused {
		d.isPaused = true
		go d.logAndPause()
	}
}

func (d *drops) logAndPause() {
	d.log()
	time.AfterFunc(logDropsEvery, func() {
		d.mutex.Lock()
		defer d.mutex.Unlock()
		if d.isPaused = d.count > 0; d.isPaused {
			go d.logAndPause()
		}
	})
}

func (d *drops) log() {
	d.logging.Lock()
	defer d.logging.Unlock()
	d.mutex.Lock()
	count := d.count
	last := d.last
	maybeStored := d.maybeStored
	d.count = 0
	d.maybeStored = false
	d.mutex.Unlock()
	if count > 0 {
		d.reporter.logger().Error(fmt.Sprintf("hqueue: dropped %d messages", count), "queue", d.queue, "error", last, "maybe_stored", maybeStored)
		// The callback shares the log's rate limit, because it may send a message that fails in turn.
		d.reporter.report(last)
	}
}
