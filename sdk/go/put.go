package hqueue

import (
	"context"
	"fmt"
	"time"
	"unicode/utf8"

	"hqueue.invalid/sdk/go/internal/patience"
	"hqueue.invalid/sdk/go/internal/wire"
)

const (
	// maxNameBytes is the broker's limit for a topic, a name and an idempotency key.
	maxNameBytes = 255
	// maxMessageBytes leaves room in a request for what surrounds a message. A broker closes the connection on a larger request.
	maxMessageBytes = wire.MaxRequestBytes - 64<<10
)

// A Put is a message to store, and when to deliver it. Only Topic is required.
type Put struct {
	Topic string
	// Key selects the partition, so that the messages of one key stay in order.
	Key     string
	Value   []byte
	Headers map[string]string

	// IdempotencyKey makes a repeat within the queue's deduplication window store nothing. It excludes Name.
	IdempotencyKey string

	// Delay or DeliverAt holds the message back until it is due. A negative delay or a past time makes it due at once.
	Delay     time.Duration
	DeliverAt time.Time

	// Name lets a later put with the same name and key replace this one while it is pending, and lets [Queue.Cancel] cancel it.
	// Without Delay, DeliverAt, Cron or Every, the put is due at once.
	Name string
	// KeepPending stores nothing if a put with this name and key is pending.
	KeepPending bool
	// Cron repeats a named put at the times of an expression of five fields, in the IANA time zone TimeZone, by default UTC.
	Cron     string
	TimeZone string
	// Every repeats a named put at an interval of 1 second to 366 days. It excludes Cron.
	Every time.Duration
}

// A Receipt says where a put was stored. [Queue.Explain] takes it.
type Receipt struct {
	Partition int
	// ID is zero for a delayed put, which gets its id when it is due.
	ID ID
	// Handle and DeliverAt are set for a delayed put.
	Handle    string
	DeliverAt time.Time
	// Duplicate means that nothing was stored, because of IdempotencyKey or KeepPending. The receipt describes the earlier put.
	Duplicate bool
	// Replaced means that a pending put had the same name and key, and will not be delivered.
	Replaced bool
	// Job holds the result of [Receipt.JobID], so that a serialized receipt has it.
	Job string `json:"JobID"`
}

// Validate returns the error for which [Queue.Put] would refuse p without asking a broker. Only a broker checks its own limits,
// cron expressions and time zones.
func (p Put) Validate() error {
	switch {
	case p.Topic == "" || len(p.Topic) > maxNameBytes:
		return errorf("a topic must have 1 to %d bytes", maxNameBytes)
	case len(p.Name) > maxNameBytes || len(p.IdempotencyKey) > maxNameBytes || !utf8.ValidString(p.Name):
		return errorf("a name or an idempotency key must have at most %d bytes, and a name must be UTF-8", maxNameBytes)
	case p.size() > maxMessageBytes:
		return &Error{Code: CodeTooLarge, cause: fmt.Errorf("a message of %d bytes does not fit into a request", p.size())}
	case p.Delay != 0 && !p.DeliverAt.IsZero():
		return errorf("Delay and DeliverAt cannot be combined")
	case p.Name == "" && (p.KeepPending || p.repeats()):
		return errorf("KeepPending, Cron and Every need a Name")
	case p.Name != "" && p.IdempotencyKey != "":
		return errorf("Name and IdempotencyKey cannot be combined")
	case p.TimeZone != "" && p.Cron == "":
		return errorf("TimeZone needs Cron")
	case p.Every != 0 && (p.Cron != "" || p.Every < time.Second):
		return errorf("Every must be at least one second, and cannot be combined with Cron")
	}
	for name := range p.Headers {
		if !utf8.ValidString(name) {
			return errorf("the header name %q is not UTF-8", name)
		}
	}
	return nil
}

func (p Put) isDelayed() bool {
	return p.Delay != 0 || !p.DeliverAt.IsZero()
}

func (p Put) repeats() bool {
	return p.Cron != "" || p.Every != 0
}

func (p Put) size() int {
	const lengthBytes = 4
	size := len(p.Topic) + len(p.Key) + len(p.Value) + len(p.Cron) + len(p.TimeZone)
	for name, value := range p.Headers {
		size += len(name) + len(value) + 2*lengthBytes
	}
	return size
}

func (p Put) request() wire.Fields {
	fields := wire.Fields{}.OptionalString(wire.PublishRequestKey, p.Key).OptionalString(wire.PublishRequestIdempotencyKey, p.IdempotencyKey)
	// Zero would mean that the field is absent, which a name does not allow.
	if p.Delay != 0 || (p.Name != "" && !p.isDelayed() && !p.repeats()) {
		fields = fields.I64(wire.PublishRequestDelayMs, max(1, millisecondsOf(p.Delay)))
	} else if !p.DeliverAt.IsZero() {
		fields = fields.I64(wire.PublishRequestDeliverAtMs, max(1, p.DeliverAt.UnixMilli()))
	}
	return fields.Structs(wire.PublishRequestMessages, wire.EncodeMessage(p.Topic, p.Value, p.Headers, ""))
}

func (p Put) call(queue string) (method string, arguments wire.Fields) {
	if p.Name == "" {
		return "publish", arguments.String(wire.PublishArgsQueueName, queue).Struct(wire.PublishArgsRequest, p.request())
	}
	return "publishNamed", arguments.String(wire.PublishNamedArgsQueueName, queue).
		Struct(wire.PublishNamedArgsRequest, p.request()).
		Struct(wire.PublishNamedArgsNaming, p.naming())
}

func (p Put) naming() wire.Fields {
	return wire.Fields{}.String(wire.NamingName, p.Name).
		Flag(wire.NamingKeepPending, p.KeepPending).
		OptionalString(wire.NamingCron, p.Cron).
		OptionalString(wire.NamingTimeZone, p.TimeZone).
		OptionalI64(wire.NamingEveryMs, millisecondsOf(p.Every))
}

// Put stores one message, and returns when it is durable. Concurrent puts share a connection and the broker's writes.
//
// While no broker can take the put, it is retried for the client's Timeout. Once a try may have been stored, only a put with an
// IdempotencyKey is repeated. Any other then fails with MaybeStored.
func (q *Queue) Put(ctx context.Context, put Put) (Receipt, error) {
	if err := put.Validate(); err != nil {
		return Receipt{}, err
	}
	if put.IdempotencyKey != "" {
		ctx = patience.With(ctx, &patience.Patience{})
	}
	method, arguments := put.call(q.name)
	result, err := request(ctx, q.client.puts, repetition(put.IdempotencyKey != ""), method, arguments, wire.DecodePublished)
	if err != nil {
		return Receipt{}, err
	}
	return receiptOf(method, result)
}

func receiptOf(method string, result wire.Published) (Receipt, error) {
	receipt := Receipt{
		Partition: result.Partition,
		Handle:    result.Handle,
		DeliverAt: timeOf(result.DeliverAtMs),
		Duplicate: result.Duplicate,
		Replaced:  result.Replaced,
	}
	if len(result.IDs) == 1 {
		receipt.ID = ID(result.IDs[0])
	} else if result.Handle == "" {
		return Receipt{}, badReply(method)
	}
	return receipt.withJob(), nil
}

// publishMany makes one try, and returns an outcome for each request.
func (q *Queue) publishMany(ctx context.Context, via *link, requests []wire.Fields) ([]wire.Outcome, error) {
	size := requestBytes + len(q.name)
	for _, request := range requests {
		size += len(request) + 1
	}
	arguments := make(wire.Fields, 0, size).String(wire.PublishManyArgsQueueName, q.name).Structs(wire.PublishManyArgsRequests, requests...)
	outcomes, err := invoke(ctx, via, "publishMany", arguments, wire.DecodeOutcomes)
	if err == nil && len(outcomes) != len(requests) {
		return nil, badReply("publishMany")
	}
	return outcomes, err
}

// putNamedMany makes one try for valid puts with names. Unless the whole call fails, it reports the result of each by its index.
func putNamedMany(ctx context.Context, q *Queue, puts []Put, report func(int, Receipt, error)) error {
	const method = "publishNamedMany"
	requests := make([]wire.Fields, len(puts))
	namings := make([]wire.Fields, len(puts))
	for i, put := range puts {
		requests[i] = put.request()
		namings[i] = put.naming()
	}
	arguments := wire.Fields{}.String(wire.PublishNamedManyArgsQueueName, q.name).
		Structs(wire.PublishNamedManyArgsRequests, requests...).
		Structs(wire.PublishNamedManyArgsNamings, namings...)
	outcomes, err := invoke(ctx, q.client.puts, method, arguments, wire.DecodeOutcomes)
	if err != nil {
		return err
	}
	if len(outcomes) != len(puts) {
		return badReply(method)
	}
	for i, outcome := range outcomes {
		if outcome.Error != nil {
			report(i, Receipt{}, brokerError(outcome.Error))
			continue
		}
		receipt, err := receiptOf(method, outcome.Result)
		report(i, receipt, err)
	}
	return nil
}

// Cancel cancels the pending put or the schedule with this name and key, and reports whether there was one. The key may be empty.
func (q *Queue) Cancel(ctx context.Context, name, key string) (bool, error) {
	arguments := wire.Fields{}.String(wire.CancelNamedArgsQueueName, q.name).
		String(wire.CancelNamedArgsName, name).
		String(wire.CancelNamedArgsKey, key)
	return request(ctx, q.client.cancels, atMostOnce, "cancelNamed", arguments, wire.Bool)
}

// CancelHandle cancels the delayed put with this handle. It fails with CodeNotFound if that was already released or cancelled.
func (q *Queue) CancelHandle(ctx context.Context, handle string) error {
	arguments := wire.Fields{}.String(wire.CancelDelayedArgsQueueName, q.name).String(wire.CancelDelayedArgsHandle, handle)
	_, err := request(ctx, q.client.cancels, atMostOnce, "cancelDelayed", arguments, wire.Void)
	return err
}
