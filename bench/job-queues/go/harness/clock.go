package harness

import "golang.org/x/sys/unix"

// nowMicros reads the monotonic clock that all processes share. The time package only exposes differences of it.
func nowMicros() int64 {
	var now unix.Timespec
	// The call fails only for an unknown clock.
	_ = unix.ClockGettime(unix.CLOCK_MONOTONIC, &now)
	return now.Nano() / 1000
}
