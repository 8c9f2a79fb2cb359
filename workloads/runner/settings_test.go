package runner

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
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

// A setting that a running node has overridden ends the run, unless it follows from the node's role.
func TestVerifySettings(t *testing.T) {
	t.Parallel()

	a := &run{Job: &Job{Profile: &profiles.Profile{Kind: profiles.Java}, Plan: new(workloads.Plan)}, result: new(results.Run)}
	written := map[string]string{
		"b.brokerRole": "SLAVE", "b.traceOn": "TRUE", "b.ratio": "1", "b.configStorePath": "/a", "b.timerPrecisionMs": "300",
	}
	nodes := []results.Node{{Name: "b", Role: profiles.RoleBroker, Settings: map[string]string{
		"enableControllerMode": "true", "brokerRole": "SYNC_MASTER", "traceOn": "true", "ratio": "1.0",
		"configStorePath": "/b", "timerPrecisionMs": "200",
	}}}
	const want = `a setting is not in force: b uses timerPrecisionMs="200" instead of "300"`
	if err := a.verifySettings(written, nodes); !errors.Is(err, errNotEffective) || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if got := a.result.Profile.Ignored; len(got) != 1 ||
		got[0] != (results.IgnoredSetting{Node: "b", Key: "timerPrecisionMs", Requested: "300", Effective: "200"}) {
		t.Errorf("the record has the ignored settings %+v", got)
	}
	if got := a.recordedSettings(written, nodes)["brokerRole"]; got != "SYNC_MASTER" {
		t.Errorf("the record has the role %q, want the elected one", got)
	}
}

func TestParseOverrides(t *testing.T) {
	t.Parallel()

	got, err := parseOverrides([]string{
		"phases.rush.duration=1s", "broker.flushDiskType=SYNC_FLUSH", "namesrv=h:1", "java.heap=1g", "maxProcs=2", "seed", "cluster=c",
	}, false)
	if err != nil {
		t.Fatal(err)
	}

	want := overrides{
		workload: []string{"phases.rush.duration=1s", "seed", "cluster=c"}, // the workload parser reports the second
		broker:   map[string]string{"flushDiskType": "SYNC_FLUSH"},
		declared: map[string]string{},
		target:   map[string]string{"namesrv": "h:1", "java.heap": "1g", "maxProcs": "2"},
	}
	if diff := cmp.Diff(want, got, cmp.AllowUnexported(overrides{})); diff != "" {
		t.Error(diff)
	}
	if got, err := parseOverrides([]string{"cluster=c"}, true); err != nil || got.target["cluster"] != "c" || got.workload != nil {
		t.Errorf("the cluster of an external target: %+v, %v", got, err)
	}

	for _, bad := range []string{"broker.flushDiskType", "namesrv="} {
		if _, err := parseOverrides([]string{bad}, true); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}

	for _, bad := range []string{"namesrvAddr", "a b"} {
		if _, err := (overrides{broker: map[string]string{bad: "1"}}).loadProfile("go-single"); err == nil {
			t.Errorf("the broker setting %q was accepted", bad)
		}
	}
}

func TestProfileSets(t *testing.T) {
	t.Parallel()

	tests := []struct {
		profile, key, value string
		want                string // in the error; none when empty
		check               func(*profiles.Profile) bool
	}{
		{"java-single", "java.heap", "1g", "", func(p *profiles.Profile) bool { return p.Java.Heap == "1g" }},
		{"java-single", "java.version", "5.5.0", "", func(p *profiles.Profile) bool { return p.Java.Version == "5.5.0" }},
		{"java-single", "java.heap", "1 gig", "not a heap size", nil},
		{"java-single", "java.warmUp", "false", "", func(p *profiles.Profile) bool { return p.Java.Cold }},
		{"java-single", "java.warmUp", "no", "want true or false", nil},
		{"java-single", "java.hip", "1g", "unknown key java.hip", nil},
		{"go-single", "maxProcs", "1", "", func(p *profiles.Profile) bool { return p.MaxProcs == 1 }},
		{"go-single", "maxProcs", "many", "whole number", nil},
		{"go-single", "namesrv", "h:1", "applies only to external targets", nil},
		{"external", "namesrv", "a:1;b:2", "", func(p *profiles.Profile) bool { return len(p.NameServers) == 2 }},
		{"java-single", "maxProcs", "1", "", func(p *profiles.Profile) bool { return p.MaxProcs == 1 }},
		{"external", "maxProcs", "1", "applies only to targets that rmqbench starts", nil},
		{"go-single", "java.heap", "1g", "applies only to profiles with Java nodes", nil},
		{"mixed-go-controllers", "java.heap", "3g", "", func(p *profiles.Profile) bool { return p.Java.Heap == "3g" }},
		{"mixed-controller", "java.heap", "3g", "sets its own heap", nil},
		{"go-controller", "replicas", "3", "", func(p *profiles.Profile) bool { return p.Groups()["broker-a"] == 3 }},
		{"go-2m-2s-sync", "replicas", "3", "need controllers or DLedger", nil},
		{"go-controller", "replicas", "99", "want 1 to 9 replicas", nil},
		{"external", "maxDisk", "full", "not a share of a disk", nil},
		{"external", "namesrv", "a", "not an address", nil},
		{"go-single", "tls", "true", "", func(p *profiles.Profile) bool { return p.Access.TLS }},
		{"go-single", "tls", "yes", "want true or false", nil},
		{"external", "cluster", "blue", "needs the address", nil}, // and nothing else
		{"go-single", "cluster", "blue", "applies only to external targets", nil},
	}
	for _, tt := range tests {
		p, err := overrides{target: map[string]string{tt.key: tt.value}}.runnableProfile(tt.profile)
		switch {
		case tt.want == "" && (err != nil || !tt.check(p)):
			t.Errorf("%s %s=%s: %v, %+v", tt.profile, tt.key, tt.value, err, p)
		case tt.want != "" && (err == nil || !strings.Contains(err.Error(), tt.want)):
			t.Errorf("%s %s=%s: %v", tt.profile, tt.key, tt.value, err)
		}
	}
}

// A key of a profile that is not classified as the target's would be passed to the workload instead.
func TestKeysOfProfilesReachTheTarget(t *testing.T) {
	t.Parallel()

	for _, name := range []string{profiles.ExternalName, "java-single", "go-proxy"} {
		starts := profiles.SetCompletions(name)
		if len(starts) == 0 {
			t.Errorf("%s has no keys", name)
		}

		for _, start := range starts {
			if sets, err := parseOverrides([]string{start + "x=1"}, name == profiles.ExternalName); err != nil || len(sets.workload) > 0 {
				t.Errorf("%s: --set %s is not a key of the target: %v", name, start, err)
			}
		}
	}
}

// The record of a run tells apart what changed the workload, what changed the target, and what only locates it.
func TestRecordClassifiesSets(t *testing.T) {
	t.Parallel()

	j, err := Prepare(Options{
		Workload: "smoke", Profile: "external", Driver: "wire", Set: []string{"namesrv=h:1", "cluster=c", "tls=true", "scale=2"},
	})
	if err != nil {
		t.Fatal(err)
	}

	for kind, want := range map[profiles.Kind]string{profiles.External: "scale=2", profiles.Go: "cluster=c scale=2"} {
		j.Profile.Kind = kind
		run := j.Describe()
		ofTarget := results.NewBaseline([]*results.Record{{Run: *run}}).Target.Settings
		if strings.Join(run.WorkloadSets(), " ") != want || strings.Join(ofTarget, " ") != "tls=true" {
			t.Errorf("%s: the workload has %v, and the target %v", kind, run.WorkloadSets(), ofTarget)
		}
	}
}
