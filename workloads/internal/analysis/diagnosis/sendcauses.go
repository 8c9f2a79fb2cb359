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
	// maxAckDelay is the longest time for which a kernel delays an acknowledgement, with a margin. Linux waits for 40 ms.
	maxAckDelay = 50 * millisecond
	// minDelay is the least that counts as a wait.
	minDelay = 4 * millisecond
	// quotaPeriod is the period of Linux's CPU quotas, with a margin. A throttled process seldom waits for longer.
	quotaPeriod = 120 * millisecond
	// minUnanswered probes make a node silent. Fewer may be those of a quick restart.
	minUnanswered = 3
	// fullDisk is the share of its disk from which a broker may reject sends; it does so at 90%, and checks every 10 s.
	fullDisk = 0.85
	// recordOverhead is roughly what the commit log stores for a message besides its body, in bytes.
	recordOverhead = 200
)

// sendReview looks for the causes of a trouble with sends.
type sendReview struct {
	*sendPath
	trouble *trouble
	history *brokerHistory
}

// inquire goes from what the broker says itself to the outside, and from there inwards. A lossy link or a stalled process also
// lengthens every stage behind it, so the later steps would only find its echo.
func (r *sendReview) inquire() *inquiry {
	steps := []func() *inquiry{
		r.checkRejections, r.checkPresence, r.checkBusyWithoutWait, r.checkNetwork, r.checkProxy, r.checkProcess, r.checkStore,
	}
	return r.firstInquiry(steps)
}

// inquireBehindNetwork is for the time that a slow network does not explain. It returns nil if that time is not notable.
func (r *sendReview) inquireBehindNetwork() *inquiry {
	// The jitter of a slow link looks like a wait in the broker.
	if r.inside < slowSend+noiseFactor*(r.phase.measureNoise()+r.master.meanStall()) {
		return nil
	}
	return r.firstInquiry([]func() *inquiry{r.checkStore})
}

// firstInquiry returns the result of the first step that has one. The last step always has.
func (r *sendReview) firstInquiry(steps []func() *inquiry) (q *inquiry) {
	for _, step := range steps {
		if q = step(); q != nil {
			break
		}
	}

	r.considerOtherTraffic(q)
	r.considerSettings(q)
	return q
}

// mainError returns the most frequent error of the sends, or "" if their failures are not the symptom.
func (r *sendReview) mainError() string {
	if !r.trouble.hasFailures() || len(r.sends.Errors) == 0 {
		return ""
	}

	rejected := map[string]int64{}
	for _, rejection := range r.phase.run.Rejections {
		rejected[rejection.Name] += r.samples.rejections[rejection.Key()]
	}

	notRejected := r.trouble.own.errors
	for name, count := range rejected { // of all brokers
		notRejected -= min(count, r.sends.Errors[name])
	}

	// A broker's errors are counted by name only for the whole phase, which may have had other troubles. The counts of the
	// trouble's own intervals therefore bound them.
	errors := map[string]int64{}
	for name, inPhase := range r.sends.Errors {
		inTrouble, isRejection := rejected[name]
		if !isRejection {
			inTrouble = max(0, notRejected)
		}
		errors[name] = min(inPhase, inTrouble)
	}
	return slices.MaxFunc(sortedKeys(errors), func(a, b string) int { return cmp.Compare(errors[a], errors[b]) })
}

// mainRejection returns the most frequent rejection with the code of mainError. Only the codes are counted for each broker.
func (r *sendReview) mainRejection() (main results.Rejection) {
	for _, rejection := range r.phase.run.Rejections {
		if rejection.Name == r.mainError() && r.samples.rejections[rejection.Key()] > r.samples.rejections[main.Key()] {
			main = rejection
		}
	}
	return main
}

// isRejectedWith reports whether the remark of a rejection in the trouble has one of some texts.
func (r *sendReview) isRejectedWith(texts ...string) bool {
	return slices.ContainsFunc(r.phase.run.Rejections, func(rejection results.Rejection) bool {
		hasOccurred := r.sends.Errors[rejection.Name] > 0 && r.samples.rejections[rejection.Key()] > 0
		return hasOccurred && slices.ContainsFunc(texts, func(text string) bool { return strings.Contains(rejection.Remark, text) })
	})
}

// checkRejections handles the errors that say where they come from. SYSTEM_BUSY and timeouts only say that something was slow.
func (r *sendReview) checkRejections() *inquiry {
	rejection := r.mainRejection()
	remark := rejection.Remark
	q := newInquiry(i18n.None, results.StageStore)

	governing := slices.DeleteFunc(slices.Clone(rejectionTunings), func(t tuning) bool {
		return !strings.Contains(rejection.Setting, t.key)
	})
	if harmful := r.settings.citeHarmful(governing); !harmful.IsZero() && !r.hasLongWaits() {
		return q.cite(harmful).blame(results.CauseSetting)
	}

	switch name := r.mainError(); {
	case name == "SLAVE_NOT_AVAILABLE", strings.Contains(remark, "in-sync replicas not enough"):
		return r.checkSlaves(i18n.None)
	case name == "FLUSH_SLAVE_TIMEOUT" && !r.master.isSilent():
		return r.checkSlaves(i18n.None)
	case name == "FLUSH_DISK_TIMEOUT" && !r.master.isSilent():
		return q.cite(r.settings.citeKeys("flushDiskType")).blame(results.CauseDisk)
	case strings.Contains(remark, "Too many open files"):
		return q.blame(results.CauseOpenFiles)
	case strings.Contains(remark, "No space left"):
		return q.blame(results.CauseDiskFull)
	case name == "SERVICE_NOT_AVAILABLE", strings.Contains(remark, "mapped file failed"):
		return r.checkDiskSpace()
	case name == "NO_PERMISSION":
		return newInquiry(r.settings.citeKeys("brokerPermission"), results.StageQueue).blame(results.CausePermission)
	case name == "TOPIC_NOT_EXIST", strings.Contains(remark, "request queueId["):
		return newInquiry(i18n.None, results.StageQueue).blame(results.CauseRouteChange)
	case name == "SYSTEM_BUSY", rejection.Name == "":
		return nil
	case rejection.Setting != "":
		return newInquiry(i18n.Sprintf("this rejection depends on %s", rejection.Setting))
	}
	return newInquiry(i18n.None)
}

// checkBusyWithoutWait ends the inquiry if the broker has called itself busy, although no send was held
// up and it names no queue or lock. Whatever is slow then does not explain the failures.
func (r *sendReview) checkBusyWithoutWait() *inquiry {
	wereHeldUp := r.trouble.isSteady() || r.trouble.stalls.length.weight > 0
	if r.mainError() != "SYSTEM_BUSY" || wereHeldUp || r.hasQueue() || r.hasStalledAppends() {
		return nil
	}
	return newInquiry(i18n.None)
}

// hasLongWaits reports whether sends waited so long that the default limits would have rejected them too.
func (r *sendReview) hasLongWaits() bool {
	const waitTimeInSendQueue = 200 * millisecond
	return r.mainError() == "SYSTEM_BUSY" && r.trouble.own.longest >= waitTimeInSendQueue
}

// checkDiskSpace is for the rejections that a full disk causes, among other things.
func (r *sendReview) checkDiskSpace() *inquiry {
	used := r.history.fullestDisk
	if used == 0 {
		return newInquiry(i18n.None)
	}

	evidence := i18n.Sprintf("%s of its disk was in use", i18n.Percent(used))
	if used < fullDisk {
		return newInquiry(evidence)
	}
	return newInquiry(evidence, results.StageStore).blame(results.CauseDiskFull)
}

// checkSlaves decides why a master waits for its slaves.
func (r *sendReview) checkSlaves(wait i18n.Message) *inquiry {
	q := newInquiry(wait.And(r.settings.citeKeys("brokerRole", "inSyncReplicas")), results.StageReplication)
	if !r.phase.run.reachesBrokers {
		return q
	}
	if len(r.slaves) == 0 {
		return q.cite(i18n.Sprintf("the name server lists no slave of it")).blame(results.CauseSlaveDown)
	}

	if i := slices.IndexFunc(r.slaves, (*nodeEvidence).isSilent); i >= 0 {
		q.part = r.slaves[i].Name
		return q.cite(r.slaves[i].describeSilence()).blame(results.CauseSlaveDown)
	}

	if len(r.slaves) == 1 {
		q.part = r.slaves[0].Name
	}
	if lag := r.samples.replicationLag[r.name]; lag.value() > 0 {
		q.cite(i18n.Sprintf("its slowest slave was %s {byte|bytes} behind on average", i18n.Count(int64(lag.value()))))
	}
	return q.cite(i18n.Sprintf("its slaves respond to trivial requests")).blame(results.CauseReplication)
}

func (n *nodeEvidence) isSilent() bool { return n.unanswered >= minUnanswered }

func (n *nodeEvidence) describeSilence() i18n.Message {
	address := cmp.Or(n.silentAddress, n.Address)
	if n.refused > 0 {
		return i18n.Sprintf("%s refused the connection for %d of %d trivial requests", address, n.refused, n.countProbes())
	}
	return i18n.Sprintf("%d of %d trivial requests to %s had no response", n.unanswered, n.countProbes(), address)
}

// checkPresence looks whether the broker was there for its clients at all.
func (r *sendReview) checkPresence() *inquiry {
	master := r.master
	isOutOfReach := !r.phase.run.reachesBrokers
	name := r.mainError()
	failover := r.history.failoverDuring(r.trouble)

	switch {
	case master.refused > 0 && !isOutOfReach:
		return newInquiry(master.describeSilence(), results.StageQueue).blame(results.CauseNoResponse)
	case master.isSilent() && !isOutOfReach && !r.isLossy() && len(master.RoundTrips) == 0:
		// It was still silent when the trouble ended. Its kernel has acknowledged the requests, or the link would be lossy.
		return newInquiry(master.describeSilence())
	case failover != nil && name != "":
		// After a quick failover, no probe has met the former master.
		q := newInquiry(i18n.Sprintf("%s replaced %s as the master", failover.to, failover.from), results.StageQueue)
		return q.blame(results.CauseFailover)
	case (name == "connection lost" || name == "not sent") && !r.isLossy():
		return newInquiry(i18n.None)
	}
	return nil
}

// isLossy reports whether the link loses segments. Retransmissions show losses on the way to the broker, and segments that
// arrive out of order show those on the way back.
func (s *sendPath) isLossy() bool {
	link := s.link
	losesOutgoing := link.Retransmitted >= minLost && ratio(link.Retransmitted, link.Sent) >= minLossShare
	losesIncoming := link.OutOfOrder >= minLost && ratio(link.OutOfOrder, link.Received) >= minLossShare
	return losesOutgoing || (losesIncoming && s.inside >= minDelay)
}

// checkNetwork rests on the kernel's view, because the peer's kernel acknowledges segments whether or not the broker runs.
func (s *sendPath) checkNetwork() *inquiry {
	if s.phase.target().isPrivate {
		return nil
	}

	link := s.link
	base := s.baseRoundTrip()
	fastest := float64(link.MinRoundTrip)
	queued := link.roundTrip.value() - fastest

	// A starved process delays even the fastest probes, but the others much more.
	jitter := s.jitter()
	isSteady := jitter < base/3 || (fastest >= base/2 && jitter < base)

	q := newInquiry(i18n.None, results.StageNetwork)
	if s.isLossy() {
		q.cite(i18n.Sprintf("TCP retransmitted %s of the segments, and %s arrived out of order",
			i18n.Percent(ratio(link.Retransmitted, link.Sent)), i18n.Percent(ratio(link.OutOfOrder, link.Received))))
	}
	queueing := i18n.Sprintf("TCP measured a round trip of %s, and %s at best",
		i18n.Micros(link.roundTrip.value()), i18n.Micros(fastest))

	switch {
	case s.isLossy() && queued >= maxAckDelay && base >= fastest+minDelay:
		// A full link drops packets only after its queue has filled.
		return q.cite(queueing).blame(results.CauseBandwidth)
	case s.isLossy() && queued >= maxAckDelay/2:
		return q.cite(queueing)
	case s.isLossy():
		return q.blame(results.CausePacketLoss)
	case link.backedUp.value() >= 0.5:
		q.cite(i18n.Sprintf("sends waited for the link in this machine's kernel"))
		return q.cite(queueing).blame(results.CauseBandwidth)
	case base >= minDelay+s.phase.measureNoise() && base >= (s.network+s.inside)/4 && isSteady:
		q.cite(i18n.Sprintf("even the fastest round trips take %s", i18n.Micros(base)))
		return q.blame(results.CauseNetworkDelay)
	case queued >= maxAckDelay && queued >= jitter/2:
		return q.cite(queueing).blame(results.CauseBandwidth)
	}
	return nil
}

// jitter returns by how much the mean probe of the ends took longer than the fastest ones.
func (s *sendPath) jitter() (longest float64) {
	for _, n := range s.ends {
		longest = max(longest, n.meanStall())
	}
	return longest
}

// checkProxy blames a proxy if it responds slowly itself, or if the brokers are known to be fast.
func (r *sendReview) checkProxy() *inquiry {
	run := r.phase.run
	if !run.isProxied() {
		return nil
	}

	var ofMasters float64
	for _, n := range r.samples.nodesWith(results.RoleMaster) {
		ofMasters = max(ofMasters, n.roundTrips.meanFrom(0).value()+millisecond*n.stats[results.StatSendQueueWait].value())
	}

	for _, proxy := range r.ends {
		trip := proxy.roundTrips.meanFrom(0).value()
		if proxy.isSilent() || trip >= max(2*minDelay, worseFactor*ofMasters, r.inside/10)+noiseFactor*r.phase.measureNoise() {
			q := newInquiry(proxy.describeProbes(), results.StageProxy)
			q.where = proxy.Name
			return q.blame(results.CauseProxy)
		}
	}

	acksAtOnce := run.hasStats && !r.settings.mayFlushSynchronously() && !r.mayWaitForSlave()
	if acksAtOnce && r.trouble.isSteady() && ofMasters < r.inside/5 {
		q := newInquiry(i18n.Sprintf("the brokers respond at once, and wait for neither disk nor slave"), results.StageProxy)
		q.where = strings.Join(run.Profile.Endpoints, ", ")
		return q.blame(results.CauseProxy)
	}
	return nil
}

func (n *nodeEvidence) describeProbes() i18n.Message {
	if n.isSilent() || len(n.roundTrips) == 0 {
		return n.describeSilence()
	}
	return i18n.Sprintf("trivial requests took %s on average and up to %s", i18n.Micros(n.roundTrips.meanFrom(0).value()),
		i18n.Micros(n.roundTrips.quantile(1)))
}

// checkProcess looks for times in which the broker's process did not run. Probes need neither its store nor its send threads.
func (r *sendReview) checkProcess() *inquiry {
	stalls := r.trouble.stalls
	trips := r.master.roundTrips
	noise := r.measureControl()

	// Stalls that most probes have escaped are not those of the process, whatever else has delayed the probes.
	hasOwnStalls := stalls.ofProbes.weight > 0 && stalls.ofProbes.value() <= 1./3 && !r.trouble.isSteady()

	// Under overload, sends wait in a queue for much longer than the process keeps each request waiting.
	notableWait := min(max(r.inside/4, minDelay/2), slowSend)
	waitsLikeSends := r.probeWait()-2*noise >= notableWait && !hasOwnStalls
	stallsLikeSends := stalls.ofProbes.value() >= 2./3
	if !waitsLikeSends && !stallsLikeSends && !r.master.isSilent() {
		return nil
	}

	if q := r.checkHiddenLink(); q != nil {
		return q
	}

	q := newInquiry(r.master.describeProbes(), results.StageQueue)
	minWait := float64(r.link.MinRoundTrip) + 2*minDelay + 2*noise
	waiting := ratio(trips.meanFrom(minWait).weight, trips.meanFrom(0).weight)

	// Pauses are single long waits. A lack of CPU time makes many short ones.
	areManyWaits := waiting >= 0.15 && waiting*r.samples.length >= 2*stalls.length.sum
	areShort := trips.quantile(0.9) < 2*quotaPeriod && !r.master.isSilent()

	switch {
	case areManyWaits && areShort && r.mayBeQueuedOnLink():
		q.stages = []results.Stage{results.StageNetwork, results.StageQueue}
		return q
	case areManyWaits && areShort:
		return q.blame(results.CauseBrokerCPU)
	case waiting >= 2./3 && r.mayBeQueuedOnLink():
		q.stages = []results.Stage{results.StageNetwork, results.StageQueue}
		return q
	case waiting >= 2./3, areManyWaits:
		return q
	case r.hasStalledAppends():
		// A Java thread that waits for a page cannot reach a safepoint, so that the next one stops all other threads too.
		q.stages = []results.Stage{results.StageQueue, results.StageStore}
		return q.cite(r.describeAppends())
	case r.phase.sharesMachine() && r.phase.isMachineBusy() && !r.master.isSilent():
		// A process that waits for one of this machine's CPUs would look the same.
		return q
	case stalls.length.value() < quotaPeriod, stalls.inAppend.weight == 0:
		// A CPU quota, or an append that nobody saw, would look the same.
		return q
	}
	return q.cite(i18n.Sprintf("the stalls did not begin in an append")).blame(results.CausePauses)
}

// measureControl returns the mean wait of the name server's probes during the trouble, which is this machine's doing.
func (s *sendPath) measureControl() (noise float64) {
	for _, n := range s.samples.nodesWith(results.RoleNameServer) {
		noise = max(noise, n.meanStall())
	}
	return noise
}

// checkHiddenLink explains slow probes by a full link that the kernel cannot see, because a load balancer or another relay ends
// the connections before it. A slow process delays messages of all sizes, and on both sides of their store timestamps.
func (r *sendReview) checkHiddenLink() *inquiry {
	if r.waitsBeforeBroker() {
		return r.blameLinkToBroker()
	}
	if r.settings.mayFlushSynchronously() || r.mayWaitForSlave() || !r.trouble.isSteady() {
		return nil
	}
	q := newInquiry(r.master.describeProbes(), results.StageNetwork)

	// The time for which a send occupies the link passes for a part of the store, so that test comes first.
	// On a link that is nearly full, it is most of the time between two sends.
	onLink := float64(r.sends.Latency.Min) - r.master.roundTrips.quantile(0)
	between := ratio(r.samples.length, float64(r.sends.Completed))
	if r.mayFillLink() && onLink >= max(minDelay, between/4) && onLink <= 2*between {
		q.cite(i18n.Sprintf("no send took less than %s", i18n.Micros(r.sends.Latency.Min)))
		return q.blame(results.CauseBandwidth)
	}

	untilStored := ratio(r.received.UntilStored, r.received.Stored) - r.generator
	if r.isDivided && r.mayFillLink() && untilStored <= (r.network+r.inside)/4 {
		q.cite(i18n.Sprintf("it stores messages at once, and its responses are late"))
		return q.blame(results.CauseBandwidth)
	}
	return nil
}

// hasQueue reports whether the broker says that sends wait for its threads.
func (r *sendReview) hasQueue() bool {
	wait := r.master.stats[results.StatSendQueueWait].value() * millisecond
	return wait >= max(minDelay, r.queueTime()/5) || r.isRejectedWith("[TIMEOUT_CLEAN_QUEUE]", "[OVERLOAD]")
}

// waitsBeforeBroker reports whether sends keep waiting long for their store, although the broker's own queue is short.
func (r *sendReview) waitsBeforeBroker() bool {
	isQueueKnown := r.master.stats[results.StatSendQueueWait].weight > 0
	waitsLong := r.trouble.isSteady() && r.isDivided && r.beforeStore >= longStall

	// A process that is short of CPU time may not even read its requests. Its probes then wait for very different times.
	isResponsive := !r.master.isSilent() && r.jitter() <= max(r.baseRoundTrip(), minDelay)
	return waitsLong && isQueueKnown && !r.hasQueue() && isResponsive && r.mayFillLink()
}

func (r *sendReview) blameLinkToBroker() *inquiry {
	q := newInquiry(r.master.describeProbes(), results.StageNetwork)
	return q.cite(i18n.Sprintf("the sends did not wait in its own queue")).blame(results.CauseBandwidth)
}

// mayBeQueuedOnLink reports whether a full link may have delayed the probes.
func (s *sendPath) mayBeQueuedOnLink() bool {
	// Below maxAckDelay, a process that responds late also lengthens the kernel's round trips.
	isSeenByKernel := s.link.roundTrip.value() >= s.master.roundTrips.meanFrom(0).value()*3/4
	return (isSeenByKernel && !s.phase.target().isPrivate) || s.mayFillLink()
}

// mayFillLink reports whether a broker has enough traffic for a link to be its limit.
func (s *sendPath) mayFillLink() bool {
	if s.phase.target().isPrivate {
		return false
	}

	const minBytesPerSecond = 500_000
	traffic := s.phase.run.historyOf(s.name).traffic()
	bytesPerSecond := ratio(float64(s.sends.CompletedBytes), s.samples.length/(1000*millisecond))
	return max(bytesPerSecond, traffic.ownBytes/2) >= minBytesPerSecond || traffic.othersLoad() > 0
}

// probeWait is the mean time for which the broker's process kept a probe waiting. A process that always waits for a CPU delays
// even the fastest probes, so the wait counts from the kernel's round trip if that is known.
func (s *sendPath) probeWait() float64 {
	if kernel := float64(s.link.MinRoundTrip); kernel > 0 && !s.phase.run.isProxied() {
		return max(0, s.master.roundTrips.meanFrom(0).value()-kernel)
	}
	return s.master.meanStall()
}

// hasStalledAppends reports whether the stalls began while the broker wrote to the page cache.
func (r *sendReview) hasStalledAppends() bool {
	stalls := r.trouble.stalls
	hasLongPut := r.history.longestPut() >= max(minSendStall, stalls.length.value()/2)
	holdsLock := r.master.stats[results.StatPageCacheLock].value()*millisecond >= max(minDelay, r.queueTime()/2)

	// A single long put may have met a pause, so it counts only if the store timestamps say nothing.
	if stalls.inAppend.weight > 0 {
		hasLongPut = stalls.inAppend.value() > 0.5
	}
	return hasLongPut || holdsLock || r.isRejectedWith("[PC")
}

func (r *sendReview) describeAppends() (evidence i18n.Message) {
	if in := r.trouble.stalls.inAppend; in.sum > 0 {
		evidence = i18n.Sprintf("%.0f of %.0f {stall|stalls} held up a message that was being stored", in.sum, in.weight)
	}
	if longest := r.history.longestPut(); longest > 0 {
		evidence = evidence.And(i18n.Sprintf("its longest put took %s", i18n.Micros(longest)))
	}
	if r.history.slowPuts > 0 {
		evidence = evidence.And(i18n.Sprintf("it counted %s {put|puts} of 200 ms or more", i18n.Count(r.history.slowPuts)))
	}
	return evidence
}

// checkStore looks inside a broker whose process responds.
func (r *sendReview) checkStore() *inquiry {
	var prompt i18n.Message
	if len(r.master.roundTrips) > 0 {
		prompt = r.master.describeProbes()
	}

	mayWaitAfterStore := r.settings.mayFlushSynchronously() || r.mayWaitForSlave()
	isAfterStore := (r.storeTime() >= r.inside/2 && r.inside >= minDelay) || r.timesOutAfterStore()
	isSteady := r.trouble.isSteady()

	// A jump of the clock makes the queued sends look too old, and the broker rejects them.
	const slackMillis = 2000
	jump := r.history.clockJump
	hasJumped := jump.by > 0 && jump.atMillis >= r.trouble.fromMillis && jump.atMillis <= r.trouble.toMillis+slackMillis

	switch {
	case hasJumped && r.trouble.stalls.length.weight == 0 && !isSteady:
		evidence := i18n.Sprintf("its store timestamps jumped by %s", i18n.Micros(jump.by))
		return newInquiry(evidence, results.StageQueue).blame(results.CauseClock)
	case r.timesOutAfterStore() && r.settings != nil && r.settings.mayReplicateSynchronously() && len(r.slaves) == 0:
		return r.checkSlaves(i18n.None)
	case mayWaitAfterStore && isAfterStore && (r.isDivided || r.settings != nil):
		return r.checkDiskOrSlave().cite(prompt)
	case r.hasStalledAppends():
		return newInquiry(r.describeAppends().And(prompt), results.StageStore)
	case r.waitsBeforeBroker():
		return r.blameLinkToBroker()
	case r.hasQueue() && isSteady:
		q := newInquiry(prompt.And(r.settings.citeKeys("sendMessageThreadPoolNums", "asyncSendEnable")), results.StageQueue)
		storesAtOnce := r.isDivided && r.afterStore < minDivisible
		if storesAtOnce || r.settings["asyncSendEnable"] == "false" {
			return q.blame(results.CauseSendThreads)
		}
		return q
	}
	return newInquiry(prompt, r.listOpenStages()...)
}

// timesOutAfterStore reports whether the sends that timed out had been stored at once. Consumers may receive them nevertheless.
func (r *sendReview) timesOutAfterStore() bool {
	if r.mainError() != "timeout" {
		return false
	}

	// A broker that gives up waiting at about the same time as its clients gets to say so only now and then.
	if r.sends.Errors["FLUSH_SLAVE_TIMEOUT"]+r.sends.Errors["FLUSH_DISK_TIMEOUT"] > 0 {
		return true
	}

	wereStored := r.received.Stored >= r.sends.Count+r.trouble.own.errors/2
	return wereStored && ratio(r.received.UntilStored, r.received.Stored) < longStall
}

// listOpenStages returns the stages of sends that were delayed without a trace in the samples. It
// returns none for sends that have only failed.
func (r *sendReview) listOpenStages() (stages []results.Stage) {
	isSteady := r.trouble.isSteady()
	if r.mainError() != "" && !isSteady && r.trouble.stalls.length.weight == 0 {
		return nil
	}

	// A wait for the link cannot be told from one in the broker's queue.
	if !r.phase.target().isPrivate {
		stages = append(stages, results.StageNetwork)
	}
	if r.phase.run.isProxied() {
		stages = append(stages, results.StageProxy)
	}

	stages = append(stages, results.StageQueue)
	if !isSteady || !r.isDivided || r.afterStore > r.beforeStore {
		stages = append(stages, results.StageStore)
	}
	return stages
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

// checkDiskOrSlave explains a long time after the store timestamp. A stored message waits for the flush and for the slave at the
// same time, so neither is named unless the bytes that wait for each of them decide.
func (r *sendReview) checkDiskOrSlave() *inquiry {
	var wait i18n.Message
	if r.isDivided {
		wait = i18n.Sprintf("a stored message waits %s for its acknowledgement", i18n.Micros(r.afterStore))
	}

	disk := r.settings.mayFlushSynchronously()
	slave := r.mayWaitForSlave()
	if disk && slave {
		disk, slave = r.weighUnconfirmedBytes()
	}

	switch {
	case slave && (!disk || slices.ContainsFunc(r.slaves, (*nodeEvidence).isSilent)):
		return r.checkSlaves(wait)
	case disk && !slave:
		return newInquiry(wait.And(r.settings.citeKeys("flushDiskType")), results.StageStore).blame(results.CauseDisk)
	}

	q := newInquiry(wait, results.StageStore, results.StageReplication)
	if r.phase.run.isProxied() {
		q.stages = slices.Insert(q.stages, 0, results.StageProxy)
	}
	return q
}

// weighUnconfirmedBytes says whether the disk, and whether a slave, lags by enough to explain the wait of stored messages.
func (r *sendReview) weighUnconfirmedBytes() (disk, slave bool) {
	lag := r.samples.replicationLag[r.name]
	unflushed := r.master.stats[results.StatUnflushed]

	// By Little's law, the waiting bytes are the rate of bytes times the time for which each waits.
	stored := r.sends.CompletedBytes + recordOverhead*r.sends.Completed
	explainsWait := func(bytes mean) bool {
		return bytes.value() >= ratio(float64(stored), r.samples.length)*r.storeTime()/3
	}

	switch {
	case lag.weight > 0 && unflushed.weight > 0 && explainsWait(lag):
		// Replication may follow the flush, and then lags because of the disk.
		disk = unflushed.value() >= lag.value()/2
		return disk, !disk
	case lag.weight > 0:
		return !explainsWait(lag), explainsWait(lag)
	case unflushed.weight > 0:
		return explainsWait(unflushed), !explainsWait(unflushed)
	}
	return true, true
}
