//go:build e2e

package ui

import (
	"path/filepath"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

func TestLivePageFollowsASeries(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	s := listen(t, dir)
	stream := open(t, s, "run")
	await(t, stream, "Waiting for the run")
	first := startRun(t, filepath.Join(dir, "first"))
	first.add(t, results.Point{Ledger: map[string]int64{"acked": 1234}, Errors: map[string]int64{"SYSTEM_BUSY": 7},
		Cluster: []results.NodeState{{Name: "broker-a", Role: "master", Up: new(false), Fault: "kill"}},
		Events:  []results.LiveEvent{{Kind: results.LiveFault, Message: i18n.Message{Text: "it was killed"}}}})
	s.Follow("first")
	await(t, stream, "Running", "phase rush (1/2)", "2,000/s", "4,321", "1,234", "BUSY", "master", "down (kill)", "it was killed")
	get(t, s, "", 200, "Running")
	if page := get(t, s, "run?skip=rate", 200, `id="plot-rate" data-skipped`,
		`id="plot-latency" data-plot`); strings.Contains(page, "INCOMPLETE") {
		t.Error("a run in progress has a verdict")
	}
	first.add(t, results.Point{})
	await(t, stream, "0:02", "master")
	first.finish(t)
	await(t, stream, "PASS", "<svg")
	await(t, open(t, s, "run?id=first"), "event:done")

	hidden := open(t, s, "run?hidden")
	second := startRun(t, filepath.Join(dir, "second"))
	second.add(t, results.Point{})
	s.Follow("second")
	if event := await(t, hidden, "second", "Running"); strings.Contains(event, "<svg") {
		t.Error("plots were drawn for a hidden page")
	}
	second.finish(t)
	close(s.closing) // as Close does, but without its timeout
	await(t, hidden, "second", "PASS", "<svg")
	await(t, hidden, "event:closed", "data:second")
}
