package judge

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// A broker has recovered from a fault when that many sends in a row have succeeded, and none has failed for that long. Less
// proves too little, because another client may still be sending to the former master.
const (
	minRecoverySends = 20
	minRecoveryTime  = time.Second
)

// SendCount counts messages whose sends have ended.
type SendCount struct {
	All, Failed int64
	// LateDrops is the part of Failed that was dropped while the generator was behind its schedule.
	LateDrops int64
	// OneWay is the part of All that was sent without asking for a response.
	OneWay int64
}

func (c *SendCount) add(o SendCount) {
	c.All += o.All
	c.Failed += o.Failed
	c.LateDrops += o.LateDrops
	c.OneWay += o.OneWay
}

func (c SendCount) succeeded() int64   { return c.All - c.Failed }
func (c SendCount) errorRate() float64 { return float64(c.Failed) / float64(max(1, c.All)) }

// isHealthy reports whether the sends would pass the default check on errors.
func (c SendCount) isHealthy() bool { return c.errorRate() <= workloads.DefaultErrorRate }

// Interval has the sends that ended in an interval of the run.
type Interval struct {
	From, To time.Duration
	Sends    []Sends
}

// Sends counts the messages that a producer group sent to a broker, and that were due in one phase.
type Sends struct {
	Phase         *workloads.Phase
	Group, Broker string
	SendCount
	// LastAck and LastError are when the latest acknowledged send and the latest failed send were called, or 0.
	LastAck, LastError time.Duration
	// LastErrorEnd is when the latest rejection arrived, or else when the latest send without a response was called. The
	// time of a timeout says nothing about the broker.
	LastErrorEnd time.Duration
}

// fault is a time in which errors are expected: a planned fault or, in a drill, an outage.
type fault struct {
	broker   string // results.Unattributed if the fault may affect any broker
	from, to time.Duration
}

// affects reports whether the fault can cause errors on a broker. An error without a broker may be on any broker.
func (f fault) affects(broker string) bool {
	return f.broker == results.Unattributed || f.broker == broker || broker == results.Unattributed
}

// lastChange returns when the fault ended, or when it began if it still lasts.
func (f fault) lastChange() time.Duration {
	if f.to == never {
		return f.from
	}
	return f.to
}

// hasLastingFault reports whether a planned fault that can cause errors on a broker is not over.
func (j *Judge) hasLastingFault(broker string) bool {
	return slices.ContainsFunc(j.faults, func(f fault) bool { return f.affects(broker) && f.to == never })
}

// sendHistory has the sends to one broker. Its memory grows only with the intervals that have errors.
type sendHistory struct {
	intervals             []sendInterval
	lastAck, lastErrorEnd time.Duration // as in Sends
}

// sendInterval has the sends to one broker that ended in one interval, or in consecutive intervals without errors.
type sendInterval struct {
	from, to  time.Duration
	firstEnd  time.Duration // of the first of the consecutive intervals
	lastError time.Duration // as in Sends
	all       SendCount     // show whether the broker has recovered
	checked   SendCount     // the part that the default check on errors covers
}

// add appends an interval. An interval is not merged across lastFaultEnd, because only later sends show a recovery.
func (h *sendHistory) add(in sendInterval, lastFaultEnd time.Duration) {
	if n := len(h.intervals); n > 0 {
		last := &h.intervals[n-1]
		if last.all.Failed+in.all.Failed == 0 && last.from >= lastFaultEnd {
			last.to = in.to
			last.all.add(in.all)
			last.checked.add(in.checked)
			return
		}
	}

	h.intervals = append(h.intervals, in)
}

// latestSends returns the sends of the fewest last intervals that have minRecoverySends acknowledgements, without those
// that were sent one-way.
func (h *sendHistory) latestSends() (sum SendCount) {
	for _, in := range slices.Backward(h.intervals) {
		sum.add(SendCount{All: in.all.All - in.all.OneWay, Failed: in.all.Failed})
		if sum.succeeded() >= minRecoverySends {
			break
		}
	}
	return sum
}

// excuse says how far a fault explains the errors of an interval. The values are in ascending order.
type excuse int

const (
	notExcused excuse = iota
	// awaitingRecovery: the load has ended before the broker had recovered, so only a probe can tell whether it has.
	awaitingRecovery
	excused
)

// excuses returns the excuse of each interval.
func (h *sendHistory) excuses(f fault) []excuse {
	all := make([]excuse, len(h.intervals))
	recovery := h.recoveryFrom(f)

	for i, in := range h.intervals {
		switch {
		case in.to <= f.from:
		case in.from < f.to, in.lastError < f.to:
			all[i] = excused
		case recovery == never:
			all[i] = awaitingRecovery
		case in.lastError < recovery: // a send from before the recovery may time out after it
			all[i] = excused
		}
	}
	return all
}

// recoveryFrom returns when the broker recovered from a fault, or never. One success is enough if the fault has caused no
// error.
func (h *sendHistory) recoveryFrom(f fault) time.Duration {
	var inARow int64
	var since time.Duration
	needed := int64(1)

	for _, in := range h.intervals {
		if in.to > f.from && in.all.Failed > 0 {
			needed = minRecoverySends
		}

		inARow += in.all.succeeded()
		if in.from < f.to || !in.all.isHealthy() {
			inARow = 0
			since = in.to
		}
		if inARow >= needed && in.to >= since+minRecoveryTime {
			return max(in.firstEnd, since+minRecoveryTime)
		}
	}
	return never
}

// errorAccount divides the errors that the default check covers by their excuses.
type errorAccount struct {
	succeeded int64
	byExcuse  [excused + 1]SendCount // only Failed and LateDrops are set
}

// accountErrors applies the faults to the errors of all brokers.
func (j *Judge) accountErrors(faults []fault) (a errorAccount) {
	for broker, h := range j.sends {
		best := make([]excuse, len(h.intervals))
		for _, f := range faults {
			if !f.affects(broker) {
				continue
			}
			for i, e := range h.excuses(f) {
				best[i] = max(best[i], e)
			}
		}

		for i, in := range h.intervals {
			a.add(in.checked, best[i])
		}
	}

	return a
}

func (a *errorAccount) add(c SendCount, e excuse) {
	a.succeeded += c.succeeded()
	a.byExcuse[e].add(SendCount{Failed: c.Failed, LateDrops: c.LateDrops})
}

// count returns the sends that succeeded, together with the errors that have one of the excuses.
func (a *errorAccount) count(excuses ...excuse) SendCount {
	sum := SendCount{All: a.succeeded}
	for _, e := range excuses {
		sum.add(a.byExcuse[e])
		sum.All += a.byExcuse[e].Failed
	}
	return sum
}

// HasSendsTo reports whether the driver has named a broker in the result of a send.
func (j *Judge) HasSendsTo(broker string) bool { return j.sends[broker] != nil }

// BeginFault records that a planned fault begins at the end of the latest interval. broker is results.Unattributed if
// the fault may affect any broker. end records that the fault is over, likewise at the end of the latest interval.
func (j *Judge) BeginFault(broker string) (end func()) {
	i := len(j.faults)
	j.faults = append(j.faults, fault{broker: broker, from: j.now, to: never})

	return func() {
		j.faults[i].to = j.now
		j.lastFaultEnd = j.now
	}
}

// expectedFaults returns the planned faults and, in a drill, the outages for producers.
func (j *Judge) expectedFaults(outages []results.Outage) []fault {
	all := slices.Clone(j.faults)
	for _, o := range outages {
		if j.plan.Drill && o.Clients == results.Producers {
			all = append(all, fault{broker: o.Broker, from: millis(o.AtMillis), to: millis(o.EndMillis())})
		}
	}
	return all
}

func millis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// AddInterval takes the sends that have ended since the last call.
func (j *Judge) AddInterval(in Interval) {
	var total SendCount
	byBroker := map[string]sendInterval{results.Unattributed: {}}
	for broker := range j.sends { // a time without sends has no errors, and so counts towards a recovery
		byBroker[broker] = sendInterval{}
	}

	for _, s := range in.Sends {
		total.add(s.SendCount)
		own := byBroker[s.Broker]
		own.all.add(s.SendCount)
		own.lastError = max(own.lastError, s.LastError)
		if !s.Phase.Warmup {
			j.measured.add(s.SendCount)
			if !j.plan.LimitsErrors(s.Phase.Name, s.Group, s.Broker) {
				own.checked.add(s.SendCount)
			}
		}
		byBroker[s.Broker] = own

		h := j.historyOf(s.Broker)
		h.lastAck = max(h.lastAck, s.LastAck)
		h.lastErrorEnd = max(h.lastErrorEnd, s.LastErrorEnd)
	}

	if j.plan.Drill { // an outage may have just ended, which is known only after the run
		j.lastFaultEnd = j.now
	}
	for broker, own := range byBroker {
		if broker == results.Unattributed { // errors without a broker end when any broker serves without them
			own.all.All = own.all.Failed + total.succeeded()
		}
		own.from = j.now
		own.to = in.To
		own.firstEnd = in.To
		j.historyOf(broker).add(own, j.lastFaultEnd)
	}

	isDuringFault := slices.ContainsFunc(j.faults, func(f fault) bool { return f.to == never })
	j.failing.add(j.now, in.To, total, isDuringFault)
	j.now = in.To
}

func (j *Judge) historyOf(broker string) *sendHistory {
	if j.sends[broker] == nil {
		j.sends[broker] = new(sendHistory)
	}
	return j.sends[broker]
}
