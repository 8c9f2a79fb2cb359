package capacity

import (
	"cmp"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/judge"
)

// This file copies from the records of runs what the result, the plan and the report need.

func dirName(rec *results.Record) string { return filepath.Base(rec.Dir) }

// describeTested returns a run without its measurements, and with the workload as the user has given it.
func describeTested(run *results.Run, workload results.Workload) results.Run {
	tested := *run
	tested.Workload = workload
	tested.Thresholds = nil
	tested.Ledger = results.Ledger{}
	tested.Outages = nil
	tested.Events = nil
	tested.Diagnosis = results.Diagnosis{}
	tested.Search = nil

	tested.Phases = nil
	for _, p := range run.Phases {
		times := results.Phase{Name: p.Name, StartMillis: p.StartMillis, EndMillis: p.EndMillis, Warmup: p.Warmup}
		tested.Phases = append(tested.Phases, times)
	}
	return tested
}

// findViolation describes the first check on lost or damaged messages that a run refuted, if there is one.
func findViolation(plan *workloads.Plan, rec *results.Record) i18n.Message {
	for _, missed := range rec.Run.MissedThresholds() {
		countsViolations := func(t workloads.Threshold) bool {
			return t.Text == missed.Expression && slices.Contains(results.ViolationCounts, t.Metric)
		}
		if slices.ContainsFunc(plan.Thresholds, countsViolations) {
			return i18n.Coded("step.violation", "%s in run %s", missed.Miss(), dirName(rec))
		}
	}

	return i18n.Message{}
}

// findAbort describes the threshold with abortOnFail that has stopped a run, if there is one.
func findAbort(plan *workloads.Plan, rec *results.Record) i18n.Message {
	run := &rec.Run
	i := slices.IndexFunc(run.Thresholds, func(t results.Threshold) bool { return t.Aborted && !t.Default })
	if i < 0 {
		return i18n.None
	}

	_, rate := plan.PeakPhase()
	if run.Search != nil {
		rate = run.Search.LastRate
	}
	return i18n.Coded("capacity.abort", "%s, at up to %s in run %s", run.Thresholds[i].Miss(), i18n.Rate(rate), dirName(rec))
}

// copySearch returns the search of a run, with the latency of each step.
func copySearch(plan *workloads.Plan, thresholds []workloads.Threshold, rec *results.Record) *results.CapacityLimit {
	search := rec.Run.Search
	shown := chooseLatency(thresholds, search.Miss)
	limit := &results.CapacityLimit{
		Dir:        dirName(rec),
		Search:     *search,
		Latency:    results.CapacityLatency{Operation: shown.Op, Metric: shown.Metric, Bound: shown.Value},
		Latencies:  map[string]results.Latency{},
		SendErrors: rec.Run.ExplainSendErrors(),
	}

	steps := map[string]results.SearchStep{}
	for _, step := range search.Steps {
		shown.Phase = step.Phase
		sum := judge.Of(plan, rec).Sum(shown)
		limit.Latencies[step.Phase] = results.LatencyOfDue(sum.Times, sum.Failed, shown.Metric)
		steps[step.Phase] = step

		if step.Miss == nil && step.Hold {
			sends := judge.Of(plan, rec).Sum(workloads.Threshold{Op: results.OpSend, Metric: "errorRate", Phase: step.Phase})
			limit.FailedShare = float64(sends.Failed) / float64(max(1, sends.Count+sends.Failed))
		}
	}

	for _, t := range rec.Run.Thresholds {
		if t.Passed {
			limit.Proven = append(limit.Proven, t.Expression)
		}
	}

	limit.Findings = slices.DeleteFunc(findingsOfLoad(rec), func(f results.Finding) bool {
		// The backlog of a group builds up over several steps. Sends that have not piled up yet say too little about a limit.
		step := steps[f.Phase]
		isServiceLimit := search.Miss != nil && search.Miss.OfService // it has one finding for all steps
		isGroupBehind := isOfGroup(f.Cause) && (step.Rate > search.Rate || isServiceLimit)
		return step.Miss == nil && !isGroupBehind
	})
	return limit
}

// findingsOfLoad returns the findings of a run that its rate can have caused. A machine that other programs keep busy disturbs
// any rate alike. The report warns of it, but it is not the bottleneck.
func findingsOfLoad(rec *results.Record) []results.Finding {
	const minOwnCores = 0.4

	return slices.DeleteFunc(slices.Clone(rec.Run.Diagnosis.Findings), func(f results.Finding) bool {
		points := slices.DeleteFunc(slices.Clone(rec.Points), func(p results.Point) bool { return p.Phase != f.Phase })
		usesCPU := len(points) > 0 && results.JoinPoints(points).Nodes[results.GeneratorNode].CPU >= minOwnCores
		return f.Cause == results.CauseGenerator && !usesCPU
	})
}

// chooseLatency returns the threshold that has decided a search if it limits a latency, and otherwise the p99 of the sends.
func chooseLatency(thresholds []workloads.Threshold, decisive *results.Miss) workloads.Threshold {
	for _, t := range thresholds {
		hasDecided := decisive != nil && decisive.Threshold != nil && decisive.Threshold.Expression == t.Text
		if hasDecided && t.Op != "" && t.Unit == "us" {
			return t
		}
	}
	return workloads.Threshold{Op: results.OpSend, Metric: "p99"}
}

// copyConfirmation returns the outcome of a run of the workload in its own shape. proven is as in results.CapacityLimit.
func copyConfirmation(plan *workloads.Plan, rec *results.Record, rate float64, proven []string) results.Confirmation {
	run := &rec.Run
	c := results.Confirmation{Dir: dirName(rec), Rate: rate, Thresholds: run.Thresholds}

	overload := findSlowestGroup(plan, run, rate)

	switch result := run.Result(); {
	case overload != nil && result != results.ResultInvalid:
		c.Miss = overload
		c.Findings = findingsOfLoad(rec)
	case result == results.ResultFail:
		c.Miss = &results.Miss{Kind: results.MissThreshold, Rate: rate, Threshold: &run.MissedThresholds()[0]}
		c.Miss.OfService = slices.ContainsFunc(plan.Thresholds, func(t workloads.Threshold) bool {
			return t.Text == c.Miss.Threshold.Expression && plan.IsAboutService(t)
		})
		if !c.Miss.OfService { // one miss of a rate that a service has sustained may be a hiccup
			c.Miss.Throughput = rate * findShareConsumed(run, c.Miss.Threshold)
		}
		c.Findings = findingsOfLoad(rec)
	case result == results.ResultInvalid:
		c.Miss = &results.Miss{Kind: results.MissGenerator, Rate: rate}
	case result == results.ResultInconclusive:
		// A short run at a low rate may have no case for a check, such as a transaction that is rolled back.
		for _, t := range run.UnknownThresholds() {
			isProven := t.Actual.Code == results.CodeNotMeasured && slices.Contains(proven, t.Expression)
			if c.Doubt.IsZero() && !isProven {
				c.Doubt = t.Doubt()
			}
		}
	}
	return c
}

// findSlowestGroup returns the miss of the group that has fallen behind most clearly in a run with a peak rate, or nil. The steps
// of a search have only the traffic of the peak phase, and other phases may feed other groups. A backlog that the workload
// causes on purpose, by an event or a pause, is left to its thresholds.
func findSlowestGroup(plan *workloads.Plan, run *results.Run, rate float64) (slowest *results.Miss) {
	// A smaller shortfall may be a chance burst, and a shorter one a stall.
	const maxShare, minLength = 0.8, 2 * time.Second
	busiest, _ := plan.PeakPhase()

	for phase, group := range run.GroupsIn(results.MetricLagGrowth, "", "") {
		o := group.Overload
		isClear := o.IsLasting() && o.Millis >= minLength.Milliseconds() && o.Rate > 0 && o.Rate <= maxShare*o.Inflow

		// A service has just sustained the traffic of the peak phase, and the workload cannot slow it down.
		wasHeld := group.Watched && plan.LoadsApplication() && phase.Name == busiest.Name
		if !isClear || wasHeld || isDisturbed(plan, phase.Name, group.Name) {
			continue
		}

		if throughput := rate * o.Rate / o.Inflow; slowest == nil || throughput < slowest.Throughput {
			slowest = &results.Miss{
				Kind:           results.MissBacklog,
				Rate:           rate,
				Phase:          phase.Name,
				Group:          group.Name,
				OfService:      group.Watched && plan.LoadsApplication(),
				Throughput:     throughput,
				OverloadMillis: o.Millis,
			}
		}
	}
	return slowest
}

// isDisturbed reports whether the workload may have held a group back up to the end of a phase.
func isDisturbed(plan *workloads.Plan, phase, group string) bool {
	isInterrupted := func(c workloads.Consumer) bool {
		return c.Name == group && (c.Pause != workloads.Every{} || c.Churn != workloads.Every{})
	}
	hasEvents := func(p workloads.Phase) bool { return len(p.Events) > 0 }

	last := slices.IndexFunc(plan.Phases, func(p workloads.Phase) bool { return p.Name == phase })
	return slices.ContainsFunc(plan.Consumers, isInterrupted) || slices.ContainsFunc(plan.Phases[:last+1], hasEvents)
}

// findShareConsumed returns the lowest share of its messages that a group managed while it fell behind. It returns 0 if no group
// did, or if that cannot be why a threshold was missed. A workload may slow its handlers down outside its peak, which the
// steps of a search do not.
func findShareConsumed(run *results.Run, missed *results.Threshold) (lowest float64) {
	if isOfSends := missed.Operation == results.OpSend || missed.Default; isOfSends || missed.ByGenerator {
		return 0
	}

	for _, group := range run.GroupsIn(results.MetricLagGrowth, "", "") {
		if o := group.Overload; o.IsLasting() && o.Rate > 0 && o.Rate < o.PeakInflow {
			lowest = min(cmp.Or(lowest, 1), o.Rate/o.PeakInflow)
		}
	}
	return lowest
}

// measureBasis returns what the plan is based on. logGrowth is by how many bytes the run has made the commit logs grow.
func measureBasis(plan *workloads.Plan, rec *results.Record, logGrowth int64) results.PlanBasis {
	run := &rec.Run
	topology := readTopology(rec)
	basis := results.PlanBasis{
		DrainRate:       findDrainRate(plan, run),
		Groups:          describeGroups(run, topology),
		StrongestBroker: findStrongestBroker(run, topology),
	}

	var arrivals, bodyBytes int64
	for _, o := range run.Operations {
		if areArrivals(plan, o) {
			arrivals += o.Count
			bodyBytes += o.Bytes
		}
	}

	if arrivals > 0 {
		basis.BodyBytes = float64(bodyBytes) / float64(arrivals)
	}
	if arrivals > 0 && logGrowth > 0 {
		// The steps of a chain store further messages for each arrival.
		records := float64(run.Ledger.Acked)
		basis.StoredBytes = (float64(logGrowth) + records*indexBytes(plan)) / float64(arrivals)
	}

	for _, n := range run.Nodes {
		if n.Role == profiles.RoleBroker {
			basis.AnonBytes = max(basis.AnonBytes, n.PeakAnonBytes)
		}
	}
	return basis
}

// indexBytes returns what a broker stores for a message outside its commit log: an entry of a consume queue, and an entry of the
// index for each key. The official clients give each message a unique key.
func indexBytes(plan *workloads.Plan) float64 {
	const queueEntry, indexEntry = 20, 20
	hasKeys := func(p workloads.Producer) bool { return p.Keys.Kind != workloads.KeyNone && p.Keys.Kind != "" }
	if slices.ContainsFunc(plan.Producers, hasKeys) {
		return queueEntry + 2*indexEntry
	}
	return queueEntry + indexEntry
}

// areArrivals reports whether the sends of an operation are arrivals, and not those of a chain's step. Adding up these operations
// counts each arrival once.
func areArrivals(plan *workloads.Plan, o *results.Operation) bool {
	isItsGroup := func(p workloads.Producer) bool { return p.Name == o.Group && !p.IsStep }
	switch {
	case o.Name != results.OpSend:
		return false
	case slices.ContainsFunc(plan.Producers, func(p workloads.Producer) bool { return p.IsStep }):
		return slices.ContainsFunc(plan.Producers, isItsGroup)
	}
	return o.Group == ""
}

// findPhase returns an empty phase if the run has not had it.
func findPhase(run *results.Run, name string) *results.Phase {
	if i := slices.IndexFunc(run.Phases, func(p results.Phase) bool { return p.Name == name }); i >= 0 {
		return &run.Phases[i]
	}
	return new(results.Phase)
}

// findDrainRate returns how many arrivals per second the slowest group consumes behind a backlog, or 0 if that is not known.
func findDrainRate(plan *workloads.Plan, run *results.Run) float64 {
	if miss := run.Search.Miss; miss != nil && miss.Kind == results.MissBacklog {
		return miss.Throughput
	}

	holdIndex := slices.IndexFunc(run.Search.Steps, func(s results.SearchStep) bool { return s.Hold && s.Miss == nil })
	if holdIndex < 0 {
		return 0
	}
	hold := findPhase(run, run.Search.Steps[holdIndex].Phase)

	var arrivalRate float64
	for _, o := range hold.Operations {
		if areArrivals(plan, &o) {
			arrivalRate += o.OfferedRate
		}
	}

	away := findPhase(run, workloads.BacklogPhase)
	awaySeconds := float64(away.EndMillis-away.StartMillis) / 1000

	var rates []float64
	for _, group := range findPhase(run, workloads.CatchUpPhase).Groups {
		steady := hold.Group(group.Name)
		if steady == nil || steady.Trend == nil || steady.Trend.Inflow == 0 {
			continue
		}

		// Only a considerable backlog shows how fast a group can be. A later step of a chain gets one during the catch-up, and only
		// if it is slower than the steps before it.
		considerable := steady.Trend.Inflow * awaySeconds / 4
		arrivalsPerMessage := arrivalRate / steady.Trend.Inflow // a group gets a share of the arrivals, or a multiple

		switch {
		case group.CatchUp != nil && float64(group.CatchUp.Backlog) >= considerable:
			rates = append(rates, group.CatchUp.Rate*arrivalsPerMessage)
		case group.Trend != nil && float64(group.Trend.MaxBacklog) >= considerable:
			rates = append(rates, group.Trend.Rate*arrivalsPerMessage)
		}
	}

	// Consumers that have sustained a rate can drain at least as fast. A lower rate shows that they have waited for something, such
	// as for delayed messages.
	if len(rates) == 0 || slices.Min(rates) < arrivalRate {
		return 0
	}
	return slices.Min(rates)
}

// readTopology returns the routes and the groups as the steps of a search had them.
func readTopology(rec *results.Record) (topology results.Topology) {
	isOver := false
	_ = rec.EachPoint(func(p results.Point) error { // The callback never fails.
		isOver = isOver || p.Phase == workloads.BacklogPhase || p.Phase == workloads.CatchUpPhase

		// The last interval of the steps may already show the members leaving.
		hasNoMembers := func(g results.GroupTopology) bool { return g.Members == 0 }
		if t := p.Samples.Topology; t != nil && !isOver && !slices.ContainsFunc(t.Groups, hasNoMembers) {
			topology = *t
		}
		return nil
	})
	return topology
}

// describeGroups returns the sizes of the consumer groups and of the watched groups.
func describeGroups(run *results.Run, topology results.Topology) map[string]results.GroupSize {
	sizes := map[string]results.GroupSize{}
	for _, g := range topology.Groups {
		size := results.GroupSize{Members: g.Members, Threads: g.Threads, Serial: g.Serial, Broadcast: g.Broadcast}
		for _, route := range topology.Topics {
			if route.Name == g.Topic && g.Exclusive {
				size.Queues = route.CountWriteQueues()
			}
		}
		sizes[g.Name] = size
	}

	for _, g := range run.GroupsIn(results.MetricMaxMembers, "", "") {
		if g.Members == nil {
			continue
		}

		status := run.WatchedGroup(g.Name)
		size := results.GroupSize{Members: g.Members.Max, Threads: status.Threads, Serial: status.Kind == results.ConsumerOrderly}
		if !g.Offsets.Pops {
			size.Queues = g.Offsets.Queues
		}
		sizes[g.Name] = size
	}
	return sizes
}

// findStrongestBroker returns the broker that had the fewest errors and the fastest sends at the limit, or "" if none is known.
func findStrongestBroker(run *results.Run, topology results.Topology) string {
	phase := ""
	if miss := run.Search.Miss; miss != nil {
		phase = miss.Phase
	} else if steps := run.Search.Steps; len(steps) > 0 {
		phase = steps[len(steps)-1].Phase
	}

	sends := slices.DeleteFunc(slices.Clone(findPhase(run, phase).Brokers), func(o results.Operation) bool {
		return o.Name != results.OpSend || o.Broker == results.Unattributed
	})
	if len(sends) == 0 && len(topology.Masters) > 0 { // the driver does not say where a message went
		return topology.Masters[0]
	}
	if len(sends) == 0 {
		return ""
	}

	return slices.MinFunc(sends, func(a, b results.Operation) int {
		return cmp.Or(cmp.Compare(a.Failures(), b.Failures()), cmp.Compare(a.Latency.Mean, b.Latency.Mean))
	}).Broker
}
