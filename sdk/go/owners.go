package hqueue

import (
	"context"
	"maps"
	"net"
	"slices"
	"time"

	"hqueue.invalid/sdk/go/internal/backoff"
	"hqueue.invalid/sdk/go/internal/wire"
)

// The times are from docs/protocol.md.
const (
	attachWithin = 5 * time.Second
	// maxPauseWithJob keeps the attempts well within the 3 s for which an owner waits to hear of running and finished jobs.
	maxPauseWithJob = 250 * time.Millisecond
	// pauseUnverified is the pause before an address that led elsewhere is tried again.
	pauseUnverified = 5 * time.Second
)

// maxSeekers bounds the goroutines and connections that a list of owners can cause. Further owners take their turn.
const maxSeekers = 64

// anyBroker stands for an owner while no stream is open. No real owner is empty, since that means that a partition has none.
const anyBroker = ""

// owners is what a worker needs to keep one stream to each owner of its partitions.
type owners struct {
	// identity is that of the configured broker that was attached last.
	identity wire.Identity
	queueID  string
	// ledTo holds the broker that each configured address has led to. Behind a port mapping, that may be the only way to reach it.
	ledTo map[string]string
	// last holds the owners that the last stream to end had reported.
	last       []string
	lastFailed string
	// seeking holds the owners to which a goroutine is attaching.
	seeking     map[string]bool
	pausedUntil map[string]time.Time
}

// attachFirst tries each configured broker once.
func (w *Worker) attachFirst() (err error) {
	b := w.queue.client.brokers
	addresses := b.inOrder()
	for i, address := range addresses {
		limit := attachWithin
		if i == len(addresses)-1 {
			// Creating a subscriber of many partitions can take long, and there is no other broker to try.
			limit = max(limit, b.timeout)
		}
		if err = w.attach(w.running, address, limit); err == nil {
			return nil
		}
		if failure := asError(err); failure.Code != CodeClient && !failure.isTransient() {
			return err
		}
	}
	return err
}

func (w *Worker) attach(ctx context.Context, address string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s, identity, err := w.dialVerified(ctx, address)
	if err != nil {
		return err
	}
	tasks := w.taskList()
	w.mutex.Lock()
	registered := w.machine.Register(time.Now())
	arguments := w.registration.arguments(w.queue.name, w.owners.queueID, registered, tasks)
	w.mutex.Unlock()
	attached, err := invoke(ctx, s, w.registration.method, arguments, wire.DecodeAttached)
	if err == nil && !attached.IsWorker {
		err = errorf("%s: %w", address, ErrBrokerTooOld)
	}
	if err != nil {
		s.close()
		return err
	}

	w.mutex.Lock()
	if w.life.Err() != nil {
		w.mutex.Unlock()
		s.close()
		return nil
	}
	if w.isConfigured(address) {
		w.owners.identity = identity
		w.owners.ledTo[address] = attached.Address
	}
	w.owners.queueID = attached.QueueID
	clear(w.health.refusing)
	w.openStream(s, registered, attached, len(tasks))
	w.followOwners()
	w.unlock()
	w.logWarnings(attached.Warnings)
	if w.tasks != nil {
		w.tasks.OnAttach(attached.KnowsTasks)
	}
	return nil
}

func (w *Worker) isConfigured(address string) bool {
	return slices.Contains(w.queue.client.brokers.addresses, address)
}

// dialVerified connects, and checks that an address that a broker named leads to the same cluster.
func (w *Worker) dialVerified(ctx context.Context, address string) (*socket, wire.Identity, error) {
	isLearned := !w.isConfigured(address)
	host, _, err := net.SplitHostPort(address)
	if isLearned && (err != nil || host == "" || net.ParseIP(host).IsUnspecified()) {
		return nil, wire.Identity{}, w.unverified(address, "it names no host")
	}
	var identity wire.Identity
	s, err := w.queue.client.brokers.credentials.dial(ctx, address)
	if err == nil {
		identity, err = identify(ctx, s, w.queue.name)
	}
	switch {
	case isLearned && err != nil && !asError(err).isTransient():
		err = w.unverified(address, err.Error())
	case isLearned && err == nil && !w.isExpected(identity):
		err = w.unverified(address, "another installation answers there")
	}
	if err != nil && s != nil {
		s.close()
	}
	return s, identity, err
}

func (w *Worker) isExpected(identity wire.Identity) bool {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return identity.ClusterID != "" && identity.ClusterID == w.owners.identity.ClusterID
}

// unverified pauses an address. What was answered there says nothing about this cluster, so the error is never a refusal.
func (w *Worker) unverified(address, why string) error {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	now := time.Now()
	maps.DeleteFunc(w.owners.pausedUntil, func(_ string, until time.Time) bool { return now.After(until) })
	w.owners.pausedUntil[address] = now.Add(pauseUnverified)
	failure := errorf("cannot verify that %s belongs to this cluster: %s", address, why)
	failure.Retryable = true
	return failure
}

// missingOwners returns the owners that some stream reports and that have none. It needs the mutex.
func (w *Worker) missingOwners() map[string]bool {
	if len(w.streams) == 0 {
		return map[string]bool{anyBroker: true}
	}
	missing := map[string]bool{}
	for _, s := range w.streams {
		for _, owner := range s.owners {
			missing[owner] = true
		}
	}
	delete(missing, anyBroker)
	for _, s := range w.streams {
		delete(missing, s.broker)
	}
	return missing
}

// ownersToSeek needs the mutex.
func (w *Worker) ownersToSeek() map[string]bool {
	needsStreams := !w.isDraining || w.machine.HasRunningOrphan() || w.machine.OwesResults(time.Now())
	if w.life.Err() != nil || !needsStreams {
		return nil
	}
	owners := w.missingOwners()
	// An address may lead to another broker than the one that advertises it. Attaching there again would replace that stream.
	for _, s := range w.streams {
		delete(owners, s.socket.address)
	}
	return owners
}

// followOwners starts to attach wherever a stream is missing. It needs the mutex.
func (w *Worker) followOwners() {
	for owner := range w.ownersToSeek() {
		if !w.owners.seeking[owner] && len(w.owners.seeking) < maxSeekers {
			w.owners.seeking[owner] = true
			go w.seek(owner)
		}
	}
}

// seek tries to attach for as long as the owner lacks a stream.
func (w *Worker) seek(owner string) {
	var pauses backoff.Backoff
	tried := ""
	for {
		address, isWanted := w.nextAddress(owner, tried)
		if !isWanted {
			return
		}
		if address != "" {
			tried = address
			if err := w.attach(w.life, address, attachWithin); err != nil && w.life.Err() == nil {
				w.noteFailure(address, "hqueue: cannot attach, and keeps trying", asError(err))
			}
		}
		// A success is followed by a pause too, so that a broker which closes every stream at once causes no busy loop.
		pause := pauses.Next()
		w.mutex.Lock()
		if w.machine.HasJobToReport(time.Now()) || !w.ownersToSeek()[owner] {
			pause = min(pause, maxPauseWithJob)
		}
		w.mutex.Unlock()
		backoff.Sleep(w.life, pause)
	}
}

// nextAddress returns the address after the one that was tried, or an empty one if all are paused.
func (w *Worker) nextAddress(owner, tried string) (address string, isWanted bool) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	if !w.ownersToSeek()[owner] {
		delete(w.owners.seeking, owner)
		w.followOwners()
		return "", false
	}
	var candidates []string
	for _, configured := range w.queue.client.brokers.addresses {
		if owner == anyBroker || w.owners.ledTo[configured] == owner {
			candidates = append(candidates, configured)
		}
	}
	learned := []string{owner}
	if owner == anyBroker {
		learned = w.owners.last[:min(len(w.owners.last), maxSeekers)]
		if tried == "" {
			tried = w.owners.lastFailed
		}
	}
	for _, each := range learned {
		if each != "" && !slices.Contains(candidates, each) && time.Now().After(w.owners.pausedUntil[each]) {
			candidates = append(candidates, each)
		}
	}
	if len(candidates) == 0 {
		return "", true
	}
	return candidates[(slices.Index(candidates, tried)+1)%len(candidates)], true
}
