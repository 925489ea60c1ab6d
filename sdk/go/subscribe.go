package hqueue

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
	"hqueue.invalid/sdk/go/internal/worker"
)

const (
	defaultConcurrency  = 16
	defaultDrainTimeout = 30 * time.Second
)

// SubscribeOptions are the settings of a worker. Subscribing changes only what they name.
type SubscribeOptions struct {
	// Concurrency is how many messages this worker handles at a time, from 1 to 10,000. The default is the subscription's option
	// connections if an operator has set one, and otherwise 16.
	Concurrency int
	// Start is where a new subscriber starts, as in [ScanOptions]. By default, a queue's first subscriber starts at earliest unless it
	// filters by headers, and later ones at latest.
	Start string
	// Filter selects the subscriber's messages. All of its workers must name the same one.
	Filter Filter
	// Options are those of docs/options.md, such as "ordering": "key". They also apply to an existing subscriber, unless an operator
	// has set them or they loosen its order.
	Options map[string]string
	// DrainTimeout is how long running handlers get once the worker stops. The default is 30 seconds.
	DrainTimeout time.Duration
}

// Subscribe runs a worker until the context ends, and returns when it has drained. It is [Queue.StartWorker] and [Worker.Wait] in one.
func (q *Queue) Subscribe(ctx context.Context, subscriber string, handler Handler, options SubscribeOptions) error {
	w, err := q.StartWorker(ctx, subscriber, handler, options)
	if err != nil {
		return err
	}
	return w.Wait()
}

// StartWorker attaches a worker to a subscriber, which it creates if that is missing. It fails if no broker accepts the worker.
// After that the worker reconnects by itself, whatever happens, until the context ends or the client is closed. Then it drains.
func (q *Queue) StartWorker(ctx context.Context, subscriber string, handler Handler, options SubscribeOptions) (*Worker, error) {
	if handler == nil || options.Concurrency < 0 || options.Concurrency > worker.MaxConcurrency || options.DrainTimeout < 0 {
		return nil, errorf("a worker needs a handler, a Concurrency of 1 to %d and a DrainTimeout that is not negative", worker.MaxConcurrency)
	}
	w := newWorker(ctx, q, subscriber, handler)
	main := w.addAttachment(newRegistration(subscriber, options, w.tasks != nil), options.Concurrency)
	isClosing := false
	q.client.locked(func() {
		if isClosing = q.client.isClosing; !isClosing {
			q.client.workers[w] = true
		}
	})
	var err error = errorf("%w", ErrClosed)
	if !isClosing {
		err = main.attachFirst()
	}
	go w.drainWhenStopped(cmp.Or(options.DrainTimeout, defaultDrainTimeout))
	if err != nil {
		w.stop()
		<-w.done
		return nil, err
	}
	return w, nil
}

// A registration is the part of an attach that never changes.
type registration struct {
	method     string
	fields     wire.Fields
	runsTasks  bool
	maxRunTime time.Duration

	// These fields differ between the attachments of a worker.
	consumerID   string
	workerID     string
	mainWorkerID string
	concurrency  int
}

func newRegistration(subscriber string, options SubscribeOptions, runsTasks bool) registration {
	fields := wire.Fields{}.String(wire.RegistrationSubscriber, subscriber).
		String(wire.RegistrationAddress, "").
		NoI16s(wire.RegistrationPartitions).
		OptionalString(wire.RegistrationStartPosition, options.Start).
		Map(wire.RegistrationOptions, options.Options).
		Flag(wire.RegistrationRunsTasks, runsTasks)
	fields, method := options.Filter.appendTo(fields, wire.RegistrationTopics, wire.RegistrationFilter, "attach")
	return registration{method: method, fields: fields, runsTasks: runsTasks, maxRunTime: maxRunTimeOf(options.Options)}
}

// forAttachment returns a copy with new ids. A copy of the main attachment's registration names that attachment as its main one.
func (r registration) forAttachment(concurrency int) registration {
	r.mainWorkerID = r.workerID
	r.workerID = rand.Text()
	r.consumerID = newConsumerID()
	r.concurrency = concurrency
	return r
}

var notInConsumerID = regexp.MustCompile(`[^A-Za-z0-9_.-]`)

// newConsumerID returns HOST-PROCESS-RANDOM, within the limit of 128 characters.
func newConsumerID() string {
	host, _ := os.Hostname()
	return fmt.Sprintf("%.64s-%d-%.8s", notInConsumerID.ReplaceAllString(cmp.Or(host, "go"), "_"), os.Getpid(), rand.Text())
}

// maxConnections is the limit of a registration's connections. A higher number goes into its slots.
const maxConnections = 256

func (r registration) arguments(queue, queueID string, jobs worker.Registration, tasks []wire.Task, scheduled []string) wire.Fields {
	fields := append(wire.Fields{}, r.fields...).OptionalString(wire.RegistrationQueueID, queueID).
		String(wire.RegistrationConnections, strconv.Itoa(min(cmp.Or(r.concurrency, defaultConcurrency), maxConnections))).
		Flag(wire.RegistrationConnectionsIsDefault, r.concurrency == 0).
		String(wire.RegistrationWorkerID, r.workerID).
		OptionalString(wire.RegistrationMainWorkerID, r.mainWorkerID).
		RunningJobs(wire.RegistrationRunning, jobs.Running).
		FinishedJobs(wire.RegistrationFinished, jobs.Finished)
	if r.concurrency > maxConnections {
		fields = fields.I32(wire.RegistrationSlots, r.concurrency)
	}
	if r.runsTasks {
		fields = fields.Tasks(wire.RegistrationTasks, tasks).DeclaredSchedules(wire.RegistrationSchedules, scheduled)
	}
	return wire.Fields{}.String(wire.AttachArgsQueueName, queue).
		Struct(wire.AttachArgsRegistration, fields).
		String(wire.AttachArgsConsumerID, r.consumerID)
}
