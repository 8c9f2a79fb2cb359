package profiles

import (
	"math/rand/v2"
	"net"
	"runtime"
	"strconv"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/internal/rocketmq"
	"rmqbench/profiles/target"
)

// Ports are chosen below the ephemeral range (32768 and up on Linux), so that no client socket takes one.
const (
	minPort = 20000
	maxPort = 32000
)

// reservations has a net.PacketConn for each reserved port. A Java node takes seconds until it listens,
// and meanwhile no other start, in any process, may choose its ports. So a TCP port is reserved by
// binding the UDP port with the same number, which the kernel releases when this process ends.
var reservations sync.Map

// ReservePort finds a main port for a RocketMQ node with this role, such that its other ports are
// free as well. All of them stay reserved until ReleasePort.
func ReservePort(role string) (int, error) { return reservePorts(role, rocketmq.PortOffsets(role)) }

// ReleasePort releases the ports that ReservePort has reserved.
func ReleasePort(role string, port int) { releasePorts(port, rocketmq.PortOffsets(role)) }

func reservePorts(role string, offsets []int) (int, error) {
	for range 1000 {
		if port := minPort + rand.IntN(maxPort-minPort); tryReserve(port, offsets) {
			if findBusyPort(port, offsets) == 0 {
				return port, nil
			}
			releasePorts(port, offsets)
		}
	}

	return 0, i18n.Errorf("found no free ports for a %s between %d and %d: stop the processes that use them", role, minPort, maxPort)
}

// tryReserve reserves all of the ports, or none.
func tryReserve(port int, offsets []int) bool {
	for i, offset := range offsets {
		conn, err := net.ListenPacket("udp4", target.Placement{Port: port + offset}.Address())
		if err != nil {
			releasePorts(port, offsets[:i])
			return false
		}
		reservations.Store(port+offset, conn)
	}

	return true
}

func releasePorts(port int, offsets []int) {
	for _, offset := range offsets {
		if conn, ok := reservations.LoadAndDelete(port + offset); ok {
			_ = conn.(net.PacketConn).Close()
		}
	}
}

// findBusyPort returns the first of the ports on which a node could not listen, or 0. A broker's
// replication port is bound to all interfaces. On macOS that succeeds beside a loopback listener.
func findBusyPort(port int, offsets []int) int {
	hosts := []string{""}
	if runtime.GOOS != "linux" {
		hosts = append(hosts, target.Loopback)
	}

	for _, offset := range offsets {
		for _, h := range hosts {
			l, err := net.Listen("tcp", h+":"+strconv.Itoa(port+offset))
			if err != nil {
				return port + offset
			}
			_ = l.Close()
		}
	}

	return 0
}
