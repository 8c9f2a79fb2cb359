// The orderly consumer of client-go has a data race of its own.
//go:build !race

package runner

import (
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/internal/setting/settingtest"
)

// The real client-go leaves the queues that a new orderly member should take unconsumed, on a correct broker. The run has to
// name the client as the cause, and must not advise a longer drain.
func TestClientKeepsLocks(t *testing.T) {
	t.Parallel()

	const workload = `
topics: {o: {queues: 8}}
producers: {p: {ordered: true, keys: {kind: uniform, count: 50}}}
consumers: {c: {mode: orderly, members: 1}}
phases:
  load: {duration: 3s, arrivals: 100/s, events: [{at: 0.1s, members: {c: 2}}]}
  drain: {duration: 1s}
thresholds: [lost == 0, receive.p99 <= 5s]
limits: {lateness: 1m}`

	dir := t.TempDir()
	job := must(Prepare(t.Context(), Options{
		Workload: writeFile(t, dir, "churn.yaml", workload), Profile: "external", Out: filepath.Join(dir, "run"),
		Set: settingtest.Flags("namesrv="+startCluster(t).NameServer(), "maxDisk=99%"), Driver: "client-go",
	}))
	run := &must(job.Run(t.Context(), nil)).Run

	if note := findReason(run, "client.behavior"); !strings.Contains(note, "client-go does not unlock") {
		t.Errorf("the client is not named: %v", run.Verdict.Reasons)
	}
	if unknown := run.UnknownThresholds(); len(unknown) != 1 || unknown[0].Advice.Code != "advice.waitingClient" {
		t.Errorf("not proven: %+v", unknown)
	}
	if missed := run.MissedThresholds(); len(missed) != 1 {
		t.Errorf("failed: %+v", missed)
	}
}
