package runner

import (
	"errors"
	"github.com/google/go-cmp/cmp"
	"testing"

	"rmqbench/profiles"
	"rmqbench/refbroker/cli"
	"rmqbench/results"
	"rmqbench/workloads"
)

func TestFoldCommonSettings(t *testing.T) {
	t.Parallel()
	got := foldCommonSettings(map[string]string{
		"a.flushDiskType": "SYNC_FLUSH", "b.flushDiskType": "SYNC_FLUSH", "a.brokerRole": "SYNC_MASTER", "b.brokerRole": "ASYNC_MASTER",
		"a.listenPort": "1", "b.listenPort": "1", "a.heap": "2g", "n.heap": "1g", "java.machine": "17",
	}, []string{"a", "b"})
	want := map[string]string{
		"flushDiskType": "SYNC_FLUSH", "a.brokerRole": "SYNC_MASTER", "b.brokerRole": "ASYNC_MASTER",
		"a.listenPort": "1", "b.listenPort": "1", "a.heap": "2g", "n.heap": "1g", "java.machine": "17",
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestLibrarySettings(t *testing.T) {
	t.Parallel()
	o := Options{NodeSchema: cli.Schema{}}
	for _, p := range profiles.Library() {
		for _, entry := range workloads.Library() {
			plan, err := workloads.Load(entry.Name, workloads.Options{})
			if err == nil && !hasJavaNodes(p) {
				err = o.checkSettings(p, plan, overrides{})
			}
			if err != nil {
				t.Errorf("%s on %s: %v", entry.Name, p.Name, err)
			}
		}
	}
}

// A setting that a running node has overridden ends the run, unless it follows from the node's role.
func TestVerifySettings(t *testing.T) {
	t.Parallel()
	a := &run{Job: &Job{Profile: &profiles.Profile{Kind: profiles.Java}, Plan: new(workloads.Plan)}, result: new(results.Run)}
	written := map[string]string{"b.brokerRole": "SLAVE", "b.traceOn": "TRUE", "b.ratio": "1", "b.configStorePath": "/a", "b.timerPrecisionMs": "300"}
	nodes := []results.Node{{Name: "b", Role: profiles.RoleBroker, Settings: map[string]string{
		"enableControllerMode": "true", "brokerRole": "SYNC_MASTER", "traceOn": "true", "ratio": "1.0", "configStorePath": "/b", "timerPrecisionMs": "200",
	}}}
	const want = `a setting is not in force: b uses timerPrecisionMs="200" instead of "300"`
	if err := a.verifySettings(written, nodes); !errors.Is(err, errNotEffective) || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if got := a.result.Profile.Ignored; len(got) != 1 || got[0] != (results.IgnoredSetting{Node: "b", Key: "timerPrecisionMs", Requested: "300", Effective: "200"}) {
		t.Errorf("the record has the ignored settings %+v", got)
	}
	if got := a.recordedSettings(written, nodes)["brokerRole"]; got != "SYNC_MASTER" {
		t.Errorf("the record has the role %q, want the elected one", got)
	}
}
