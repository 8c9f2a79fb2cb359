package main

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/results"
)

func TestReanalyse(t *testing.T) {
	t.Parallel()

	dir := filepath.Join(t.TempDir(), "run")
	_, stderr, code := execute(t, "run", "--rate", "100/s", "--duration", "300ms", "--driver", "wire", "--out", dir,
		"--set", "limits.lateness=1m", "--set", "producers.producer.timeout=1m",
		"--set", "broker.waitTimeMillsInSendQueue=60000", "--set", "broker.osPageCacheBusyTimeOutMills=60000")
	if code != exitOK {
		t.Fatalf("exit code %d: %s", code, stderr)
	}

	read := func(name string) []byte {
		data, err := os.ReadFile(filepath.Join(dir, name))
		if err != nil {
			t.Fatal(err)
		}
		return data
	}
	saved := read(results.RunFile)
	history := read(results.HistoryFile)
	damaged := bytes.Clone(history)
	damaged[len(damaged)/2] ^= 0xff

	for _, c := range []struct {
		name, threshold string
		history         []byte
		code            int
		says            string
	}{
		{"the run's own result", "", history, exitOK, "PASS"},
		{"a threshold that holds", "outage.max <= 10m", history, exitOK, "outage.max <= 10m"},
		{"a threshold that fails", "send.count > 1000", history, exitThreshold, "send.count > 1000"},
		{"a limit without a unit", "outage.max <= 10", history, exitUsage, "outage.max <= 10"},
		{"a truncated history", "", history[:len(history)-20], exitUsage, "truncated"},
		{"a damaged history", "", damaged, exitUsage, "cannot be analysed"},
		{"an empty history", "", nil, exitUsage, "has no entries"},
	} {
		if err := os.WriteFile(filepath.Join(dir, results.HistoryFile), c.history, 0o600); err != nil {
			t.Fatal(err)
		}

		args := []string{"report", "--reanalyse", dir}
		if c.threshold != "" {
			args = append(args, "--threshold", c.threshold)
		}
		if stdout, stderr, code := execute(t, args...); code != c.code || !strings.Contains(stdout+stderr, c.says) {
			t.Errorf("%s: exit code %d, want %d and %q:\n%s%s", c.name, code, c.code, c.says, stdout, stderr)
		}
		if !bytes.Equal(read(results.RunFile), saved) {
			t.Errorf("%s: run.json has changed", c.name)
		}
	}

	for _, c := range []struct {
		file string
		data []byte
		says string
	}{
		{results.HistoryFile, history, `"result":"PASS"`},
		{"phases.hlog", nil, "missing or truncated"},
		{results.RunFile, bytes.Replace(saved, []byte(`"id": "`), []byte(`"id": "other-`), 1), "belongs to another run"},
	} {
		if err := os.WriteFile(filepath.Join(dir, c.file), c.data, 0o600); err != nil {
			t.Fatal(err)
		}
		if stdout, stderr, _ := execute(t, "report", "--reanalyse", "--json", dir); !strings.Contains(stdout+stderr, c.says) {
			t.Errorf("after a change of %s, the output lacks %q: %s", c.file, c.says, stderr)
		}
	}
}
