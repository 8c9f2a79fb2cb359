//go:build e2e

package ha

import (
	"io"
	"net"
	"testing"

	"rmqbench/internal/eventually"
)

// TestDisconnectAnywhere: a connection may end at any byte of a frame. The next one continues
// there.
func TestDisconnectAnywhere(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name string
		id   int64
		head int64 // bytes before the log
	}{{"classic", 0, classicHeader}, {"auto-switch", 1, masterHandshake + epochSize + autoHeader}} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			var c controller
			master := c.node(t, replicaOptions{id: row.id})
			slave := c.node(t, replicaOptions{id: 2 * row.id})

			if row.id == 0 {
				master.lead(0)
			} else {
				c.elect(t, 1, master)
			}

			master.put("m", 200)
			cut := newCutter(t, master.addr, func(n int64) int64 {
				known := min(max(slave.st.MaxPhysical()-1, 0)%slave.st.LogFileSize(), compareBytes) // is sent once more
				known += known / 5000 * int64(headerSize(row.id != 0))

				switch {
				case n >= 400:
					return 1 << 40
				case n%4 == 0:
					return n / 4 % row.head // before there is any log
				}

				if master.st.MaxPhysical()-slave.st.MaxPhysical() < 2000 { // the connection must have more to carry than it may
					master.put("more", 30)
				}

				// The slave keeps only whole records, and reconnects at once only if it has got one.
				return row.head + known + n%130 + 500*(n%2)
			})
			if err := slave.BecomeSlave(1, cut.addr); err != nil {
				t.Fatal(err)
			}

			eventually.True(t, "400 cuts", func() bool { return cut.cuts.Load() >= 400 })
			master.put("n", 200)
			slave.sameAs(master)
		})
	}
}

// TestSilentPeers: both sides disconnect a peer that sends nothing any more, but not one
// that sends heartbeats.
func TestSilentPeers(t *testing.T) {
	t.Parallel()
	quick := func(c *Config) {
		c.HaSendHeartbeatInterval = 100
		c.HaHousekeepingInterval = 8000
	} // a busy machine may say nothing for seconds
	master := start(t, replicaOptions{cfg: quick})
	slave := start(t, replicaOptions{cfg: quick})
	lonely := start(t, replicaOptions{cfg: quick})
	master.lead(0)
	master.put("m", 10)
	slave.follow(0, master)
	slave.sameAs(master)
	link := (*master.links.Load())[0]

	came := make(chan struct{}, 10)
	addr := badMaster(t, func(conn net.Conn) {
		came <- struct{}{}
		_, _ = io.Copy(io.Discard, conn) // until the slave disconnects
	})
	if err := lonely.BecomeSlave(0, addr); err != nil {
		t.Fatal(err)
	}
	silent := dial(t, master.addr)
	if _, err := silent.Write(be.AppendUint64(nil, uint64(master.st.MaxPhysical()))); err != nil {
		t.Fatal(err)
	}
	if _, err := io.Copy(io.Discard, silent); err != nil { // until it is closed
		t.Error(err)
	}
	<-came
	<-came
	// The silent peer sees the end of its connection a moment before the master has removed it.
	eventually.True(t, "one connection is left", func() bool { return len(*master.links.Load()) == 1 })
	if (*master.links.Load())[0] != link {
		t.Error("the connection that was in order has ended")
	}
}
