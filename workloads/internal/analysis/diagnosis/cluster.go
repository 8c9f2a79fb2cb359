package diagnosis

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// clusterFindings returns the findings about brokers, slaves and proxies.
func (p *phaseEvidence) clusterFindings() []candidate {
	all := p.joinCommon(slices.Concat(p.troubleFindings(), p.earlyFindings()))
	all = append(all, p.thresholdFindings(all)...)
	all = append(all, p.absentNodeFindings(all)...)

	for i := range all {
		if all[i].Where == results.Unattributed {
			all[i].Where = results.WholeCluster
		}
	}
	return all
}

// joinCommon leaves a broker as the place of a finding only if it differs from the others. It makes one
// finding of a trouble that all brokers have in a similar degree.
func (p *phaseEvidence) joinCommon(all []candidate) (joined []candidate) {
	brokers := map[string]bool{}
	for _, o := range p.Brokers {
		if o.Broker != results.Unattributed {
			brokers[o.Broker] = true
		}
	}

	slices.SortStableFunc(all, func(a, b candidate) int { return cmp.Compare(b.impact, a.impact) })
	for len(all) > 0 {
		worst := all[0]
		isAlike := func(c candidate) bool { return areAlike(c, worst) }
		alike := slices.DeleteFunc(slices.Clone(all), func(c candidate) bool { return !isAlike(c) })

		places := map[string]bool{}
		for _, c := range alike {
			places[c.Where] = true
		}

		isCommon := len(places) >= len(brokers) || places[results.Unattributed] || !worst.trouble.standsOut()
		if !isCommon || worst.trouble.event != nil {
			joined = append(joined, worst)
			all = all[1:]
			continue
		}

		joined = append(joined, p.join(alike, len(brokers)))
		all = slices.DeleteFunc(all, isAlike)
	}

	return joined
}

// areAlike reports whether a finding may be about the same thing as a worse one on another broker.
func areAlike(c, worse candidate) bool {
	isSameTime := c.FromMillis <= worse.ToMillis+episodeGapMillis && worse.FromMillis <= c.ToMillis+episodeGapMillis
	isSameOperation := c.trouble.operation == worse.trouble.operation
	mayShareCause := c.Cause == worse.Cause || c.isUnexplained() || worse.isUnexplained()
	return isSameTime && isSameOperation && mayShareCause && worseFactor*c.impact >= worse.impact
}

func (c candidate) isUnexplained() bool { return c.Cause == results.CauseUnexplained }

// join returns one finding for the findings of all brokers, the worst first.
func (p *phaseEvidence) join(alike []candidate, brokers int) candidate {
	// A cause that only some of the brokers show does not explain what all of them have.
	joined := alike[max(0, slices.IndexFunc(alike, candidate.isUnexplained))]
	joined.impact = 0
	var failed int64
	for _, c := range alike {
		joined.impact += c.impact
		failed += c.trouble.own.errors
	}

	// A busy machine slows everything down. Failed sends and outages are the cluster's, as in the verdict.
	isSlowness := !joined.trouble.hasFailures() && joined.trouble.outage == 0 && joined.Symptom != results.SymptomEarlyDelivery
	lacksOwnCPU := joined.Cause == results.CauseBrokerCPU && p.sharesMachine()

	switch {
	case isSlowness && p.isMachineBusy() && (joined.isUnexplained() || lacksOwnCPU):
		joined.Finding = p.blameMachine(joined.Finding)
	case joined.Cause == results.CauseProxy:
	// Its place is the proxy, whichever brokers have shown it.
	case brokers > 1 && joined.Where != results.Unattributed:
		source := i18n.Sprintf("the brokers fared alike, and these measurements are those of %s", joined.Where)
		joined.Evidence = source.And(joined.Evidence)
		joined.Where = results.WholeCluster
		joined.Part = ""
		if joined.Symptom == results.SymptomFailingSends {
			joined.What = withCause(describeFailures(failed), joined.Cause)
		}
	}
	return joined
}

// absentNodeFindings returns a finding for each node that was silent or has left the route without a
// plan, unless a known finding says so.
func (p *phaseEvidence) absentNodeFindings(known []candidate) (all []candidate) {
	for _, name := range sortedKeys(p.nodes) {
		node := p.nodes[name]

		// The brokers behind a proxy are often out of the clients' reach.
		isOutOfReach := node.Broker != "" && p.run.isProxied() && !p.run.reachesBrokers
		finding, isAbsent := p.describeAbsence(node)
		if !isAbsent || isOutOfReach || node.Role == results.RoleNameServer {
			continue
		}

		// That a broker has left the route comes before whatever else it has, except for failed sends.
		hasLeft := finding.Symptom == results.SymptomNoSends
		isKnown := slices.ContainsFunc(known, func(c candidate) bool {
			return (c.Where == name || c.Part == name) && (!hasLeft || c.Symptom == results.SymptomFailingSends)
		})

		switch {
		case isKnown:
		case hasLeft:
			all = append(all, candidate{Finding: finding, impact: math.Inf(1)})
		default:
			all = append(all, candidate{Finding: finding})
		}
	}
	return all
}

func (p *phaseEvidence) describeAbsence(node *nodeEvidence) (finding results.Finding, isAbsent bool) {
	describe := func(cause results.Cause, what, evidence i18n.Message) results.Finding {
		return newFinding(cause, cmp.Or(node.Broker, node.Name), what, evidence, p.target().advise(cause))
	}
	isUnlisted := node.wasUnlisted && node.Role == results.RoleMaster
	isReadOnly := p.readOnly[node.Name]

	switch {
	case node.isSilent() && node.Role == results.RoleSlave:
		finding = describe(results.CauseSlaveDown, i18n.Sprintf("its slave %s did not respond", node.Name), node.describeSilence())
		finding.Part = node.Name
	case node.isSilent(), isUnlisted && node.refused > 0:
		finding = describe(results.CauseNoResponse, i18n.Sprintf("it did not respond"), node.describeSilence())
	case isUnlisted:
		finding = describe(results.CauseUnregistered, describeCause(results.CauseUnregistered),
			i18n.Sprintf("it responds to trivial requests, but has left the route"))
	case isReadOnly:
		finding = describe(results.CausePermission, i18n.Sprintf("it became read-only"),
			i18n.Sprintf("the route has no write queue on it any more"))
	default:
		return finding, false
	}

	if isUnlisted || isReadOnly {
		finding.Symptom = results.SymptomNoSends
	}
	return finding, true
}
