package diagnosis

import (
	"cmp"
	"net/netip"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const (
	// busyShare is the share of its CPUs from which a generator or a machine is the limit.
	busyShare = 0.85
	// limitReached is the share of a calibrated limit that counts as reaching it, since calibrations vary by a few percent.
	limitReached = 0.90
	// minLateShare is the share of the send latency from which the generator's lateness explains anything.
	// Below it, a punctual generator would have measured much the same.
	minLateShare = 0.25
)

// generatorFindings returns the ways in which rmqbench or its machine was measured in place of the target.
func (p *phaseEvidence) generatorFindings() []candidate {
	if p.Observed {
		return nil
	}
	return slices.Concat(p.latenessFindings(), p.calibrationFindings(), p.windowFindings())
}

// blameGenerator returns a finding about the generator, which has delayed each planned message by delay.
func (p *phaseEvidence) blameGenerator(delay float64, what, evidence, next i18n.Message) candidate {
	finding := newFinding(results.CauseGenerator, results.GeneratorNode, what, evidence, next)
	finding.Symptom = results.SymptomSlowSends
	finding.Stages = []results.Stage{results.StageGenerator}
	return candidate{Finding: finding, impact: delay * float64(p.sends.Planned)}
}

func (p *phaseEvidence) adviseMoreCPU() i18n.Message {
	return results.WithLighterDriver(i18n.Sprintf("give it more CPU, or use several generators (--generators)"), p.run.Driver)
}

func (p *phaseEvidence) latenessFindings() []candidate {
	lateness := p.pacerLateness()
	if lateness < max(minDelay, minLateShare*p.sends.Latency.Mean) {
		return nil
	}

	return []candidate{p.blameGenerator(lateness, i18n.Sprintf("rmqbench could not keep its schedule"),
		i18n.Sprintf("messages left %s late on average, and the mean send latency was %s",
			i18n.Micros(lateness), i18n.Micros(p.sends.Latency.Mean)),
		p.adviseMoreCPU())}
}

// calibrationFindings compares the load with the limits of the machine, which apply only if the target runs on it.
func (p *phaseEvidence) calibrationFindings() (found []candidate) {
	limits := p.run.Calibration
	if limits == nil || !p.sharesMachine() || p.Length() < time.Second {
		return nil
	}

	if share := ratio(p.sends.SendRate(), limits.LoopbackPerSec); share >= limitReached {
		found = append(found, p.blameGenerator(p.sends.Latency.Mean, i18n.Sprintf("this machine was measured, not the broker"),
			i18n.Sprintf("the sends reached %s of its loopback limit of %s", i18n.Percent(share), i18n.Rate(limits.LoopbackPerSec)),
			i18n.Sprintf("lower the rate, or use larger machines")))
	}

	if share := ratio(results.PerSecond(p.sends.CompletedBytes, p.Length()), limits.AppendBytesSec); share >= limitReached {
		finding := newFinding(results.CauseDisk, results.WholeCluster, i18n.Sprintf("the disk is at its limit"),
			i18n.Sprintf("the messages reached %s of the %s that it can write",
				i18n.Percent(share), i18n.ByteRate(limits.AppendBytesSec)),
			i18n.Sprintf("lower the rate, or use a faster disk"))
		found = append(found, candidate{Finding: finding, impact: p.sends.Latency.Mean * float64(p.sends.Planned)})
	}

	return found
}

// windowFindings names the producer groups whose window of sends in flight was limited by something other than the target.
func (p *phaseEvidence) windowFindings() (found []candidate) {
	byGroup := map[string]results.SendWindow{}
	for _, window := range p.windows {
		sum := byGroup[window.Group]
		sum.Max += window.Max
		sum.ByTarget += window.ByTarget
		sum.ByGenerator += window.ByGenerator
		sum.ByMax += window.ByMax
		sum.CPU += window.CPU
		sum.CPUs += window.CPUs
		byGroup[window.Group] = sum
	}

	for _, group := range sortedKeys(byGroup) {
		window := byGroup[group]
		what := i18n.Sprintf("rmqbench limited the rate of producer group %s, and the cluster may take more", group)

		wasMostlyGenerator := window.ByGenerator > window.ByTarget+window.ByMax
		wasMostlyMax := window.ByMax > window.ByTarget+window.ByGenerator
		lackedCPU := window.CPU >= busyShare*float64(window.CPUs) || p.fillsMachine()

		switch {
		case wasMostlyGenerator || lackedCPU:
			evidence := i18n.Sprintf("it used %.1f of %d {core|cores}", window.CPU, window.CPUs)
			found = append(found, p.blameGenerator(p.sends.Latency.Mean, what, evidence, p.adviseMoreCPU()))
		case wasMostlyMax:
			evidence := i18n.Sprintf("it had its limit of %d {send|sends} in flight", window.Max)
			found = append(found, p.blameGenerator(p.sends.Latency.Mean, what, evidence, i18n.Sprintf("raise maxInFlight or count")))
		}
	}

	return found
}

// pacerLateness returns the mean lateness of the sends. An ordered message also waits for the previous one of its key, which
// is the target's delay, and which the lateness of the pacers does not include.
func (p *phaseEvidence) pacerLateness() float64 {
	if p.sends.ServiceTime.Count == 0 {
		return 0
	}

	beforeSend := p.sends.Latency.Mean - p.sends.ServiceTime.Mean

	// The lateness of the pacers is known only for the whole run, so this assumes that all of it fell into this phase.
	ofRun := p.run.Generator.Lateness
	return min(beforeSend, ratio(ofRun.Mean*float64(ofRun.Count), float64(p.sends.Planned)))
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

	// The CPU time of an external target is not known.
	usesMoreThanTarget := excess > 0 && !p.run.Profile.IsExternal()
	return p.isMachineBusy() && (!p.sharesMachine() || usesMoreThanTarget)
}

// blameMachine turns a finding about all brokers into one about the generator's machine. The symptom remains.
func (p *phaseEvidence) blameMachine(f results.Finding) results.Finding {
	blamed := newFinding(results.CauseGenerator, results.GeneratorNode, i18n.Sprintf("its machine had no CPU to spare"),
		i18n.Sprintf("the CPUs were %s busy, so these times may not be the cluster's", i18n.Percent(p.run.Generator.MachineCPU)).
			And(f.Evidence),
		i18n.Sprintf("lower the rate, or give the generator a machine of its own"))

	blamed.Symptom = f.Symptom
	blamed.FromMillis = f.FromMillis
	blamed.ToMillis = f.ToMillis
	return blamed
}
