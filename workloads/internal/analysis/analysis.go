// Package analysis draws the conclusions of a run from its history:
//
//	language → Plan → load ──writes──→ history ──→ analysis ──→ results.Run ──→ report
//
// The analysis is a pure function: it reads no clock, and opens no socket. A run in progress feeds it
// the same entries that it saves, so the analysis of a saved run equals that run's own result.
// docs/concepts/definitions.md has the definitions.
package analysis

import (
	"maps"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/internal/analysis/backlog"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/analysis/outage"
	"rmqbench/workloads/internal/history"
)

// Stream is the analysis of the entries of a history so far. It is not safe for concurrent use.
type Stream struct {
	Outages *outage.Finder
	Judge   *judge.Judge
}

// NewStream returns the analysis of the history that begins with a setup.
func NewStream(setup *history.Setup) *Stream {
	return &Stream{Outages: outage.NewFinder(setup), Judge: judge.New(setup)}
}

// Add reads the next entry.
func (s *Stream) Add(entry *history.Entry) {
	s.Outages.Add(entry)
	s.Judge.Add(entry)
}

// Measurement is a run that has ended, with everything that its conclusions depend on.
type Measurement struct {
	judge.Case
	history.Evidence
	Stream *Stream // has read all entries before the evidence

	Violations results.ViolationList // no conclusion depends on them, so a replay has none
}

// Conclude sets the outages, the faults, the overloads, the thresholds and the verdict of the run. It may
// be called again after evidence has been added.
func (m *Measurement) Conclude() {
	run := m.Run
	run.Faults = cloneFaults(m.Faults)
	m.Stream.Outages.Describe(run)
	m.Stream.Outages.Attribute(run)
	for i := range run.Phases {
		backlog.Describe(&run.Phases[i], m.Curves)
	}

	for i, o := range run.Outages {
		if missing, wasCounted := m.MissingAfter[o.AtMillis]; wasCounted && o.Clients == results.Producers {
			run.Outages[i].Missing = missing
		}
	}

	judged := judge.Measurement{Case: m.Case, Evidence: m.Evidence, Judge: m.Stream.Judge}
	if m.Stream.Outages.IsCapped() {
		judged.Notes = append(slices.Clip(judged.Notes), i18n.Coded("history.capped",
			"the outages are not known, because clients waited or failed more often than the history can hold: "+
				"make the run shorter, or use fewer clients and queues"))
	}
	judged.Conclude()
}

// cloneFaults returns a copy that the analysis can complete without changing the evidence.
func cloneFaults(observed []results.Fault) []results.Fault {
	all := append([]results.Fault{}, observed...)
	for i, f := range observed {
		all[i].Gap = map[string]int64{}
		maps.Copy(all[i].Gap, f.Gap)
		all[i].Open = slices.Clone(f.Open)
		all[i].Steps = slices.Clone(f.Steps)
		all[i].Notes = slices.Clone(f.Notes)
	}
	return all
}
