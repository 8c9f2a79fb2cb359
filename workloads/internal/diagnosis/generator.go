package diagnosis

import (
	"cmp"
	"net/netip"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const (
	// busyShare is the share of its CPUs from which a generator or a machine is the limit.
	busyShare = 0.85
	// limitReached is the share of a calibrated limit that counts as reaching it, since calibrations vary by a few percent.
	limitReached = 0.90
)

// generatorFindings returns the ways in which rmqbench or its machine was measured in place of the target.
func (p *phaseEvidence) generatorFindings() (all []candidate) {
	add := func(delay float64, what, evidence, next i18n.Message) {
		all = append(all,
			candidate{newFinding(results.CauseGenerator, results.GeneratorNode, what, evidence, next), delay * float64(p.sends.Planned)})
	}

	more := results.WithLighterDriver(i18n.Sprintf("give it more CPU, or use several generators (--generators)"), p.run.Driver)
	if late := p.pacerLateness(); late >= minDelay {
		add(late, i18n.Sprintf("rmqbench could not keep its schedule"),
			i18n.Sprintf("messages left %s late on average, of %s in all", i18n.Micros(late), i18n.Micros(p.sends.Latency.Mean)), more)
	}

	if c := p.run.Calibration; c != nil && p.sharesMachine() && p.Length().Seconds() >= 1 {
		if share := ratio(p.sends.SendRate(), c.LoopbackPerSec); share >= limitReached {
			add(p.sends.Latency.Mean, i18n.Sprintf("this machine was measured, not the broker"),
				i18n.Sprintf("the sends reached %s of its loopback limit of %s", i18n.Percent(share), i18n.Rate(c.LoopbackPerSec)),
				i18n.Sprintf("lower the rate, or use larger machines"))
		}

		if share := ratio(results.PerSecond(p.sends.CompletedBytes, p.Length()), c.AppendBytesSec); share >= limitReached {
			all = append(all, candidate{newFinding(results.CauseDisk, results.WholeCluster, i18n.Sprintf("the disk is at its limit"),
				i18n.Sprintf("the messages reached %s of the %s that it can write", i18n.Percent(share), i18n.ByteRate(c.AppendBytesSec)),
				i18n.Sprintf("lower the rate, or use a faster disk")), p.sends.Latency.Mean * float64(p.sends.Planned)})
		}
	}

	byGroup := map[string]results.SendWindow{}
	for _, w := range p.windows {
		sum := byGroup[w.Group]
		byGroup[w.Group] = results.SendWindow{
			Max:         sum.Max + w.Max,
			ByTarget:    sum.ByTarget + w.ByTarget,
			ByGenerator: sum.ByGenerator + w.ByGenerator,
			ByMax:       sum.ByMax + w.ByMax,
			CPU:         sum.CPU + w.CPU,
			CPUs:        sum.CPUs + w.CPUs,
		}
	}

	for _, group := range sortedKeys(byGroup) {
		switch w, what := byGroup[group],
			i18n.Sprintf("rmqbench limited the rate of producer group %s, and the target may take more", group); {
		case w.ByGenerator > w.ByTarget+w.ByMax || w.CPU >= busyShare*float64(w.CPUs) || p.fillsMachine():
			add(p.sends.Latency.Mean, what, i18n.Sprintf("it used %.1f of %d cores", w.CPU, w.CPUs), more)
		case w.ByMax > w.ByTarget+w.ByGenerator:
			add(p.sends.Latency.Mean, what, i18n.Sprintf("it had its limit of %d sends in flight", w.Max),
				i18n.Sprintf("raise maxInFlight or count"))
		}
	}

	return all
}

// pacerLateness returns the mean lateness of the sends. An ordered message also waits for the previous one of its key, which
// is the target's delay, and which the lateness of the pacers does not include.
func (p *phaseEvidence) pacerLateness() float64 {
	if p.sends.ServiceTime.Count == 0 {
		return 0
	}
	all := p.run.Generator.Lateness
	return min(p.sends.Latency.Mean-p.sends.ServiceTime.Mean, ratio(all.Mean*float64(all.Count), float64(p.sends.Planned)))
}

// sharesMachine reports whether the target runs on the generator's machine.
func (p *phaseEvidence) sharesMachine() bool {
	return !p.run.Profile.IsExternal() || slices.ContainsFunc(p.nodesWith(results.RoleMaster), func(n *nodeEvidence) bool {
		address, err := netip.ParseAddrPort(cmp.Or(n.Resolved, n.Address))
		return err == nil && address.Addr().IsLoopback()
	})
}

// isMachineBusy reports whether the generator had no CPU to spare. Its clients then add to every latency, and so does a target on
// the same machine.
func (p *phaseEvidence) isMachineBusy() bool {
	g := &p.run.Generator
	return g.MachineCPU >= busyShare || (g.MaxProcs > 0 && p.generatorCPU.value() >= busyShare*float64(g.MaxProcs))
}

// fillsMachine reports whether the machine was busy, and more with the generators than with a target on it.
func (p *phaseEvidence) fillsMachine() bool {
	excess := p.run.Generator.CPUSeconds
	for _, n := range p.run.Nodes {
		excess -= n.CPUSeconds
	}
	return p.isMachineBusy() && (!p.sharesMachine() || (excess > 0 && !p.run.Profile.IsExternal()))
}

func (p *phaseEvidence) busyMachineFinding() results.Finding {
	return newFinding(results.CauseGenerator, results.GeneratorNode, i18n.Sprintf("its machine had no CPU to spare"),
		i18n.Sprintf("the CPUs were %s busy, so the mean send latency of %s may not be the target's",
			i18n.Percent(p.run.Generator.MachineCPU), i18n.Micros(p.sends.Latency.Mean)),
		i18n.Sprintf("lower the rate, or give the generator a machine of its own"))
}
