package hqueue

import (
	"fmt"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// An ID is the position of a message in its partition.
type ID struct {
	// Timestamp is when the message was stored, in milliseconds since 1970.
	Timestamp int64
	// Sequence numbers the messages of that millisecond.
	Sequence int
}

// String returns the form that commands and positions use, such as 1700000000000:12.
func (id ID) String() string {
	return fmt.Sprintf("%d:%d", id.Timestamp, id.Sequence)
}

// Time returns when the message was stored.
func (id ID) Time() time.Time {
	return time.UnixMilli(id.Timestamp)
}

// A Message is a stored message, as a handler or a scan gets it. The application may keep it.
type Message struct {
	Topic string
	// Key is empty if the message has none.
	Key string
	// Value shares its array with the messages that arrived with it. Copy it if you keep it for long.
	Value []byte
	// Headers includes the key, as hq-key. It is nil if there are none.
	Headers   map[string]string
	Partition int
	ID        ID
	// Attempt counts a handler's attempts at the message, from 1. It is 0 in a scan.
	Attempt int
	// LastAttempt means that a task's job is not retried if this attempt fails or times out. It is false outside package tasks.
	LastAttempt bool
}

func newMessage(m *wire.Message, partition, attempt int) *Message {
	return &Message{Topic: m.Topic, Key: m.Key, Value: m.Value, Headers: m.Headers, Partition: partition, ID: ID(m.ID), Attempt: attempt}
}

// A Filter selects messages. A message must have one of the topics or prefixes, if any are given, and all of the headers.
type Filter struct {
	Topics        []string
	TopicPrefixes []string
	// Headers must be present with exactly these values.
	Headers map[string]string
}

// appendTo appends the filter to a request, and returns the method that the request needs.
func (f Filter) appendTo(fields wire.Fields, topicsID, filterID uint16, method string) (wire.Fields, string) {
	fields = fields.Strings(topicsID, f.Topics)
	if len(f.TopicPrefixes) == 0 && len(f.Headers) == 0 {
		return fields, method
	}
	conditions := wire.Fields{}.Strings(wire.FilterTopicPrefixes, f.TopicPrefixes).Map(wire.FilterHeaders, f.Headers)
	return fields.Struct(filterID, conditions), method + "Filtered"
}

// timeOf returns the zero time for an absent field.
func timeOf(milliseconds int64) time.Time {
	if milliseconds == 0 {
		return time.Time{}
	}
	return time.UnixMilli(milliseconds)
}

// millisecondsOf rounds up, so that a short duration does not turn into none.
func millisecondsOf(duration time.Duration) int64 {
	if duration%time.Millisecond > 0 {
		return duration.Milliseconds() + 1
	}
	return duration.Milliseconds()
}
