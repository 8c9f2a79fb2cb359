package inforce

import (
	"errors"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/profiles"
	"rmqbench/profiles/target"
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

	written := map[string]string{
		"b.brokerRole": "SLAVE", "b.traceOn": "TRUE", "b.ratio": "1", "b.configStorePath": "/a", "b.timerPrecisionMs": "300",
	}
	nodes := []results.Node{{Name: "b", Role: profiles.RoleBroker, Settings: map[string]string{
		"enableControllerMode": "true", "brokerRole": "SYNC_MASTER", "traceOn": "true", "ratio": "1.0",
		"configStorePath": "/b", "timerPrecisionMs": "200",
	}}}
	const want = `a setting is not in force: b uses timerPrecisionMs="200" instead of "300"`
	c := Cluster{Profile: &profiles.Profile{Kind: profiles.Java}, Written: written, Nodes: nodes}
	ignored, err := Started{c}.Verify(new(workloads.Plan))
	if !errors.Is(err, ErrNotEffective) || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if got := ignored; len(got) != 1 ||
		got[0] != (results.IgnoredSetting{Node: "b", Key: "timerPrecisionMs", Requested: "300", Effective: "200"}) {
		t.Errorf("the record has the ignored settings %+v", got)
	}
	if got := (Started{c}).RecordedSettings()["brokerRole"]; got != "SYNC_MASTER" {
		t.Errorf("the record has the role %q, want the elected one", got)
	}
}

func TestRecordDurability(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		master      string // the settings that it reports
		want, level profiles.Durability
		outcome     string
	}{
		{"flushDiskType=ASYNC_FLUSH brokerRole=ASYNC_MASTER", "", "memory", ""},
		{"flushDiskType=ASYNC_FLUSH brokerRole=ASYNC_MASTER", "fsync", "memory", "error"},
		{"flushDiskType=SYNC_FLUSH brokerRole=ASYNC_MASTER", "memory", "fsync", "durability.differs"},
		{"flushDiskType=SYNC_FLUSH brokerRole=SYNC_MASTER inSyncReplicas=1", "replicated", "fsync", "error"},
		{"flushDiskType=ASYNC_FLUSH brokerRole=SYNC_MASTER inSyncReplicas=2", "replicated", "replicated", ""},
		{"flushDiskType=ASYNC_FLUSH brokerRole=SYNC_MASTER", "replicated", "replicated", ""}, // 4.x
		{"flushDiskType=ASYNC_FLUSH brokerRole=SYNC_MASTER inSyncReplicas=2", "fsync", "replicated", "error"},
		{"flushDiskType=SYNC_FLUSH brokerRole=SYNC_MASTER inSyncReplicas=2", "fsync", "replicated", "durability.differs"},
		{"flushDiskType=ASYNC_FLUSH enableControllerMode=true allAckInSyncStateSet=true", "", "replicated", ""},
		{"", "fsync", "", "durability.unknown"},
	} {
		master := results.Node{Role: profiles.RoleBroker, Settings: map[string]string{}}
		for setting := range strings.FieldsSeq(tt.master) {
			key, value, _ := strings.Cut(setting, "=")
			master.Settings[key] = value
		}

		slave := results.Node{
			Role: profiles.RoleBroker, Settings: map[string]string{"flushDiskType": "ASYNC_FLUSH", "brokerRole": "SLAVE"},
		}
		c := Cluster{Profile: &profiles.Profile{Kind: profiles.External, Durability: tt.want}, Nodes: []results.Node{slave, master}}
		given, warning, err := c.Durability()

		outcome := warning.Code
		if errors.Is(err, target.ErrUsage) {
			outcome = "error"
		}

		if got := given.Level; got != string(tt.level) || outcome != tt.outcome {
			t.Errorf("%s, with durability=%s: %q, %q", tt.master, tt.want, got, outcome)
		}
	}
}

// The record has what a node has made of a value with a blank after it, not what the value seems to say.
func TestValueWithTrailingBlank(t *testing.T) {
	t.Parallel()

	c := Cluster{
		Profile: &profiles.Profile{Kind: profiles.Go},
		Written: map[string]string{"b.traceOn": "true "},
		Nodes:   []results.Node{{Name: "b", Role: profiles.RoleBroker, Settings: map[string]string{"traceOn": "false"}}},
	}
	if _, err := (Started{c}).Verify(new(workloads.Plan)); err != nil || (Started{c}).RecordedSettings()["traceOn"] != "false" {
		t.Errorf("%v, %v", Started{c}.RecordedSettings(), err)
	}
}
