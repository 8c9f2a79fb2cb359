package language

import (
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

const (
	maxRate      = 10e6
	maxPoints    = 10_000  // points in the file
	maxSegments  = 100_000 // linear segments that approximate an arrival rate
	defaultDrain = 30 * time.Second
)

func (d *decoder) readPhases(o *object) {
	d.hasArrivals = map[string]bool{}
	d.phaseAt = map[string]span{}

	if !o.has("phases") {
		if o.has("extends") {
			return // the base could not be read, which has been reported
		}
		o.required("phases", i18n.Sprintf("for example `phases: {rush: {duration: 30s, arrivals: 500/s}}`"))
		return
	}

	o.eachNamed("phases", i18n.Sprintf("phases"), func(name string, at span, n *node) {
		path := "phases." + name
		d.checkName(name, at, path, i18n.Sprintf("a phase's name"), phaseName)
		if name == "send" || name == "receive" {
			d.Report(at, path, i18n.Sprintf("a phase cannot be called %s", quote(name)),
				i18n.Sprintf("the word has a meaning in thresholds; choose another"))
		}
		d.phaseAt[name] = at
		d.plan.Phases = append(d.plan.Phases, d.readPhase(name, path, n))
	})

	if isEmptySection(o.fields["phases"]) && !d.incomplete {
		d.Report(o.keySpans["phases"], "phases", i18n.Sprintf("there are no phases"),
			i18n.Sprintf("for example `phases: {rush: {duration: 30s, arrivals: 500/s}}`"))
	}

	d.checkPhaseOrder()
	d.addDrain()
}

func (d *decoder) readPhase(name, path string, n *node) workloads.Phase {
	o := d.readObject(n, path, i18n.Sprintf("phase %s", quote(name)), "phase")
	phase := workloads.Phase{Name: name}
	phase.Warmup = o.flag("warmup", name == "warm-up" || name == "warmup")
	phase.Drain = o.flag("drain", name == workloads.DrainName)
	if phase.Warmup && phase.Drain {
		d.Report(o.at, path, i18n.Sprintf("a phase cannot be `warmup` and `drain`"), i18n.Sprintf("leave one out"))
		phase.Warmup = false
		phase.Drain = false
		return phase
	}

	d.scale = d.plan.Scale
	if phase.Warmup {
		d.scale = 1
	}

	if o.has("sequence") {
		d.readSequentialPhase(o, &phase)
		d.deferThresholds(o, name)
		return phase
	}
	if o.has("order") {
		o.reject("order", i18n.Sprintf("`order` needs `sequence`"), i18n.Sprintf("leave it out"))
	}

	phase.Duration = d.readPhaseDuration(o, phase.Drain)

	switch {
	case phase.Drain:
		for _, key := range []string{"arrivals", "messages"} {
			if o.has(key) {
				o.reject(key, i18n.Sprintf("a drain phase has no %s", key),
					i18n.Sprintf("it waits until the consumers have caught up; leave out %s", quote(key)))
			}
		}
	case o.has("messages"):
		d.readCounted(o, &phase)
	default:
		phase.Arrivals = d.readArrivals(o, phase.Duration)
	}

	d.readEvents(o, &phase)
	d.deferThresholds(o, name)
	return phase
}

// readPhaseDuration returns the length of a phase. It is 0 after an error, and if it follows from the number of messages.
func (d *decoder) readPhaseDuration(o *object, isDrain bool) time.Duration {
	switch {
	case isDrain:
		return d.drainTime(o.duration("duration", defaultDrain, time.Millisecond, workloads.MaxDuration))
	case !o.has("duration") && o.has("messages"):
		return 0
	case !o.has("duration") && hasTrace(o.fields["arrivals"]):
		return max(d.lengthOfTraces(o), time.Millisecond)
	case o.required("duration", i18n.Sprintf("for example `duration: 30s`")) == nil:
		return 0
	}

	return max(d.scaleTime(o.duration("duration", time.Second, time.Millisecond, workloads.MaxDuration)), time.Millisecond)
}

// checkPhaseOrder reports warm-ups that do not come first and drains that do not come last.
func (d *decoder) checkPhaseOrder() {
	measured := false
	for i, p := range d.plan.Phases {
		at := d.phaseAt[p.Name]
		path := "phases." + p.Name
		if p.Warmup && measured {
			d.Report(at, path, i18n.Sprintf("warm-up phase %s comes after a measured phase", quote(p.Name)),
				i18n.Sprintf("move it to the beginning, or write `warmup: false`"))
		}
		if p.Drain && i < len(d.plan.Phases)-1 {
			d.Report(at, path, i18n.Sprintf("drain phase %s is not the last phase", quote(p.Name)),
				i18n.Sprintf("move it to the end; for a pause in the middle, write a phase without `arrivals`"))
		}

		measured = measured || (!p.Warmup && !p.Drain)
	}
}

// addDrain appends a drain phase to a workload that sends, and has consumers, faults, or messages that the broker holds
// back. Without one, messages still in flight at the end would be unaccounted for, and active faults would end early.
func (d *decoder) addDrain() {
	holdsBack := func(p workloads.Producer) bool { return p.Delay.Enabled() || p.Transaction.Enabled() }
	needsDrain := len(d.plan.Consumers)+len(d.plan.Watched)+len(d.plan.Faults()) > 0 ||
		slices.ContainsFunc(d.plan.Producers, holdsBack)
	hasDrain := slices.ContainsFunc(d.plan.Phases, func(p workloads.Phase) bool { return p.Drain })
	if len(d.plan.Phases) == 0 || d.sendsNothing || !needsDrain || hasDrain {
		return
	}

	name := workloads.DrainName
	if _, taken := d.phaseAt[name]; taken {
		name = "final-drain"
	}
	d.scale = d.plan.Scale
	d.plan.Phases = append(d.plan.Phases, workloads.Phase{Name: name, Duration: d.drainTime(defaultDrain), Drain: true})
}

// drainTime returns how long a drain may take. `scale` can make it longer, because a
// longer run may have a larger backlog at its end, but never shorter.
func (d *decoder) drainTime(t time.Duration) time.Duration {
	return max(t, d.scaleTime(t)) + d.defaults.Delay
}
