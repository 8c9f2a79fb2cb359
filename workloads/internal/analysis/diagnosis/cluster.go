package diagnosis

import (
	"cmp"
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

// joinCommon makes one finding of a trouble that all brokers have in a similar degree. One that a busy machine imitates is
// charged to it.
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

		if len(places) < len(brokers) && !places[results.Unattributed] {
			joined = append(joined, worst)
			all = all[1:]
			continue
		}

		joined = append(joined, p.join(alike))
		all = slices.DeleteFunc(all, isAlike)
	}

	return joined
}

// areAlike reports whether a finding may be about the same thing as a worse one on another broker.
func areAlike(c, worse candidate) bool {
	sharesSuspect := slices.ContainsFunc(c.causes(), func(cause results.Cause) bool {
		return slices.Contains(worse.causes(), cause)
	})
	return sharesSuspect && worseFactor*c.impact >= worse.impact
}

// causes returns the cause of a finding, or else its candidates.
func (c candidate) causes() []results.Cause {
	if len(c.Candidates) > 0 {
		return c.Candidates
	}
	return []results.Cause{c.Cause}
}

// join returns one finding for the findings of all brokers, the worst first.
func (p *phaseEvidence) join(alike []candidate) candidate {
	joined := alike[0]
	for _, other := range alike[1:] {
		joined.impact += other.impact
	}

	lacksCPU := slices.Contains(joined.causes(), results.CauseBrokerCPU)
	isUndecided := joined.Cause == results.CauseUnexplained
	isOfSeveral := slices.ContainsFunc(alike, func(c candidate) bool { return c.Where != joined.Where })
	isSlowness := !joined.isRejection && joined.Symptom != results.SymptomEarlyDelivery
	switch {
	case isSlowness && p.isMachineBusy() && (isUndecided || (lacksCPU && p.sharesMachine())):
		joined.Finding = p.blameMachine(joined.Finding)
	case joined.Cause == results.CauseProxy:
		// Its place is the proxy, whichever brokers have shown it.
	case isOfSeveral:
		joined.Evidence = i18n.Sprintf("on %s, %s", joined.Where, joined.Evidence)
		joined.Where = results.WholeCluster
		joined.Part = ""
	}
	return joined
}

// absentNodeFindings returns a finding for each node that was silent or has left the route, and is in no known finding. The
// messages have not suffered yet.
func (p *phaseEvidence) absentNodeFindings(known []candidate) (all []candidate) {
	for _, name := range sortedKeys(p.nodes) {
		node := p.nodes[name]
		isKnown := slices.ContainsFunc(known, func(c candidate) bool { return c.Where == name || c.Part == name })

		// The brokers behind a proxy are often out of the clients' reach.
		isOutOfReach := node.Broker != "" && p.run.isProxied() && !p.run.reachesBrokers
		if isKnown || isOutOfReach || node.Role == results.RoleNameServer {
			continue
		}

		if finding, isAbsent := describeAbsence(node); isAbsent {
			all = append(all, candidate{Finding: finding})
		}
	}
	return all
}

func describeAbsence(node *nodeEvidence) (finding results.Finding, isAbsent bool) {
	switch {
	case node.isSilent() && node.Role == results.RoleSlave:
		finding = newFinding(results.CauseSlaveDown, node.Broker, i18n.Sprintf("its slave %s did not respond", node.Name),
			node.describeSilence(), describeCause(results.CauseSlaveDown).advice)
		finding.Part = node.Name
	case node.isSilent():
		finding = newFinding(results.CauseNoResponse, node.Name, i18n.Sprintf("it did not respond"),
			node.describeSilence(), describeCause(results.CauseNoResponse).advice)
	case node.wasUnlisted && node.Role == results.RoleMaster:
		text := describeCause(results.CauseUnregistered)
		finding = newFinding(results.CauseUnregistered, node.Name, text.statement,
			i18n.Sprintf("it responds to trivial requests, but has left the route"), text.advice)
	default:
		return finding, false
	}
	return finding, true
}
