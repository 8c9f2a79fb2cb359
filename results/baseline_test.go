package results

import (
	"errors"
	"math"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/setting/settingtest"
)

// TestBaselineRoundTrip: what is written is read again, and the files that are
// kept in the repository can be read.
func TestBaselineRoundTrip(t *testing.T) {
	t.Parallel()

	us := func(v int64) *int64 { return &v }
	run := func(p99 *int64) *Record {
		return &Record{Run: Run{
			ID: "r", Driver: "wire", Workload: Workload{Name: "w", SHA256: "ab", Seed: 3,
				Set: settingtest.Recorded("broker.b=1", "x=y", "profile.replicas=3", "broker.a=2", "profile.java.heap=1g")},
			Profile: Profile{Settings: map[string]string{
				"enableControllerMode": "true", "flushDiskType": "SYNC_FLUSH", "b-1.brokerId": "2", "b-1.brokerRole": "SLAVE",
				"b-1.brokerName": "b", "brokerClusterName": "c", "java.machine": "21", "java.rocketmq": "5.3.3",
				"java.warmUp": "yes", "java.options": "-ea", "b-1.storePathRootDir": "/tmp/1",
			}},
			Phases: []Phase{
				{Name: "a.b", Operations: []Operation{
					{Name: OpSend, Planned: 9, Rate: 3, Latency: Latency{Count: 200, P50: us(1234567), P90: us(2), P99: p99}},
					{Name: OpSend, Group: "shop", Planned: 9, Latency: Latency{P50: us(5)}},
				}},
				{Name: "hold", Closed: true, Operations: []Operation{{Name: OpSend, Planned: 9, Rate: 123.456789}}},
			},
		}}
	}

	b := NewBaseline([]*Record{run(us(70)), run(nil)})
	body, err := b.Encode()
	if err != nil {
		t.Fatal(err)
	}

	path := filepath.Join(t.TempDir(), "b.json")
	if err := os.WriteFile(path, body, 0o644); err != nil {
		t.Fatal(err)
	}

	back, err := ReadBaseline(path)
	if err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(b, back); d != "" {
		t.Error(d)
	}

	var names []string
	for _, m := range back.Metrics {
		names = append(names, m.Name)
	}

	want := []string{"a.b.send.p50", "a.b.send.p99", "a.b.send.errorRate", "hold.send.rate", "hold.send.errorRate"}
	if d := cmp.Diff(want, names); d != "" {
		t.Error(d)
	}
	if got := back.Metrics[1].Numbers(); got[0] != 70 || !math.IsNaN(got[1]) {
		t.Errorf("the values are %v", got)
	}
	if d := cmp.Diff([]string{"a=2", "b=1", "java.heap=1g", "replicas=3"}, back.Target.Settings); d != "" {
		t.Error(d)
	}
	if d := cmp.Diff(map[string]string{"enableControllerMode": "true", "flushDiskType": "SYNC_FLUSH", "java.options": "-ea"},
		back.Target.InForce); d != "" {
		t.Error(d)
	}
	if !strings.Contains(string(body), `"values":[1234600,1234600]}`) {
		t.Errorf("values are not short in\n%s", body)
	}

	kept, err := filepath.Glob(filepath.Join("baselines", "*.json"))
	if err != nil || len(kept) == 0 {
		t.Fatalf("no baseline is kept: %v", err)
	}

	for _, k := range kept {
		if _, err := ReadBaseline(k); err != nil {
			t.Error(err)
		}
	}
}

// A baseline that was saved without a protocol stays valid for runs over remoting.
func TestProtocolsAreNotComparable(t *testing.T) {
	t.Parallel()

	for _, tt := range []struct {
		kept, now string
		differ    bool
	}{{"remoting", "gRPC", true}, {"", "gRPC", true}, {"", "remoting", false}, {"gRPC", "gRPC", false}} {
		kept := &Run{Driver: "wire", Protocol: tt.kept}
		now := &Run{Driver: "wire", Protocol: tt.now}
		if diff := BaselineOf(kept).Diff(BaselineOf(now)); (len(diff) > 0) != tt.differ {
			t.Errorf("the baselines of %q and %q differ in %v", tt.kept, tt.now, diff)
		}
		if diff := poolDiff(kept, now); diff.IsZero() == tt.differ {
			t.Errorf("the runs of %q and %q differ in %v", tt.kept, tt.now, diff)
		}
	}
}

func TestDamagedBaselines(t *testing.T) {
	t.Parallel()

	const whole = `{"schema":"rmqbench.baseline/v3","runs":[{},{}],"metrics":[{"name":"a","better":"lower","values":[1,2]}]}`
	for name, c := range map[string][2]string{
		"torn":         {whole, `{"schema"`},
		"other schema": {"baseline/v3", "baseline/v9"},
		"no metrics":   {`{"name":"a","better":"lower","values":[1,2]}`, ""},
		"a value less": {"[1,2]", "[1]"},
		"no direction": {"lower", "neither"},
		"no name":      {`"a"`, `""`},
		"no number":    {"[1,2]", `[1,"x"]`},
		"below zero":   {`"values"`, `"minEffect":-1,"values"`},
		"no share":     {`"values"`, `"minEffect":30,"values"`},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path := filepath.Join(t.TempDir(), "b.json")
			if err := os.WriteFile(path, []byte(strings.Replace(whole, c[0], c[1], 1)), 0o644); err != nil {
				t.Fatal(err)
			}
			if _, err := ReadBaseline(path); !errors.Is(err, ErrBaseline) || !strings.Contains(err.Error(), path) {
				t.Errorf("got %v", err)
			}
		})
	}
}

func TestBaselineKeep(t *testing.T) {
	t.Parallel()

	metrics := func(names ...string) (all []BaselineMetric) {
		for _, n := range names {
			all = append(all, BaselineMetric{Name: n})
		}
		return all
	}

	old := &Baseline{Metrics: metrics("a", "b")}
	now := &Baseline{Metrics: metrics("b", "c")}
	old.Metrics[1].MinEffect = 0.3
	now.Workload.FilesSHA256 = "new" // of the same text
	now.InheritFrom(old)
	if len(now.Metrics) != 1 || now.Metrics[0].MinEffect != 0.3 {
		t.Errorf("kept %+v", now.Metrics)
	}

	now = &Baseline{Workload: BaselineWorkload{SHA256: "new"}, Metrics: metrics("b", "c")}
	now.InheritFrom(old)
	if len(now.Metrics) != 2 || now.Metrics[0].MinEffect != 0.3 {
		t.Errorf("of another workload, kept %+v", now.Metrics)
	}
}
