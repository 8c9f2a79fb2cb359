//go:build soak && java

package e2e

import (
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
)

// Clusters with Java nodes take a minute and more to come up, one after the other.
func TestSoakJavaClusters(t *testing.T) {
	kill := faults.Fault{Action: faults.Kill, Target: "master of broker-a"}
	t.Run("java-controller", func(t *testing.T) { checkFailover(t, startReplicated(t, "java-controller"), kill) })
	t.Run("java-2m-2s-sync", func(t *testing.T) { checkNoFailover(t, startReplicated(t, "java-2m-2s-sync")) })
	for _, profile := range []string{"mixed-controller", "mixed-go-controllers"} {
		t.Run(profile, func(t *testing.T) {
			checkFailover(t, startReplicated(t, profile), kill)
		})
	}
}

// A master that is partitioned from all other nodes is replaced, and becomes a slave when the partition heals.
func TestSoakPartitionedMaster(t *testing.T) {
	p, err := profiles.Load("go-controller")
	if err != nil {
		t.Fatal(err)
	}
	if why := p.Unsupported(string(faults.Partition)).Text; why != "" {
		t.Skip(why)
	}

	checkFailover(t, startReplicated(t, "go-controller", faults.Partition),
		faults.Fault{Action: faults.Partition, Target: "master of broker-a"})
}

// Nothing that was acknowledged is lost, whatever is done to the nodes and to the
// network between them.
func TestSoakChaos(t *testing.T) {
	p, err := profiles.Load("go-controller")
	if err != nil {
		t.Fatal(err)
	}
	if why := p.Unsupported(string(faults.Partition)).Text; why != "" {
		t.Skip(why)
	}

	c := rmqbench(t, "run", "chaos", "--profile", p.Name, "--driver", "wire", "--out", "one", "--quiet",
		"--set", "rounds=3", "--set", "broker.flushDiskType=SYNC_FLUSH", "--set", "limits.lateness=1m", "--set", "limits.drops=100%")
	c.start(t)
	if err := c.Wait(); err != nil {
		t.Error(err, c.stderr)
	}

	run := &c.record(t, "one").Run
	checkMessages(t, run)
	t.Logf("%d faults, %d messages acknowledged, %d lost", len(run.Faults), run.Ledger.Acked, run.Ledger.Lost)
}

// TestSoakWarmUp checks that Java nodes get warm-up load that is not part of the run.
func TestSoakWarmUp(t *testing.T) {
	c := rmqbench(t, smoke("--driver", "wire", "--out", "one", "--profile", "java-single", "--set", "java.heap=512m")...)
	c.run(t, 0)
	run := c.record(t, "one").Run
	if warm := run.Profile.Settings["java.warmUp"]; !strings.HasSuffix(warm, "s of load before the run") ||
		run.Ledger.Foreign != 0 || run.Ledger.Lost != 0 {
		t.Errorf("warmed up by %q, %+v", warm, run.Ledger)
	}
}
