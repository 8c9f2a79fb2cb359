package failover

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/history"
)

// brokenCluster is a driver.Prober for a master and a slave, or two proxies, of which oldMaster is down for ten seconds.
type brokenCluster struct {
	driver.Prober

	faultAt                         time.Time
	slaveServes, isActing, hasProxy bool
	stored                          atomic.Int64
}

func (c *brokenCluster) isDown() bool {
	since := time.Since(c.faultAt)
	return 0 <= since && since < 10*time.Second
}

func (c *brokenCluster) Master(context.Context, string, string) (string, error) {
	if c.isDown() {
		return "", nil
	}
	return oldMaster, nil
}

func (c *brokenCluster) Deliver(_ context.Context, addr, _, _ string) error {
	if (addr == oldMaster && c.isDown()) || (addr != oldMaster && !c.hasProxy) {
		return errDead
	}
	c.stored.Add(1)
	return nil
}

func (c *brokenCluster) Newest(_ context.Context, addr, _, _ string) (int64, error) {
	if addr == oldMaster && c.isDown() {
		return 0, errDead
	}
	return c.stored.Load(), nil
}

func (c *brokenCluster) StandIn(context.Context, string, string) (string, bool, error) {
	return newMaster, c.isActing, nil
}

func (c *brokenCluster) Pull(context.Context, string, string, string) error {
	if !c.slaveServes {
		return errDead
	}
	return nil
}

// probe returns what the probes see of the fault.
func (c *brokenCluster) probe(t *testing.T, target Target, consumersNeedMaster bool) *history.Probes {
	c.faultAt = time.Now().Add(105 * ms)
	monitor := NewMonitor(Config{
		Now: time.Now, Nodes: func() []profiles.Node { return nil }, Prober: c, TrackLocations: func(bool) {},
		ConsumersNeedMaster: consumersNeedMaster,
	})

	watch := monitor.Watch(t.Context(), target, c.faultAt)
	time.Sleep(12 * time.Second)
	watch.Stop()

	return watch.Probes(c.faultAt)
}

func TestSlaveEndsTheReadGap(t *testing.T) {
	t.Parallel()

	for _, c := range []struct {
		name                               string
		slaveServes, isActing, needsMaster bool
		durability                         string
		outageMillis                       int64 // of the workload's consumers
		isShort, hasNote                   bool
	}{
		{name: "the slave refuses pulls", durability: "replicated", outageMillis: 10_050},
		{name: "the client waits for the master", slaveServes: true, durability: "replicated", outageMillis: 10_050, isShort: true},
		{name: "the client reads from an asynchronous slave", slaveServes: true, outageMillis: 4000, isShort: true},
		{name: "an asynchronous slave may lack messages", slaveServes: true, outageMillis: 10_050, hasNote: true},
		{name: "the consumers pop", slaveServes: true, needsMaster: true, durability: "replicated", outageMillis: 10_050},
		{name: "they pop from an acting master", slaveServes: true, needsMaster: true, isActing: true, outageMillis: 50, isShort: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()

			synctest.Test(t, func(t *testing.T) {
				cluster := &brokenCluster{slaveServes: c.slaveServes, isActing: c.isActing}
				target := Target{Broker: "a", Master: oldMaster, Replicas: []string{oldMaster, newMaster}}
				run := runWithKill()
				run.Profile.Durability = &results.Durability{Level: c.durability}
				run.Outages = []results.Outage{
					{Clients: results.Consumers, Millis: c.outageMillis, Events: []results.OutageEvent{{What: "kill"}}},
				}
				run.OutageTotals = map[string]results.OutageTotals{results.Consumers: {}}

				f := attribute(run, cluster.probe(t, target, c.needsMaster))
				readableAt := f.Step(results.StepReadable).AfterMicros / 1000
				isShort := f.Gap[results.GapRead] < 100
				if isShort != c.isShort || isShort != (readableAt < 100) || (len(f.Notes) > 0) != c.hasNote {
					t.Errorf("gaps %v, readable after %d ms, notes %v", f.Gap, readableAt, f.Notes)
				}
				if f.Gap[results.GapServer] < 9900 {
					t.Errorf("producers had a master after %d ms", f.Gap[results.GapServer])
				}
			})
		})
	}
}

func TestOtherProxyServesNewClients(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		nodes := []profiles.Node{
			{Name: "one", Role: profiles.RoleProxy, Address: oldMaster}, {Name: "two", Role: profiles.RoleProxy, Address: newMaster},
		}
		roles := &profiles.Roles{Groups: []profiles.Group{{Name: "a"}}}

		f := attribute(runWithKill(), (&brokenCluster{hasProxy: true}).probe(t, targetOf(nodes[0], nodes, roles), false))
		if f.Gap[results.GapServer] > 100 || f.Gap[results.GapRead] > 100 || f.Step(results.StepSwitched) != nil {
			t.Errorf("with two proxies: gaps %v, steps %v", f.Gap, f.Steps)
		}

		f = attribute(runWithKill(), (&brokenCluster{hasProxy: true}).probe(t, targetOf(nodes[0], nodes[:1], roles), false))
		if f.Gap[results.GapServer] < 9900 || f.Gap[results.GapRead] < 9900 {
			t.Errorf("with one proxy: gaps %v", f.Gap)
		}
	})
}
