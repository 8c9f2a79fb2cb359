package diagnosis

import (
	"slices"

	"rmqbench/results"
)

// calmQuantile is the share of its intervals in which a broker is taken to have been calm.
const calmQuantile = 0.15

// brokerHistory has what only the whole run shows about a broker.
type brokerHistory struct {
	sendMedians   distribution // by interval, like deliveryWaits
	deliveryWaits distribution

	// storeOffsets is the range of the fastest store of each interval with prompt sends. It is wide only if the clock has jumped.
	storeOffsets extent
	clockJump    clockJump // the latest that has widened that range
	// newestAges is the range of results.NodeSample.NewestAges.
	newestAges extent

	ownPuts, ownGets float64 // messages of the run so far
	ownBytes         float64 // of their bodies
	ownRecords       float64 // bytes that the commit log has stored for them
	recordSize       float64 // of the latest acknowledged ones
	first, last      *counters

	masterAddress string // the latest
	failovers     []failover

	fullestDisk     float64
	slowPuts        int64 // that took 200 ms or more
	otherTraffic    []results.Traffic
	changedSettings settings
}

// counters is a reading of a broker's runtime statistics.
type counters struct {
	atMillis int64
	// otherPuts and otherGets are the broker's counters less the messages of the run.
	otherPuts, otherGets float64
	otherPutBytes        float64
	ownRecords           float64
	ownMessages          float64
	ownBytes             float64
	longestPut           float64
}

// failover is a change of a broker's master, and the end of the first interval that shows it.
type failover struct {
	from, to string // addresses
	atMillis int64
}

// failoverDuring returns the first failover at the time of a trouble, or nil.
func (h *brokerHistory) failoverDuring(t *trouble) *failover {
	const marginMillis = 2000 // the sampler reads the route on a schedule of its own
	for _, f := range h.failovers {
		if f.atMillis >= t.fromMillis && f.atMillis <= t.toMillis+marginMillis {
			return &f
		}
	}
	return nil
}

type clockJump struct {
	by       float64
	atMillis int64
}

// extent is the lowest and the highest of some values.
type extent struct {
	low, high float64
	isKnown   bool
}

func (e *extent) add(v float64) {
	if !e.isKnown {
		*e = extent{low: v, high: v, isKnown: true}
	}
	e.low = min(e.low, v)
	e.high = max(e.high, v)
}

// slowPutBuckets are the names that Java's broker gives to the put times from 200 ms on.
var slowPutBuckets = []string{"200~500ms", "500ms~1s", "1~2s", "2~3s", "3~4s", "4~5s", "5~10s", "10s~"}

func (r *runEvidence) historyOf(broker string) *brokerHistory {
	if r.brokers[broker] == nil {
		r.brokers[broker] = &brokerHistory{sendMedians: distribution{}, deliveryWaits: distribution{}}
	}
	return r.brokers[broker]
}

func (r *runEvidence) addToHistories(point *results.Point) {
	for broker, operations := range point.Brokers {
		history := r.historyOf(broker)
		sends := operations[results.OpSend]
		receives := operations[results.OpReceive]
		history.ownBytes += float64(sends.Bytes + receives.Bytes)
		if sends.Count > 0 {
			history.recordSize = ratio(sends.Bytes, sends.Count) + recordOverhead
		}

		if sends.Count > 0 {
			history.sendMedians.add(netMedian(point, broker))
		}
		if deliveries := r.observeDeliveries(point, broker); deliveries.count > 0 {
			history.deliveryWaits.add(deliveries.typical)
		}
	}

	for _, delivery := range point.Samples.ByBroker {
		hasPromptMessages := delivery.Latency < delivery.Count*minClockOffset/4
		if delivery.Stored > 0 && hasPromptMessages {
			r.historyOf(delivery.Broker).addStoreOffset(float64(delivery.MinUntilStored), point.EndMillis)
		}
	}

	for _, node := range point.Samples.Nodes {
		if node.Role == results.RoleMaster {
			r.historyOf(node.Name).addOwnTraffic(point, node.Name, len(r.Ledger.Groups))
			r.historyOf(node.Name).addMaster(&node, point.EndMillis)
		}
	}
}

// addOwnTraffic counts the most that the run can have added to a broker's counters in an interval, so
// that the rest is certainly that of other clients.
func (h *brokerHistory) addOwnTraffic(point *results.Point, broker string, groups int) {
	const attempts = 3 // of a send, by default, in RocketMQ's clients

	for name, operations := range point.Brokers {
		// Each attempt of a failed send may have been stored and delivered, by any broker.
		sends := operations[results.OpSend]
		puts := attempts * sends.Errors
		gets := puts * int64(groups)
		if covers(name, broker) {
			puts += sends.Count + sends.OneWay
			gets += operations[results.OpReceive].Count
		}

		h.ownPuts += float64(puts)
		h.ownGets += float64(gets)
		h.ownRecords += h.recordSize * float64(puts)
	}
}

func (h *brokerHistory) addStoreOffset(offset float64, atMillis int64) {
	if by := max(offset-h.storeOffsets.high, h.storeOffsets.low-offset); h.storeOffsets.isKnown && by >= minClockOffset {
		h.clockJump = clockJump{by: by, atMillis: atMillis}
	}
	h.storeOffsets.add(offset)
}

func (h *brokerHistory) addMaster(sample *results.NodeSample, atMillis int64) {
	if h.masterAddress != "" && h.masterAddress != sample.Address {
		h.failovers = append(h.failovers, failover{from: h.masterAddress, to: sample.Address, atMillis: atMillis})
	}
	h.masterAddress = sample.Address

	for _, age := range sample.NewestAges {
		h.newestAges.add(float64(age))
	}
	for bucket, count := range sample.PutTimes {
		if slices.Contains(slowPutBuckets, bucket) {
			h.slowPuts += count
		}
	}

	h.fullestDisk = max(h.fullestDisk, sample.Stats[results.StatDiskUsage])
	if sample.OtherTraffic != nil {
		h.otherTraffic = sample.OtherTraffic
	}
	if sample.ChangedSettings != nil {
		h.changedSettings = sample.ChangedSettings
	}

	puts, hasCounters := sample.Stats[results.StatPuts]
	if !hasCounters {
		return
	}

	reading := &counters{
		atMillis:      atMillis,
		otherPuts:     puts - h.ownPuts,
		otherGets:     sample.Stats[results.StatGets] - h.ownGets,
		otherPutBytes: sample.Stats[results.StatPutBytes] - h.ownRecords,
		ownRecords:    h.ownRecords,
		ownMessages:   h.ownPuts + h.ownGets,
		ownBytes:      h.ownBytes,
		longestPut:    sample.Stats[results.StatLongestPut] * millisecond,
	}
	if hasRestarted := h.last != nil && reading.longestPut < h.last.longestPut; h.first == nil || hasRestarted {
		h.first = reading
	}
	h.last = reading
}

// longestPut returns the longest put of the run, if it was the longest since the broker started, and otherwise 0.
func (h *brokerHistory) longestPut() float64 {
	if h.first == nil || h.last.longestPut == h.first.longestPut {
		return 0
	}
	return h.last.longestPut
}

// traffic is what a broker did between the first and the last reading of its counters, per second.
type traffic struct {
	otherPuts, otherGets, otherPutBytes float64
	ownMessages, ownBytes               float64
}

// othersShare returns the traffic of other clients as a multiple of the run's, by messages or by bytes, whichever is more.
func (t traffic) othersShare() float64 {
	return max(ratio(t.otherPuts+t.otherGets, t.ownMessages), ratio(t.otherPutBytes, t.ownBytes))
}

// othersLoad is like othersShare, but comparable between brokers. It counts a kilobyte as a message.
func (t traffic) othersLoad() float64 { return t.otherPuts + t.otherGets + t.otherPutBytes/1000 }

func (h *brokerHistory) traffic() (t traffic) {
	if h.first == nil {
		return t
	}

	seconds := float64(h.last.atMillis-h.first.atMillis) / 1000
	t.ownMessages = ratio(h.last.ownMessages-h.first.ownMessages, seconds)
	t.ownBytes = ratio(h.last.ownBytes-h.first.ownBytes, seconds)

	// A reading falls somewhere within its interval, so that a second of the run's own messages may pass for those of others.
	perSecond := func(messages float64) float64 {
		if messages < 1.5*t.ownMessages+minOtherMessages {
			return 0
		}
		return ratio(messages, seconds)
	}
	t.otherPuts = perSecond(h.last.otherPuts - h.first.otherPuts)
	t.otherGets = perSecond(h.last.otherGets - h.first.otherGets)

	// The size of the run's own records is only an estimate, so the bytes of others must be clearly more.
	// Without an acknowledged send, it is not known at all.
	bytes := h.last.otherPutBytes - h.first.otherPutBytes
	if own := h.last.ownRecords - h.first.ownRecords; own > 0 && bytes >= 2*own {
		t.otherPutBytes = ratio(bytes, seconds)
	}
	return t
}
