package failover

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"rmqbench/profiles"
)

// TestRefine: times come from the nodes' logs if they agree with what was seen. Older
// lines, and lines about another broker, do not count.
func TestRefine(t *testing.T) {
	t.Parallel()

	file := filepath.Join(t.TempDir(), "controller.log")
	before := `time=2026-01-01T00:00:00.021Z level=WARN msg="master lost" broker=broker-a id=1` + "\n"
	if err := os.WriteFile(file, []byte(before), 0o644); err != nil {
		t.Fatal(err)
	}

	logs := nodeLogs([]profiles.Node{{Name: "controller-1", Log: file}, {Name: "controller-2", Log: file + ".gone"}})
	since := "java wrote this\n" +
		`time=2026-01-01T00:00:00.022Z level=WARN msg="master lost" cluster=c broker=broker-b id=1 addr=x` + "\n" +
		`time=2026-01-01T00:00:00.024Z level=WARN msg="master lost" cluster=c broker=broker-a id=1 addr=x` + "\n" +
		`time=2026-01-01T00:00:00.090Z level=INFO msg="master elected" cluster=c broker=broker-a id=2 addr=y` + "\n" +
		`time=2026-01-01T00:00:00.031Z level=INFO msg="role changed" broker=broker-a role=SLAVE id=1 epoch=2` + "\n" +
		`time=2026-01-01T00:00:00.033Z level=INFO msg="role changed" broker=broker-a role=SYNC_MASTER id=0 epoch=2` + "\n" +
		`time=2026-01-01T00:00:00.036Z level=INFO msg="broker registered" cluster=c broker=broker-a id=0 addr=y` + "\n"
	if err := os.WriteFile(file, []byte(before+since), 0o644); err != nil {
		t.Fatal(err)
	}

	s := newObservations(time.Date(2026, 1, 1, 0, 0, 0, 0, time.UTC), time.Second)
	s.detected = transition{seen: true, at: 30 * ms, notBefore: 20 * ms}
	s.elected = transition{seen: true, at: 40 * ms, notBefore: 30 * ms}
	s.switched = transition{seen: true, at: 40 * ms, notBefore: 28 * ms}
	s.published = transition{seen: true, at: 42 * ms, notBefore: 30 * ms}
	s.refineFromLogs(logs, "broker-a")
	if s.switched.at != 33*ms || s.published.at != 36*ms || s.published.source != "log of controller-1" {
		t.Errorf("switched %+v, published %+v", s.switched, s.published)
	}
	if want := (transition{seen: true, at: 24 * ms, notBefore: 23 * ms, source: "log of controller-1"}); s.detected != want {
		t.Errorf("detected %+v, want %+v", s.detected, want)
	}
	if s.elected.source != "" || s.elected.at != 40*ms {
		t.Errorf("elected %+v by a log that does not fit", s.elected)
	}
}
