package profiles

import (
	"fmt"
	"net"
	"syscall"
	"testing"

	"rmqbench/profiles/internal/rocketmq"
)

// TestPortsOfOtherProcesses: a port that another process has claimed is not taken, though
// nobody listens on it yet.
func TestPortsOfOtherProcesses(t *testing.T) {
	t.Parallel()

	// A child that another test starts now would have a copy of our sockets until it runs its
	// own program, and keep them open.
	syscall.ForkLock.RLock()
	defer syscall.ForkLock.RUnlock()

	const port = maxPort + 100 // outside the range that is handed out
	other, err := net.ListenPacket("udp4", fmt.Sprintf("127.0.0.1:%d", port+1))
	if err != nil {
		t.Fatal(err)
	}
	if tryReserve(port, rocketmq.PortOffsets(RoleBroker)) {
		t.Error("a broker got a port of another process")
	}
	if err := other.Close(); err != nil {
		t.Fatal(err)
	}
	if !tryReserve(port, rocketmq.PortOffsets(RoleBroker)) {
		t.Error("ports that were refused, or are free again, cannot be had")
	}

	releasePorts(port, rocketmq.PortOffsets(RoleBroker))
}
