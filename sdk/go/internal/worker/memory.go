package worker

import (
	"maps"
	"time"

	"hqueue.invalid/sdk/go/internal/wire"
)

// maxRemembered bounds the ids of one partition to a few megabytes. A message that is not remembered is merely repeated.
const maxRemembered = 100_000

// A memory holds the messages that abandoned jobs have consumed: for each partition, the ids and when they are forgotten.
type memory map[int]map[memoryKey]time.Time

// A memoryKey includes the epoch, because in another one an older job of the key may have run again on another worker.
type memoryKey struct {
	epoch int64
	id    wire.ID
}

func (m memory) add(partition int, epoch int64, messages []wire.Message, now time.Time) {
	m.forget(partition, func(_ memoryKey, until time.Time) bool { return !now.Before(until) })
	for _, message := range messages {
		if m[partition] == nil {
			m[partition] = map[memoryKey]time.Time{}
		}
		if len(m[partition]) < maxRemembered {
			m[partition][memoryKey{epoch, message.ID}] = now.Add(rememberFor)
		}
	}
}

// take returns how many messages at the start of a push have been consumed already. Each counts only once.
func (m memory) take(partition int, epoch int64, messages []wire.Message, now time.Time) int {
	for i, message := range messages {
		key := memoryKey{epoch, message.ID}
		if !now.Before(m[partition][key]) {
			// A seek may be replaying the later messages.
			m.forget(partition, func(other memoryKey, until time.Time) bool { return !other.id.Before(message.ID) || !now.Before(until) })
			return i
		}
		delete(m[partition], key)
	}
	return len(messages)
}

func (m memory) forget(partition int, matches func(memoryKey, time.Time) bool) {
	maps.DeleteFunc(m[partition], matches)
	if len(m[partition]) == 0 {
		delete(m, partition)
	}
}
