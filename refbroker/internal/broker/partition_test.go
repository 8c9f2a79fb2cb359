//go:build e2e

package broker

import (
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/protocol"
)

// relay is a TCP proxy. After it is cut, it forwards nothing, but the connections stay open.
type relay struct {
	addr string
	cut  atomic.Bool
	wg   sync.WaitGroup
}

func startRelay(t *testing.T, to string) *relay {
	t.Helper()

	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	r := &relay{addr: l.Addr().String()}
	var mu sync.Mutex
	var conns []net.Conn
	keep := func(c net.Conn) {
		mu.Lock()
		defer mu.Unlock()
		conns = append(conns, c)
	}

	r.wg.Go(func() {
		for {
			in, err := l.Accept()
			if err != nil {
				return
			}

			keep(in)
			out, err := net.Dial("tcp", to)
			if err != nil {
				in.Close()
				continue
			}

			keep(out)
			r.wg.Go(func() { r.forward(in, out) })
			r.wg.Go(func() { r.forward(out, in) })
		}
	})
	t.Cleanup(func() {
		l.Close()
		mu.Lock()
		for _, c := range conns {
			c.Close()
		}
		mu.Unlock()
		r.wg.Wait()
	})
	return r
}

// forward copies one direction. After the cut it discards data and EOF.
func (r *relay) forward(from io.Reader, to io.WriteCloser) {
	b := make([]byte, 32<<10)
	for {
		n, err := from.Read(b)
		if r.cut.Load() {
			if err != nil {
				return
			}
			continue
		}

		if err != nil {
			to.Close()
			return
		}
		if _, err := to.Write(b[:n]); err != nil {
			return
		}
	}
}

// TestPartition cuts off a master from its controller, which elects another one. Clients
// and the slave still reach the old master. It replicates asynchronously, so only its lease
// keeps it from acknowledging messages that its successor lacks.
func TestPartition(t *testing.T) {
	t.Parallel()
	g := brokertest.StartGroup(t, func(c *controller.Config) { c.Notify = false }) // notifications would be cut off too
	between := startRelay(t, g.Controller.Addr().String())
	quick := func(c *Config) {
		c.AllAckInSyncStateSet = false
		c.ControllerHeartbeatTimeout = 10_000
		c.BrokerHeartbeatInterval = 100
		c.SyncBrokerMetadataPeriod = 200
	}
	old := startWith(t, g.ReplicaConfig(quick, func(c *Config) { c.ControllerAddr = between.addr }))
	next := startWith(t, g.ReplicaConfig(quick))
	old.awaitInSync(2)

	var acked []string
	between.cut.Store(true)
	refused := 0
	for i := 0; !next.isMaster(); i++ {
		body := fmt.Sprint("m", i)
		if resp := old.TrySend(brokertest.SendHeader("T", 0, ""), body); resp.Status == protocol.RespSuccess {
			acked = append(acked, body)
		} else {
			refused++
		}

		time.Sleep(time.Millisecond)
		if i > 1_000_000 {
			t.Fatal("nobody else is elected")
		}
	}
	for i := range 20 { // the old one does not know yet
		if resp := old.TrySend(brokertest.SendHeader("T", 0, ""), "late"); resp.Status == protocol.RespSuccess {
			t.Errorf("message %d was acknowledged after another master was elected", i)
		}
		refused++
	}
	if len(acked) == 0 || refused == 0 {
		t.Errorf("%d acknowledged and %d rejected, want some of both", len(acked), refused)
	}
	var stored []string
	for _, m := range next.PullAll("T", 0, len(acked)) {
		stored = append(stored, string(m.Body))
	}
	for _, body := range acked {
		if _, ok := slices.BinarySearchFunc(stored, body, compareNumbered); !ok {
			t.Errorf("%s was acknowledged and is not there", body)
		}
	}
	between.cut.Store(false)
	for i := 0; old.isMaster(); i++ { // its controller answers heartbeats again, before it says who is master
		if resp := old.TrySend(brokertest.SendHeader("T", 0, ""), "late"); resp.Status == protocol.RespSuccess {
			t.Fatalf("message %d after the partition was acknowledged by the old master", i)
		}
	}
	t.Logf("%d acknowledged, %d rejected, %d stored", len(acked), refused, len(stored))
}

// compareNumbered orders m2 before m10.
func compareNumbered(a, b string) int {
	if len(a) != len(b) {
		return len(a) - len(b)
	}
	if a < b {
		return -1
	}
	if a > b {
		return 1
	}

	return 0
}
