package test

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
	"rmqbench/results"
)

// shardedWorkload is a workload for several generators. It has ordered keys, Poisson arrivals, batches, and
// groups whose members are spread over the generators.
const shardedWorkload = `
topics:
  orders: {queues: 8}
  clicks: {queues: 4}
producers:
  orders: {topic: orders, count: 2, timeout: 20s, ordered: true, keys: {kind: flow, steps: [created, paid, shipped], open: 40}}
  shop: {topic: orders, count: 2, timeout: 20s, keys: {kind: zipf, count: 100}}
  clicks: {topic: clicks, timeout: 20s, batch: 4, size: 100B}
consumers:
  tracking: {topic: orders, members: 4, mode: orderly}
  paid: {topic: orders, members: 2, mode: orderly, tags: [paid]}
  analytics: {topic: clicks, members: 3}
phases:
  warm-up: {duration: 1s, arrivals: {orders: 100/s, shop: 100/s}}
  rush:
    duration: 4s
    arrivals:
      orders: 300/s
      shop: {rate: 400/s, process: poisson}
      clicks: 400/s
  drain: {duration: 30s}
thresholds:
  - lost == 0
  - outOfOrder == 0
limits: {lateness: 1m, drops: 100%}
`

// clusterWithoutFastFailure starts a cluster that does not reject sends when a busy machine makes them wait.
func clusterWithoutFastFailure(t *testing.T) profiles.Cluster {
	t.Helper()
	return goClusterWith(t, map[string]string{"waitTimeMillsInSendQueue": "60000", "osPageCacheBusyTimeOutMills": "60000"})
}

// startShardedRun starts shardedWorkload, or a shard of it, against a cluster.
func startShardedRun(t *testing.T, nameServer string, args ...string) *command {
	t.Helper()
	c := rmqbench(t, append([]string{"run", "shared.yaml", "--driver", "wire", "--profile", "external",
		"--set", "namesrv=" + nameServer, "--out", "one"}, args...)...)
	if err := os.WriteFile(filepath.Join(c.dir, "shared.yaml"), []byte(shardedWorkload), 0o600); err != nil {
		t.Fatal(err)
	}
	c.start(t)
	return c
}

// totals are the values on which four generators and one must agree.
type totals struct {
	Planned, Acked, Delivered map[string]int64
	Ledger                    results.Ledger
}

func totalsOf(r *results.Run) totals {
	t := totals{map[string]int64{}, map[string]int64{}, map[string]int64{}, r.Ledger}
	t.Ledger.Violations, t.Ledger.Groups = nil, nil
	t.Ledger.OffsetsCompared = 0 // a generator compares only the messages that it sent itself
	for _, p := range r.Phases {
		for _, o := range p.Operations {
			name := p.Name + " " + o.Group
			switch o.Name {
			case results.OpSend:
				t.Planned[name], t.Acked[name] = o.Planned, o.Count
			case results.OpReceive:
				t.Delivered[name] = o.Count
			}
		}
	}
	return t
}

// TestShards runs a workload in four generator processes and in one. Both must send the same messages and
// account for them in the same way.
func TestShards(t *testing.T) {
	t.Parallel()
	if testing.Short() {
		t.Skip("five generators for half a minute")
	}
	cluster, other := clusterWithoutFastFailure(t), clusterWithoutFastFailure(t)
	start := time.Now().Add(30 * time.Second).UTC().Format(time.RFC3339) // a shard that is ready later is an error
	var shards []*command
	dirs := []string{"merge", "--out", "merged"}
	for i := range 4 {
		shards = append(shards, startShardedRun(t, cluster.NameServers()[0], "--shard", fmt.Sprintf("%d/4", i), "--start", start))
		dirs = append(dirs, filepath.Join(shards[i].dir, "one"))
	}
	whole := startShardedRun(t, other.NameServers()[0]) // while the others wait for their start
	whole.wait(t, 0)
	for _, c := range shards {
		c.wait(t, 0)
	}
	merge := rmqbench(t, dirs...)
	merge.run(t, 0)
	want, got := &whole.record(t, "one").Run, &merge.record(t, "merged").Run
	if diff := cmp.Diff(totalsOf(want), totalsOf(got)); diff != "" {
		t.Errorf("four generators and one differ (-one +four):\n%s", diff)
	}
	if got.Ledger.Lost != 0 || got.Ledger.Sent < 3000 || len(got.Merged) != 4 {
		t.Errorf("ledger %+v of %d shards", got.Ledger, len(got.Merged))
	}
	for _, s := range got.Merged {
		if s.ClockUncertain <= 0 {
			t.Errorf("shard %d does not say how far the clocks are apart: %+v", s.Index, s)
		}
	}
}
