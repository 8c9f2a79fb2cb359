package diagnosis

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// minMissingShare is the share of its messages that a broker must have withheld, beyond what the others have.
const minMissingShare = 0.1

// troubleFindings returns a finding for each trouble that is worth one.
func (p *phaseEvidence) troubleFindings() (all []candidate) {
	p.countMissing()

	for _, t := range p.troubles() {
		if !t.isEcho() {
			all = append(all, t.explain(t.describe())...)
		}
	}
	return all
}

// isInTrouble reports whether a broker has any symptom.
func (p *phaseEvidence) isInTrouble(broker string) bool {
	return slices.ContainsFunc(p.troubles(), func(t *trouble) bool { return t.broker == broker })
}

// isEcho reports whether a trouble follows from another that has a finding.
func (t *trouble) isEcho() bool {
	for _, other := range t.phase.troubles() {
		if other.operation != results.OpSend || other.series == t.series {
			continue
		}

		// Sends that had no broker, or no free slot, have failed because of the brokers that had trouble.
		if t.operation == results.OpSend && t.broker == results.Unattributed && t.own.latency.weight == 0 {
			return true
		}

		// A broker that serves no sends in the end has not delivered its last messages either.
		if t.missing > 0 && covers(other.broker, t.broker) && other.heldUpUntilMillis >= t.phase.EndMillis {
			return true
		}
	}
	return false
}

// countMissing finds the brokers that have delivered a smaller share of their messages than the others, when the run ended.
func (p *phaseEvidence) countMissing() {
	operation := results.OpReceive
	if findOperation(p.Operations, results.OpDelivery, "") != nil {
		operation = results.OpDelivery
	}

	total := findOperation(p.Operations, operation, "")
	if total == nil || total.Latency.Failed == 0 || len(p.run.slowGroups) > 0 {
		return
	}

	shares := map[string]float64{}
	var highest float64
	for _, sends := range p.Brokers {
		isOfBroker := sends.Name == results.OpSend && sends.Group == "" && sends.Broker != results.Unattributed
		if isOfBroker && sends.Count >= results.MinSamples(99) {
			delivered := cmp.Or(findOperation(p.Brokers, operation, sends.Broker), new(results.Operation))
			shares[sends.Broker] = ratio(delivered.Count, sends.Count)
			highest = max(highest, shares[sends.Broker])
		}
	}

	for broker, share := range shares {
		if share >= highest*(1-minMissingShare) || p.run.hasPlannedFault(broker, p.StartMillis, p.EndMillis) {
			continue
		}

		s := p.seriesOf(troubleKey{broker: broker, operation: operation})
		if len(s.episodes) == 0 {
			s.episodes = append(s.episodes, s.wholePhase())
		}

		sent := findOperation(p.Brokers, results.OpSend, broker).Count
		s.episodes[0].missing = min(total.Latency.Failed, int64((highest-share)*float64(sent)))
	}
}

// findOperation returns an operation of all groups together, or nil.
func findOperation(all []results.Operation, name, broker string) *results.Operation {
	i := slices.IndexFunc(all, func(o results.Operation) bool { return o.Name == name && o.Group == "" && o.Broker == broker })
	if i < 0 {
		return nil
	}
	return &all[i]
}

// path returns the evidence about the sends to the broker during the trouble.
func (t *trouble) path() *sendPath {
	acked := int64(t.sends.latency.weight)
	sends := results.Operation{
		Broker:         t.broker,
		Count:          acked,
		Completed:      acked,
		CompletedBytes: t.sends.bytes,
		Latency:        results.Latency{Mean: t.sends.latency.value()},
	}

	// The kinds of errors and the fastest send are known only for the whole phase.
	if ofPhase := findOperation(t.phase.Brokers, results.OpSend, t.broker); ofPhase != nil {
		sends.Errors = ofPhase.Errors
		sends.Latency.Min = ofPhase.Latency.Min
	}
	return t.phase.newSendPath(&t.samples, sends, t.delivered)
}

// explain completes the description of a symptom. A known event is the first explanation.
func (t *trouble) explain(symptom results.Finding) []candidate {
	review := &sendReview{sendPath: t.path(), trouble: t}
	symptom.Where = review.name
	if t.operation == results.OpSend {
		symptom.Evidence = review.describeErrors().And(symptom.Evidence)
	}

	found := t.explainBySamples(symptom)
	if t.isDueToEvent(found[0]) {
		found = []candidate{{Finding: t.event.explain(symptom), impact: t.impact()}}
	}

	for i := range found {
		found[i].trouble = t
	}
	return found
}

func (t *trouble) explainBySamples(symptom results.Finding) []candidate {
	on := t.phase.target()
	path := t.path()
	history := t.phase.run.historyOf(path.name)

	if t.phase.run.Profile.System != "" {
		return []candidate{{Finding: path.explainOtherSystem(symptom), impact: t.impact()}}
	}

	if t.operation != results.OpSend {
		review := &deliveryReview{sendPath: path, trouble: t, history: history}
		return []candidate{{Finding: review.inquire().conclude(symptom, on), impact: t.impact()}}
	}

	review := &sendReview{sendPath: path, trouble: t, history: history}
	first := candidate{Finding: review.inquire().conclude(symptom, on), impact: t.impact()}
	first.isRejection = review.checkRejections() != nil
	if first.Cause != results.CauseNetworkDelay {
		return []candidate{first}
	}

	// Unlike the other causes, a slow network adds a known time, and so hides nothing.
	behind := review.inquireBehindNetwork()
	if behind == nil {
		return []candidate{first}
	}

	second := candidate{Finding: behind.conclude(symptom, on), impact: first.impact * path.inside / (path.inside + path.network)}
	first.impact -= second.impact
	return []candidate{first, second}
}

// explainOtherSystem completes a symptom of another system than RocketMQ, of which the run sees only the network.
func (s *sendPath) explainOtherSystem(symptom results.Finding) results.Finding {
	if q := s.checkNetwork(); q != nil {
		return q.conclude(symptom, s.phase.target())
	}

	finding := newInquiry(i18n.None).conclude(symptom, s.phase.target())
	finding.NextStep = i18n.Sprintf("read the system's own metrics and logs for that time")
	return finding
}

// describe returns a finding that has only the symptom.
func (t *trouble) describe() results.Finding {
	f := results.Finding{Symptom: t.symptom(), FromMillis: t.fromMillis, ToMillis: t.toMillis, Evidence: t.describeTimes()}

	switch f.Symptom {
	case results.SymptomFailingSends:
		f.What = describeFailures(t.own.errors)
	case results.SymptomSlowSends:
		f.What = i18n.Sprintf("sends are slow")
	case results.SymptomStalls:
		f.What = i18n.Sprintf("sends stall for up to %s", i18n.Micros(t.longestStall()))
	case results.SymptomSlowDelivery:
		f.What = i18n.Sprintf("messages are delivered late")
	}

	if t.missing > 0 {
		f.What = i18n.Sprintf("messages are delivered late or not at all")
		f.Evidence = f.Evidence.And(i18n.Sprintf("it has delivered a smaller share of its messages than the other brokers"))
	}
	return f
}

func describeFailures(count int64) i18n.Message {
	return i18n.Sprintf("%s {send fails|sends fail}", i18n.Count(count))
}

// longestStall also counts the waits that no acknowledgement has ended.
func (t *trouble) longestStall() float64 {
	return max(t.own.longest, cmp.Or(t.stalls.length.value(), t.outage))
}

// describeTimes compares the times in the trouble with those of the other brokers, or else with those of the calm periods.
func (t *trouble) describeTimes() (times i18n.Message) {
	if t.own.latency.weight == 0 {
		return times
	}

	average := i18n.Micros(t.own.latency.value())
	longest := i18n.Micros(t.own.longest)
	switch t.operation {
	case results.OpSend:
		times = i18n.Sprintf("acknowledged sends took %s on average and up to %s", average, longest)
	case results.OpReceive:
		times = i18n.Sprintf("messages reached their consumers after %s on average and up to %s", average, longest)
	default:
		times = i18n.Sprintf("delayed messages came %s late on average and up to %s", average, longest)
	}

	switch {
	case t.others.latency.weight > 0:
		return i18n.Sprintf("%s (other brokers: %s and %s)", times,
			i18n.Micros(t.others.latency.value()), i18n.Micros(t.others.longest))
	case t.calm.latency.weight > 0 && t.toMillis > 0:
		return i18n.Sprintf("%s (at other times: %s and %s)", times,
			i18n.Micros(t.calm.latency.value()), i18n.Micros(t.calm.longest))
	}
	return times
}

// describeErrors names the most frequent error, with the broker's own words.
func (r *sendReview) describeErrors() i18n.Message {
	name := r.mainError()
	if name == "" {
		return i18n.None
	}

	reason := results.DescribeSendError(name)
	if remark := r.mainRejection().Remark; remark != "" {
		return i18n.Sprintf("the most frequent error was: %s (\"%s\")", reason, remark)
	}
	return i18n.Sprintf("the most frequent error was: %s", reason)
}

// earlyFindings returns a finding for each broker that has delivered messages before they were due. The ledger does not say in
// which phase they were sent, so the findings belong to the first phase with delayed messages.
func (p *phaseEvidence) earlyFindings() (all []candidate) {
	hasDelays := func(phase *phaseEvidence) bool { return findOperation(phase.Operations, results.OpDelivery, "") != nil }
	early, _ := p.run.Ledger.Value("", results.KindEarly)
	if first := slices.IndexFunc(p.run.phases, hasDelays); early == 0 || first < 0 || p.run.phases[first] != p {
		return nil
	}

	// The ledger lists only some of the violations.
	listed := map[string]int{}
	for _, violation := range p.run.Ledger.Violations {
		if violation.Kind == results.KindEarly {
			listed[cmp.Or(violation.Broker, results.Unattributed)]++
		}
	}

	for _, broker := range sortedKeys(listed) {
		t := p.seriesOf(troubleKey{broker: broker, operation: results.OpDelivery}).wholePhase()

		path := t.path()
		review := &deliveryReview{sendPath: path, trouble: t, history: p.run.historyOf(path.name)}
		symptom := results.Finding{
			Symptom:  results.SymptomEarlyDelivery,
			Where:    path.name,
			What:     i18n.Sprintf("delayed messages are delivered early"),
			Evidence: i18n.Sprintf("%s {message|messages} of the run came before they were due", i18n.Count(early)),
		}
		finding := review.checkTimers(-1).conclude(symptom, p.target())
		all = append(all, candidate{Finding: finding, trouble: t, impact: failureCost * float64(early)})
	}
	return all
}

// thresholdFindings returns a finding for each operation that has missed a threshold, although it has
// no trouble that is worth a finding. A threshold is the user's own word for what is too slow.
func (p *phaseEvidence) thresholdFindings(known []candidate) (all []candidate) {
	for _, threshold := range p.run.Thresholds {
		isOfPhase := threshold.Phase == p.Name || (threshold.Phase == "" && p.run.slowestPhase(threshold.Operation) == p)
		isOfSlowGroup := results.IsOfConsumers(threshold.Operation) && !p.run.areAllPrompt(p.EndMillis)
		isOfBrokers := threshold.State() == results.Refuted && !threshold.ByGenerator && !isOfSlowGroup
		if !isOfBrokers || !isOfPhase || len(known)+len(all) > 0 {
			continue
		}

		broker, isAlone, ok := p.slowestBroker(threshold.Operation)
		if !ok || p.run.hasPlannedFault(results.Unattributed, p.StartMillis, p.EndMillis) {
			continue
		}

		t := p.seriesOf(p.findSlowHalf(broker, threshold.Operation)).wholePhase()

		symptom := results.Finding{
			Symptom:  results.SymptomSlowDelivery,
			What:     i18n.Sprintf("it misses a threshold"),
			Evidence: threshold.Miss().And(t.describeTimes()),
		}
		if t.operation == results.OpSend {
			symptom.Symptom = results.SymptomSlowSends
		}

		all = t.explain(symptom)[:1]
		if !isAlone && all[0].Where == broker {
			all[0].Where = results.WholeCluster
		}
	}
	return all
}

// findSlowHalf returns the trouble in which the time of an operation is mostly spent. A delivery includes its send.
func (p *phaseEvidence) findSlowHalf(broker, operation string) troubleKey {
	sends := findOperation(p.Brokers, results.OpSend, broker)
	whole := findOperation(p.Brokers, operation, broker)
	if operation == results.OpReceive && sends != nil && 2*sends.Latency.Mean > whole.Latency.Mean {
		operation = results.OpSend
	}
	return troubleKey{broker: broker, operation: operation}
}

// slowestPhase returns the phase with the highest mean latency of an operation, or nil.
func (r *runEvidence) slowestPhase(operation string) (slowest *phaseEvidence) {
	var highest float64
	for _, phase := range r.phases {
		if o := findOperation(phase.Operations, operation, ""); o != nil && o.Latency.Mean > highest {
			highest = o.Latency.Mean
			slowest = phase
		}
	}
	return slowest
}

// slowestBroker returns the broker with the highest mean latency of an operation. isAlone is false if another is nearly as slow.
func (p *phaseEvidence) slowestBroker(operation string) (broker string, isAlone, ok bool) {
	isReviewed := slices.Contains([]string{results.OpSend, results.OpReceive, results.OpDelivery}, operation)
	ofBrokers := slices.DeleteFunc(slices.Clone(p.Brokers), func(o results.Operation) bool {
		return o.Name != operation || o.Group != "" || o.Count == 0
	})
	if !isReviewed || len(ofBrokers) == 0 {
		return "", false, false
	}

	slices.SortStableFunc(ofBrokers, func(a, b results.Operation) int { return cmp.Compare(b.Latency.Mean, a.Latency.Mean) })
	isAlone = len(ofBrokers) == 1 || ofBrokers[0].Latency.Mean >= 2*ofBrokers[1].Latency.Mean
	return ofBrokers[0].Broker, isAlone, true
}
