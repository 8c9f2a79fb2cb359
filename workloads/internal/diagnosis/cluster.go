package diagnosis

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const (
	// A delay is notable from minCommonDelay on. It is so from minDelay on if it is peerFactor times that of the other
	// brokers, and a quarter of a latency of at least minLatency.
	minLatency     = 10 * millisecond
	minDelay       = 4 * millisecond
	minCommonDelay = 15 * millisecond
	peerFactor     = 3
	// noiseFactor is how far a delay must exceed the noise, or an earlier finding, to be no echo of it.
	noiseFactor = 3
	// minUnanswered probes make a finding. Fewer may be those of a quick restart.
	minUnanswered = 3
)

// clusterFindings returns the findings about brokers, slaves and proxies.
func (p *phaseEvidence) clusterFindings(paths []*sendPath) []candidate {
	proxies := p.proxyFindings()
	all := []candidate(nil)
	for _, s := range paths {
		b := &brokerReview{
			sendPath: s,
			peers:    slices.DeleteFunc(slices.Clone(paths), func(o *sendPath) bool { return o == s || o.sends.Count == 0 }),
		}
		for _, c := range proxies {
			b.explained = max(b.explained, ratio(c.impact, float64(p.sends.Planned)))
		}
		all = append(all, b.findings()...)
	}

	return slices.Concat(proxies, p.joinCommon(all, paths), p.silentNodeFindings(paths))
}

// joinCommon makes one finding of a cause that all brokers have. Those that a busy machine imitates are charged to it.
func (p *phaseEvidence) joinCommon(all []candidate, paths []*sendPath) []candidate {
	brokers := len(paths)
	count := map[results.Cause]int{}
	impact := map[results.Cause]float64{}
	for _, c := range all {
		count[c.Cause] = count[c.Cause] + 1
		impact[c.Cause] = impact[c.Cause] + c.impact
	}

	for i := range all {
		c := &all[i]
		if count[c.Cause] < brokers && (c.Cause != results.CauseUnexplained || !areEquallySlow(paths)) {
			continue
		}

		c.impact = impact[c.Cause]

		switch {
		case p.isMachineBusy() && (c.Cause == results.CauseUnexplained || (c.Cause == results.CauseBrokerCPU && p.sharesMachine())):
			c.Finding = p.busyMachineFinding()
		case c.Cause == results.CauseProxy:
		case c.Where == results.Unattributed:
			c.Where = results.WholeCluster
		case brokers > 1:
			c.Where, c.Evidence = results.WholeCluster, i18n.Sprintf("on %s, %s", c.Where, c.Evidence)
		}
	}

	return all
}

// areEquallySlow reports whether no broker takes twice as long as another. An unexplained delay is then that of all, even if only
// one of them exceeds the limit.
func areEquallySlow(paths []*sendPath) bool {
	byDelay := func(a, b *sendPath) int { return cmp.Compare(a.inside, b.inside) }
	return slices.MaxFunc(paths, byDelay).inside < 2*slices.MinFunc(paths, byDelay).inside
}

// noise returns the delay that this machine adds to any request. The name server has no load, so its probes are the control.
func (p *phaseEvidence) noise() float64 {
	noise := p.pacerLateness()
	for _, n := range p.nodesWith(results.RoleNameServer) {
		noise = max(noise, n.stall())
	}
	return noise
}

// proxyFindings compares the probes of each proxy with those of the fastest master.
func (p *phaseEvidence) proxyFindings() (all []candidate) {
	var direct []float64
	for _, n := range p.nodesWith(results.RoleMaster) {
		if len(n.roundTrips) > 0 {
			direct = append(direct, n.roundTrips.above(0).value())
		}
	}

	proxies := p.nodesWith(results.RoleProxy)
	for _, n := range proxies {
		trip := n.roundTrips.above(0).value()
		limit := minCommonDelay
		evidence := i18n.Sprintf("a trivial request to it takes %s, and a send %s", i18n.Micros(trip),
			i18n.Micros(p.sends.Latency.Mean))
		if direct != nil {
			limit = max(2*minDelay, peerFactor*slices.Min(direct))
			evidence = evidence.And(i18n.Sprintf("one to a broker takes %s", i18n.Micros(slices.Min(direct))))
		}
		if trip >= limit+noiseFactor*p.noise() {
			all = append(all, candidate{proxyFinding(n.Name, evidence), trip * float64(p.sends.Planned) / float64(len(proxies))})
		}
	}

	return all
}

func proxyFinding(address string, evidence i18n.Message) results.Finding {
	return newFinding(results.CauseProxy, address, i18n.Sprintf("the proxy or the way through it is slow"), evidence,
		i18n.Sprintf("check its CPU, garbage collection and links; the same run with only --namesrv would confirm it"))
}

func (n *nodeEvidence) isSilent() bool { return n.unanswered >= minUnanswered }

// silentNodeFindings returns a finding for each node that left probes unanswered.
func (p *phaseEvidence) silentNodeFindings(paths []*sendPath) (all []candidate) {
	for _, name := range sortedKeys(p.nodes) {
		n := p.nodes[name]

		// The brokers behind a proxy are often out of the clients' reach.
		if !n.isSilent() || n.Role == results.RoleNameServer || (n.Broker != "" && p.run.isProxied() && !p.run.reachesBrokers) {
			continue
		}

		c := candidate{Finding: newFinding(results.CauseNoResponse, name, i18n.Sprintf("it did not respond"),
			i18n.Sprintf("%d of %d trivial requests to %s had no response", n.unanswered, n.probes(), n.Address),
			i18n.Sprintf("check that its process runs, and read its log and its garbage collection log"))}
		if n.Role == results.RoleSlave {
			c.Cause = results.CauseSlaveDown
			c.Where = n.Broker
			c.Part = name
			c.What = i18n.Sprintf("its slave %s did not respond", name)
		}

		for _, s := range paths {
			if (n.Broker == "" || s.covers(n.Broker)) && !s.isLossy() && (n.Role != results.RoleSlave || s.mayWaitForSlave()) {
				c.impact, c.Evidence = c.impact+s.cost(s.inside), c.Evidence.And(s.describeFailures())
			}
		}

		all = append(all, c)
	}

	return all
}
