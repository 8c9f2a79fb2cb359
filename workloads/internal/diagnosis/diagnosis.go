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
func Of(rec *results.Record) (d results.Diagnosis) {
	run := readEvidence(rec)
	all := run.topologyFindings()
	for _, p := range run.phases {
		paths := p.sendPaths()
		for _, path := range paths {
			if path.sends.Count > 0 {
				d.Breakdown = append(d.Breakdown, path.breakdown())
			}
		}

		for _, c := range slices.Concat(p.generatorFindings(), p.clusterFindings(paths), p.consumerFindings()) {
			c.Phase = p.Name
			all = append(all, c)
		}
	}

	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(b.impact, a.impact) })

	for _, c := range all {
		repeats := func(f results.Finding) bool { return f.Cause == c.Cause && f.Where == c.Where }
		if len(d.Findings) < maxFindings && !slices.ContainsFunc(d.Findings, repeats) {
			d.Findings = append(d.Findings, c.Finding)
		}
	}

	if len(run.phases) > 0 {
		d.Limitation = run.limitation()
	}
	return d
}

func (r *runEvidence) limitation() i18n.Message {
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
