package tasks

import (
	"context"
	"sync"
	"time"
)

// maxTurn is how long named jobs wait for the call before theirs. A sync takes less, so that one is probably waiting for a partition
// that is down.
const maxTurn = 50 * time.Millisecond

// namedGroups collects the named enqueues that arrive during a call, so that they share the next one.
type namedGroups struct {
	mutex  sync.Mutex
	latest *namedGroup
}

type namedGroup struct {
	// jobs is nil once the group takes no more.
	jobs  []*namedJob
	bytes int
	// cancel ends the shared try when any caller leaves, so that its job is not sent later. The others continue alone.
	cancel context.CancelFunc
	tried  chan struct{}
}

// join returns after the shared try, which the group's first caller makes. A job that nobody has joined gets none. The caller must
// call finish when its job has a result.
func (n *namedGroups) join(ctx context.Context, job *namedJob, try func(context.Context, []*namedJob)) (finish func()) {
	size := sizeOf(job.put)
	n.mutex.Lock()
	earlier := n.latest
	if earlier != nil && earlier.offer(job, size) {
		n.mutex.Unlock()
		stop := context.AfterFunc(ctx, earlier.cancel)
		<-earlier.tried
		return func() { stop() }
	}
	ctx, cancel := context.WithCancel(ctx)
	group := &namedGroup{jobs: []*namedJob{job}, bytes: size, cancel: cancel, tried: make(chan struct{})}
	n.latest = group
	n.mutex.Unlock()

	if earlier != nil {
		select {
		case <-earlier.tried:
		case <-time.After(maxTurn):
		case <-ctx.Done():
		}
	}
	n.mutex.Lock()
	jobs := group.jobs
	group.jobs = nil
	n.mutex.Unlock()
	finish = sync.OnceFunc(func() {
		cancel()
		close(group.tried)
	})
	if len(jobs) > 1 {
		try(ctx, jobs)
		finish()
	}
	return finish
}

// offer needs the mutex.
func (g *namedGroup) offer(job *namedJob, size int) bool {
	if g.jobs == nil || len(g.jobs) == maxChunkJobs || g.bytes+size > maxChunkBytes {
		return false
	}
	g.jobs = append(g.jobs, job)
	g.bytes += size
	return true
}
