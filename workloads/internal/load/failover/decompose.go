package failover

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads/internal/load/outage"
)

// addProbeResults fills f from the observations until now. injectedAt is when the fault took effect.
func (o *observations) addProbeResults(f *results.Fault, injectedAt, now time.Duration) {
	o.mu.Lock()
	defer o.mu.Unlock()

	if o.unprobed {
		return
	}

	publishedAt := o.nextFault // a gap that began before this time is the first effect of the fault
	if o.published.seen {
		publishedAt = o.published.at
	}
	producers, unserved := o.newProducers.mainGap(now, publishedAt)
	consumers, _ := o.newConsumers.mainGap(now, publishedAt)
	o.addSteps(f, producers, consumers, unserved, injectedAt)

	f.Gap[results.GapServer] = wholeMillis(producers.length())
	if o.readable > 0 {
		f.Gap[results.GapRead] = wholeMillis(consumers.length())
	}
	if producers.open {
		f.Open = append(f.Open, results.GapServer)
	}
	if consumers.open {
		f.Open = append(f.Open, results.GapRead)
	}
	if unserved {
		f.AddNotes(i18n.Coded("fault.notRecovered", "a new client was still not served when observation of the fault ended"))
	}
}

func (o *observations) addSteps(f *results.Fault, producers, consumers interval, unserved bool, injectedAt time.Duration) {
	add := func(seen bool, name string, at, since time.Duration, source, detail string) {
		if seen {
			f.Steps = append(f.Steps, results.FaultStep{
				Name:            name,
				AfterMicros:     (at - injectedAt).Microseconds(),
				UncertainMicros: max(0, at-since).Microseconds(),
				Source:          source,
				Detail:          detail,
			})
		}
	}

	waited := producers.length() > 0
	add(waited, results.StepSilent, producers.begin(), producers.begin()-probeInterval, "new client", "")

	for _, step := range []struct {
		name, source string
		transition
	}{
		{results.StepSlaveRead, "new consumer", o.slaveRead},
		{results.StepLed, "controllers", o.leaderChanged},
		{results.StepDetected, "controller", o.detected},
		{results.StepElected, "controller", o.elected},
		{results.StepSwitched, "new client", o.switched},
		{results.StepPublished, "name server", o.published},
	} {
		add(step.seen, step.name, step.at, step.notBefore, cmp.Or(step.transition.source, step.source), step.detail)
	}

	add(waited && !unserved, results.StepServed, producers.to, producers.called-probeInterval, "new client", "")

	isReadable := consumers.length() > 0 && !consumers.open
	add(isReadable, results.StepReadable, consumers.to, consumers.to-probeInterval, "new consumer", "")
}

// MayHaveBegun reports whether an outage began while an injected fault was in effect, or shortly afterwards.
func MayHaveBegun(f *results.Fault, o *results.Outage) bool {
	cameTooLate := f.AtMillis > o.AtMillis+outage.InFlight.Milliseconds() || f.AtMillis >= o.EndMillis()
	if f.Action == results.Died || cameTooLate {
		return false
	}

	staysDown := f.ForMillis == 0 && f.Broker == o.Broker && slices.Contains(f.Open, results.GapServer)
	return staysDown || o.AtMillis <= f.AtMillis+f.ForMillis+outage.RecoveryQuietPeriod.Milliseconds()
}

// Attribute gives each outage of a run the fault that began it, and each injected fault its ranges, and the durations
// and the steps of its longest outages. It does the like for the disruptions of a drill. Both must be in the order of time.
func Attribute(run *results.Run, ranges []outage.Range) {
	attributeToDisruptions(run, ranges)

	for k := range run.Outages {
		o := &run.Outages[k]
		o.Fault = findCause(run.Faults, o)
		if f := run.FaultOf(*o); f != nil && o.Clients == results.Producers {
			o.Missing = f.MissingCount
		}
	}

	for i := range run.Faults {
		f := &run.Faults[i]
		if f.Action == results.Died {
			continue
		}

		if o := addGap(run, f, results.Producers, ranges); o != nil {
			addProducerSteps(f, o)
		}
		if o := addGap(run, f, results.Consumers, ranges); o != nil && !o.Open {
			addClientStep(f, results.StepConsumed, o.EndMillis(), o)
		}
		creditSlaveReads(run, f)

		beganEarlier := func(o results.Outage) bool {
			return o.AtMillis < f.AtMillis && f.AtMillis < o.EndMillis() && run.FaultOf(o) != f && !hitsOtherBroker(f, &o)
		}
		if slices.ContainsFunc(run.Outages, beganEarlier) {
			f.AddNotes(i18n.Coded("fault.overlap",
				"clients were already not being served when the fault was injected: leave more time between faults"))
		}
	}
}

// attributeToDisruptions gives each outage its disruption, and each disruption its ranges.
func attributeToDisruptions(run *results.Run, ranges []outage.Range) {
	for k := range run.Outages {
		o := &run.Outages[k]

		// Late results may show that an outage began a little before the disruption that was inferred from it.
		latest := min(o.EndMillis(), o.AtMillis+outage.RecoveryQuietPeriod.Milliseconds())
		for i, d := range run.Disruptions {
			if d.AtMillis <= latest {
				o.Disruption = &i
			}
		}
	}

	for i := range run.Disruptions {
		d := &run.Disruptions[i]
		d.Ranges = map[string]results.OutageRange{}
		for _, r := range ranges {
			if r.FaultMillis == d.AtMillis {
				d.Ranges[r.Longest.Clients] = r.OutageRange
				prolongOutages(run, r.Longest, func(o results.Outage) bool { return run.DisruptionOf(o) == d })
			}
		}
	}
}

// findCause returns the index of the last fault that may have begun an outage, or nil. A fault of another broker is the
// cause only if there is no other.
func findCause(all []results.Fault, o *results.Outage) (cause *int) {
	for i := range all {
		if !MayHaveBegun(&all[i], o) {
			continue
		}
		if cause == nil || !hitsOtherBroker(&all[i], o) || hitsOtherBroker(&all[*cause], o) {
			cause = &i
		}
	}

	return cause
}

// hitsOtherBroker reports whether a fault was injected into a replica of another broker than that of an outage.
func hitsOtherBroker(f *results.Fault, o *results.Outage) bool {
	isReplica := f.Role == faults.Master || f.Role == faults.Slave
	return isReplica && f.Broker != o.Broker && o.Broker != results.Unattributed
}

// addGap sets the gap of a fault for some clients, and returns the outage that has this length, or nil. That is the longest
// outage of a single client or, if the fault has no range, the worst outage of a broker.
func addGap(run *results.Run, f *results.Fault, clients string, ranges []outage.Range) *results.Outage {
	gap := results.LongestGapOf(clients)
	worst := run.WorstOutage(func(o results.Outage) bool { return o.Clients == clients && run.FaultOf(o) == f })

	isOwn := func(r outage.Range) bool { return r.FaultMillis == f.AtMillis && r.Longest.Clients == clients }
	if i := slices.IndexFunc(ranges, isOwn); i >= 0 {
		worst = addRange(run, f, &ranges[i])
	}

	if worst == nil {
		if _, measured := run.OutageTotals[clients]; measured {
			f.Gap[gap] = 0
		}
		return nil
	}

	f.Gap[gap] = worst.Millis
	if worst.Open {
		f.Open = append(f.Open, gap)
	}
	return worst
}

// addRange gives a fault a range, and makes its outages last until the last client was served. It returns the longest outage
// of a client, or nil if no client had one.
func addRange(run *results.Run, f *results.Fault, r *outage.Range) *results.Outage {
	clients := r.Longest.Clients
	if f.Ranges == nil {
		f.Ranges = map[string]results.OutageRange{}
	}
	f.Ranges[clients] = r.OutageRange

	if r.MaxMillis == 0 {
		return nil
	}

	prolongOutages(run, r.Longest, func(o results.Outage) bool { return run.FaultOf(o) == f })
	return &r.Longest
}

// prolongOutages makes the outages of a broker last as long as that of a client. The broker is the one with the worst outage that
// overlaps the client's and has the same cause. While few clients are served, that broker may seem to fail again and again. Those
// outages become a part of its first one, unless they have a cause or a loss of their own.
func prolongOutages(run *results.Run, client results.Outage, hasSameCause func(results.Outage) bool) {
	overlaps := func(o results.Outage) bool { return hasSameCause(o) && o.Overlaps(client) }
	worst := run.WorstOutage(overlaps)
	if worst == nil || client.Millis == 0 {
		return
	}

	index := slices.IndexFunc(run.Outages, func(o results.Outage) bool { return overlaps(o) && o.Broker == worst.Broker })
	prolonged := run.Outages[index]
	countOutage(run, prolonged, -1)
	prolonged.ProlongTo(client)
	countOutage(run, prolonged, 1)
	run.Outages[index] = prolonged

	run.Outages = slices.DeleteFunc(run.Outages, func(o results.Outage) bool {
		hasOwnLoss := o.Fault == nil && o.Missing.IsPositive()
		hasOwnCause := (o.Fault != nil || o.Disruption != nil) && !hasSameCause(o)
		isPart := prolonged.Contains(o) && !hasOwnLoss && !hasOwnCause && !o.Unrecovered
		if isPart {
			countOutage(run, o, -1)
		}
		return isPart
	})
}

// countOutage adds an outage to the totals of a run (1) or removes it (-1), unless it has ended in the warm-up. An outage that
// is removed must be a part of one that is added.
func countOutage(run *results.Run, o results.Outage, change int64) {
	first := slices.IndexFunc(run.Phases, func(p results.Phase) bool { return !p.Warmup })
	if first < 0 || o.EndMillis() <= run.Phases[first].StartMillis {
		return
	}

	counted := results.OutageTotals{Count: change, MaxMillis: o.Millis, TotalMillis: change * o.Millis, Open: o.Open}
	run.OutageTotals[o.Clients] = run.OutageTotals[o.Clients].Plus(counted)
}

func addClientStep(f *results.Fault, name string, atMillis int64, o *results.Outage) {
	f.Steps = append(f.Steps, results.FaultStep{
		Name:            name,
		AfterMicros:     1000 * (atMillis - f.AtMillis),
		UncertainMicros: 1000 * o.ResolutionMillis,
		Source:          "clients",
	})
}

// addProducerSteps adds the steps of the workload's producers and, if the cluster was probed, the parts of their outage.
func addProducerSteps(f *results.Fault, o *results.Outage) {
	if f.Probed() {
		addParts(f, o)
	} else {
		addClientStep(f, results.StepSilent, o.AtMillis, o)
	}

	if o.Open {
		return
	}
	if f.Probed() {
		addClientStep(f, results.StepLearned, o.ResumedMillis, o)
	}
	addClientStep(f, results.StepAcknowledged, o.EndMillis(), o)
}

// addParts divides an outage among the steps. Each step is assigned the time since the previous step, so the parts add up
// to the outage, and each moment counts for the first step that had not happened yet.
func addParts(f *results.Fault, o *results.Outage) {
	at := o.AtMillis
	end := o.EndMillis()
	millisOf := func(micros int64) int64 { return f.AtMillis + wholeMillis(time.Duration(micros)*time.Microsecond) }
	addPart := func(part string, until int64) {
		next := max(at, min(until, end))
		f.Gap[part] = next - at
		at = next
	}

	for i, name := range []string{results.StepDetected, results.StepElected, results.StepSwitched, results.StepPublished} {
		// A step after the outage did not prolong the outage.
		if step := f.Step(name); step != nil && millisOf(step.AfterMicros-step.UncertainMicros) < end {
			addPart(results.GapParts[i], millisOf(step.AfterMicros))
		}
	}

	// A client that is served shows that the cluster works, even if no new client has tried yet.
	if silent := f.Step(results.StepSilent); silent != nil && millisOf(silent.AfterMicros) < end {
		connected := end
		if served := f.Step(results.StepServed); served != nil {
			connected = millisOf(served.AfterMicros)
		}
		addPart(results.GapConnect, connected)
	}

	if o.Open {
		addPart(results.GapLearn, end)
	} else {
		addPart(results.GapLearn, o.ResumedMillis)
	}
	addPart(results.GapAcknowledge, end)
}

func wholeMillis(d time.Duration) int64 { return d.Round(time.Millisecond).Milliseconds() }
