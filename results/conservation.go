package results

import (
	"slices"

	"rmqbench/internal/i18n"
)

// Imbalances checks the conservation laws of docs/internals/definitions.md, which hold
// whatever the target does. It returns one message for each violated law, which describes the first violation.
// Any message means a defect in rmqbench.
//
// The laws apply to a run as the engine finished it, and not to a run that was recovered or pooled. After a generator has
// died, its sends in flight have no outcome in the phases, and the outcome unknown in the ledger. The outcomes in the phases
// are then compared neither with the ledger nor with what was planned.
func (r *Run) Imbalances() []i18n.Message {
	b := balance{complete: !slices.ContainsFunc(r.Generators, func(g GeneratorShare) bool { return g.Usage == nil })}
	b.checkLedger(&r.Ledger)
	b.checkReceived(r)
	b.checkOutcomes(r)
	b.checkMatches(r)

	for i := range r.Phases {
		p := &r.Phases[i]
		for o := range p.allOperations {
			b.checkOperation(p, o)
			if o.Group == "" && o.Broker == "" {
				b.checkParts(p, o)
			}
		}
	}

	return b.broken
}

type balance struct {
	complete bool // no generator died
	broken   []i18n.Message
}

func (b *balance) reportOnce(m i18n.Message) {
	if !slices.ContainsFunc(b.broken, func(o i18n.Message) bool { return o.Code == m.Code }) {
		b.broken = append(b.broken, m)
	}
}

func (b *balance) checkLedger(l *Ledger) {
	if n := l.Acked + l.Failed + l.Unknown + l.RolledBack; n != l.Sent {
		b.reportOnce(i18n.Coded("imbalance.sent", "the ledger has %d sent messages, but %d {outcome|outcomes}", l.Sent, n))
	}

	sums := map[string]int64{KindLost: l.LostUnsubscribed}
	totals := l.counts()

	for _, g := range l.Groups {
		if in, out := g.Expected+g.Unacknowledged+g.Unretried, g.Received+g.Lost+g.Left+g.Skipped; g.Expected >= 0 && in != out {
			b.reportOnce(i18n.Coded("imbalance.group",
				"consumer group %s has %d {message|messages} to account for, but %d were received, lost, left or skipped", g.Name, in, out))
		}
		for name, n := range g.counts() {
			sums[name] += n
		}
	}

	for _, name := range sortedKeys(new(GroupLedger).counts()) {
		if sums[name] != totals[name] {
			b.reportOnce(i18n.Coded("imbalance.ledgerGroups", "%s is %d in the ledger, but %d over its groups", name, totals[name],
				sums[name]))
		}
	}
}

// checkReceived checks that the ledger has as many first deliveries as the phases.
func (b *balance) checkReceived(r *Run) {
	received := map[string]int64{} // by group
	for _, o := range r.Operations {
		if o.Name == OpReceive {
			received[o.Group] += o.Count
		}
	}

	check := func(name string, inLedger, inPhases int64) {
		if inLedger != inPhases {
			b.reportOnce(i18n.Coded("imbalance.received", "%s is %d in the ledger, but the phases have %d first deliveries", name,
				inLedger, inPhases))
		}
	}

	check("received", r.Ledger.Received, received[""])
	if len(r.Ledger.Groups) > 1 { // a single group has no operations of its own
		for _, group := range r.Ledger.Groups {
			check(group.Name+".received", group.Received, received[group.Name])
		}
	}
}

// checkMatches checks that each request with a result has a flow in the phases.
func (b *balance) checkMatches(r *Run) {
	for _, group := range r.Ledger.Groups {
		if group.Matches == nil {
			continue
		}

		var flows int64
		for _, o := range r.Operations {
			isOfGroup := o.Group == group.Name || len(r.Ledger.Groups) == 1 // a single group has no operations of its own
			if o.Name == OpFlow && isOfGroup {
				flows += o.Count
			}
		}

		if answered := group.Matches.Requests - group.Matches.NoResult; answered != flows {
			b.reportOnce(i18n.Coded("imbalance.matches", "consumer group %s has results for %d {request|requests}, "+
				"but the phases have %d {flow|flows}",
				group.Name, answered, flows))
		}
	}
}

// checkOutcomes checks that the ledger has as many sends with each outcome as the phases.
func (b *balance) checkOutcomes(r *Run) {
	inPhases := map[string]int64{}
	for _, o := range r.Operations {
		if o.Name != OpSend || o.Group != "" {
			continue
		}

		inPhases["acked+rolledBack"] += o.Count
		inPhases[string(ErrorUnknown)] += o.OneWay
		for kind, n := range o.Errors {
			inPhases[string(OutcomeOf(kind))] += n
		}
	}

	l := &r.Ledger
	inLedger := map[string]int64{
		"acked+rolledBack": l.Acked + l.RolledBack, string(ErrorFailed): l.Failed, string(ErrorUnknown): l.Unknown,
	}
	for _, name := range sortedKeys(inLedger) {
		if b.complete && inLedger[name] != inPhases[name] {
			b.reportOnce(i18n.Coded("imbalance.outcomes", "%s is %d in the ledger, but the phases have %d such {send|sends}", name,
				inLedger[name], inPhases[name]))
		}
	}
}

func (b *balance) checkOperation(p *Phase, o *Operation) {
	switch o.Name {
	case OpSend:
		if n := o.Count + o.Failures() + o.OneWay; b.complete && n != o.Planned {
			b.reportOnce(i18n.Coded("imbalance.planned", "%s is %d, but %d {message has|messages have} an outcome",
				o.countName(p, "planned"),
				o.Planned, n))
		}
	case OpReceive:
		n := o.Latency.Count + o.NegativeTime + o.Untimed
		for delayed := range p.allOperations {
			if delayed.Name == OpDelivery && delayed.Group == o.Group && delayed.Broker == o.Broker {
				n += max(delayed.Count, delayed.Latency.Count) // Count also includes early deliveries
			}
		}

		if n != o.Count {
			b.reportOnce(i18n.Coded("imbalance.histograms", "%s is %d, but %d {latency was|latencies were} recorded",
				o.countName(p, "count"),
				o.Count, n))
		}
	}
}

// checkParts checks that the groups, and likewise the brokers, add up to an operation of the whole phase.
func (b *balance) checkParts(p *Phase, total *Operation) {
	groups := map[string]int64{}
	brokers := map[string]int64{}
	want := total.counts()

	for o := range p.allOperations {
		if o.Name != total.Name || o == total {
			continue
		}

		sums := groups
		if o.Broker != "" {
			sums = brokers
		}

		for name, n := range o.counts() {
			sums[name] += n
		}
	}

	for _, name := range sortedKeys(want) {
		if len(groups) > 0 && groups[name] != want[name] {
			b.reportOnce(i18n.Coded("imbalance.groups", "%s is %d, but %d over the groups", total.countName(p, name), want[name],
				groups[name]))
		}

		// Nothing is planned for a particular broker, and no broker has a part in what follows a delivery.
		isByBroker := name != "planned" && total.Name != OpProcessed && total.Name != OpFlow
		if isByBroker && brokers[name] != want[name] {
			b.reportOnce(i18n.Coded("imbalance.brokers", "%s is %d, but %d over the brokers", total.countName(p, name), want[name],
				brokers[name]))
		}
	}
}

// counts returns the additive values of an operation by their names in JSON.
func (o *Operation) counts() map[string]int64 {
	return map[string]int64{
		"planned": o.Planned, "count": o.Count, "errors": o.Failures(), "completed": o.Completed, "bytes": o.Bytes,
		"completedBytes": o.CompletedBytes, "sends": o.Sends, "latency.count": o.Latency.Count, "negativeTime": o.NegativeTime,
		"oneWay": o.OneWay, "untimed": o.Untimed,
	}
}

func (o *Operation) countName(p *Phase, count string) string {
	return o.Metric(p, count, 0, "", Neither).Name
}
