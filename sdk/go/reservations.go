package hqueue

import (
	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

// reservations returns the tasks that have their own slots. Only the main attachment starts others, so the rest get none.
func (a *attachment) reservations() []worker.Reservation {
	if a.tasks == nil || a.ownTask != nil {
		return nil
	}
	return a.tasks.Reservations()
}

// reserveSlots starts an attachment for each reservation that has none yet. It needs the mutex.
func (a *attachment) reserveSlots(s *stream, reservations []worker.Reservation) {
	if a.isDraining {
		return
	}
	for i := len(a.attachments) - 1; i < len(reservations); i++ {
		added := a.addAttachment(a.registration, reservations[i].Slots)
		added.ownTask = []wire.Task{reservations[i].Task}
		added.owners.identity = a.owners.identity
		added.owners.last = s.owners
		go added.attachBesideMain(s.socket.address)
	}
}

// attachBesideMain opens the first stream, at a broker that has accepted the main attachment. A refusal there ends the whole worker.
func (a *attachment) attachBesideMain(address string) {
	err := a.attach(a.life, address, attachWithin)
	if err == nil || a.running.Err() != nil {
		return
	}
	failure := asError(err)
	if !failure.isRefusal() {
		a.noteFailure(address, cannotAttach, failure)
	}
	a.mutex.Lock()
	defer a.mutex.Unlock()
	if failure.isRefusal() && !a.isDraining {
		a.result = failure
		a.health.lastError = failure
		a.stop()
		return
	}
	a.followOwners()
}
