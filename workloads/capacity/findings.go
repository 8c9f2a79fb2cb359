package capacity

import "rmqbench/results"

// setFindings stores the findings of the limiting step, and what follows from the first. c.Resources must be up to date.
func setFindings(c *results.Capacity) {
	c.Findings = nil
	s := limitingStep(c)
	if s == nil || s.Outcome == string(Met) { // no limit was reached
		return
	}

	c.Findings = s.Findings
	c.Result.MoreBrokers = results.MoreBrokersUnknown
	if len(s.Findings) == 0 {
		return
	}

	// A finding against the cluster is not its limit if the generator's side gave out first.
	first := s.Findings[0]
	generatorExhausted := len(c.Resources) > 0 && c.Resources[0].Exhausted && c.Resources[0].GeneratorSide
	if first.Cause.IsInLoad() || (s.Outcome == string(Missed) && !generatorExhausted) {
		c.Result.Cause = first.Cause
		c.Result.MoreBrokers = judgeMoreBrokers(first, c.Brokers)
	}
}

// judgeMoreBrokers says whether more brokers would raise the limit that f names.
func judgeMoreBrokers(f results.Finding, brokers int) results.MoreBrokers {
	oneOfSeveral := f.Where != results.WholeCluster && brokers > 1
	switch f.Cause {
	case results.CauseDisk, results.CauseBrokerCPU, results.CauseSendThreads, results.CauseReplication:
		if oneOfSeveral {
			return results.MoreBrokersFixFirst
		}
		return results.MoreBrokersYes
	case results.CausePauses, results.CauseSlaveDown, results.CauseNoResponse:
		if oneOfSeveral {
			return results.MoreBrokersFixFirst
		}
	case results.CauseNetworkDelay, results.CausePacketLoss, results.CauseProxy,
		results.CauseUnreadableQueues, results.CauseUnevenRoute, results.CauseRouteChange:
		return results.MoreBrokersNo
	}

	if f.Cause.IsInLoad() {
		return results.MoreBrokersNo
	}
	return results.MoreBrokersUnknown
}
