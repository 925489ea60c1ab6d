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

// The times are from sdk/protocol.md.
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

const cannotAttach = "hqueue: cannot attach, and keeps trying"

// owners is what an attachment needs to keep one stream to each owner of its partitions.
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
func (a *attachment) attachFirst() (err error) {
	b := a.queue.client.brokers
	addresses := b.inOrder()
	for i, address := range addresses {
		limit := attachWithin
		if i == len(addresses)-1 {
			// Creating a subscriber of many partitions can take long, and there is no other broker to try.
			limit = max(limit, b.timeout)
		}
		if err = a.attach(a.running, address, limit); err == nil {
			return nil
		}
		if failure := asError(err); failure.Code != CodeClient && !failure.isTransient() {
			return err
		}
	}
	return err
}

func (a *attachment) attach(ctx context.Context, address string, limit time.Duration) error {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	s, identity, err := a.dialVerified(ctx, address)
	if err != nil {
		return err
	}
	tasks := a.taskList()
	scheduled := a.scheduledTasks()
	reservations := a.reservations()
	a.mutex.Lock()
	registered := a.machine.Register(time.Now())
	arguments := a.registration.arguments(a.queue.name, a.owners.queueID, registered, tasks, scheduled)
	a.mutex.Unlock()
	attached, err := invoke(ctx, s, a.registration.method, arguments, wire.DecodeAttached)
	if err != nil {
		s.close()
		return err
	}

	a.mutex.Lock()
	if a.life.Err() != nil {
		a.mutex.Unlock()
		s.close()
		return nil
	}
	if a.isConfigured(address) {
		a.owners.identity = identity
		a.owners.ledTo[address] = attached.Address
	}
	a.owners.queueID = attached.QueueID
	clear(a.health.refusing)
	opened := a.openStream(s, registered, attached, len(tasks))
	a.reserveSlots(opened, reservations)
	a.followOwners()
	a.unlock()
	a.logWarnings(attached.Warnings)
	if a.tasks != nil {
		a.tasks.OnAttach()
	}
	return nil
}

func (a *attachment) isConfigured(address string) bool {
	return slices.Contains(a.queue.client.brokers.addresses, address)
}

// dialVerified connects, and checks that an address that a broker named leads to the same cluster.
func (a *attachment) dialVerified(ctx context.Context, address string) (*socket, wire.Identity, error) {
	isLearned := !a.isConfigured(address)
	host, _, err := net.SplitHostPort(address)
	if isLearned && (err != nil || host == "" || net.ParseIP(host).IsUnspecified()) {
		return nil, wire.Identity{}, a.unverified(address, "it names no host")
	}
	var identity wire.Identity
	s, err := a.queue.client.brokers.credentials.dial(ctx, address)
	if err == nil {
		identity, err = identify(ctx, s, a.queue.name)
	}
	switch {
	case isLearned && err != nil && !asError(err).isTransient():
		err = a.unverified(address, err.Error())
	case isLearned && err == nil && !a.isExpected(identity):
		err = a.unverified(address, "another installation answers there")
	}
	if err != nil && s != nil {
		s.close()
	}
	return s, identity, err
}

func (a *attachment) isExpected(identity wire.Identity) bool {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	return identity.ClusterID != "" && identity.ClusterID == a.owners.identity.ClusterID
}

// unverified pauses an address. What was answered there says nothing about this cluster, so the error is never a refusal.
func (a *attachment) unverified(address, why string) error {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	now := time.Now()
	maps.DeleteFunc(a.owners.pausedUntil, func(_ string, until time.Time) bool { return now.After(until) })
	a.owners.pausedUntil[address] = now.Add(pauseUnverified)
	failure := errorf("cannot verify that %s belongs to this cluster: %s", address, why)
	failure.Retryable = true
	return failure
}

// missingOwners returns the owners that some stream reports and that have none. It needs the mutex.
func (a *attachment) missingOwners() map[string]bool {
	if len(a.streams) == 0 {
		return map[string]bool{anyBroker: true}
	}
	missing := map[string]bool{}
	for _, s := range a.streams {
		for _, owner := range s.owners {
			missing[owner] = true
		}
	}
	delete(missing, anyBroker)
	for _, s := range a.streams {
		delete(missing, s.broker)
	}
	return missing
}

// ownersToSeek needs the mutex.
func (a *attachment) ownersToSeek() map[string]bool {
	needsStreams := !a.isDraining || a.machine.HasRunningOrphan() || a.machine.OwesResults(time.Now())
	if a.life.Err() != nil || !needsStreams {
		return nil
	}
	owners := a.missingOwners()
	// An address may lead to another broker than the one that advertises it. Attaching there again would replace that stream.
	for _, s := range a.streams {
		delete(owners, s.socket.address)
	}
	return owners
}

// followOwners starts to attach wherever a stream is missing. It needs the mutex.
func (a *attachment) followOwners() {
	for owner := range a.ownersToSeek() {
		if !a.owners.seeking[owner] && len(a.owners.seeking) < maxSeekers {
			a.owners.seeking[owner] = true
			go a.seek(owner)
		}
	}
}

// seek tries to attach for as long as the owner lacks a stream.
func (a *attachment) seek(owner string) {
	var pauses backoff.Backoff
	tried := ""
	for {
		address, isWanted := a.nextAddress(owner, tried)
		if !isWanted {
			return
		}
		if address != "" {
			tried = address
			if err := a.attach(a.life, address, attachWithin); err != nil && a.life.Err() == nil {
				a.noteFailure(address, cannotAttach, asError(err))
			}
		}
		// A success is followed by a pause too, so that a broker which closes every stream at once causes no busy loop.
		pause := pauses.Next()
		a.mutex.Lock()
		if a.machine.HasJobToReport(time.Now()) || !a.ownersToSeek()[owner] {
			pause = min(pause, maxPauseWithJob)
		}
		a.mutex.Unlock()
		backoff.Sleep(a.life, pause)
	}
}

// nextAddress returns the address after the one that was tried, or an empty one if all are paused.
func (a *attachment) nextAddress(owner, tried string) (address string, isWanted bool) {
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if !a.ownersToSeek()[owner] {
		delete(a.owners.seeking, owner)
		a.followOwners()
		return "", false
	}
	var candidates []string
	for _, configured := range a.queue.client.brokers.addresses {
		if owner == anyBroker || a.owners.ledTo[configured] == owner {
			candidates = append(candidates, configured)
		}
	}
	learned := []string{owner}
	if owner == anyBroker {
		learned = a.owners.last[:min(len(a.owners.last), maxSeekers)]
		if tried == "" {
			tried = a.owners.lastFailed
		}
	}
	for _, each := range learned {
		if each != "" && !slices.Contains(candidates, each) && time.Now().After(a.owners.pausedUntil[each]) {
			candidates = append(candidates, each)
		}
	}
	if len(candidates) == 0 {
		return "", true
	}
	return candidates[(slices.Index(candidates, tried)+1)%len(candidates)], true
}
