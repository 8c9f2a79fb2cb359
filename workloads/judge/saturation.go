package judge

import (
	"rmqbench/results/i18n"
	"rmqbench/workloads/arrival"
)

// busyCPUShare is the share of its CPUs from which the generator counts as the limit.
const busyCPUShare = 0.85

// saturationNotes describes the groups that saturated the target in phase i.
func (r *review) saturationNotes(i int) (out []i18n.Message) {
	phase := r.Plan.Phases[i].Name
	for g, p := range r.Plan.Producers {
		var sum arrival.SendWindow
		for _, w := range r.SendWindows {
			if w.Phase == i && w.Group == g {
				sum.ByTarget, sum.ByGenerator, sum.ByMax = sum.ByTarget+w.ByTarget, sum.ByGenerator+w.ByGenerator, sum.ByMax+w.ByMax
				sum.Max, sum.CPU = sum.Max+w.Max, sum.CPU+w.CPU
			}
		}
		if sum.Max == 0 {
			continue
		}
		if len(out) == 0 {
			out = append(out, i18n.Coded("phase.max", "phase %s sent as fast as the target acknowledged, so its result is "+
				"the throughput; its latencies are closed-loop and depend on the number of sends in flight", phase))
		}
		out = append(out, limitNote(&sum, phase, p.Name, r.generatorCPUs(), r.crowdsOutTarget()))
	}
	return out
}

// limitNote says so if something other than the target limited a group's rate in a phase. cpus are the generator's, and
// crowding is the result of crowdsOutTarget.
func limitNote(w *arrival.SendWindow, phase, group string, cpus int, crowding bool) i18n.Message {
	switch {
	case w.ByGenerator > w.ByTarget+w.ByMax || w.CPU >= busyCPUShare*float64(cpus) || crowding:
		return i18n.Coded("max.generatorLimit",
			"in phase %s the generator (%.1f of %d cores) limited the rate of producer group %s; the target may take more",
			phase, w.CPU, cpus, group).
			Advise("advice.maxGenerator", "use more producer groups, several generators (--generators), or for RocketMQ --driver wire (or grpc)")
	case w.ByMax > w.ByTarget+w.ByGenerator:
		return i18n.Coded("max.inFlightLimit",
			"in phase %s the limit of %d sends in flight limited the rate of producer group %s; the target may take more",
			phase, w.Max, group).Advise("advice.maxInFlight", "raise maxInFlight or count")
	}
	return i18n.Message{}
}

// generatorCPUs returns how many CPUs the generators have. Those on one host share its CPUs.
func (r *review) generatorCPUs() (n int) {
	counted := map[string]bool{}
	for _, g := range r.Generators {
		if !counted[g.Host] {
			counted[g.Host], n = true, n+g.CPUs
		}
	}
	return n
}

// crowdsOutTarget reports whether generator and target competed for this machine's CPUs, and the generator got more.
func (r *review) crowdsOutTarget() bool {
	excess := r.Run.Generator.CPUSeconds
	for _, n := range r.Run.Nodes {
		excess -= n.CPUSeconds
	}
	return excess > 0 && r.LocalTarget && !saturationReason(&r.Generators[0].Interference.CPU).IsZero()
}
