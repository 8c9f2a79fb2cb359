package analysis

import (
	"io/fs"
	"path/filepath"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/backlog"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
)

const histogramFile = results.LogPhases + ".hlog"

var errOtherRun = i18n.Errorf("the history belongs to another run")

// HistogramBytes returns history.Evidence.HistogramBytes for the files of a run, or 0 if there is no such log.
func HistogramBytes(files fs.FS) int64 {
	info, err := fs.Stat(files, histogramFile)
	if err != nil {
		return 0
	}
	return info.Size()
}

// Replay reads the history of a saved run, and returns its measurement, whose Run is that of rec. No file
// is changed. amend may change the limits of the plan's thresholds, and append others without windows. Its
// error is returned as it is.
//
// A run that was killed has no evidence, and is concluded like one that was interrupted. Replay returns an
// error if the history is missing or damaged, or ends before the run did.
func Replay(rec *results.Record, amend func(*workloads.Plan) error) (*Measurement, error) {
	var refusal error
	m, err := replay(rec, func(plan *workloads.Plan) { refusal = amend(plan) })
	if err != nil {
		return nil, i18n.Errorf("%s cannot be analysed: %w; the report without --reanalyse does not need it",
			filepath.Join(rec.Source(), results.HistoryFile), err)
	}
	return m, refusal
}

func replay(rec *results.Record, amend func(*workloads.Plan)) (*Measurement, error) {
	file, err := rec.Files().Open(results.HistoryFile)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	m := new(Measurement)
	var evidence *history.Evidence
	var events history.Events
	var runID string
	samples := backlog.Samples{}
	err = history.Read(file, func(entry *history.Entry) {
		if m.Stream == nil {
			runID = entry.Setup.RunID
			plan := entry.Setup.Plan
			amend(plan)
			m.Case = *judge.Of(plan, rec)
			m.Stream = NewStream(entry.Setup)
		}

		m.Stream.Add(entry)
		m.Stopped = max(m.Stopped, entry.At)
		evidence = entry.Evidence
		if rec.Recovered {
			samples.Add(entry.Curves)
		}
		if entry.Event != nil {
			events.Add(*entry.Event)
		}
	})

	run := &rec.Run
	switch {
	case err != nil:
		return nil, err
	case runID != "" && runID != run.ID:
		return nil, errOtherRun
	case rec.Recovered:
		m.assumeKilled(events)
		m.Curves = samples.Restore(m.Plan, run)
	case evidence == nil:
		return nil, i18n.Errorf("the history is truncated after %s of the run", i18n.Tenths(m.Stopped))
	case len(evidence.Backlogs) != len(run.Phases) || len(evidence.Groups) != len(run.Ledger.Groups):
		return nil, errOtherRun
	case HistogramBytes(rec.Files()) < evidence.HistogramBytes:
		return nil, i18n.Errorf("the histograms in %s are missing or truncated", histogramFile)
	default:
		m.Evidence = *evidence
	}
	return m, nil
}

// assumeKilled sets the evidence of a run that had no time to gather any.
func (m *Measurement) assumeKilled(events history.Events) {
	m.IsKilled = true
	m.Groups = make([]history.GroupEvidence, len(m.Run.Ledger.Groups))
	m.Abort.Reason = i18n.Coded("run.killed", "the run did not finish: its history ends after %s", i18n.Tenths(m.Stopped))

	for _, event := range events {
		if event.Kind != history.Fault {
			continue
		}

		fault := results.Fault{
			Action:   event.Action,
			Target:   event.Subject,
			Node:     event.Subject,
			Broker:   event.Broker,
			AtMillis: event.From.Milliseconds(),
		}
		if event.To != history.Never {
			fault.ForMillis = (event.To - event.From).Milliseconds()
		}
		m.Faults = append(m.Faults, fault)
	}
}
