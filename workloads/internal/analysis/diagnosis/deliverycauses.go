package diagnosis

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/results"
)

// minClockOffset is the difference between two clocks from which it is no error of the measurement.
const minClockOffset = 500_000

// deliveryReview looks for the causes of messages that were stored, but came to the consumers late or early.
type deliveryReview struct {
	*sendPath
	trouble *trouble
	history *brokerHistory
}

func (r *deliveryReview) inquire() *inquiry {
	q := r.checkAccess()
	switch {
	case q != nil:
	case r.trouble.operation == results.OpDelivery:
		q = r.checkTimers(cmp.Or(r.trouble.own.latency.value(), r.trouble.outage, slowTimer))
	default:
		q = r.checkPrompt()
	}

	r.considerOtherTraffic(q)
	r.considerSettings(q)
	return q
}

// checkAccess looks whether the consumers could reach the broker.
func (r *deliveryReview) checkAccess() *inquiry {
	if r.master.wasUnlisted && !r.master.isSilent() {
		q := newInquiry(i18n.Sprintf("it responds to trivial requests, but has left the route"), results.StageDelivery)
		return q.blame(results.CauseUnregistered)
	}

	const readable = 4 // the bit of brokerPermission
	if permission := r.settings["brokerPermission"]; len(permission) == 1 && (permission[0]-'0')&readable == 0 {
		return newInquiry(r.settings.citeKeys("brokerPermission"), results.StageDelivery).blame(results.CausePermission)
	}

	// A steady delay would have shown in the sends.
	if q := r.checkNetwork(); q != nil && q.cause != results.CauseNetworkDelay {
		return q
	}
	return nil
}

// checkPrompt explains the wait of messages without a delay. They first wait for the dispatch, and then for a pull.
func (r *deliveryReview) checkPrompt() *inquiry {
	q := newInquiry(i18n.None, results.StageDelivery)
	evidence, isLate := r.measureDispatch()
	q.cite(evidence)

	ofDispatch := r.settings.citeHarmful(dispatchTunings)
	ofPulls := r.settings.citeHarmful(pullTunings)
	pullWait := r.master.stats[results.StatPullQueueWait].value() * millisecond

	// The transient store pool commits every 200 ms.
	const commitInterval = 200 * millisecond
	isWithinCommit := r.trouble.own.typical.value() <= 1.5*commitInterval

	// Without long polling, a pull that finds nothing sleeps for shortPollingTimeMills.
	const shortPollingTime = 1000 * millisecond
	isWithinPoll := r.trouble.isSteady() && r.trouble.own.typical.value() <= shortPollingTime

	switch {
	case r.settings["longPollingEnable"] == "false" && isWithinPoll:
		return newInquiry(ofPulls, results.StageDelivery).blame(results.CauseSetting)
	case isLate && !ofDispatch.IsZero() && isWithinCommit:
		return q.cite(ofDispatch).blame(results.CauseSetting)
	case isLate && !ofDispatch.IsZero():
		return q.cite(ofDispatch)
	case isLate:
		return q.blame(results.CauseDispatch)
	case pullWait >= max(minDelay, r.trouble.own.typical.value()/5):
		q.cite(i18n.Sprintf("pulls waited %s in its queue", i18n.Micros(pullWait)))
		return q.cite(r.settings.citeKeys("pullMessageThreadPoolNums")).blame(results.CausePullThreads)
	}
	return q.cite(ofPulls).cite(ofDispatch)
}

// measureDispatch says whether the messages reached the consume queues late enough to explain their wait.
func (r *deliveryReview) measureDispatch() (evidence i18n.Message, isLate bool) {
	wait := max(r.trouble.own.typical.value(), clearlySlowerWait)
	undispatched := r.master.stats[results.StatUndispatched]
	bytesPerMicrosecond := ratio(float64(r.sends.CompletedBytes+recordOverhead*r.sends.Completed), r.samples.length)
	hasBacklog := undispatched.value() > 0 && undispatched.value() >= bytesPerMicrosecond*wait/2
	if hasBacklog {
		evidence = i18n.Sprintf("it had not dispatched %s {byte|bytes} on average", i18n.Count(int64(undispatched.value())))
	}

	// Even a prompt dispatch leaves the newest message as old as the time between two sends.
	ages := r.master.newestAges
	gap := ratio(r.samples.length, float64(r.sends.Completed))
	if len(ages) == 0 || !r.phase.run.hasOneTopic() || gap == 0 || gap > wait/4 {
		return evidence, hasBacklog
	}

	ahead := r.clockAhead()
	mean := ages.meanFrom(math.Inf(-1)).value() + ahead
	oldest := ages.quantile(1) + ahead
	evidence = evidence.And(i18n.Sprintf("its newest readable message was up to %s old", i18n.Micros(max(0, oldest))))
	return evidence, hasBacklog || mean >= 2*gap+wait/3 || oldest >= 4*gap+max(r.trouble.own.tail/2, wait)
}

// hasOneTopic reports whether all messages go to the topic whose newest message is sampled. With several, that one may be idle.
func (r *runEvidence) hasOneTopic() bool {
	if r.topology == nil || len(r.topology.Topics) != 1 {
		return false
	}

	isOfOtherTopic := func(g results.GroupTopology) bool { return g.Topic != r.topology.Topics[0].Name }
	return !slices.ContainsFunc(r.topology.Groups, isOfOtherTopic)
}

// clockAhead returns by how much the broker's clock is ahead of the generator's, as far as the evidence shows it.
func (r *deliveryReview) clockAhead() float64 {
	if fastest, ok := r.phase.run.fastestStore[r.name]; ok {
		return float64(fastest)
	}
	return 0
}

// checkTimers explains delayed messages that came late by some time. It is negative for messages that came early.
func (r *deliveryReview) checkTimers(lateness float64) *inquiry {
	q := newInquiry(i18n.None, results.StageDelivery)

	// A delayed message is stored again when it is due, so that its age is at least the time by which the clock is behind.
	offsets := r.history.storeOffsets
	ahead := max(offsets.high, -r.history.newestAges.low)
	behind := -offsets.low
	if r.phase.run.hasOneTopic() {
		behind = max(behind, r.history.newestAges.low)
	}
	isClockKnown := offsets.isKnown || r.history.newestAges.isKnown

	timersBehind := r.master.stats[results.StatTimersBehind].value() * 1000 * millisecond
	harmful := r.settings.citeHarmful(timerTunings)

	switch {
	case lateness < 0 && ahead >= minClockOffset:
		q.cite(i18n.Sprintf("its clock was at least %s ahead of this machine's", i18n.Micros(ahead)))
		return q.blame(results.CauseClock)
	case lateness > 0 && behind >= max(minClockOffset, lateness/2):
		q.cite(i18n.Sprintf("its clock was about %s behind this machine's", i18n.Micros(behind)))
		return q.blame(results.CauseClock)
	case lateness > 0 && timersBehind >= max(slowTimer, lateness/2):
		q.cite(i18n.Sprintf("it reported its timers %s behind", i18n.Micros(timersBehind)))
		return q.blame(results.CauseTimers)
	case !harmful.IsZero() && isClockKnown && lateness < 0:
		return q.cite(harmful).blame(results.CauseSetting)
	}
	return q.cite(harmful)
}
