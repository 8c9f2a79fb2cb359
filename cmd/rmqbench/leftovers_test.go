package main

import (
	"strings"
	"testing"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/runner"
)

func TestRunWithoutSummaryNamesLeftovers(t *testing.T) {
	t.Parallel()

	var output strings.Builder
	s := &state{getenv: func(string) string { return "" }, stdout: &output, stderr: &output}
	p := &runPrinter{s: s, flags: &runFlags{}, brief: true, silent: true}
	p.view = p.newView("search")

	rec := &results.Record{Dir: t.TempDir()}
	rec.Run.Verdict.Reasons = []i18n.Message{
		{Code: "advice", Text: "give the drain more time"},
		{Code: "cleanup.failed", Text: "a topic is left"},
		{Code: "cleanup.heldPulls", Text: "a group may come back"},
	}
	p.RunEnded(runner.Result{Record: rec})

	if got := output.String(); got != "a topic is left\na group may come back\n" {
		t.Errorf("output: %q", got)
	}
}
