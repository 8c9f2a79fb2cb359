package capacity

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// resultOf returns what the runs of a search have shown so far.
func resultOf(c *results.Capacity) (result results.CapacityResult) {
	if c.Limit == nil {
		return result
	}

	result.Rate = c.Limit.Rate
	result.Miss = c.Limit.Miss
	findings := c.Limit.Findings

	// After a run has passed, only higher rates are tried.
	for i, run := range c.Confirmations {
		isRefuted := refutesRate(c.Confirmations[:i+1])
		if isRefuted {
			result.Miss = run.Miss
			findings = run.Findings
		}

		switch {
		case run.Miss == nil:
			result.Rate = run.Rate
			result.Confirmed = run.Doubt.IsZero()
			result.Doubt = run.Doubt
		case result.Confirmed:
		case isRefuted:
			result.Rate = 0
			result.Doubt = i18n.None
		default:
			result.Rate = run.Rate
			result.Doubt = i18n.Coded("capacity.hiccup", "in run %s, %s; no other run has missed that, so it may have been a hiccup",
				run.Dir, run.Miss.Message())
		}
	}

	if result.Miss != nil {
		result.Finding = findBottleneck(result.Miss, findings)
	}
	result.Bottleneck = classifyBottleneck(result.Miss, result.Finding, c.Brokers)
	return result
}

// refutesRate reports whether the last of some runs shows that its rate is too high: its consumers were overloaded, or it has
// missed a threshold that an earlier run did not meet either. Any other miss may be a hiccup of the cluster or of the machine,
// against which a lower rate would not help.
func refutesRate(runs []results.Confirmation) bool {
	last := runs[len(runs)-1]
	if last.Miss == nil {
		return false
	}
	if last.Miss.Throughput > 0 {
		return true
	}

	isOpenInLast := func(t results.Threshold) bool {
		isSame := func(own results.Threshold) bool { return own.Expression == t.Expression && !own.Passed }
		return !t.Passed && slices.ContainsFunc(last.Thresholds, isSame)
	}
	return slices.ContainsFunc(runs[:len(runs)-1], func(earlier results.Confirmation) bool {
		return slices.ContainsFunc(earlier.Thresholds, isOpenInLast)
	})
}

// findBottleneck returns the most important finding that can explain a miss, or nil.
func findBottleneck(miss *results.Miss, findings []results.Finding) *results.Finding {
	isAboutSends := miss.Kind == results.MissPendingSends || miss.Kind == results.MissFailedSends ||
		(miss.Threshold != nil && miss.Threshold.Operation == results.OpSend)

	i := slices.IndexFunc(findings, func(f results.Finding) bool {
		isOfDeliveries := f.Symptom == results.SymptomSlowDelivery || f.Symptom == results.SymptomEarlyDelivery
		switch {
		case miss.OfService && f.Cause != results.CauseGenerator:
			// Results and thresholds do not say which of a service's groups was too slow.
			isOfService := isOfGroup(f.Cause) || f.Cause == results.CauseFailingHandlers || f.Cause == results.CauseMemberLeft
			return isOfService && (miss.OfResults || miss.Group == "" || f.Where == miss.Group)
		case f.Cause == results.CauseGenerator:
			return true
		case miss.Kind == results.MissGenerator, f.Symptom == "": // without a symptom, a finding has cost nothing
			return false
		case miss.Kind == results.MissBacklog:
			isOfOtherGroup := isOfGroup(f.Cause) && f.Where != miss.Group
			return isOfDeliveries && !isOfOtherGroup
		}
		return !isAboutSends || !isOfDeliveries
	})

	if i < 0 {
		return nil
	}
	return &findings[i]
}

// isOfGroup reports whether a cause is that a consumer group is too small for its messages.
func isOfGroup(cause results.Cause) bool {
	return cause == results.CauseConsumerThreads || cause == results.CauseIdleMembers || cause == results.CauseFallsBehind
}

// classifyBottleneck says what has to change for a higher limit. miss and finding may be nil.
func classifyBottleneck(miss *results.Miss, finding *results.Finding, brokers int) results.Bottleneck {
	switch {
	case miss == nil:
		return ""
	case miss.Kind == results.MissGenerator:
		return results.BottleneckGenerator
	case finding == nil && miss.OfService:
		return results.BottleneckService
	case finding == nil:
		return results.BottleneckUnknown
	case finding.Cause == results.CauseGenerator:
		return results.BottleneckGenerator
	case isOfGroup(finding.Cause):
		return results.BottleneckConsumers
	}

	isOfAllBrokers := finding.Where == results.WholeCluster || brokers <= 1

	switch {
	case isOfAllBrokers && (isResourceOfBroker(finding.Cause) || waitsInsideBroker(finding)):
		return results.BottleneckBrokers
	case finding.Cause == results.CauseUnexplained, finding.Cause == results.CauseEvent:
		return results.BottleneckUnknown
	case finding.Cause == results.CauseNetworkDelay && miss.IsOverload(): // a delay alone limits no rate
		return results.BottleneckUnknown
	}
	return results.BottleneckOther
}

// waitsInsideBroker reports whether a finding without a cause has shown that the sends keep waiting in the
// broker, and not on their way. More brokers then help, whichever resource it lacks.
func waitsInsideBroker(f *results.Finding) bool {
	mayBeOutside := len(f.Stages) == 0 || slices.ContainsFunc(f.Stages, func(s results.Stage) bool {
		return s != results.StageQueue && s != results.StageStore && s != results.StageReplication
	})
	return f.Cause == results.CauseUnexplained && f.Symptom != results.SymptomStalls && !mayBeOutside
}

// isResourceOfBroker reports whether each further broker brings more of what a cause lacks.
func isResourceOfBroker(cause results.Cause) bool {
	switch cause {
	case results.CauseDisk, results.CauseBrokerCPU, results.CauseSendThreads, results.CauseReplication,
		results.CausePullThreads, results.CauseDispatch, results.CauseTimers, results.CauseOtherTraffic:
		return true
	}
	return false
}
