package diagnosis

import (
	"cmp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

const (
	// A link is lossy from this share and number of lost segments on.
	minLossShare = 0.003
	minLost      = 5
	// longStall tells a pause from waiting for a CPU. It is above the period of Linux's CPU quotas, which is 100 ms.
	longStall = 120 * millisecond
	// minFailureShare is the share of failed sends that needs an explanation.
	minFailureShare = 0.005
	// recordOverhead is roughly what the commit log stores for a message besides its body, in bytes.
	recordOverhead = 200
)

// brokerReview looks for the causes of one broker's latency. It goes from the outside in, because a lossy link or a
// stalled process also lengthens the stages behind it.
type brokerReview struct {
	*sendPath
	peers     []*sendPath
	explained float64 // the delay that earlier findings account for
	found     []candidate
}

func (b *brokerReview) findings() []candidate {
	b.checkNetwork()

	// Lost packets and silent nodes lengthen every stage behind them, so the other checks would only find their echoes.
	waitsForSilentSlave := b.mayWaitForSlave() && slices.ContainsFunc(b.slaves, (*nodeEvidence).isSilent)
	if b.isLossy() || b.master.isSilent() || waitsForSilentSlave {
		return b.found
	}

	b.checkStalls()
	b.checkAfterStore()
	b.checkBeforeStore()
	b.checkRest()
	return b.found
}

func (b *brokerReview) reportCause(delay float64, cause results.Cause, what, evidence, next i18n.Message) {
	b.addFinding(delay, newFinding(cause, b.name, what, evidence, next))
}

func (b *brokerReview) addFinding(delay float64, f results.Finding) {
	f.Evidence = f.Evidence.And(b.describeFailures())
	b.found = append(b.found, candidate{f, b.impactOf(delay)})
}

// impactOf returns the impact of a delay. It gets the same share of the failures as of the latency.
func (s *sendPath) impactOf(delay float64) float64 {
	share := min(1, cmp.Or(ratio(delay, s.inside+s.network), 1))
	return delay*float64(s.sends.Count) + failureCost*float64(s.sends.Failures())*share
}

// compareDelay reports whether a delay of the broker is notable, and describes it beside that of the median peer.
func (b *brokerReview) compareDelay(delayOf func(*sendPath) float64) (text i18n.Message, notable bool) {
	own := delayOf(b.sendPath)
	noise := b.phase.measureNoise()
	limit := minCommonDelay + noiseFactor*noise
	text = i18n.Plain(i18n.Micros(own))

	// A smaller delay is notable too if the other brokers do not have it.
	if len(b.peers) > 0 {
		slices.SortStableFunc(b.peers, func(x, y *sendPath) int { return cmp.Compare(delayOf(x), delayOf(y)) })
		peer := b.peers[(len(b.peers)-1)/2]
		text = i18n.Sprintf("%s (%s: %s)", text, peer.name, i18n.Micros(delayOf(peer)))
		if total := b.network + b.inside; total >= minLatency {
			limit = min(limit, max(minDelay+noise, total/4, peerFactor*delayOf(peer)))
		}
	}

	return text, own >= limit+noiseFactor*b.explained
}

// isLossy reports whether the link loses segments. Retransmissions show losses on the way to the broker, and segments that
// arrive out of order show those on the way back.
func (s *sendPath) isLossy() bool {
	link := s.link
	losesOutgoing := link.Retransmitted >= minLost && ratio(link.Retransmitted, link.Sent) >= minLossShare
	losesIncoming := link.OutOfOrder >= minLost && ratio(link.OutOfOrder, link.Received) >= minLossShare
	return losesOutgoing || (losesIncoming && s.inside >= minDelay)
}

func (b *brokerReview) checkNetwork() {
	if b.isLossy() {
		b.reportCause(b.inside, results.CausePacketLoss, i18n.Sprintf("the network to it loses packets"),
			i18n.Sprintf("TCP retransmitted %s of the segments, and %s arrived out of order",
				i18n.Percent(ratio(b.link.Retransmitted, b.link.Sent)), i18n.Percent(ratio(b.link.OutOfOrder, b.link.Received))),
			i18n.Sprintf("find the hop that drops them with mtr, and check the interfaces with ip -s link"))
	}

	// A starved process delays even the fastest probes, but the others much more, and not the kernel's acknowledgements.
	isSteady := b.master.meanStall() < b.network || float64(b.link.MinRoundTrip) >= b.network/2
	if trip, notable := b.compareDelay(func(s *sendPath) float64 { return s.network }); notable && isSteady {
		b.reportCause(b.network, results.CauseNetworkDelay, i18n.Sprintf("the network to it is slow"),
			i18n.Sprintf("even the fastest round trips take %s, and a send takes %s more", trip, i18n.Micros(b.inside)),
			i18n.Sprintf("check the path with mtr; a run from a machine beside the broker would confirm it"))

		// The jitter of a slow link looks like a stall.
		b.explained = max(b.explained, min(b.master.meanStall(), b.network/2))
	}
}

// checkStalls looks for times in which the broker's process did not run. Probes need neither its store nor its send threads.
func (b *brokerReview) checkStalls() {
	// If the network is slow, that explains why the fastest probes are, and only the rest counts.
	wait := (*sendPath).probeWait
	if len(b.found) > 0 {
		wait = func(s *sendPath) float64 { return s.master.meanStall() }
	}

	stall, notable := b.compareDelay(func(s *sendPath) float64 { return min(wait(s), 2*s.inside) })
	if !notable {
		return
	}

	trips := b.master.roundTrips
	long := trips.meanFrom(b.network + longStall)
	all := trips.meanFrom(0)

	// Pauses make a few probes wait long. A lack of CPU makes many wait a little.
	isMostlyLongWaits := long.sum >= b.master.meanStall()*all.weight/2
	isUsuallyPrompt := trips.quantile(0.5) < b.network+longStall/10
	if isMostlyLongWaits && isUsuallyPrompt {
		b.reportCause(b.inside, results.CausePauses, i18n.Sprintf("its process pauses"),
			i18n.Sprintf("%.0f of %.0f trivial requests waited long, up to %s, while half took at most %s",
				long.weight, all.weight, i18n.Micros(trips.quantile(1)), i18n.Micros(trips.quantile(0.5))),
			i18n.Sprintf("look for these pauses in its garbage collection log, and check for swapping"))
	} else {
		b.reportCause(b.inside, results.CauseBrokerCPU, i18n.Sprintf("its process is short of CPU"),
			i18n.Sprintf("trivial requests wait %s, although the fastest take only %s", stall, i18n.Micros(b.master.baseRoundTrip())),
			i18n.Sprintf("check its CPU usage, its container's throttling, and the other processes on its machine"))
	}

	b.explained = max(b.explained, wait(b.sendPath), b.beforeStore/2)
}

// probeWait is the mean time for which the broker's process kept a probe waiting. A process that always waits for a CPU delays
// even the fastest probes. Their round trips then vary by a good part of their length, unlike those over a slow link, so
// the wait counts from the kernel's round trip.
func (s *sendPath) probeWait() float64 {
	stall := s.master.meanStall()
	base := s.master.baseRoundTrip()
	kernel := float64(s.link.MinRoundTrip)

	hasKernelRoundTrip := !s.phase.run.isProxied() && kernel != 0
	isSteady := stall-s.phase.measureNoise() < base/2
	if !hasKernelRoundTrip || isSteady {
		return stall
	}
	return stall + max(0, base-kernel)
}

// storeTime is the time from the store timestamp to the response. Without timestamps, it is what the send queue does not explain.
func (s *sendPath) storeTime() float64 {
	if s.isDivided {
		return s.afterStore
	}
	return s.inside - s.queueTime()
}

func (s *sendPath) queueTime() float64 {
	if s.isDivided {
		return s.beforeStore
	}
	return min(s.inside, millisecond*s.master.stats[results.StatSendQueueWait].value())
}

// timeOf converts a mean number of waiting bytes into the time for which each waits (Little's law).
func (s *sendPath) timeOf(bytes mean) float64 {
	stored := s.sends.CompletedBytes + recordOverhead*s.sends.Completed
	bytesPerMicrosecond := ratio(stored, s.phase.Length().Microseconds())
	return ratio(bytes.value(), bytesPerMicrosecond)
}

// suspectDiskOrSlave says whether a notable store time may be due to the disk, and whether to a slave. A stored message waits
// for both at the same time, so both remain suspects unless the bytes that wait for each of them decide.
func (b *brokerReview) suspectDiskOrSlave() (disk, slave bool) {
	// Without timestamps and settings, nothing shows that the time was spent after the store.
	if !b.isDivided && b.settings == nil {
		return false, false
	}

	disk = b.settings.mayFlushSynchronously()
	slave = b.mayWaitForSlave()
	if !disk || !slave {
		return disk, slave
	}

	lag := b.phase.replicationLag[b.name]
	unflushed := b.master.stats[results.StatUnflushed]
	explainsWait := func(bytes mean) bool { return b.timeOf(bytes) >= b.storeTime()/3 }

	switch {
	case lag.weight > 0 && unflushed.weight > 0 && explainsWait(lag):
		// Replication may follow the flush, and then lags because of the disk.
		disk = unflushed.value() >= lag.value()/2
		return disk, !disk
	case lag.weight > 0:
		slave = explainsWait(lag)
		return !slave, slave
	case unflushed.weight > 0:
		disk = explainsWait(unflushed)
		return disk, !disk
	}
	return true, true
}

// checkAfterStore looks for the cause of the time between the store timestamp and the response.
func (b *brokerReview) checkAfterStore() {
	delay, notable := b.compareDelay((*sendPath).storeTime)

	var disk, slave bool
	if notable {
		disk, slave = b.suspectDiskOrSlave()
	}

	network := i18n.Sprintf("the network's round trip is %s", i18n.Micros(b.network))
	switch {
	case b.failsWith("SLAVE_NOT_AVAILABLE") || b.isRejectedWith("in-sync replicas not enough"):
		b.reportCause(0, results.CauseSlaveDown, i18n.Sprintf("it has no slave in sync"),
			b.settings.citeKeys("brokerRole", "inSyncReplicas"),
			i18n.Sprintf("check its slaves with mqadmin haStatus"))
	case (slave && !disk) || b.failsWith("FLUSH_SLAVE_TIMEOUT"):
		b.reportCause(b.storeTime(), results.CauseReplication, i18n.Sprintf("replication to its slave is slow"),
			i18n.Sprintf("a stored message waits %s for the slave", delay).
				And(network).And(b.settings.citeKeys("brokerRole", "inSyncReplicas")),
			i18n.Sprintf("check the link between master and slave; a compare with brokerRole=ASYNC_MASTER would confirm it"))
		if len(b.slaves) == 1 {
			b.found[len(b.found)-1].Part = b.slaves[0].Name
		}
	case (disk && !slave) || b.failsWith("FLUSH_DISK_TIMEOUT"):
		b.reportCause(b.storeTime(), results.CauseDisk, i18n.Sprintf("its disk is slow"),
			i18n.Sprintf("flushing takes %s per send", delay).And(network).And(b.settings.citeKeys("flushDiskType")),
			i18n.Sprintf("check the disk with iostat -x; a compare with flushDiskType=ASYNC_FLUSH would confirm it"))
	case disk && slave && !b.phase.run.isProxied():
		b.reportCause(b.storeTime(), results.CauseUnexplained, i18n.Sprintf("its disk or its slave is slow"),
			i18n.Sprintf("a stored message waits %s for its acknowledgement", delay).And(network),
			i18n.Sprintf("check the disk with iostat -x, and the slave with mqadmin haStatus"))
	}
}

// checkBeforeStore needs the broker's own word, because sends may also have waited in a client or on a narrow link.
func (b *brokerReview) checkBeforeStore() {
	delay, notable := b.compareDelay((*sendPath).queueTime)
	stats := b.master.stats
	waitsForPageCache := millisecond*stats[results.StatPageCacheLock].value() >= b.queueTime()/2
	waitsForThread := millisecond*stats[results.StatSendQueueWait].value() >= b.queueTime()/5

	switch {
	case b.explained > 0 && !notable:
		// An earlier finding also accounts for the rejections.
	case b.isRejectedWith("[PC") || (notable && waitsForPageCache):
		b.reportCause(b.queueTime(), results.CauseDisk, i18n.Sprintf("appends to its page cache stall"),
			i18n.Sprintf("sends wait %s before they are stored", delay),
			i18n.Sprintf("check the disk with iostat -x, and the free memory; transientStorePoolEnable=true may help"))
	case notable && (waitsForThread || b.isRejectedWith("[TIMEOUT_CLEAN_QUEUE]", "[OVERLOAD]")):
		b.reportCause(b.queueTime(), results.CauseSendThreads, i18n.Sprintf("its send threads are all busy"),
			i18n.Sprintf("sends wait %s in its queue, while trivial requests take %s", delay,
				i18n.Micros(b.master.roundTrips.meanFrom(0).value())).
				And(b.settings.citeKeys("sendMessageThreadPoolNums", "asyncSendEnable")),
			i18n.Sprintf("compare with a higher sendMessageThreadPoolNums, or add brokers"))
	}
}

// checkRest reports a latency that no other rule explains.
func (b *brokerReview) checkRest() {
	delay, notable := b.compareDelay(func(s *sendPath) float64 { return s.inside })
	isInside := func(c candidate) bool { return c.Cause != results.CauseNetworkDelay }
	if b.inside < minCommonDelay || slices.ContainsFunc(b.found, isInside) {
		return
	}

	// The proxy is to blame only if the brokers are known to be fast.
	run := b.phase.run
	acksAtOnce := run.hasStats && !b.settings.mayFlushSynchronously() && !b.mayWaitForSlave()
	isOutsideBrokers := (notable && b.phase.areMastersPrompt()) || b.hasFixedDelay()

	switch {
	case run.isProxied() && acksAtOnce && isOutsideBrokers:
		b.addFinding(b.inside, proxyFinding(strings.Join(run.Profile.Endpoints, ", "),
			i18n.Sprintf("sends take %s, although the brokers respond at once and wait for neither disk nor slave", delay)))
	case notable:
		b.reportCause(b.inside, results.CauseUnexplained, i18n.Sprintf("sends are slow, and the evidence does not say why"),
			i18n.Sprintf("they take %s longer than the network's round trip", delay),
			i18n.Sprintf("run at half the rate to see whether it is saturated, and check its CPU, disk and network bandwidth"))
	}
}

// hasFixedDelay reports whether even the fastest send through a proxy took much longer than a round trip to the proxy and
// one to a master. Noise cannot do that.
func (s *sendPath) hasFixedDelay() bool {
	return !slices.ContainsFunc(s.phase.nodesWith(results.RoleMaster), func(n *nodeEvidence) bool {
		return float64(s.sends.Latency.Min) < s.network+n.baseRoundTrip()+minLatency
	})
}

func (p *phaseEvidence) areMastersPrompt() bool {
	return !slices.ContainsFunc(p.nodesWith(results.RoleMaster), func(n *nodeEvidence) bool {
		return n.roundTrips.meanFrom(0).value()+millisecond*n.stats[results.StatSendQueueWait].value() >= minDelay+p.measureNoise()
	})
}

func (s *sendPath) failsWith(outcome string) bool {
	return ratio(s.sends.Errors[outcome], s.sends.Planned) >= minFailureShare
}

// isRejectedWith reports whether the broker often responded with the code of a rejection whose remark has one of some
// texts. Only the codes are counted for each broker.
func (s *sendPath) isRejectedWith(texts ...string) bool {
	return slices.ContainsFunc(s.phase.run.Rejections, func(r results.Rejection) bool {
		isFrequent := s.failsWith(r.Name) && ratio(s.phase.rejections[r.Key()], s.sends.Planned) >= minFailureShare
		hasText := slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(r.Remark, text) })
		return isFrequent && hasText
	})
}

func (s *sendPath) describeFailures() i18n.Message {
	errors := s.sends.Errors
	share := ratio(s.sends.Failures(), s.sends.Planned)
	if share < minFailureShare {
		return i18n.None
	}

	kind := slices.MaxFunc(sortedKeys(errors), func(a, b string) int { return cmp.Compare(errors[a], errors[b]) })
	return i18n.Sprintf("%s of the sends failed, mostly with %s", i18n.Percent(share), i18n.Term(kind))
}
