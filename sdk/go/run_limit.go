package hqueue

import (
	"regexp"
	"strconv"
	"time"
)

const (
	// defaultMaxRunTime is the broker's default.
	defaultMaxRunTime = time.Hour
	// lateStart allows for a push that has waited for a slot, because the broker counts from the push.
	lateStart = 500 * time.Millisecond
)

var (
	durationForm  = regexp.MustCompile(`^([0-9]+)(ms|s|m|h|d)$`)
	durationUnits = map[string]time.Duration{"ms": time.Millisecond, "s": time.Second, "m": time.Minute, "h": time.Hour, "d": 24 * time.Hour}
)

// maxRunTimeOf returns the max-run-time that the code sets, or else the default.
func maxRunTimeOf(options map[string]string) time.Duration {
	found := durationForm.FindStringSubmatch(options["max-run-time"])
	if found == nil {
		return defaultMaxRunTime
	}
	count, err := strconv.Atoi(found[1])
	if err != nil {
		return defaultMaxRunTime
	}
	return time.Duration(count) * durationUnits[found[2]]
}

// hasReachedLimit tells a timeout from an operator's cancel, for which the broker sends the same. The caller must not hold the mutex.
func (a *attachment) hasReachedLimit(topic string, ranFor time.Duration) bool {
	limit := a.registration.maxRunTime
	for _, task := range a.taskList() {
		if task.Topic == topic && task.TimeoutMs != 0 {
			limit = time.Duration(task.TimeoutMs) * time.Millisecond
		}
	}
	return ranFor+lateStart >= limit
}
