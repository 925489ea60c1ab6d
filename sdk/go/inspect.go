package hqueue

import (
	"context"
	"fmt"
	"iter"
	"math"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// An Explanation says what has happened to a message.
type Explanation struct {
	// State is a word such as stored or expired. For a handle it may also be delayed, or cancelled if the put was cancelled or replaced.
	// Brokers may add values.
	State string
	// Text is a summary for people.
	Text      string
	Partition int
	// ID is zero until a delayed put is released, and DeliverAt is zero afterwards.
	ID        ID
	DeliverAt time.Time
	// Subscribers holds the delivery status for each subscriber, by name.
	Subscribers map[string]Standing
	// Outcome and OutcomeReason are what [Queue.JobStatus] reports without a subscriber.
	Outcome       JobState
	OutcomeReason string
}

// A Standing is the delivery status of a message for one subscriber.
type Standing struct {
	// State is a word such as waiting, in_flight, delivered, filtered or dead_lettered. Brokers may add values.
	State string
	// Reason says why it waits, with a word such as paused, no_endpoint or retrying. Brokers may add values.
	Reason string
	// Text is a summary for people.
	Text string
	// Attempts includes one that is running.
	Attempts  int
	LastError string
	// Wait is the longest expected time until the next attempt.
	Wait time.Duration
	// Outcome and OutcomeReason are the State and Reason of its [JobStatus].
	Outcome       JobState
	OutcomeReason string
}

// Explain reports what has happened to a message. It reads only the receipt's Handle, or else its Partition and ID, so a receipt
// can also be built from those.
func (q *Queue) Explain(ctx context.Context, receipt Receipt) (Explanation, error) {
	method := "explainDelayed"
	arguments := wire.Fields{}.String(wire.ExplainDelayedArgsQueueName, q.name).
		String(wire.ExplainDelayedArgsHandle, receipt.Handle).
		String(wire.ExplainDelayedArgsSubscriber, "")
	if receipt.Handle == "" {
		if !fitsI16(receipt.Partition) || !fitsI16(receipt.ID.Sequence) {
			return Explanation{}, errorf("there is no message %v in partition %d", receipt.ID, receipt.Partition)
		}
		method = "explainMessage"
		arguments = wire.Fields{}.String(wire.ExplainMessageArgsQueueName, q.name).
			I16(wire.ExplainMessageArgsPartitionID, receipt.Partition).
			Struct(wire.ExplainMessageArgsID, wire.ID(receipt.ID).Fields()).
			String(wire.ExplainMessageArgsSubscriber, "")
	}
	read, err := request(ctx, q.client.calls, repeatable, method, arguments, wire.DecodeExplanation)
	if err != nil {
		return Explanation{}, err
	}
	standings := make(map[string]Standing)
	for _, s := range read.Standings {
		standings[s.Subscriber] = Standing{
			State:         s.State,
			Reason:        s.Reason,
			Text:          s.Text,
			Attempts:      s.Attempts,
			LastError:     s.LastError,
			Wait:          time.Duration(s.WaitMs) * time.Millisecond,
			Outcome:       JobState(s.Outcome),
			OutcomeReason: s.OutcomeReason,
		}
	}
	return Explanation{
		State:         read.State,
		Text:          read.Text,
		Partition:     read.Partition,
		ID:            ID(read.ID),
		DeliverAt:     timeOf(read.DeliverAtMs),
		Subscribers:   standings,
		Outcome:       JobState(read.Outcome),
		OutcomeReason: read.OutcomeReason,
	}, nil
}

func fitsI16(number int) bool {
	return number >= 0 && number <= math.MaxInt16
}

// Lag is how far a subscriber is behind.
type Lag struct {
	// Messages counts the matching messages that are not consumed yet, and Age is that of the oldest.
	Messages int64
	Age      time.Duration
	// Exact is false if Messages is an upper bound, or leaves out partitions that are offline.
	Exact bool
}

// Lag reports how far a subscriber is behind. It fails with CodeNotFound if there is no such subscriber.
func (q *Queue) Lag(ctx context.Context, subscriber string) (Lag, error) {
	arguments := wire.Fields{}.String(wire.SubscriberStatusArgsQueueName, q.name).String(wire.SubscriberStatusArgsSubscriber, subscriber)
	lags, err := request(ctx, q.client.calls, repeatable, "subscriberStatus", arguments, wire.DecodeLags)
	if err != nil {
		return Lag{}, err
	}
	if len(lags) == 0 {
		return Lag{}, &Error{Code: CodeNotFound, cause: fmt.Errorf("queue %s has no subscriber %s", q.name, subscriber)}
	}
	return Lag{Messages: lags[0].Messages, Age: time.Duration(lags[0].Seconds * float64(time.Second)), Exact: lags[0].Exact}, nil
}

// A Schedule is a stored put that repeats. Its fields are those of the [Put].
type Schedule struct {
	Topic    string
	Name     string
	Key      string
	Cron     string
	TimeZone string
	Every    time.Duration
	// Next is the time of the next occurrence.
	Next time.Time
}

func scheduleOf(s wire.Schedule) Schedule {
	every := time.Duration(s.EveryMs) * time.Millisecond
	return Schedule{Topic: s.Topic, Name: s.Name, Key: s.Key, Cron: s.Cron, TimeZone: s.TimeZone, Every: every, Next: timeOf(s.DeliverAtMs)}
}

// Schedules lists the queue's schedules, the next one first. One that comes due meanwhile can appear twice. An error ends the sequence.
func (q *Queue) Schedules(ctx context.Context) iter.Seq2[Schedule, error] {
	// This is the most that a broker returns.
	const pageSize = 1000
	return func(yield func(Schedule, error) bool) {
		for after := ""; ; {
			arguments := wire.Fields{}.String(wire.ListSchedulesArgsQueueName, q.name).
				String(wire.ListSchedulesArgsAfterHandle, after).
				I32(wire.ListSchedulesArgsLimit, pageSize)
			page, err := request(ctx, q.client.calls, repeatable, "listSchedules", arguments, wire.DecodeSchedules)
			if err != nil {
				yield(Schedule{}, err)
			}
			if err != nil || len(page) == 0 {
				return
			}
			for _, s := range page {
				if !yield(scheduleOf(s), nil) {
					return
				}
			}
			after = page[len(page)-1].Handle
		}
	}
}

// compareSchedule describes the stored rule of a schedule for package tasks. It returns an empty string if that is the given one.
func compareSchedule(ctx context.Context, q *Queue, schedule Put) (string, error) {
	arguments := wire.Fields{}.String(wire.CompareScheduleArgsQueueName, q.name).
		String(wire.CompareScheduleArgsName, schedule.Name).
		String(wire.CompareScheduleArgsKey, schedule.Key).
		String(wire.CompareScheduleArgsCron, schedule.Cron).
		String(wire.CompareScheduleArgsTimeZone, schedule.TimeZone).
		I64(wire.CompareScheduleArgsEveryMs, millisecondsOf(schedule.Every))
	return request(ctx, q.client.calls, repeatable, "compareSchedule", arguments, wire.String)
}

// owners makes one try to read the address of each partition's owner.
func (q *Queue) owners(ctx context.Context, via caller) ([]string, error) {
	owners, err := invoke(ctx, via, "getQueueLocations", wire.Fields{}.String(wire.GetQueueLocationsArgsQueueName, q.name), wire.Strings)
	if err == nil && (len(owners) == 0 || !fitsI16(len(owners))) {
		return nil, badReply("getQueueLocations")
	}
	return owners, err
}
