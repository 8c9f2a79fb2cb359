package ha

import (
	"io"
	"net"
	"sync/atomic"
	"testing"

	"rmqbench/internal/eventually"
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

// TestBecomeMasterWithPartialRecord: a slave whose connection broke inside a record has written nothing of it, and
// begins its epoch there when it becomes master.
func TestBecomeMasterWithPartialRecord(t *testing.T) {
	t.Parallel()

	for k := range int64(40) {
		var c controller
		master := c.node(t, replicaOptions{id: 1})
		slave := c.node(t, replicaOptions{id: 2})
		c.elect(t, 1, master)
		master.put("m", 20)

		cut := newCutter(t, master.addr, func(n int64) int64 {
			if n > 0 {
				return 0
			}
			return masterHandshake + epochSize + autoHeader + 1000 + 13*k
		})
		if err := slave.BecomeSlave(1, cut.addr); err != nil {
			t.Fatal(err)
		}

		var whole int64 // end of the last record that arrives completely
		for {
			view := master.st.View(whole, 4)
			next := whole + int64(be.Uint32(view.Bytes))
			view.Release()
			if next > 1000+13*k {
				break
			}
			whole = next
		}

		eventually.True(t, "the whole records", func() bool { return slave.st.MaxPhysical() >= whole })
		slave.stopFollower()
		end := slave.st.MaxPhysical()
		c.elect(t, 2, slave, master)
		if start := slave.Epochs()[1].Start; end != whole || start != whole {
			t.Errorf("the log ended at %d, and the new epoch begins at %d, want %d", end, start, whole)
		}

		slave.put("n", 20)
		master.sameAs(slave)
		master.stop()
		slave.stop()
	}
}
