package tasks

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"sync"

	hqueue "hqueue.invalid/sdk/go"
)

// recordedIDPrefix starts the placeholder that a recorded job has as its id.
const recordedIDPrefix = "recorded-"

// A Recording collects enqueues and cancels in place of a broker, for unit tests.
type Recording struct {
	registry *Registry

	mutex      sync.Mutex
	jobs       []RecordedJob
	cancels    []RecordedCancel
	jobCancels []string
	// pending holds the ids of the recorded jobs that a cancel would find, by their names and keys.
	pending map[RecordedCancel]string
	// states holds what CancelJob needs to know of each id.
	states map[string]recordedState
	// originals holds the first job with each idempotency key.
	originals map[idempotencyScope]originalJob
}

type recordedState int

const (
	notRecorded recordedState = iota
	recordedJob
	recordedSchedule
	cancelledJob
)

type originalJob struct {
	id  string
	put hqueue.Put
}

// An idempotencyScope is what two jobs must share for a broker to be sure to compare them.
type idempotencyScope struct {
	idempotencyKey string
	key            string
	isDelayed      bool
}

// A RecordedJob is one enqueue.
type RecordedJob struct {
	Task string
	// Argument has the task's type, and Value is its JSON.
	Argument any
	Value    []byte
	// Options are as the caller gave them.
	Options JobOptions
	// Unique says whether the job is unique, by its options or by its task. Equal jobs are all recorded.
	Unique bool
}

// A RecordedCancel is one call of [Registry.Cancel].
type RecordedCancel struct {
	Name string
	Key  string
}

// Record makes the registry record the enqueues and cancels of all goroutines until [Recording.Stop]. They are validated as usual, but
// reach no broker, and no task runs. Tests that record on one registry cannot run in parallel, so Record panics during another recording.
//
// The receipt of each job without a Transaction has a placeholder as its Handle and job id. [Registry.CancelJob] returns false for an id
// that was not recorded.
func (r *Registry) Record() *Recording {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.recording != nil {
		panic("tasks: the registry is already recording")
	}
	r.recording = &Recording{
		registry:  r,
		pending:   map[RecordedCancel]string{},
		states:    map[string]recordedState{},
		originals: map[idempotencyScope]originalJob{},
	}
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

// Jobs returns the enqueues so far, in order, including duplicates.
func (r *Recording) Jobs() []RecordedJob {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.jobs)
}

// Cancels returns the cancels by name so far, in order.
func (r *Recording) Cancels() []RecordedCancel {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.cancels)
}

// JobCancels returns the ids that [Registry.CancelJob] was given so far, in order.
func (r *Recording) JobCancels() []string {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.jobCancels)
}

func (r *Recording) addJob(job Job) (hqueue.Receipt, error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	newID := fmt.Sprint(recordedIDPrefix, len(r.jobs)+1)
	id, err := r.deduplicate(job.put, newID)
	if err != nil {
		return hqueue.Receipt{}, err
	}
	receipt := hqueue.Receipt{Duplicate: id != newID}
	options := job.options
	options.Headers = maps.Clone(options.Headers)
	r.jobs = append(r.jobs, RecordedJob{Task: job.Task(), Argument: job.argument, Value: job.put.Value, Options: options, Unique: job.isUnique})
	if options.Name != "" {
		id = r.addPending(job.put, newID)
	}
	r.states[newID] = recordedJob
	if options.Cron != "" || options.Every != 0 {
		r.states[newID] = recordedSchedule
	}
	if options.Transaction == nil {
		receipt.Handle = id
		receipt.Job = id
	}
	return receipt, nil
}

// addPending returns the id of the job that has the put's name and key afterwards. It needs the mutex.
func (r *Recording) addPending(put hqueue.Put, id string) string {
	name := RecordedCancel{Name: put.Name, Key: put.Key}
	if earlier, isPending := r.pending[name]; isPending && put.KeepPending {
		return earlier
	}
	r.pending[name] = id
	return id
}

// deduplicate treats an idempotency key as a broker does. It returns the original's id for a duplicate, and otherwise the given one.
// It needs the mutex.
func (r *Recording) deduplicate(put hqueue.Put, id string) (string, error) {
	if put.IdempotencyKey == "" {
		return id, nil
	}
	scope := idempotencyScope{idempotencyKey: put.IdempotencyKey, key: put.Key, isDelayed: put.Delay != 0 || !put.DeliverAt.IsZero()}
	put.Headers = maps.Clone(put.Headers)
	maps.DeleteFunc(put.Headers, func(name, _ string) bool { return isTracingHeader(name) })
	original, isRepeat := r.originals[scope]
	if !isRepeat {
		r.originals[scope] = originalJob{id: id, put: put}
		return id, nil
	}
	if !hasSameContent(original.put, put) {
		return "", fmt.Errorf("the idempotency key was already used for different content: %w", &hqueue.Error{Code: hqueue.CodeInvalid})
	}
	return original.id, nil
}

func hasSameContent(a, b hqueue.Put) bool {
	isDueAlike := a.Delay == b.Delay && a.DeliverAt.UnixMilli() == b.DeliverAt.UnixMilli()
	return isDueAlike && a.Topic == b.Topic && bytes.Equal(a.Value, b.Value) && maps.Equal(a.Headers, b.Headers)
}

// addCancel reports whether a recorded job had that name and key.
func (r *Recording) addCancel(cancel RecordedCancel) bool {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.cancels = append(r.cancels, cancel)
	cancel.Key = cmp.Or(cancel.Key, cancel.Name)
	_, wasPending := r.pending[cancel]
	delete(r.pending, cancel)
	return wasPending
}

// addJobCancel reports whether the id is that of a recorded job.
func (r *Recording) addJobCancel(id string) (bool, error) {
	if id == "" {
		return false, fmt.Errorf("the job id is empty: %w", &hqueue.Error{Code: hqueue.CodeInvalid})
	}
	r.mutex.Lock()
	defer r.mutex.Unlock()
	r.jobCancels = append(r.jobCancels, id)
	switch r.states[id] {
	case notRecorded:
		return false, nil
	case recordedSchedule:
		return false, fmt.Errorf("job %s is the next run of a schedule, so cancel it by its name: %w", id, &hqueue.Error{Code: hqueue.CodeWrongState})
	}
	r.states[id] = cancelledJob
	maps.DeleteFunc(r.pending, func(_ RecordedCancel, pending string) bool { return pending == id })
	return true, nil
}

func (r *Recording) status(id string) hqueue.JobStatus {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	if r.states[id] == cancelledJob {
		return hqueue.JobStatus{State: hqueue.JobSkipped, Reason: "cancelled"}
	}
	return hqueue.JobStatus{State: hqueue.JobUnknown, Reason: "recording"}
}
