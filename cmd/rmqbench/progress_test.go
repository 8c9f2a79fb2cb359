package main

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/results"
	"rmqbench/results/export"
)

// While nobody reads the output, notes and progress return, and /metrics is current. The reader then learns what it missed.
func TestFullPipeStallsOnlyTheView(t *testing.T) {
	t.Parallel()
	endpoint, err := export.Serve("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer endpoint.Close()

	reader, pipe := io.Pipe()
	s := &state{getenv: func(string) string { return "" }, stdout: pipe, stderr: pipe, display: spool.New(5)}
	view := (&runPrinter{s: s, flags: &runFlags{json: true}, endpoint: endpoint}).newView("t")
	s.note(i18n.Plain("Starting"))
	view.LoadStarting(new(results.Run))
	for i := range 20 {
		view.Progress(results.Snapshot{PhaseIndex: i})
		view.Note(i18n.Plain("an error"))
	}
	view.done()

	response, err := http.Get("http://" + endpoint.Address + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	if metrics, err := io.ReadAll(response.Body); err != nil || !strings.Contains(string(metrics), "phase_index 20") {
		t.Errorf("%v: %s", err, metrics)
	}

	s.display.Add(func() { _ = pipe.Close() })
	if output, err := io.ReadAll(reader); err != nil || !strings.Contains(string(output), "updates were skipped") {
		t.Errorf("%v: %s", err, output)
	}
}
