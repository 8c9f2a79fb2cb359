//go:build linux && !portable

package chaos

import (
	"context"
	"errors"
	"math"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"rmqbench/internal/i18n"
)

// unshareNetwork moves the calling thread to a new network namespace with only a loopback device.
func unshareNetwork() error {
	if err := unix.Unshare(unix.CLONE_NEWNET); err != nil {
		return i18n.Errorf("creating a network namespace: %w", err)
	}

	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return i18n.Errorf("opening a socket to configure the loopback device: %w", err)
	}
	defer unix.Close(fd) //nolint:errcheck // nothing was written

	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}

	lo.SetUint16(unix.IFF_UP | unix.IFF_RUNNING)
	if err := unix.IoctlIfreq(fd, unix.SIOCSIFFLAGS, lo); err != nil {
		return i18n.Errorf("bringing the loopback device up: %w", err)
	}
	return nil
}

// dialTimeout is how long to wait if the accept queue of a node is full.
const dialTimeout = time.Second

// dial connects to a port inside the sandbox. The sandbox's thread only creates the socket, which takes the place of
// the dialer's own, because connecting to a frozen node may block.
func (s *Sandbox) dial(port int) (*net.TCPConn, error) {
	dialer := net.Dialer{Timeout: dialTimeout, Control: func(_, _ string, raw syscall.RawConn) (err error) {
		var inside int
		s.Do(func() {
			inside, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
		})
		if err != nil {
			return err
		}

		controlErr := raw.Control(func(own uintptr) { err = unix.Dup3(inside, int(own), unix.O_CLOEXEC) })
		return errors.Join(controlErr, err, unix.Close(inside))
	}}

	node := netip.AddrPortFrom(netip.MustParseAddr("127.0.0.1"), uint16(port))
	return dialer.DialTCP(context.Background(), "tcp4", netip.AddrPort{}, node)
}

// isListening reports whether a process inside the sandbox listens on a TCP port.
//
// Sockets with SO_REUSEADDR may share a port unless one of them listens. Go, Java and Erlang set that option on their
// listeners, so binding the port for a moment detects a listener, and does not keep one from starting. The table in
// /proc/net/tcp would cost milliseconds, because the kernel scans the sockets of all namespaces for it.
func (s *Sandbox) isListening(port int) (_ bool, err error) {
	var probe int
	s.Do(func() { probe, err = unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0) })
	if err != nil {
		return false, err
	}
	defer unix.Close(probe) //nolint:errcheck // nothing was written

	if err := unix.SetsockoptInt(probe, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return false, err
	}

	err = unix.Bind(probe, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}, Port: port})
	if errors.Is(err, unix.EADDRINUSE) {
		return true, nil
	}
	return false, err
}

// setPacketLoss makes a socket drop a share of the packets that it receives, from 0 to 1. It attaches
// a classic BPF program (linux/filter.h) that compares a random number, which needs no privileges.
func setPacketLoss(socket syscall.Conn, share float64) {
	raw, err := socket.SyscallConn()
	if err != nil {
		return // closed
	}

	_ = raw.Control(func(fd uintptr) { // fails only on a closed socket
		if share == 0 {
			_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0) // fails if there is none
			return
		}

		const keepAll, random = math.MaxUint32, 0xfffff000 + 56 // SKF_AD_OFF + SKF_AD_RANDOM
		program := []unix.SockFilter{
			{Code: unix.BPF_LD | unix.BPF_W | unix.BPF_ABS, K: random},
			{Code: unix.BPF_JMP | unix.BPF_JGE | unix.BPF_K, Jt: 0, Jf: 1, K: uint32(min(share*(1<<32), math.MaxUint32))},
			{Code: unix.BPF_RET | unix.BPF_K, K: keepAll},
			{Code: unix.BPF_RET | unix.BPF_K, K: 0},
		}
		if share >= 1 {
			program = program[3:]
		}

		_ = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER,
			&unix.SockFprog{Len: uint16(len(program)), Filter: &program[0]})
	})
}
