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

	var all []candidate
	for _, path := range paths {
		review := &brokerReview{
			sendPath: path,
			peers:    slices.DeleteFunc(slices.Clone(paths), func(o *sendPath) bool { return o == path || o.sends.Count == 0 }),
		}

		// A slow proxy delays the sends to every broker.
		for _, c := range proxies {
			review.explained = max(review.explained, ratio(c.impact, float64(p.sends.Planned)))
		}
		all = append(all, review.findings()...)
	}

	return slices.Concat(proxies, p.joinCommon(all, paths), p.silentNodeFindings(paths))
}

// joinCommon makes one finding of a cause that all brokers have. Those that a busy machine imitates are charged to it.
func (p *phaseEvidence) joinCommon(all []candidate, paths []*sendPath) []candidate {
	brokers := len(paths)
	count := map[results.Cause]int{}
	impact := map[results.Cause]float64{}
	for _, found := range all {
		count[found.Cause]++
		impact[found.Cause] += found.impact
	}

	for i := range all {
		found := &all[i]
		isUnexplained := found.Cause == results.CauseUnexplained
		isCommon := count[found.Cause] >= brokers || (isUnexplained && areEquallySlow(paths))
		if !isCommon {
			continue
		}

		found.impact = impact[found.Cause]

		mayBeMachine := isUnexplained || (found.Cause == results.CauseBrokerCPU && p.sharesMachine())
		switch {
		case mayBeMachine && p.isMachineBusy():
			found.Finding = p.busyMachineFinding()
		case found.Cause == results.CauseProxy:
			// Its place is the proxy, whichever brokers have shown it.
		case found.Where == results.Unattributed:
			found.Where = results.WholeCluster
		case brokers > 1:
			found.Evidence = i18n.Sprintf("on %s, %s", found.Where, found.Evidence)
			found.Where = results.WholeCluster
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

// measureNoise returns the delay that this machine adds to any request. The name server has no load, so its probes are
// the control.
func (p *phaseEvidence) measureNoise() float64 {
	noise := p.pacerLateness()
	for _, n := range p.nodesWith(results.RoleNameServer) {
		noise = max(noise, n.meanStall())
	}
	return noise
}

// proxyFindings compares the probes of each proxy with those of the fastest master.
func (p *phaseEvidence) proxyFindings() (all []candidate) {
	var direct []float64
	for _, node := range p.nodesWith(results.RoleMaster) {
		if len(node.roundTrips) > 0 {
			direct = append(direct, node.roundTrips.meanFrom(0).value())
		}
	}

	proxies := p.nodesWith(results.RoleProxy)
	for _, node := range proxies {
		trip := node.roundTrips.meanFrom(0).value()
		limit := minCommonDelay
		evidence := i18n.Sprintf("a trivial request to it takes %s, and a send %s", i18n.Micros(trip),
			i18n.Micros(p.sends.Latency.Mean))
		if direct != nil {
			limit = max(2*minDelay, peerFactor*slices.Min(direct))
			evidence = evidence.And(i18n.Sprintf("one to a broker takes %s", i18n.Micros(slices.Min(direct))))
		}

		if trip >= limit+noiseFactor*p.measureNoise() {
			// Each proxy is taken to carry an equal share of the sends.
			impact := trip * float64(p.sends.Planned) / float64(len(proxies))
			all = append(all, candidate{Finding: proxyFinding(node.Name, evidence), impact: impact})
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
		node := p.nodes[name]

		// The brokers behind a proxy are often out of the clients' reach.
		isOutOfReach := node.Broker != "" && p.run.isProxied() && !p.run.reachesBrokers
		if !node.isSilent() || node.Role == results.RoleNameServer || isOutOfReach {
			continue
		}

		found := candidate{Finding: newFinding(results.CauseNoResponse, name, i18n.Sprintf("it did not respond"),
			i18n.Sprintf("%d of %d trivial requests to %s had no response", node.unanswered, node.countProbes(), node.Address),
			i18n.Sprintf("check that its process runs, and read its log and its garbage collection log"))}
		if node.Role == results.RoleSlave {
			found.Cause = results.CauseSlaveDown
			found.Where = node.Broker
			found.Part = name
			found.What = i18n.Sprintf("its slave %s did not respond", name)
		}

		for _, path := range paths {
			// On a lossy link, the delay belongs to the finding about packet loss.
			if path.dependsOn(node) && !path.isLossy() {
				found.impact += path.impactOf(path.inside)
				found.Evidence = found.Evidence.And(path.describeFailures())
			}
		}

		all = append(all, found)
	}

	return all
}

// dependsOn reports whether the sends to a broker may wait for a node: a proxy, the master, or a slave that they wait for.
func (s *sendPath) dependsOn(node *nodeEvidence) bool {
	isOnPath := node.Broker == "" || s.covers(node.Broker)
	return isOnPath && (node.Role != results.RoleSlave || s.mayWaitForSlave())
}
