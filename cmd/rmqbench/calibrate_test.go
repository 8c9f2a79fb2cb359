package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"rmqbench/report/locale"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
)

func TestCalibrateFails(t *testing.T) {
	t.Parallel()

	file := filepath.Join(t.TempDir(), "c.json")
	if _, stderr, code := execute(t, "calibrate", "x", "--file", file); code != exitUsage {
		t.Errorf("an argument: exit code %d, %s", code, stderr)
	}

	_, stderr, code := execute(t, "calibrate", "--quick", "--file", file, "--data", "/nonexistent/x")
	if code != exitUsage || !strings.Contains(stderr, "--data /nonexistent/x is not a directory") {
		t.Errorf("no such directory: exit code %d, %s", code, stderr)
	}
	if _, why := calibrate.Load(file, "/", time.Now()); !strings.Contains(why, "never measured") {
		t.Errorf("a calibration was kept: %s", why)
	}
}

// calibrate overwrites only a calibration, because --file may name any file by accident.
func TestCalibrateReplacesNothingElse(t *testing.T) {
	t.Parallel()

	for _, text := range []string{"my notes", `{"name":"notes"}`} {
		file := filepath.Join(t.TempDir(), "notes")
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}

		_, stderr, code := execute(t, "calibrate", "--quick", "--file", file)
		if code != exitUsage || !strings.Contains(stderr, file+" is not a calibration") {
			t.Errorf("exit code %d, %s", code, stderr)
		}
		if skipped, err := os.ReadFile(file); err != nil || string(skipped) != text {
			t.Errorf("the file has %q, %v", skipped, err)
		}
	}
}

func TestPrintLimits(t *testing.T) {
	t.Parallel()

	var out strings.Builder
	c := &results.Calibration{
		LoopbackPerSec: 98_000, LoopbackP50: 73, LoopbackP99: 1400, AppendBytesSec: 412e6, SyncsPerSec: 1900,
		SyncP50: 480, SyncP99: 2100, TimerP50: 12, TimerP999: 80, RecordNanos: 130.4, Dir: t.TempDir(),
	}
	out.WriteString(describeLimits(c, 41*time.Second, "c.json", false).Text)

	for _, want := range []string{
		"measured in 41 s", "loopback      98,000/s sends of 1 KiB", "one at a time: 73 µs (p50), 1.40 ms (p99)",
		"412 MB/s written", "1,900/s appends of 4 KiB", "each: 480 µs (p50), 2.10 ms (p99)",
		"a sleep of 1 ms ends 12 µs (p50), 80 µs (p99.9) late", "130 ns a message", "Saved in c.json: for 30 days",
		"limits when RMQBENCH_CALIBRATION names it.",
	} {
		if !strings.Contains(out.String(), want) {
			t.Errorf("lacks %q:\n%s", want, &out)
		}
	}
}

func TestWarnIfBusy(t *testing.T) {
	t.Parallel()

	var errs strings.Builder
	s := &state{stderr: &errs, lang: locale.English}
	s.warnIfBusy(0.01)
	if errs.Len() > 0 {
		t.Errorf("a quiet machine: %s", &errs)
	}

	s.warnIfBusy(1000)
	if !strings.Contains(errs.String(), "load average 1000.0") {
		t.Errorf("a busy machine: %s", &errs)
	}
}
