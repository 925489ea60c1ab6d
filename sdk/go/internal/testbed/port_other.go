//go:build !linux

package testbed

import (
	"net"
	"testing"
)

// ReserveAddress returns a loopback address that is free now. Only Linux lets a server share its port with a reservation.
func ReserveAddress(testing.TB) string {
	probe := Must(net.Listen("tcp", "127.0.0.1:0"))
	defer probe.Close()
	return probe.Addr().String()
}
