package runner

import (
	"errors"
	"strings"
	"testing"

	"rmqbench/profiles"
	"rmqbench/refbroker/cli"
	"rmqbench/results"
)

// Every built-in profile gives the durability that is requested, or a stronger one, or refuses it.
func TestDurabilityOfLibrary(t *testing.T) {
	t.Parallel()

	for _, p := range profiles.Library() {
		if p.Kind == profiles.External || (p.HasJavaNodes() && p.IsRocketMQ()) { // Java's settings are checked against its jars
			continue
		}

		for _, level := range []profiles.Durability{"memory", "fsync", "replicated"} {
			started, opt, err := PrepareCluster(Options{
				Profile: p.Name, Set: []string{"durability=" + string(level)}, NodeSchema: cli.Schema{},
			})
			if refused := level == "replicated" && p.Groups()["broker-a"] == 1; refused != errors.Is(err, ErrUsage) && p.IsRocketMQ() {
				t.Errorf("%s on %s: %v", level, p.Name, err)
			}
			if err != nil {
				continue
			}
			if p.Controllers() > 0 {
				opt.Overrides["enableControllerMode"] = "true" // as the running broker reports
			}

			got := started.Promise(opt.Overrides)
			if stronger := !p.IsRocketMQ() && got.Level != "memory" && level != "replicated"; (got.Level != level && !stronger) ||
				len(got.Settings) == 0 {
				t.Errorf("%s on %s gives %+v", level, p.Name, got)
			}
		}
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
		r := (&Job{Profile: &profiles.Profile{Kind: profiles.External, Durability: tt.want}}).newRun(nil, nil)
		r.result = &results.Run{Nodes: []results.Node{slave, master}}

		outcome := ""
		if err := r.recordDurability(); errors.Is(err, ErrUsage) {
			outcome = "error"
		} else if len(r.found) > 0 {
			outcome = r.found[0].Code
		}

		if got := r.result.Profile.Durability.Level; got != string(tt.level) || outcome != tt.outcome {
			t.Errorf("%s, with durability=%s: %q, %q", tt.master, tt.want, got, outcome)
		}
	}
}
