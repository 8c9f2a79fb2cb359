package ha

import (
	"io"
	"net"
	"sync/atomic"
	"testing"
)

// cutter is a proxy between a slave and its master. It closes each connection after next() bytes from the
// master.
type cutter struct {
	addr string
	cuts atomic.Int64
}

func newCutter(t *testing.T, master string, next func(n int64) int64) *cutter {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	c := &cutter{addr: listener.Addr().String()}
	go func() {
		for {
			slave, err := listener.Accept()
			if err != nil {
				return
			}
			to, err := net.Dial("tcp", master)
			if err != nil {
				slave.Close()
				continue
			}
			go func() {
				_, _ = io.Copy(to, slave)
				to.Close()
			}()
			_, _ = io.CopyN(slave, to, next(c.cuts.Load())) // ends with either side
			c.cuts.Add(1)
			slave.Close()
			to.Close()
		}
	}()
	return c
}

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
			master, slave := c.node(t, replicaOptions{id: row.id}), c.node(t, replicaOptions{id: 2 * row.id})
			if row.id == 0 {
				master.lead(0)
			} else {
				c.elect(t, 1, master)
			}
			master.put("m", 200)
			cut := newCutter(t, master.addr, func(n int64) int64 {
				known := min(slave.st.MaxPhysical(), compareBytes) // is sent once more
				known += known / 5000 * int64(headerSize(row.id != 0))
				switch {
				case n >= 400:
					return 1 << 40
				case n%4 == 0:
					return n / 4 % row.head // before there is any log
				}
				return row.head + known + n%130
			})
			if err := slave.BecomeSlave(1, cut.addr); err != nil {
				t.Fatal(err)
			}
			eventually(t, "400 cuts", func() bool { return cut.cuts.Load() >= 400 })
			master.put("n", 200)
			slave.sameAs(master)
		})
	}
}

// TestBecomeMasterWithPartialRecord: a slave whose connection broke inside a record removes that record when it becomes
// master.
func TestBecomeMasterWithPartialRecord(t *testing.T) {
	t.Parallel()
	for k := range int64(40) {
		var c controller
		master, slave := c.node(t, replicaOptions{id: 1}), c.node(t, replicaOptions{id: 2})
		c.elect(t, 1, master)
		master.put("m", 20)
		cut := newCutter(t, master.addr, func(int64) int64 { return masterHandshake + epochSize + autoHeader + 1000 + 13*k })
		if err := slave.BecomeSlave(1, cut.addr); err != nil {
			t.Fatal(err)
		}
		eventually(t, "some of the log", func() bool { return slave.st.MaxPhysical() > 1000 })
		slave.stopFollower()
		half := slave.st.MaxPhysical()
		c.elect(t, 2, slave, master)
		if whole := slave.Epochs()[1].Start; whole > half || half-whole > 500 {
			t.Errorf("the log ended at %d, and the new epoch begins at %d", half, whole)
		}
		slave.put("n", 20)
		master.sameAs(slave)
		master.stop()
		slave.stop()
	}
}
