package tasks

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"

	hqueue "hqueue.invalid/sdk/go"
)

// A Recording collects enqueues and cancels in place of a broker, for unit tests.
type Recording struct {
	registry *Registry

	mutex   sync.Mutex
	jobs    []RecordedJob
	cancels []RecordedCancel
	// pending holds the names and keys of the recorded jobs that a cancel would find.
	pending map[RecordedCancel]bool
	// originals holds the first job with each idempotency key.
	originals map[idempotencyScope]hqueue.Put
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
	r.recording = &Recording{registry: r, pending: map[RecordedCancel]bool{}, originals: map[idempotencyScope]hqueue.Put{}}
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

// Cancels returns the cancels so far, in order.
func (r *Recording) Cancels() []RecordedCancel {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	return slices.Clone(r.cancels)
}

func (r *Recording) addJob(job Job) (hqueue.Receipt, error) {
	r.mutex.Lock()
	defer r.mutex.Unlock()
	isDuplicate, err := r.deduplicate(job.put)
	if err != nil {
		return hqueue.Receipt{}, err
	}
	options := job.options
	options.Headers = maps.Clone(options.Headers)
	r.jobs = append(r.jobs, RecordedJob{Task: job.Task(), Argument: job.argument, Value: job.put.Value, Options: options})
	if options.Name != "" {
		r.pending[RecordedCancel{Name: options.Name, Key: job.put.Key}] = true
	}
	return hqueue.Receipt{Duplicate: isDuplicate}, nil
}

// deduplicate treats an idempotency key as a broker does. It needs the mutex.
func (r *Recording) deduplicate(put hqueue.Put) (isDuplicate bool, err error) {
	if put.IdempotencyKey == "" {
		return false, nil
	}
	scope := idempotencyScope{idempotencyKey: put.IdempotencyKey, key: put.Key, isDelayed: put.Delay != 0 || !put.DeliverAt.IsZero()}
	put.Headers = maps.Clone(put.Headers)
	maps.DeleteFunc(put.Headers, func(name, _ string) bool { return isTracingHeader(name) })
	original, isRepeat := r.originals[scope]
	if !isRepeat {
		r.originals[scope] = put
	} else if !hasSameContent(original, put) {
		return false, fmt.Errorf("the idempotency key was already used for different content: %w", &hqueue.Error{Code: hqueue.CodeInvalid})
	}
	return isRepeat, nil
}

// A broker ignores these headers when it compares a repeat with the original.
var (
	tracingHeaders = []string{
		"traceparent", "tracestate", "baggage", "sentry-trace", "b3", "uber-trace-id", "x-amzn-trace-id", "x-cloud-trace-context",
		"grpc-trace-bin", "newrelic", "elastic-apm-traceparent", "sw8",
	}
	tracingPrefixes = []string{"x-b3-", "x-datadog-", "uberctx-", "ot-tracer-", "ot-baggage-", "x-instana-", "sw8-"}
)

func isTracingHeader(name string) bool {
	name = strings.ToLower(name)
	hasPrefix := func(prefix string) bool { return strings.HasPrefix(name, prefix) }
	return slices.Contains(tracingHeaders, name) || slices.ContainsFunc(tracingPrefixes, hasPrefix)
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
	wasPending := r.pending[cancel]
	delete(r.pending, cancel)
	return wasPending
}
