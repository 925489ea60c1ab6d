package testbed

import "syscall"

// A test binary that panics or times out runs no clean-up, so the kernel ends its brokers.
func init() {
	processAttributes = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
}
