//go:build linux && !portable

package sysmon

import (
	"net/netip"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// readSockets returns TCP_INFO (see tcp(7)) of each descriptor that is a connected TCP socket. The system calls only read,
// so a descriptor that is closed or reused during the scan does no harm.
func readSockets() map[socket]tcpCounters {
	all := map[socket]tcpCounters{}
	descriptors, _ := os.ReadDir("/proc/self/fd") // without /proc, connections are not measured
	for _, d := range descriptors {
		fd, _ := strconv.Atoi(d.Name())
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			continue
		}

		if s := (socket{addressOf(unix.Getsockname(fd)), addressOf(unix.Getpeername(fd))}); s.remote.IsValid() {
			all[s] = countersOf(info)
		}
	}

	return all
}

func countersOf(info *unix.TCPInfo) tcpCounters {
	counters := tcpCounters{
		sent:          info.Data_segs_out,
		retransmitted: info.Total_retrans - info.Dsack_dups, // the peer reports needless retransmissions with D-SACK
		received:      info.Data_segs_in,
		outOfOrder:    info.Rcv_ooopack,
		minRoundTrip:  info.Min_rtt,
		roundTrip:     info.Rtt,
	}

	// Bytes also wait if the peer's process does not read, which closes its window.
	if hasRoom := info.Snd_wnd > (info.Unacked+2)*info.Snd_mss; hasRoom {
		counters.unsent = info.Notsent_bytes
	}
	return counters
}

// addressOf returns the zero value after an error.
func addressOf(address unix.Sockaddr, _ error) netip.AddrPort {
	switch a := address.(type) {
	case *unix.SockaddrInet4:
		return netip.AddrPortFrom(netip.AddrFrom4(a.Addr), uint16(a.Port))
	case *unix.SockaddrInet6:
		return netip.AddrPortFrom(netip.AddrFrom16(a.Addr).Unmap(), uint16(a.Port))
	}
	return netip.AddrPort{}
}
