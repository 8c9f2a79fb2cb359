package main

import (
	"os"
	"strings"
	"sync"
	"testing"
)

// panicsOnce is an output whose first write panics, in whichever goroutine prints it.
type panicsOnce struct{ once sync.Once }

func (w *panicsOnce) Write(p []byte) (int, error) {
	w.once.Do(func() { panic("planted") })
	return len(p), nil
}

// The run fails a threshold, whose exit code must not hide the bug.
func TestPanicInOutputIsReportedAsBug(t *testing.T) {
	t.Parallel()

	workload := writeYAML(t, "phases: {p: {duration: 200ms, arrivals: 50/s}}\n"+
		"thresholds: [send.max <= 1us]\nlimits: {lateness: 1h}")
	for name, flag := range map[string]string{"live view": "--json", "result": "--quiet"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			var stderr strings.Builder
			out := t.TempDir()
			s := &state{
				args:    []string{"run", workload, flag, "--driver", "wire", "--out", out},
				getenv:  func(string) string { return "" },
				stdout:  new(panicsOnce),
				stderr:  &stderr,
				signals: func() (<-chan os.Signal, func()) { return nil, func() {} },
			}

			code := s.main(t.Context())
			_, trace, _ := strings.Cut(stderr.String(), "this is a bug in rmqbench")
			if code != exitFailed || !strings.Contains(trace, "panicsOnce") {
				t.Errorf("exit code %d:\n%s", code, &stderr)
			}
			expectOutput(t, "report "+out, exitOK, "send.max")
		})
	}
}
