package sysmon

import (
	"net/netip"

	"rmqbench/results"
)

// socket identifies a TCP connection.
type socket struct{ local, remote netip.AddrPort }

// tcpCounters are the kernel's totals for a connection, as in results.Connections. They wrap around.
type tcpCounters struct{ sent, retransmitted, received, outOfOrder, minRoundTrip uint32 }

// TCPMonitor follows all TCP connections of this process, so it needs no support from a client library. Its zero value
// is ready for use.
type TCPMonitor struct{ last map[socket]tcpCounters }

// Sample returns the traffic since the last call, by remote address.
func (m *TCPMonitor) Sample() map[string]results.Connections {
	now := readSockets()
	sums := map[string]results.Connections{}
	for s, c := range now {
		last := m.last[s]
		if address := s.remote.String(); c.sent != last.sent && m.last != nil {
			sums[address] = sums[address].Plus(results.Connections{
				Sent:          int64(c.sent - last.sent),
				Received:      int64(c.received - last.received),
				OutOfOrder:    int64(c.outOfOrder - last.outOfOrder),
				Retransmitted: max(0, int64(int32(c.retransmitted-last.retransmitted))),
				MinRoundTrip:  int64(c.minRoundTrip),
			})
		}
	}

	m.last = now
	return sums
}
