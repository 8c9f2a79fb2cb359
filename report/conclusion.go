package report

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// Question is what a kind of run is made to find out.
type Question string

// The questions.
const (
	QuestionOutage      Question = "outage"      // for how long producers and consumers were not served
	QuestionRewind      Question = "rewind"      // how exact and how fast rewinds were
	QuestionBacklog     Question = "backlog"     // how fast a backlog was drained
	QuestionOrder       Question = "order"       // whether messages kept their order
	QuestionFlow        Question = "flow"        // how long messages took through a chain or a service
	QuestionKeepingUp   Question = "keepingUp"   // whether the groups of an application consumed what arrived
	QuestionThroughput  Question = "throughput"  // how much a closed loop achieved
	QuestionLateness    Question = "lateness"    // how late delayed messages were delivered
	QuestionLatency     Question = "latency"     // how long sends took in the busiest phase
	QuestionConsumption Question = "consumption" // how fast a run without producers received
)

// Headline is a labelled value with a note, all translated.
type Headline = doc.Headline

// Conclusion is a run's conclusion about one question.
type Conclusion struct {
	Question  Question
	Headlines []Headline // one to three, the most important first
	Value     float64    // of the first headline, in µs, per second or as a count; it orders runs
}

// Conclusions returns the conclusions about the questions that a run's data raise. There is at least one, and the first leads
// every report of the run.
//
// An outage always comes first. Otherwise, what was done on purpose comes before its side effects: a fault before the
// backlog that it causes, and a closed loop before the backlog of consumers that cannot follow it. A restart without an
// outage is routine, and leads only on its own. So does the wait for a rebalance or a rewind.
func Conclusions(rec *results.Record, l locale.Language) (all []Conclusion) {
	run := &rec.Run
	add := func(applies bool, conclusion func(locale.Language, *results.Run) Conclusion) {
		if applies {
			all = append(all, conclusion(l, run))
		}
	}

	hasOutage := slices.ContainsFunc(run.Outages, func(o results.Outage) bool { return !o.IsDueToPlan() })
	isInjected := func(f results.Fault) bool { return f.Action != results.Died }
	faulted := len(run.OutageTotals) > 0 && slices.ContainsFunc(run.Faults, isInjected)
	failure := faulted && slices.ContainsFunc(run.Faults, func(f results.Fault) bool { return f.Action != "restart" })
	leads := hasOutage || failure || run.Workload.Drill
	backlog, stopped := largestBacklog(run)
	_, closedLoop := fastestClosedLoop(run)
	_, flows := slowestFlow(run)
	_, watched := hardestWatched(run)
	delayed := hasSamples(run, results.OpDelivery)
	immediate := hasSamples(run, results.OpReceive)

	add(leads, outageConclusion)
	add(slices.ContainsFunc(run.Events, func(e results.Event) bool { return e.Rewind != nil }), rewindConclusion)
	add(flows != nil, flowConclusion)
	add(watched != nil, keepingUpConclusion)
	add(stopped, backlogConclusion)
	add(run.Count("", results.KindOutOfOrder).WasAttempted(), orderConclusion)
	add((faulted || len(run.Outages) > 0) && !leads, outageConclusion)
	add(closedLoop != nil, throughputConclusion)
	add(backlog != nil && !stopped, backlogConclusion)
	add(delayed && !immediate, latenessConclusion)
	add(closedLoop == nil && !run.Ledger.ConsumesOnly && !run.Workload.ObservesOnly, latencyConclusion)
	add(delayed && immediate, latenessConclusion)
	add(run.Ledger.ConsumesOnly, consumptionConclusion)
	add(run.Workload.ObservesOnly && watched == nil, unobservedConclusion)
	return all
}

// unobservedConclusion is for an observation that has ended before the offsets showed a rate.
func unobservedConclusion(l locale.Language, _ *results.Run) Conclusion {
	rate := Headline{Label: l.Sprintf("Consumption rate"), Value: l.Sprintf("not measured")}
	return Conclusion{Question: QuestionKeepingUp, Headlines: []Headline{rate}}
}

// outageConclusion begins with the clients that had the worst outage.
func outageConclusion(l locale.Language, run *results.Run) Conclusion {
	c := Conclusion{Question: QuestionOutage, Headlines: []Headline{
		outageHeadline(l, run, l.Sprintf("Outage for producers"), results.Producers),
		outageHeadline(l, run, l.Sprintf("Outage for consumers"), results.Consumers),
	}}

	if worst := run.WorstOutage(func(results.Outage) bool { return true }); worst != nil {
		c.Value = float64(worst.Millis) * 1000
		if worst.Clients == results.Consumers {
			slices.Reverse(c.Headlines)
		}
	}
	return c
}

// outageHeadline describes the worst outage of some clients.
func outageHeadline(l locale.Language, run *results.Run, label, clients string) Headline {
	var count int64
	o := run.WorstOutage(func(o results.Outage) bool {
		if o.Clients == clients {
			count++
		}
		return o.Clients == clients
	})
	if o == nil {
		return noOutageHeadline(l, run, label, clients)
	}

	h := Headline{Label: label, Value: o.Length(), Bad: o.Open}
	h.Note = l.Sprintf("%s, from %s on", outagePlace(l, *o), doc.Millis(o.AtMillis))
	if run.FaultOf(*o) != nil {
		h.Note = outageEvents(l, run, *o)
	}

	if len(run.Outages) == results.MaxOutages { // the list has only the longest
		count = max(count, run.OutageTotals[clients].Count)
	}
	if count > 1 {
		h.Note = l.Sprintf("longest of %d {outage|outages}: %s", count, h.Note)
	}

	if share, ok := clusterShare(run, *o); ok && !o.Open {
		h.Note = l.Sprintf("cluster %s + client %s; %s", doc.Millis(share), doc.Millis(o.Millis-share), h.Note)
	}
	if r := o.Gaps; r.Paths > 1 {
		h.Note = l.Sprintf("longest of %d gaps, median %s, shortest %s; %s",
			r.Paths, lengthCell(r.Median()), lengthCell(r.Shortest()), h.Note)
	}
	return h
}

// noOutageHeadline says why there is no outage to show for some clients.
func noOutageHeadline(l locale.Language, run *results.Run, label, clients string) Headline {
	totals, isMeasured := run.OutageTotals[clients]
	if !isMeasured {
		return Headline{Label: label, Value: l.Sprintf("not measured"), Note: explainUnmeasuredOutage(l, run, clients)}
	}

	note := l.Sprintf("a stall counts from %s", doc.Millis(totals.LimitMillis))
	if clients == results.Consumers && len(run.Outages) > 0 {
		note = l.Sprintf("no acknowledged message had to wait")
	}
	return Headline{Label: label, Value: l.Sprintf("none"), Note: note}
}

func explainUnmeasuredOutage(l locale.Language, run *results.Run, clients string) string {
	switch {
	case len(run.OutageTotals) == 0 && run.Verdict.Status == results.Incomplete:
		return l.Sprintf("the run did not finish")
	case clients == results.Consumers && len(run.Ledger.Groups) == 0:
		return l.Sprintf("the workload has no consumers")
	}
	return l.Sprintf("the run could not see when these clients had work")
}

func rewindConclusion(l locale.Language, run *results.Run) Conclusion {
	var sum results.Rewind
	var count, took int64
	for _, e := range run.Events {
		if r := e.Rewind; r != nil {
			sum.Queues += r.Queues
			sum.Exact += r.Exact
			sum.Expected += r.Expected
			sum.Replayed += r.Replayed
			count++
			took = max(took, e.TookMillis)
		}
	}

	return Conclusion{
		Question: QuestionRewind,
		Value:    float64(sum.Exact),
		Headlines: []Headline{
			{
				Label: l.Sprintf("Queues rewound exactly"),
				Value: l.Sprintf("%d of %d", sum.Exact, sum.Queues),
				Note:  l.Sprintf("%s of %s {message|messages} replayed", locale.Count(sum.Replayed), locale.Count(sum.Expected)),
				Bad:   sum.Exact < sum.Queues || sum.Replayed < sum.Expected,
			},
			{
				Label: l.Sprintf("Time to rewind"),
				Value: doc.Millis(took).Text,
				Note:  l.Sprintf("longest of %s", l.Plural(count, "rewind")),
			},
		},
	}
}

// largestBacklog returns the phase that began with the largest backlog, or nil. A backlog counts if it is at least
// half of what the previous phase sent. stopped reports that consumers received next to nothing in that phase.
func largestBacklog(run *results.Run) (largest *results.Phase, stopped bool) {
	if run.Workload.ObservesOnly { // without sends to compare with, any backlog would count
		return nil, false
	}

	var sent, received int64 // in the previous phase
	for i, p := range run.Phases {
		if c := p.CatchUp; c != nil && 2*c.Backlog >= sent && (largest == nil || c.Backlog > largest.CatchUp.Backlog) {
			largest = &run.Phases[i]
			stopped = 10*received < c.Backlog
		}
		sent = countCompleted(p, results.OpSend)
		received = countCompleted(p, results.OpReceive)
	}

	return largest, stopped
}

func countCompleted(p results.Phase, operation string) int64 {
	return cmp.Or(present.Operation(p, operation), &results.Operation{}).Completed
}

// followBacklog follows the backlog of a phase through the later ones, until the consumers have caught up. Of those
// phases it returns the one that began with the highest backlog and the last one, and whether the run goes on.
func followBacklog(run *results.Run, first *results.Phase) (highest, last *results.Phase, next bool) {
	highest, last = first, first
	i := 1 + slices.IndexFunc(run.Phases, func(p results.Phase) bool { return p.CatchUp == first.CatchUp })
	for ; i < len(run.Phases) && last.CatchUp.Millis < 0 && run.Phases[i].CatchUp != nil; i++ {
		last = &run.Phases[i]
		if last.CatchUp.Backlog > highest.CatchUp.Backlog {
			highest = last
		}
	}

	return highest, last, i < len(run.Phases)
}

func backlogConclusion(l locale.Language, run *results.Run) Conclusion {
	first, _ := largestBacklog(run)
	p, last, next := followBacklog(run, first)
	c := p.CatchUp
	took := Headline{Label: l.Sprintf("Time to catch up"), Note: l.Sprintf("from a backlog of %s", locale.Count(c.Backlog))}
	switch end := last.CatchUp; {
	case end.Millis >= 0:
		took.Value = doc.Millis(last.StartMillis + end.Millis - p.StartMillis).Text
	case next && end.Received >= end.Backlog: // what was left for the next phase was too little to be tracked
		took.Value = "≈ " + doc.Millis(last.EndMillis-p.StartMillis).Text
	default:
		took.Value = "> " + locale.Micros(1000*(last.EndMillis-p.StartMillis))
		took.Bad = true
	}

	return Conclusion{
		Question: QuestionBacklog,
		Value:    c.Rate,
		Headlines: []Headline{
			{
				Label: l.Sprintf("Drain rate"),
				Value: locale.Rate(c.Rate),
				Note:  l.Sprintf("in %s, new messages included", locale.Clean(p.Name)),
			},
			took,
		},
	}
}

func orderConclusion(l locale.Language, run *results.Run) Conclusion {
	var checked int64
	for _, g := range run.Ledger.Groups {
		if !g.Unordered {
			checked += g.Received
		}
	}

	return Conclusion{
		Question: QuestionOrder,
		Value:    float64(run.Ledger.OutOfOrder),
		Headlines: []Headline{{
			Label: l.Sprintf("Order violations"),
			Value: present.Count(l, results.KindOutOfOrder, run),
			Bad:   run.Ledger.OutOfOrder > 0,
			Note:  l.Sprintf("per key, among %s received", locale.Count(checked)),
		}},
	}
}

// fastestClosedLoop returns the closed loop after the warm-up with the highest throughput, and its sends, or nil.
func fastestClosedLoop(run *results.Run) (results.Phase, *results.Operation) {
	return peakPhase(run, results.OpSend, func(p results.Phase, _ *results.Operation) bool { return p.Closed && !p.Warmup })
}

func throughputConclusion(l locale.Language, run *results.Run) Conclusion {
	p, send := fastestClosedLoop(run)
	latency, rate := sendHeadlines(l, p, send)
	rate.Label = l.Sprintf("Throughput")
	if v, ok := send.ByteRate(); ok {
		rate.Note = locale.ByteRate(v) + "; " + rate.Note
	}
	return Conclusion{Question: QuestionThroughput, Value: send.Rate, Headlines: []Headline{rate, latency}}
}

func latencyConclusion(l locale.Language, run *results.Run) Conclusion {
	p, o := present.BusiestPhase(run)
	latency, rate := sendHeadlines(l, p, o)

	// A request has no send latency, because its call returns only with the reply.
	if reply := present.Operation(p, results.OpReply); reply != nil && o != nil && o.Latency.Count == 0 {
		o = reply
		latency, _ = sendHeadlines(l, p, reply)
		latency.Label = l.Sprintf("%s reply latency", "p99")
	}

	a := Conclusion{Question: QuestionLatency, Value: math.Inf(1), Headlines: []Headline{latency, rate}}
	if o != nil && o.Latency.P99 != nil {
		a.Value = float64(*o.Latency.P99)
	}
	return a
}

// hasSamples reports whether an operation has a latency in any phase.
func hasSamples(run *results.Run, operation string) bool {
	return slices.ContainsFunc(run.Phases, func(p results.Phase) bool {
		o := present.Operation(p, operation)
		return o != nil && o.Latency.Count > 0
	})
}

// latenessConclusion describes the phase that sent the most delayed messages. The warm-up counts only if no other phase sent any.
func latenessConclusion(l locale.Language, run *results.Run) Conclusion {
	var phase results.Phase
	late := &results.Latency{}
	for _, p := range run.Phases {
		o := present.Operation(p, results.OpDelivery)
		if o == nil || o.Latency.Count == 0 {
			continue
		}
		if late.Count == 0 || (!p.Warmup && (phase.Warmup || o.Latency.Count > late.Count)) {
			phase, late = p, &o.Latency
		}
	}

	text := func(statistic string) string { return present.Latency(l, results.OpDelivery, late, statistic).Text }
	a := Conclusion{
		Question: QuestionLateness,
		Value:    math.Inf(1),
		Headlines: []Headline{{
			Label: l.Sprintf("p99 delivery lateness"),
			Value: text("p99"),
			Bad:   late.AmongFailures("p99"),
			Note:  l.Sprintf("after the due time, in %s; p50 %s, max %s", locale.Clean(phase.Name), text("p50"), text("max")),
		}},
	}
	if v, ok := late.Value("p99"); ok {
		a.Value = v
	}
	if p, o := present.BusiestPhase(run); o != nil && !hasSamples(run, results.OpReceive) {
		_, rate := sendHeadlines(l, p, o)
		a.Headlines = append(a.Headlines, rate)
	}

	return a
}
