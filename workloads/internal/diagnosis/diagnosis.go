// Package diagnosis says where the messages of a run spent their time, and why. It is a pure function of the record.
// docs/reference/diagnosis.md describes the evidence, and how often the findings were right in a blind test.
//
// It works in three steps. The timeline is summed up for each phase (evidence.go). The mean latency of each broker is
// divided among the stages of a message's path (breakdown.go). A stage that takes notably long then becomes a finding, whose
// cause the remaining evidence decides (broker.go, consumer.go, generator.go). What routes and settings show needs no
// load (topology.go, settings.go).
//
// Times are means in microseconds, because only means add up.
package diagnosis

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const (
	maxFindings = 3
	millisecond = 1000.
	// failureCost is the delay that a failed send ranks as: the default timeout of RocketMQ's clients.
	failureCost = 3000 * millisecond
)

// candidate is a finding with the delay that it caused, summed over the messages.
type candidate struct {
	results.Finding
	impact float64
}

// Of returns the diagnosis of a run. It reads the record's timeline, and uses as much of it as is readable.
func Of(rec *results.Record) (diagnosis results.Diagnosis) {
	run := readEvidence(rec)

	candidates := run.topologyFindings()
	for _, phase := range run.phases {
		paths := phase.sendPaths()
		for _, path := range paths {
			if path.sends.Count > 0 {
				diagnosis.Breakdown = append(diagnosis.Breakdown, path.breakdown())
			}
		}

		for _, found := range slices.Concat(phase.generatorFindings(), phase.clusterFindings(paths), phase.consumerFindings()) {
			found.Phase = phase.Name
			candidates = append(candidates, found)
		}
	}

	diagnosis.Findings = selectFindings(candidates)
	if len(run.phases) > 0 {
		diagnosis.Limitation = run.describeLimitation()
	}
	return diagnosis
}

// selectFindings returns the findings with the highest impact. A cause that a place has in several phases appears once.
func selectFindings(candidates []candidate) (findings []results.Finding) {
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(b.impact, a.impact) })

	for _, candidate := range candidates {
		if len(findings) < maxFindings && !isKnown(candidate.Finding, findings) {
			findings = append(findings, candidate.Finding)
		}
	}
	return findings
}

// isKnown reports whether a known finding has the same cause in the same place.
func isKnown(finding results.Finding, known []results.Finding) bool {
	return slices.ContainsFunc(known, func(k results.Finding) bool { return k.Cause == finding.Cause && k.Where == finding.Where })
}

func (r *runEvidence) describeLimitation() i18n.Message {
	switch {
	case r.Profile.System != "":
		return i18n.Sprintf(
			"only the clients' side was observed, because brokers are sampled only for RocketMQ; the system's own metrics show more")
	case !r.reachesBrokers:
		return i18n.Sprintf(
			"no broker could be sampled; --namesrv and a direct route to the brokers would tell them from the proxy and the network")
	case !r.hasStats:
		return i18n.Sprintf("the brokers' statistics were not read; an account with admin rights, without provision=false, " +
			"would tell the disk from replication and show the thread pools")
	case !r.HasConsumers():
		return i18n.Sprintf("without consumers there are no store timestamps, which tell the broker's queue from its store")
	}

	return i18n.None
}

func newFinding(cause results.Cause, where string, what, evidence, next i18n.Message) results.Finding {
	return results.Finding{Cause: cause, Where: where, What: what, Evidence: evidence, NextStep: next}
}
