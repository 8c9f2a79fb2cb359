//go:build e2e

package replica

import (
	"fmt"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/config"
)

// TestMachineReset: a master restarts before the controllers have missed it, or together with them. Its log may
// lack acknowledged messages, so the replica that has all of them must become master.
func TestMachineReset(t *testing.T) {
	t.Parallel()

	for _, both := range []bool{false, true} {
		t.Run(fmt.Sprint("controller=", both), func(t *testing.T) {
			t.Parallel()

			g := brokertest.StartGroup(t, ownController(t))
			cfg := g.ReplicaConfig(brokertest.OwnAddress(t))
			old := startWith(t, cfg)

			// A new controller gets its heartbeat late.
			next := startWith(t, g.ReplicaConfig(func(c *config.Config) { c.BrokerHeartbeatInterval = 60_000 }))
			old.awaitInSync(2)
			old.Send("T", 0, "m0", "")
			end := old.b.store.MaxPhysical()
			old.Send("T", 0, "m1", "")

			if both {
				if err := g.Controller.Close(); err != nil {
					t.Fatal(err)
				}
				old.kill()
				g.StartController()
			} else {
				old.killUnnoticed(next)
			}

			loseTail(t, cfg.StorePathRootDir, end)
			again := startWith(t, cfg)
			eventually.True(t, "the complete replica leads", next.isMaster)
			next.WantBodies(brokertest.NumberedBodies(0, 2))
			eventually.True(t, "the other one follows", func() bool { return !again.isMaster() })
		})
	}
}
