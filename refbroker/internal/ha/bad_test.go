package ha

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
)

// TestGarbageOnThePort: a peer that does not speak the protocol is disconnected. The log
// and the real slaves are not affected.
func TestGarbageOnThePort(t *testing.T) {
	t.Parallel()

	classic := func(end int64) []byte { return be.AppendUint64(nil, uint64(end)) }
	for _, row := range []struct {
		name string
		id   int64
		says []byte
	}{
		{"http to classic", 0, []byte("GET / HTTP/1.1\r\n\r\n")},
		{"http to auto-switch", 1, []byte("GET / HTTP/1.1\r\n\r\n")},
		{"negative end", 0, classic(-5)},
		{"end beyond ours", 0, classic(1 << 40)},
		{"a report that was never sent", 0, append(classic(0), classic(1<<30)...)},
		{"classic slave of auto-switch", 1, append(classic(0), classic(0)...)},
		{"auto-switch slave of classic", 0, (&handshakeRequest{id: 2}).encode()},
		{"report beyond ours", 1, append((&handshakeRequest{id: 2}).encode(), be.AppendUint64([]byte{0, 0, 0, 2}, 1<<40)...)},
		{"state that is none", 1, append((&handshakeRequest{id: 2}).encode(), make([]byte, 12)...)},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			var c controller
			master := c.node(t, replicaOptions{id: row.id})
			slave := c.node(t, replicaOptions{id: row.id * 2})

			if row.id == 0 {
				master.lead(0)
			} else {
				c.elect(t, 1, master)
			}

			master.put("m", 50)
			conn := dial(t, master.addr)
			if _, err := conn.Write(row.says); err != nil {
				t.Fatal(err)
			}
			if err := conn.SetReadDeadline(time.Now().Add(20 * time.Second)); err != nil {
				t.Fatal(err)
			}
			if _, err := io.Copy(io.Discard, conn); err != nil && strings.Contains(err.Error(), "timeout") {
				t.Error("the connection stays open")
			}

			if strings.HasPrefix(row.name, "http") {
				eventually.True(t, "a complaint that it is another protocol", func() bool {
					master.logLimiter.mu.Lock()
					defer master.logLimiter.mu.Unlock()
					for said := range master.logLimiter.logged {
						if strings.Contains(said, errProtocol.Error()) {
							return true
						}
					}
					return false
				})
			}

			slave.follow(1, master)
			slave.sameAs(master)
		})
	}
}

// badMaster is a fake master that runs says on each connection.
func badMaster(t *testing.T, says func(conn net.Conn)) string {
	t.Helper()

	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })

	go func() {
		for {
			conn, err := listener.Accept()
			if err != nil {
				return
			}
			says(conn)
			conn.Close()
		}
	}()
	return listener.Addr().String()
}

// TestBadMaster: a slave does not write bytes that cannot be from its master's log.
func TestBadMaster(t *testing.T) {
	t.Parallel()
	record := make([]byte, 200)
	be.PutUint32(record, 100)
	be.PutUint32(record[4:], 0xDAA320A7)
	piece := func(f frame, auto bool, b []byte) []byte {
		f.size = max(f.size, len(b))
		return append(f.appendTo(nil, auto), b...)
	}

	for _, row := range []struct {
		name string
		id   int64
		says func(end int64) []byte
	}{
		{"no records", 0, func(end int64) []byte { return piece(frame{offset: end}, false, make([]byte, 100)) }},
		{"text", 0, func(end int64) []byte { return []byte(strings.Repeat("HTTP/1.1 400 Bad Request\r\n", 100)) }},
		{"a record across the end of the file", 0, func(end int64) []byte {
			b := be.AppendUint32(nil, testFileSize)
			return piece(frame{offset: end}, false, append(b, record[4:]...))
		}},
		{"another offset", 0, func(end int64) []byte { return piece(frame{offset: end + 1}, false, record) }},
		{"absurd length", 0, func(end int64) []byte { return piece(frame{offset: end, size: 1 << 30}, false, nil) }},
		{"negative length", 0, func(end int64) []byte {
			b := piece(frame{offset: end}, false, nil)
			be.PutUint32(b[8:], 1<<31+1)
			return b
		}},
		{"no handshake", 2, func(end int64) []byte { return piece(frame{offset: end, epoch: 1}, true, record) }},
		{"absurd count of epochs", 2, func(end int64) []byte {
			b := (&handshakeResponse{end: end}).encode()
			be.PutUint32(b[4:], 12<<24)
			return b
		}},
		{"epochs in no order", 2, func(end int64) []byte {
			return (&handshakeResponse{end: end, last: 2, epochs: []Epoch{{Epoch: 2}, {Epoch: 1}}}).encode()
		}},
		{"another log", 2, func(end int64) []byte {
			return (&handshakeResponse{end: end, last: 7, epochs: []Epoch{{Epoch: 7, Start: 5}}}).encode()
		}},
		{"an older master", 2, func(end int64) []byte { return (&handshakeResponse{end: 0, last: 0, epochs: []Epoch{{}}}).encode() }},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			var c controller
			master := c.node(t, replicaOptions{id: row.id / 2})
			slave := c.node(t, replicaOptions{id: row.id})

			if row.id == 0 {
				master.lead(0)
			} else {
				c.elect(t, 1, master)
			}

			master.put("m", 20)
			slave.follow(1, master)
			slave.sameAs(master)
			end := slave.st.MaxPhysical()
			epochs := len(slave.Epochs())
			slave.stopFollower()
			said := make(chan struct{}, 100)
			addr := badMaster(t, func(conn net.Conn) {
				_, _ = conn.Write(row.says(end))
				_, _ = io.Copy(io.Discard, conn) // until the slave disconnects
				said <- struct{}{}
			})
			if err := slave.BecomeSlave(1, addr); err != nil {
				t.Fatal(err)
			}

			<-said
			<-said // it tries again
			if got := slave.st.MaxPhysical(); got != end || len(slave.Epochs()) != epochs {
				t.Errorf("the log went from %d to %d", end, got)
			}

			slave.SetMaster(master.addr)
			master.put("m", 20)
			slave.sameAs(master)
		})
	}
}

// TestUselessConnectionsBecomeRare: a slave that cannot store what it receives, because
// its disk is full, does not reconnect fifty times a second.
func TestUselessConnectionsBecomeRare(t *testing.T) {
	t.Parallel()

	slave := start(t, replicaOptions{})
	attempts := make(chan time.Time, 100)
	addr := badMaster(t, func(conn net.Conn) {
		f := frame{size: 100}
		_, _ = conn.Write(append(f.appendTo(nil, false), make([]byte, 100)...))
		_, _ = io.Copy(io.Discard, conn) // until the slave disconnects
		attempts <- time.Now()
	})
	if err := slave.BecomeSlave(0, addr); err != nil {
		t.Fatal(err)
	}

	began := <-attempts

	for range 4 {
		<-attempts
	}

	// A slow machine only makes it longer. Half of the pauses: the first may have begun before.
	if took, want := (<-attempts).Sub(began), minReconnectDelay*(1+2+4+8+16)/2; took < want {
		t.Errorf("5 more attempts within %s, want at least %s", took, want)
	}
}

// TestFirstReport: the first report is sent at once or, with haReportAtOnce=false, later: here after
// unsolicited data from the master.
func TestFirstReport(t *testing.T) {
	t.Parallel()

	record := protocol.AppendMessage(nil, &protocol.Message{Topic: "T", Body: make([]byte, 8)})
	for atOnce, want := range map[bool]uint64{true: 0, false: 100} {
		slave := start(t, replicaOptions{cfg: func(c *Config) {
			c.HaReportAtOnce = atOnce
			c.HaSendHeartbeatInterval = 3_600_000
		}})

		first := make(chan uint64, 100)
		addr := badMaster(t, func(conn net.Conn) {
			b := make([]byte, reportSize)
			if atOnce {
				_, _ = io.ReadFull(conn, b)
			} else {
				_, _ = conn.Write(append((&frame{size: 100}).appendTo(nil, false), record...))
				_, _ = io.ReadFull(conn, b)
			}
			first <- be.Uint64(b)
		})
		if err := slave.BecomeSlave(0, addr); err != nil {
			t.Fatal(err)
		}
		if got := <-first; got != want {
			t.Errorf("at once: %v: the first report is %d, want %d", atOnce, got, want)
		}
	}
}

// TestReportsDespiteHeartbeats: a slave reports on time even if the master's heartbeats are so frequent that its
// reads never time out. A master disconnects a silent slave.
func TestReportsDespiteHeartbeats(t *testing.T) {
	t.Parallel()

	const interval = 3000 // ms: no machine is busy for as long as that
	slave := start(t, replicaOptions{cfg: func(c *Config) { c.HaSendHeartbeatInterval = interval }})
	reports := make(chan struct{}, 100)
	addr := badMaster(t, func(conn net.Conn) {
		go func() {
			for b := make([]byte, reportSize); ; reports <- struct{}{} {
				if _, err := io.ReadFull(conn, b); err != nil {
					return
				}
			}
		}()

		alive := (&frame{}).appendTo(nil, false)
		for err := error(nil); err == nil && len(reports) < 3; time.Sleep(interval / 30 * time.Millisecond) {
			_, err = conn.Write(alive)
		}
	})
	if err := slave.BecomeSlave(0, addr); err != nil {
		t.Fatal(err)
	}

	eventually.True(t, "the slave has reported again, and again", func() bool { return len(reports) >= 3 })
}
