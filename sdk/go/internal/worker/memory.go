package worker

import (
	"maps"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// maxRemembered bounds the ids of one partition to a few megabytes. A message that is not remembered is merely repeated.
const maxRemembered = 100_000

// A memory holds the messages that abandoned jobs have consumed: for each partition, the ids and when they are forgotten.
type memory map[int]map[wire.ID]time.Time

func (m memory) add(partition int, messages []wire.Message, now time.Time) {
	m.forget(partition, func(_ wire.ID, until time.Time) bool { return !now.Before(until) })
	for _, message := range messages {
		if m[partition] == nil {
			m[partition] = map[wire.ID]time.Time{}
		}
		if len(m[partition]) < maxRemembered {
			m[partition][message.ID] = now.Add(rememberFor)
		}
	}
}

// take returns how many messages at the start of a push have been consumed already. Each counts only once.
func (m memory) take(partition int, messages []wire.Message, now time.Time) int {
	for i, message := range messages {
		if !now.Before(m[partition][message.ID]) {
			// A seek may be replaying the later messages.
			m.forget(partition, func(id wire.ID, until time.Time) bool { return message.ID.Before(id) || !now.Before(until) })
			return i
		}
		delete(m[partition], message.ID)
	}
	return len(messages)
}

func (m memory) forget(partition int, matches func(wire.ID, time.Time) bool) {
	maps.DeleteFunc(m[partition], matches)
	if len(m[partition]) == 0 {
		delete(m, partition)
	}
}
