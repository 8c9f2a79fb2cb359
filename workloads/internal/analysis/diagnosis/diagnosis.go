// Package diagnosis says where the messages of a run spent their time, and why. It is a pure function of the record.
// docs/reference/diagnosis.md describes the evidence, and how often the findings were right in a blind test.
//
// It works as an engineer does, from the symptom to the cause:
//
//  1. A first pass over the timeline finds what is normal: each broker's calm periods, and the noise of this machine
//     (evidence.go, intervals.go).
//  2. A second pass finds the episodes in which the sends or the deliveries of a broker were clearly worse, and sums up
//     their samples (trouble.go, episodes.go). This step knows no cause, so every trouble becomes a finding (symptom.go).
//  3. An episode that begins during a known event belongs to that event (events.go).
//  4. Otherwise a finding names a cause only if the samples speak for it (sendcauses.go, deliverycauses.go), and a broker
//     only if it differs from the others (cluster.go). Its next step fits the target (advice.go).
//
// The run's own consumers and generator are observed directly (consumer.go, overload.go, generator.go), and what routes show
// needs no load (topology.go). breakdown.go divides the mean latency among the stages of a message's path.
//
// Times are in microseconds. Memory depends on the numbers of phases and brokers, and not on the length of the run.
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
	impact  float64
	trouble *trouble // nil unless the finding is about the messages of a broker
	// isRejection says that the broker has rejected the sends with an error that slowness does not explain.
	isRejection bool
}

// Of returns the diagnosis of a run. It reads the record's timeline, and uses as much of it as is readable.
func Of(rec *results.Record) (diagnosis results.Diagnosis) {
	run := readEvidence(rec)

	// A group that is known to be slow says nothing about the brokers that deliver to it.
	ofGroups := map[*phaseEvidence][]candidate{}
	for _, phase := range run.phases {
		ofGroups[phase] = phase.consumerFindings()
	}
	run.findTroubles(rec)

	candidates := run.topologyFindings()
	for _, phase := range run.phases {
		diagnosis.Breakdown = append(diagnosis.Breakdown, phase.breakdowns()...)

		for _, found := range slices.Concat(phase.generatorFindings(), phase.clusterFindings(), ofGroups[phase]) {
			found.Phase = phase.Name
			candidates = append(candidates, found)
		}
	}

	diagnosis.Findings = selectFindings(candidates)
	if len(run.phases) > 0 && !run.Workload.ObservesOnly {
		diagnosis.Limitation = run.describeLimitation()
	}
	return diagnosis
}

// selectFindings returns the findings with the highest impact. What a place has in several phases appears once.
func selectFindings(candidates []candidate) (findings []results.Finding) {
	slices.SortStableFunc(candidates, func(a, b candidate) int { return cmp.Compare(b.impact, a.impact) })

	for _, candidate := range candidates {
		if len(findings) < maxFindings && !isKnown(candidate.Finding, findings) {
			findings = append(findings, candidate.Finding)
		}
	}
	return findings
}

// isKnown reports whether a known finding has the same cause in the same place. Without a cause, the symptom must be the same.
func isKnown(finding results.Finding, known []results.Finding) bool {
	return slices.ContainsFunc(known, func(k results.Finding) bool {
		isAlike := k.Cause != results.CauseUnexplained || k.Symptom == finding.Symptom
		return isAlike && k.Cause == finding.Cause && k.Where == finding.Where
	})
}

func (r *runEvidence) describeLimitation() i18n.Message {
	switch {
	case r.Profile.System != "":
		return i18n.Sprintf(
			"only the clients' side was observed, because brokers are sampled only for RocketMQ; the system's own metrics show more")
	case !r.Profile.IsExternal() && (!r.reachesBrokers || !r.hasStats):
		return i18n.Sprintf("the run has no sample of the brokers' statistics, which would show their disks and thread pools")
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
