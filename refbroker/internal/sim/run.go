// Package sim runs a whole cluster and its clients in one process, on virtual time, and injects faults into it.
//
// [Draw] turns a seed into a [Scenario], and [Run] executes that: it starts the production code of name servers,
// controllers and brokers on simulated machines, puts load on them, injects the faults, lets the cluster recover, and
// has package check judge the history. The simulator also plays the operator, who restarts nodes and follows the
// advice in their errors.
//
// Under `make sim` a scenario always has the same history. In an ordinary build the order of goroutines varies, and
// there are no clock jumps and no slow disks; see package process. There a wait for a sync.Mutex also stops the virtual
// clock, so a contended lock must be a task.Mutex if its holder waits for time or the network.
package sim

import (
	"context"
	"io"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/sim/check"
	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/sim/process"
	"rmqbench/refbroker/internal/sim/workload"
)

// Result is the outcome of a run.
type Result struct {
	History *history.History
	check.Report
}

// The violations that the operator sees and the clients do not.
const (
	noStart       check.Kind = "no start"       // a node refuses to start without reason, or gives no advice
	needsOperator check.Kind = "needs operator" // no fault explains why
	noStop        check.Kind = "no stop"        // a graceful stop hangs
)

// Run executes a scenario in a synctest bubble of its own. It writes the nodes' logs to log, unless that is nil.
// It fails t only if the scenario is invalid.
func Run(t *testing.T, s Scenario, log io.Writer) (result Result) {
	synctest.Test(t, func(t *testing.T) {
		process.Seed(s.Seed)
		c, err := newCluster(&s, log)
		if err != nil {
			t.Fatal(err)
		}

		err = c.run(&s)
		c.close()
		result.History = c.history

		if err != nil {
			c.violate(noStart, "before any fault: %v", err)
		} else {
			result.Report = check.Run(c.history)
		}

		result.Violations = append(c.violations, result.Violations...)
	})
	return result
}

// run starts the nodes and the clients, injects the faults, and waits for the cluster to recover.
func (c *cluster) run(s *Scenario) error {
	for _, n := range c.servers() {
		c.operator.Go(func() { c.supervise(n) })
	}
	ctx, cancel := context.WithTimeout(context.Background(), check.RecoveryTime)
	defer cancel()
	load, err := workload.Start(ctx, c.workloadConfig(s))
	if err != nil {
		return err
	}
	defer load.Close()
	c.operator.Go(c.replaceLostMasters)

	var faults sync.WaitGroup
	for _, f := range s.Faults {
		faults.Go(func() { c.inject(f) })
	}
	faults.Wait()
	time.Sleep(max(s.Duration-c.now(), 0))
	c.awaitServers()
	c.history.Healed = c.now()
	load.Drain(check.RecoveryTime, func() (ok bool) {
		c.update(func() { ok = len(check.Run(c.history).Violations) == 0 })
		return ok
	})
	return nil
}
