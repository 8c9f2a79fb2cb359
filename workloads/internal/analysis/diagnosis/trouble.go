package diagnosis

import (
	"cmp"
	"math"
	"slices"

	"rmqbench/results"
)

// An interval is slow from the first limit on. It is so from the second limit on if it is worseFactor times as slow as the other
// brokers, or as the broker's calm periods. All limits rise with the noise of the machine.
const (
	slowSend          = 15 * millisecond // of the median
	clearlySlowerSend = 8 * millisecond
	// slowWait is a mean, from the acknowledgement to the handler. It is clearly below the 500 ms of short polling.
	slowWait           = 400 * millisecond
	clearlySlowerWait  = 40 * millisecond
	slowTimer          = 2000 * millisecond // of the median; timers have a precision of 1 s
	clearlySlowerTimer = 1200 * millisecond

	worseFactor = 3
	noiseFactor = 3

	// An interval has a stall if its slowest messages took this long, and worseFactor times as long as is usual.
	minSendStall     = 70 * millisecond
	minDeliveryStall = 200 * millisecond
)

// What makes a trouble a finding.
const (
	minSlowIntervals = 3 // in a row
	minFailures      = 3
	// minFailureShare is the share of failed sends from which they are the symptom, even if the others were slow.
	minFailureShare = 0.005
	// A single stall must be long. Shorter ones must recur, and take enough of the phase to show in its 99th percentile.
	longStall     = 500 * millisecond
	minStalls     = 2
	minStallShare = 0.015
)

// troubleKey identifies a series within a phase. Its operation is results.OpSend, OpReceive or OpDelivery.
type troubleKey struct{ broker, operation string }

// trouble is one episode in which an operation was clearly worse on a broker than it should be. It has
// the evidence of the bad intervals.
type trouble struct {
	*series
	samples
	fromMillis, toMillis int64
	event                *knownEvent // during which it began, or nil

	own    tally // of the operation
	others tally // of the other brokers, in the same intervals
	// peer is the median other broker, and paired is own in the intervals that have such a broker.
	peer, paired tally
	sends        tally
	delivered    results.DeliveryTimes // as fromFastestStore gives them

	slowRun, longestSlowRun int // intervals in a row
	outage                  float64
	stalls                  stalls
	missing                 int64 // messages that were never delivered
}

// tally sums up an operation over some intervals.
type tally struct {
	latency       mean
	longest       float64
	errors, bytes int64

	typical mean
	tail    float64
}

func (t *tally) add(o observation) {
	t.latency = t.latency.plus(o.mean, float64(o.count))
	t.longest = max(t.longest, o.longest)
	t.typical = t.typical.plus(max(0, o.typical), float64(o.count))
	t.tail = max(t.tail, o.tail)
	t.errors += o.errors
	t.bytes += o.bytes
}

// observation is an operation of a broker in one interval.
type observation struct {
	count, errors, bytes int64
	mean, longest        float64
	// typical and tail are without what the generator or the handlers have added. For results.OpReceive, they are estimates of
	// the time from the acknowledgement to the fastest group.
	typical, tail float64
}

// measureHiccup returns the longest time for which this machine may have delayed a request in an interval. The name server has
// no load, so its probes are a control.
func measureHiccup(point *results.Point) float64 {
	hiccup := point.LateMicros
	for _, node := range point.Samples.Nodes {
		if node.Role == results.RoleNameServer && len(node.RoundTrips) > 0 {
			hiccup = max(hiccup, slices.Max(node.RoundTrips)-slices.Min(node.RoundTrips))
		}
	}
	return float64(hiccup)
}

// measureNoise returns the mean delay that this machine adds to any request.
func (p *phaseEvidence) measureNoise() float64 {
	noise := p.pacerLateness()
	for _, n := range p.nodesWith(results.RoleNameServer) {
		noise = max(noise, n.meanStall())
	}
	return noise
}

// netMedian returns the median of the sends to a broker in an interval, counted from their calls.
func netMedian(point *results.Point, broker string) float64 {
	return max(0, float64(point.Brokers[broker][results.OpSend].P50-point.Samples.Lateness[broker]))
}

func observeOperation(o results.OpPoint) observation {
	return observation{
		count:   o.Count,
		errors:  o.Errors,
		bytes:   o.Bytes,
		mean:    float64(o.Mean),
		longest: float64(o.Max),
		typical: float64(o.P50),
		tail:    float64(cmp.Or(o.P99, o.Max)),
	}
}

func observeSends(point *results.Point, broker string) observation {
	o := observeOperation(point.Brokers[broker][results.OpSend])
	o.typical = netMedian(point, broker)

	// The first message of a batch waits for up to twice as long as the mean.
	o.tail -= float64(max(point.LateMicros, 2*point.Samples.Lateness[broker]))
	return o
}

// promptDeliveries returns the deliveries from a broker in an interval, for each group that should take them at once.
func (r *runEvidence) promptDeliveries(point *results.Point, broker string) map[string]results.DeliveryTimes {
	byGroup := map[string]results.DeliveryTimes{}
	for _, sample := range point.Samples.ByBroker {
		if covers(broker, sample.Broker) && r.isPrompt(sample.Group, point.EndMillis) {
			addTimes(byGroup, sample.Group, r.fromFastestStore(sample.Broker, sample.DeliveryTimes))
		}
	}
	return byGroup
}

// observeDeliveries returns the deliveries from a broker in an interval. Their wait is that of the fastest group, because a slow
// broker delays all groups. The result is empty if no group shows the wait.
func (r *runEvidence) observeDeliveries(point *results.Point, broker string) (fastest observation) {
	receives := point.Brokers[broker][results.OpReceive]
	sends, isAttributed := point.Brokers[broker][results.OpSend]
	if !isAttributed {
		sends = point.Ops[results.OpSend]
	}

	byGroup := r.promptDeliveries(point, broker)
	for _, group := range sortedKeys(byGroup) {
		times := byGroup[group]
		wait := ratio(times.Latency, times.Count) - float64(sends.Mean)
		var longest float64

		// The store timestamps separate the delivery from a slow send whose acknowledgement fell into another interval. A
		// transactional message has none, and rightly waits for its commit.
		if r.hasStoreTimestamps() && times.Stored < times.Count {
			continue
		} else if r.hasStoreTimestamps() {
			wait = min(wait, ratio(times.Latency-times.UntilStored, times.Count))
			longest = float64(min(receives.Max-sends.Max, times.MaxAfterStored))
		}

		// Long polling lets a single message wait now and then, when it is stored just as a pull is suspended.
		if isSingle := wait*float64(times.Count) < 2*longest; isSingle {
			longest = 0
		}

		// Now and then a message waits for many others in the same handler, however few threads are busy on average.
		const maxCollisions = 10
		inConsumer := ratio(times.Waiting, times.Fetched) + ratio(times.Processing, times.Count)

		own := observeOperation(receives)
		own.typical = max(0, wait-2*inConsumer)
		own.tail = max(0, longest-maxCollisions*inConsumer)
		if fastest.count == 0 || own.typical < fastest.typical {
			fastest = own
		}
	}

	return fastest
}

// hasStoreTimestamps is false for other systems, which give messages the producer's time.
func (r *runEvidence) hasStoreTimestamps() bool { return r.Profile.System == "" }

// findTroubles is the second pass over the timeline.
func (r *runEvidence) findTroubles(rec *results.Record) {
	for _, phase := range r.phases {
		phase.noise = phase.measureNoise()
		phase.usualHiccup = phase.hiccups.quantile(0.75)
	}

	var phase *phaseEvidence
	previous := new(results.Point)

	_ = rec.EachPoint(func(point results.Point) error { // The callback never fails.
		// What ends in a phase without sends, such as the drain, was sent in the phase before it.
		phase = cmp.Or(r.findPhase(point.Phase), phase)
		if phase != nil {
			phase.reviewInterval(&point, previous)
		}

		previous = &point
		return nil
	})

	for _, phase := range r.phases {
		for _, s := range phase.series {
			s.endEpisode()
		}
	}
}

// interval is a point of the timeline with what is needed to judge it.
type interval struct {
	*results.Point
	previous *results.Point
	phase    *phaseEvidence
	// noise and hiccup are what this machine may have added to a typical message, and to the slowest.
	noise, hiccup float64
}

func (p *phaseEvidence) reviewInterval(point, previous *results.Point) {
	in := &interval{Point: point, previous: previous, phase: p, noise: p.noise}

	// A busy machine does not delay all of its processes in the same interval.
	in.hiccup = max(measureHiccup(point), p.usualHiccup)

	byOperation := map[string]map[string]observation{results.OpSend: {}, results.OpReceive: {}, results.OpDelivery: {}}
	for broker, operations := range point.Brokers {
		if p.run.isPlanned(broker, point) {
			continue
		}

		byOperation[results.OpSend][broker] = observeSends(point, broker)
		byOperation[results.OpReceive][broker] = p.run.observeDeliveries(point, broker)
		if p.run.areAllPrompt(point.EndMillis) { // the times of delayed messages are known only for all groups together
			byOperation[results.OpDelivery][broker] = observeOperation(operations[results.OpDelivery])
		}
	}

	// The sends come first, because whatever stops them delays the pulls too.
	for _, operation := range []string{results.OpSend, results.OpReceive, results.OpDelivery} {
		for broker := range byOperation[operation] {
			if operation == results.OpSend || !p.hasSlowSends(broker, point) {
				p.seriesOf(troubleKey{broker: broker, operation: operation}).episodeAt(in).review(in, byOperation[operation])
			}
		}
	}
}

// hasSlowSends reports whether the sends to a broker were held up in an interval, or just before it.
func (p *phaseEvidence) hasSlowSends(broker string, point *results.Point) bool {
	return slices.ContainsFunc([]string{broker, results.Unattributed}, func(name string) bool {
		sends := p.series[troubleKey{broker: name, operation: results.OpSend}]
		return sends != nil && sends.heldUpUntilMillis > 0 && point.EndMillis-point.SpanMillis <= sends.heldUpUntilMillis
	})
}

// review adds an interval to the trouble, or to the calm periods. byBroker has the operation of each broker.
func (t *trouble) review(in *interval, byBroker map[string]observation) {
	own := byBroker[t.broker]
	t.total.add(own)
	peer := t.medianPeer(byBroker)
	isSlow := t.isSlow(in, own, min(peer.typical, t.calmLevel))
	hasStall := t.hasStall(in, own, peer)
	outage := t.measureOutage(in)
	t.stalls.add(t.observeStall(in, own, hasStall, outage))

	if isSlow {
		t.slowRun++
	} else if own.count > 0 {
		t.slowRun = 0
	}
	t.longestSlowRun = max(t.longestSlowRun, t.slowRun)

	if !isSlow && !hasStall && outage == 0 && own.errors == 0 {
		t.calm.add(own)
		return
	}

	if isSlow || hasStall || outage > 0 {
		t.heldUpUntilMillis = in.EndMillis
	}

	if peer.count > 0 {
		t.peer.add(peer)
		t.paired.add(own)
	}

	t.outage += outage
	t.addInterval(in, byBroker)
}

// medianPeer returns the times of the median other broker in an interval. They are infinite if there is none.
func (t *trouble) medianPeer(byBroker map[string]observation) observation {
	var peers []observation
	for _, broker := range sortedKeys(byBroker) {
		if broker != t.broker && byBroker[broker].count > 0 {
			peers = append(peers, byBroker[broker])
		}
	}

	if len(peers) == 0 {
		return observation{typical: math.Inf(1), tail: math.Inf(1)}
	}
	slices.SortStableFunc(peers, func(a, b observation) int { return cmp.Compare(a.typical, b.typical) })
	return peers[(len(peers)-1)/2]
}

func (r *runEvidence) measureCalmLevel(key troubleKey) float64 {
	history := r.historyOf(key.broker)
	levels := map[string]distribution{results.OpSend: history.sendMedians, results.OpReceive: history.deliveryWaits}[key.operation]
	if len(levels) == 0 {
		return math.Inf(1)
	}
	return levels.quantile(calmQuantile)
}

func (t *trouble) isSlow(in *interval, own observation, usual float64) bool {
	slow, clearlySlower := slowSend, clearlySlowerSend
	switch t.operation {
	case results.OpReceive:
		slow, clearlySlower = slowWait, clearlySlowerWait
	case results.OpDelivery:
		slow, clearlySlower = slowTimer, clearlySlowerTimer

		// Only another broker shows that the messages have not waited for busy handlers.
		if findOperation(t.phase.Operations, results.OpProcessed, "") != nil {
			slow = math.Inf(1)
		}
	}

	limit := min(slow, max(clearlySlower, worseFactor*usual))
	return own.count > 0 && own.typical >= limit+noiseFactor*in.noise
}

func (t *trouble) hasStall(in *interval, own, peer observation) bool {
	limit := minSendStall
	switch t.operation {
	case results.OpReceive:
		limit = minDeliveryStall
	case results.OpDelivery:
		return false
	}

	// A broker that has escaped the stall is a further sign that this machine has not caused it.
	margin := 2 * in.hiccup
	if own.tail >= worseFactor*peer.tail {
		margin = in.hiccup
	}
	return own.count > 0 && own.tail >= max(limit, worseFactor*t.calmLevel)+margin
}

// measureOutage returns for how long in an interval clients of the operation had an outage at the broker.
func (t *trouble) measureOutage(in *interval) (micros float64) {
	// Delayed messages may be waiting for their timer, and not for a pull.
	ofConsumers := results.OpReceive
	if findOperation(t.phase.Operations, results.OpDelivery, "") != nil {
		ofConsumers = results.OpDelivery
	}

	clients := map[string]string{results.OpSend: results.Producers, ofConsumers: results.Consumers}[t.operation]
	for place := range t.phase.run.OutagePlaces(clients) {
		if place.Broker != t.broker || !t.phase.run.isPrompt(place.Group, in.EndMillis) {
			continue
		}

		overlap := min(in.EndMillis, place.ToMillis) - max(in.EndMillis-in.SpanMillis, place.FromMillis)
		micros += float64(max(0, overlap)) * millisecond
	}
	return min(micros, float64(in.SpanMillis)*millisecond) // several groups may have waited together
}

func (t *trouble) addInterval(in *interval, byBroker map[string]observation) {
	if t.length == 0 {
		t.fromMillis = in.EndMillis - in.SpanMillis
		t.event = t.phase.run.findEvent(t.broker, in)
	}
	t.toMillis = in.EndMillis
	t.add(in.Point, func(broker string) bool { return broker == "" || covers(t.broker, broker) })

	for _, broker := range sortedKeys(byBroker) {
		if broker == t.broker {
			t.own.add(byBroker[broker])
		} else {
			t.others.add(byBroker[broker])
		}
	}

	t.sends.add(observeSends(in.Point, t.broker))
	for _, times := range t.phase.run.promptDeliveries(in.Point, t.broker) {
		t.delivered.Add(times)
	}
}

// symptom returns the worst that the messages have suffered, or "" if the trouble is too small for a finding.
func (t *trouble) symptom() results.Symptom {
	isSlow := t.isSteady()
	recurs := t.allStalls.weight >= minStalls && t.allStalls.sum >= minStallShare*t.phase.length
	hasStalls := (recurs && t.stalls.length.weight > 0) || t.stalls.length.value() >= longStall

	if t.operation != results.OpSend {
		if isSlow || hasStalls || t.outage > 0 || t.missing > 0 {
			return results.SymptomSlowDelivery
		}
		return ""
	}

	hasFailures := t.hasFailures()
	switch {
	case t.own.errors >= minFailures && t.total.failureShare() >= minFailureShare:
		return results.SymptomFailingSends
	case isSlow:
		return results.SymptomSlowSends
	case hasStalls:
		return results.SymptomStalls
	case hasFailures:
		return results.SymptomFailingSends
	case t.outage >= longStall:
		return results.SymptomStalls
	}
	return ""
}

// isSteady reports whether most messages were slow for some time.
func (t *trouble) isSteady() bool {
	return t.longestSlowRun >= min(minSlowIntervals, max(1, t.phase.intervals-1))
}

func (t *trouble) hasFailures() bool { return t.own.errors > 0 && t.total.errors >= minFailures }

func (t *tally) failureShare() float64 {
	return ratio(float64(t.errors), float64(t.errors)+t.latency.weight)
}

// standsOut reports whether the broker was clearly worse off than the others at the same time. Only
// then is it the place of the symptom.
func (t *trouble) standsOut() bool {
	switch {
	case t.peer.latency.weight == 0, t.missing > 0:
		return true
	case t.symptom() == results.SymptomFailingSends:
		return t.paired.failureShare() >= outlierFactor*t.peer.failureShare()
	case t.isSteady():
		return t.paired.typical.value() >= outlierFactor*t.peer.typical.value()
	}
	return max(t.paired.tail, t.outage) >= outlierFactor*t.peer.tail
}

// impact returns the delay that the trouble has caused, summed over the messages.
func (t *trouble) impact() float64 {
	excess := max(0, t.own.latency.value()-t.calm.latency.value()) * t.own.latency.weight
	return excess + failureCost*float64(t.own.errors+t.missing) + t.outage
}
