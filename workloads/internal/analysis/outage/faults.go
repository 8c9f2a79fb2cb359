package outage

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// Attribute gives each injected fault of a run the lengths and the steps of the worst outages that
// overlap it. Faults that overlap one outage all get its length, because no client can tell them apart.
func (f *Finder) Attribute(run *results.Run) {
	for i := range run.Outages {
		linkFaults(&run.Outages[i], run.Faults)
	}

	lastUse := map[string]time.Duration{}
	for path, inUse := range f.served {
		lastUse[clientsOf(path)] = max(lastUse[clientsOf(path)], inUse.to)
	}

	for i := range run.Faults {
		fault := &run.Faults[i]
		if fault.Action == results.Died {
			continue
		}

		f.addProbes(run, i)
		if o := addGap(run, i, results.Producers, lastUse); o != nil {
			addProducerSteps(fault, o)
		}
		if o := addGap(run, i, results.Consumers, lastUse); o != nil && !o.Open {
			addClientStep(fault, results.StepConsumed, o.EndMillis())
		}
		creditSlaveReads(run, fault)

		beganEarlier := func(o results.Outage) bool {
			return o.HasFault(i) && fromMillis(fault.AtMillis-o.AtMillis) >= stallLimit
		}
		if slices.ContainsFunc(run.Outages, beganEarlier) {
			fault.AddNotes(i18n.Coded("fault.overlap",
				"clients were already not being served when the fault was injected: leave more time between faults"))
		}
	}
}

// linkFaults finds the faults among the events of an outage, and adds up the messages that they have lost.
func linkFaults(o *results.Outage, faults []results.Fault) {
	missing := results.Counted(0)
	for k, event := range o.Events {
		i := slices.IndexFunc(faults, func(f results.Fault) bool { return event.Is(&f) })
		if i < 0 {
			continue
		}

		o.Events[k].Fault = &i
		if o.Clients == results.Producers {
			missing = missing.Plus(faults[i].MissingCount)
			o.Missing = missing
		}
	}
}

// addGap sets the gap and the range of a fault for some clients, and returns their outage, or nil.
// Clients that used no path after the fault get neither, because they cannot show that it was harmless.
func addGap(run *results.Run, fault int, clients string, lastUse map[string]time.Duration) *results.Outage {
	if _, isMeasured := run.OutageTotals[clients]; !isMeasured {
		return nil
	}

	worst := run.WorstOutage(func(o results.Outage) bool { return o.Clients == clients && o.HasFault(fault) })
	o := cmp.Or(worst, new(results.Outage))

	f := &run.Faults[fault]
	if worst == nil && lastUse[clients] < fromMillis(f.AtMillis) {
		return nil
	}

	if f.Ranges == nil {
		f.Ranges = map[string]results.OutageRange{}
	}
	f.Ranges[clients] = o.Gaps
	f.Gap[results.LongestGapOf(clients)] = o.Millis
	if o.Open {
		f.Open = append(f.Open, results.LongestGapOf(clients))
	}
	return worst
}

func addClientStep(f *results.Fault, name string, atMillis int64) {
	f.Steps = append(f.Steps, results.FaultStep{
		Name:            name,
		AfterMicros:     1000 * (atMillis - f.AtMillis),
		UncertainMicros: 1000,
		Source:          "clients",
	})
}

// addProducerSteps adds the steps of the workload's producers and, if the cluster was probed, the parts of their outage.
func addProducerSteps(f *results.Fault, o *results.Outage) {
	if f.Probed() {
		addParts(f, o)
	} else {
		addClientStep(f, results.StepSilent, o.AtMillis)
	}

	if o.Open {
		return
	}
	if f.Probed() {
		addClientStep(f, results.StepLearned, o.ResumedMillis)
	}
	addClientStep(f, results.StepAcknowledged, o.EndMillis())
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
