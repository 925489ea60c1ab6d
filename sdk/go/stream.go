package hqueue

import (
	"context"
	"errors"
	"io"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

const (
	// silentIntervals is from sdk/protocol.md.
	silentIntervals = 5
	// Brokers ask for a heartbeat every second. These bounds keep a nonsensical interval from spinning or disabling the timers.
	minHeartbeat = 10 * time.Millisecond
	maxHeartbeat = time.Minute
	// lastWriteWithin bounds how long a worker that has ended tries to send its last frame.
	lastWriteWithin = time.Second
	// maxUnsent is far more results than a broker can be waiting for. It bounds the memory if one pushes without reading.
	maxUnsent = 8 * worker.MaxConcurrency
)

var errNotReading = errors.New("the broker does not read its results")

// A stream moves frames between a socket and the machine.
type stream struct {
	socket    *socket
	state     *worker.Stream
	heartbeat time.Duration
	hasOutput chan struct{}
	ended     chan struct{}
	// broker is the address that the broker advertises, which may differ from the one that was dialed.
	broker string
	// taskCount is the number of tasks that its attach has named.
	taskCount int

	// These fields need the worker's mutex.
	owners []string
	// isOutdated means that the worker is closing the stream, to attach again with a task that was added since.
	isOutdated bool
}

// openStream needs the mutex.
func (a *attachment) openStream(socket *socket, registered worker.Registration, attached wire.Attached, taskCount int) *stream {
	heartbeat := min(max(time.Duration(attached.HeartbeatMs)*time.Millisecond, minHeartbeat), maxHeartbeat)
	socket.maxSilence = silentIntervals * heartbeat
	s := &stream{
		socket:    socket,
		state:     a.machine.Attached(registered, heartbeat, time.Now()),
		heartbeat: heartbeat,
		hasOutput: make(chan struct{}, 1),
		ended:     make(chan struct{}),
		broker:    attached.Address,
		taskCount: taskCount,
		owners:    attached.Owners,
	}
	a.streams[s.state] = s
	a.followConcurrency(attached.Connections)
	a.writers.Go(func() { a.write(s) })
	go a.read(s)
	return s
}

func (a *attachment) followConcurrency(connections int) {
	if a.followsOperator && connections > 0 {
		a.machine.SetLimit(connections, time.Now())
	}
}

func (a *attachment) read(s *stream) {
	var err error
	for err == nil {
		err = a.receive(s)
	}
	close(s.ended)
	s.socket.close()

	a.mutex.Lock()
	delete(a.streams, s.state)
	a.machine.Lost(s.state, errors.Is(err, io.EOF), time.Now())
	a.owners.last = s.owners
	a.owners.lastFailed = s.socket.address
	a.followOwners()
	isExpected := a.isDraining || s.isOutdated
	if !isExpected {
		a.health.disconnects++
	}
	a.unlock()
	if !isExpected {
		a.noteFailure(s.socket.address, "hqueue: lost a stream, and is trying to attach again", callError(s.socket.address, err, false))
	}
}

func (a *attachment) receive(s *stream) error {
	data, err := wire.ReadFrame(s.socket.reader)
	if err != nil {
		return err
	}
	frame, err := wire.DecodeBrokerFrame(data)
	if err != nil {
		return err
	}
	if len(frame.Skipped) > 0 {
		go a.logSkipped(frame.Skipped)
	}
	a.mutex.Lock()
	defer a.unlock()
	a.followConcurrency(frame.Connections)
	a.machine.Received(s.state, frame, time.Now())
	if frame.Owners != nil {
		s.owners = frame.Owners
	}
	if frame.Owners != nil || len(frame.Moved) > 0 {
		a.followOwners()
	}
	if frame.Error != nil {
		return frame.Error
	}
	if s.state.Unsent() > maxUnsent {
		return errNotReading
	}
	return nil
}

// write sends results and heartbeats. Results that become ready during a write share the next one.
func (a *attachment) write(s *stream) {
	defer s.socket.close()
	// A write that is stuck must not hold up the end of the worker. Otherwise it ends when the reader gives up on the broker.
	defer context.AfterFunc(a.life, func() { _ = s.socket.raw.SetWriteDeadline(time.Now().Add(lastWriteWithin)) })()
	// The margin keeps a late timer within the interval.
	ticker := time.NewTicker(s.heartbeat * 4 / 5)
	defer ticker.Stop()
	var buffer []byte
	for {
		hasNewTask := len(a.taskList()) > s.taskCount
		reservations := a.reservations()
		a.mutex.Lock()
		// A task can get its handler while the worker runs.
		a.reserveSlots(s, reservations)
		s.isOutdated = hasNewTask && !a.isDraining
		isLast := a.life.Err() != nil || s.isOutdated
		frame := a.machine.TakeFrame(s.state, time.Now())
		a.mutex.Unlock()
		buffer = frame.Append(buffer[:0])
		if _, err := s.socket.conn.Write(buffer); err != nil {
			// The reader may still find the broker's last frame, which says why the stream ends.
			await(a.life, s.ended)
			return
		}
		if isLast {
			return
		}
		select {
		case <-s.hasOutput:
		case <-ticker.C:
		case <-a.life.Done():
		case <-s.ended:
			return
		}
	}
}
