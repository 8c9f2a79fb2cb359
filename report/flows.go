package report

import (
	"math"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// This file presents what follows a delivery: the time until a message is processed, the steps of a chain, and the results
// of a service.

// hasChain reports whether a consumer group of the run has published messages.
func hasChain(run *results.Run) bool {
	return slices.ContainsFunc(run.Ledger.Groups, func(g results.GroupLedger) bool { return g.Publishes != "" })
}

// hasMatches reports whether a consumer group of the run has read the results of a service.
func hasMatches(run *results.Run) bool {
	return slices.ContainsFunc(run.Ledger.Groups, func(g results.GroupLedger) bool { return g.Matches != nil })
}

// operationsByGroup returns an operation of a phase for each consumer group that has it. The only group of a run has no
// operations of its own, and gets the total.
func operationsByGroup(run *results.Run, p results.Phase, name string) []results.Operation {
	total := present.Operation(p, name)
	if len(run.Ledger.Groups) > 1 || total == nil {
		return groupOperations(p, name)
	}

	only := *total
	if len(run.Ledger.Groups) == 1 {
		only.Group = run.Ledger.Groups[0].Name
	}
	return []results.Operation{only}
}

// sumOfGroup returns the counts of a group's operation over all phases.
func sumOfGroup(run *results.Run, name, group string) (sum results.Operation) {
	sum.Errors = map[string]int64{}
	for _, o := range run.Operations {
		if o.Name != name || o.Group != group {
			continue
		}

		sum.Planned += o.Planned
		sum.Count += o.Count
		for kind, n := range o.Errors {
			sum.Errors[kind] += n
		}
	}
	return sum
}

func processingSection(l locale.Language, rec *results.Record) *doc.Section {
	run := &rec.Run
	counts := doc.Table{
		Caption:     l.Sprintf("Processed, by consumer group"),
		TextColumns: 2,
		Head:        l.Headings("Phase", "Group", "Expected", "Processed", "Not processed", "Processed/s", "Mean batch"),
	}

	times := latencyTable(l, rec, l.Sprintf("From the intended send time to the end of the handler"), counts.Head[1])
	hasBatches := false
	for _, p := range run.Phases {
		for _, o := range operationsByGroup(run, p, results.OpProcessed) {
			missing := o.Planned - o.Count
			batch := float64(o.Count) / float64(max(1, o.Calls))
			hasBatches = hasBatches || (o.Calls > 0 && o.Calls < o.Count)

			counts.AddIf(missing > 0, phaseName(l, p), locale.Clean(o.Group), doc.Count(o.Planned).If(knowsPlanned(&o)),
				doc.Count(o.Count), doc.Count(missing).If(knowsPlanned(&o)), ratePerSecond(o.Rate),
				doc.Number(l.Sprintf("%.1f", batch), batch).If(o.Calls > 0))
			addLatency(l, rec, &times, o.Name, o.Latency, phaseName(l, p), locale.Clean(o.Group))
		}
	}

	if !hasBatches {
		counts.DeleteColumns(len(counts.Head)-1, len(counts.Head))
	}

	section := doc.Section{
		ID:     "processing",
		Title:  l.Sprintf("Processing"),
		Brief:  true,
		Charts: []string{"processed"},
		Lead: []string{l.Sprintf("A message is processed when a handler has succeeded on it, so this time includes the wait in " +
			"the queue, the processing time and any retries. In a chain, each step counts from the send of the step before it.")},
	}
	return section.With(counts, times)
}

func flowSection(l locale.Language, rec *results.Record) *doc.Section {
	run := &rec.Run
	counts := doc.Table{
		Caption:     l.Sprintf("Flows, by the group in which they end"),
		TextColumns: 2,
		Head:        l.Headings("Phase", "Group", "Expected", "Completed", "Not completed", "Offered/s", "Completed/s"),
	}

	times := latencyTable(l, rec, l.Sprintf("From the first intended time to the end of the flow"), counts.Head[1])
	for _, p := range run.Phases {
		for _, o := range operationsByGroup(run, p, results.OpFlow) {
			missing := o.Planned - o.Count
			counts.AddIf(missing > 0, phaseName(l, p), locale.Clean(o.Group), doc.Count(o.Planned).If(knowsPlanned(&o)),
				doc.Count(o.Count), doc.Count(missing).If(knowsPlanned(&o)), offeredRate(p, &o), ratePerSecond(o.Rate))
			addLatency(l, rec, &times, o.Name, o.Latency, phaseName(l, p), locale.Clean(o.Group))
		}
	}

	section := doc.Section{ID: "flow", Title: l.Sprintf("Flow"), Brief: true, Charts: []string{"flow"}}
	if hasChain(run) {
		section.Lead = append(section.Lead, l.Sprintf("The flow of a chain lasts from the intended time of its first message until "+
			"the end of its last handler. The sends and deliveries in the other sections include those of all steps."))
	}
	if hasMatches(run) {
		section.Lead = append(section.Lead, l.Sprintf("The flow through a service lasts from the intended time of a request until "+
			"its first result arrives. It includes both trips through the brokers."))
	}

	section.Lead = append(section.Lead, l.Sprintf("A flow that was not completed ranks as slower than all others."))
	return section.With(counts, times, stepTable(l, rec), matchTable(l, run))
}

// stepTable says what each group of a run with a chain has done with its messages.
func stepTable(l locale.Language, rec *results.Record) doc.Table {
	run := &rec.Run
	table := doc.Table{
		Caption:     l.Sprintf("Steps, warm-up included"),
		TextColumns: 2,
		Head: l.Headings("Group", "Publishes to", "Expected", "Lost", "Dead letters", "Not processed", "Processed again",
			"Published", "Send errors"),
	}
	if !hasChain(run) {
		return table
	}

	for _, g := range run.Ledger.Groups {
		processed := sumOfGroup(run, results.OpProcessed, g.Name)
		if processed.Planned == 0 && g.Publishes == "" {
			continue
		}

		isStep := g.Publishes != ""
		published := sumOfGroup(run, results.OpSend, g.Name)
		missing := processed.Planned - processed.Count
		table.AddIf(missing+g.Reprocessed > 0, locale.Clean(g.Name), doc.Plain(locale.Clean(g.Publishes)).If(isStep),
			doc.Count(processed.Planned), ledgerCell(l, rec, g.Name, results.KindLost), ledgerCell(l, rec, g.Name, "dead"),
			doc.Count(missing), doc.Count(g.Reprocessed), doc.Count(published.Count).If(isStep),
			doc.Count(published.Failures()).If(isStep))
	}
	return table
}

func matchTable(l locale.Language, run *results.Run) doc.Table {
	table := doc.Table{
		Caption:     l.Sprintf("Results, warm-up included"),
		TextColumns: 1,
		Head:        l.Headings("Group", "Requests", "No result", "Several results", "Other messages"),
	}

	for _, g := range run.Ledger.Groups {
		if m := g.Matches; m != nil {
			table.AddIf(m.NoResult+m.SeveralResults > 0, locale.Clean(g.Name), doc.Count(m.Requests),
				doc.Count(m.NoResult).If(m.IsMeasured()), doc.Count(m.SeveralResults).If(m.IsMeasured()), doc.Count(m.Ignored))
		}
	}
	return table
}

// slowestFlow returns the phase after the warm-up whose flows were slowest, and these flows. The latter are nil if the run
// has none.
func slowestFlow(run *results.Run) (slowest results.Phase, flows *results.Operation) {
	worst := math.Inf(-1)
	for _, p := range run.Phases {
		o := present.Operation(p, results.OpFlow)
		if o == nil || o.Planned == 0 || p.Warmup {
			continue
		}

		if v, _ := o.Latency.Value(tailOf(o)); v > worst {
			worst = v
			slowest = p
			flows = o
		}
	}
	return slowest, flows
}

// tailOf returns the statistic that describes the slowest messages of an operation: p99, if they are enough for that.
func tailOf(o *results.Operation) string {
	if o.Planned < results.MinSamples(99) {
		return "max"
	}
	return "p99"
}

// flowConclusion describes the phase with the slowest flows, and the requests that got no result.
func flowConclusion(l locale.Language, run *results.Run) Conclusion {
	phase, flows := slowestFlow(run)
	tail := tailOf(flows)
	text := func(statistic string) string {
		return present.Latency(l, results.OpFlow, &flows.Latency, statistic).Text
	}

	c := Conclusion{Question: QuestionFlow}
	c.Value, _ = flows.Latency.Value(tail)
	c.Headlines = []Headline{{
		Label: l.Sprintf("Flow %s", tail),
		Value: text(tail),
		Bad:   flows.Latency.AmongFailures(tail),
		Note:  l.Sprintf("through all steps, in %s; p50 %s", locale.Clean(phase.Name), text("p50")),
	}}

	completed := Headline{
		Label: l.Sprintf("Flows completed"),
		Value: locale.Rate(flows.Rate),
		Note:  l.Sprintf("of %s offered, in %s", locale.Rate(present.OfferedRate(phase, flows)), locale.Clean(phase.Name)),
	}

	// Each group counts its own flows, so more can be offered than was sent.
	if groups := len(groupOperations(phase, results.OpFlow)); groups > 1 {
		completed.Note = l.Sprintf("%s; summed over %d {group|groups}", completed.Note, groups)
	}
	c.Headlines = append(c.Headlines, completed)

	if m := run.Ledger.MatchesOf(""); m.IsMeasured() {
		c.Headlines = append(c.Headlines, Headline{
			Label: l.Sprintf("Requests without a result"),
			Value: locale.Count(m.NoResult),
			Bad:   m.NoResult > 0,
			Note:  l.Sprintf("of %s; %s had several", locale.Count(m.Requests), locale.Count(m.SeveralResults)),
		})
	}
	return c
}

// stepRows has a row for each group of a chain. Its times are those of the phase with the slowest flows, and its counts those
// of the whole run.
func stepRows(l locale.Language, run *results.Run) *doc.Table {
	phase, _ := slowestFlow(run)
	table := &doc.Table{TextColumns: 1, Head: l.Headings("", "Done/s", "p50", "p99", "Missing", "Repeated")}
	table.Head[0] = l.Sprintf("Step, in %s", tty.TruncateMiddle(locale.Clean(phase.Name), 14))
	if !hasChain(run) {
		return table
	}

	inPhase := groupOperations(phase, results.OpProcessed)
	for _, g := range run.Ledger.Groups {
		i := slices.IndexFunc(inPhase, func(o results.Operation) bool { return o.Group == g.Name })
		if i < 0 {
			continue
		}

		o := &inPhase[i]
		all := sumOfGroup(run, results.OpProcessed, g.Name)
		missing := all.Planned - all.Count
		table.AddIf(missing+g.Reprocessed > 0, tty.TruncateMiddle(locale.Clean(g.Name), 20), ratePerSecond(o.Rate),
			present.Latency(l, o.Name, &o.Latency, "p50"), present.Latency(l, o.Name, &o.Latency, "p99"),
			doc.Count(missing).If(knowsPlanned(&all)), doc.Count(g.Reprocessed))
	}
	return table
}
