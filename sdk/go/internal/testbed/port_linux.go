package testbed

import (
	"fmt"
	"syscall"
	"testing"
)

// ReserveAddress returns a loopback address for a server. A socket stays bound to it without listening, so that the kernel gives
// the port to no other process until the test ends.
func ReserveAddress(t testing.TB) string {
	t.Helper()
	socket := Must(syscall.Socket(syscall.AF_INET, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0))
	t.Cleanup(func() { _ = syscall.Close(socket) })
	if err := syscall.SetsockoptInt(socket, syscall.SOL_SOCKET, syscall.SO_REUSEADDR, 1); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Bind(socket, &syscall.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}
	bound := Must(syscall.Getsockname(socket)).(*syscall.SockaddrInet4)
	return fmt.Sprintf("127.0.0.1:%d", bound.Port)
}
