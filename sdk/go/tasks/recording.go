package tasks

import (
	"cmp"
	"maps"
	"slices"
	"sync"
)

// A Recording collects enqueues and cancels in place of a broker, for unit tests.
type Recording struct {
	registry *Registry

	mutex   sync.Mutex
	jobs    []RecordedJob
	cancels []RecordedCancel
	// pending holds the names and keys of the recorded jobs that a cancel would find.
	pending map[RecordedCancel]bool
}

// A RecordedJob is one enqueue.
type RecordedJob struct {
	Task string
	// Argument has the task's type, and Value is its JSON.
	Argument any
	Value    []byte
	// Options are as the caller gave them.
	Options JobOptions
}

// A RecordedCancel is one call of [Registry.Cancel].
type RecordedCancel struct {
	Name string
	Key  string
}

// Record makes the registry record the enqueues and cancels of all goroutines until [Recording.Stop]. They are validated as usual, but
// reach no broker, and no task runs. Tests that record on one registry cannot run in parallel, so Record panics during another recording.
func (r *Registry) Record() *Recording {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.recording != nil {
		panic("tasks: the registry is already recording")
	}
	r.recording = &Recording{registry: r, pending: map[RecordedCancel]bool{}}
	return r.recording
}

func (r *Registry) currentRecording() *Recording {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return r.recording
}

// Stop ends the recording. What it has collected stays readable.
func (r *Recording) Stop() {
	r.registry.mutex.Lock()
	defer r.registry.mutex.Unlock()
	if r.registry.recording == r {
		r.registry.recording = nil
	}
}

// Jobs returns the enqueues so far, in order.
func (r *Recording) Jobs() []RecordedJob {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.jobs)
}

// Cancels returns the cancels so far, in order.
func (r *Recording) Cancels() []RecordedCancel {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.cancels)
}

func (r *Recording) addJob(job RecordedJob) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	job.Options.Headers = maps.Clone(job.Options.Headers)
	r.jobs = append(r.jobs, job)
	if name := job.Options.Name; name != "" {
		r.pending[RecordedCancel{Name: name, Key: cmp.Or(job.Options.Key, name)}] = true
	}
}

// addCancel reports whether a recorded job had that name and key.
func (r *Recording) addCancel(cancel RecordedCancel) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.cancels = append(r.cancels, cancel)
	cancel.Key = cmp.Or(cancel.Key, cancel.Name)
	wasPending := r.pending[cancel]
	delete(r.pending, cancel)
	return wasPending
}
