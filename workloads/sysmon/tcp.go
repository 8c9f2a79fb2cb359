package sysmon

import (
	"net/netip"

	"rmqbench/results"
)

// socket identifies a TCP connection.
type socket struct{ local, remote netip.AddrPort }

// tcpCounters are the kernel's totals for a connection, as in results.Connections. They wrap around.
type tcpCounters struct {
	sent, retransmitted, received, outOfOrder uint32
	minRoundTrip, roundTrip, unsent           uint32 // current values
}

// minBusySegments is the number of segments after which the smoothed round trip, which gives each of them an eighth of the
// weight (RFC 6298), mostly describes the latest interval.
const minBusySegments = 8

// TCPMonitor follows all TCP connections of this process, so it needs no support from a client library. Its zero value
// is ready for use.
type TCPMonitor struct{ last map[socket]tcpCounters }

// Sample returns the traffic since the last call, by remote address.
func (m *TCPMonitor) Sample() map[string]results.Connections {
	now := readSockets()
	sums := map[string]results.Connections{}
	for s, c := range now {
		last := m.last[s]
		if c.sent == last.sent || m.last == nil {
			continue
		}

		traffic := results.Connections{
			Sent:          int64(c.sent - last.sent),
			Received:      int64(c.received - last.received),
			OutOfOrder:    int64(c.outOfOrder - last.outOfOrder),
			Retransmitted: max(0, int64(int32(c.retransmitted-last.retransmitted))),
			MinRoundTrip:  int64(c.minRoundTrip),
			Unsent:        int64(c.unsent),
		}
		if traffic.Sent >= minBusySegments {
			traffic.RoundTrip = int64(c.roundTrip)
		}

		address := s.remote.String()
		sums[address] = sums[address].Plus(traffic)
	}

	m.last = now
	return sums
}
