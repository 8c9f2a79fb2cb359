package judge

import (
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// minRecoverySends is how many sends in a row must succeed for a broker to have recovered from a fault. A single success
// proves too little, because another client may still be sending to the former master.
const minRecoverySends = 20

// SendCount counts messages whose sends have ended.
type SendCount struct {
	All, Failed int64
	// LateDrops is the part of Failed that was dropped while the generator was behind its schedule.
	LateDrops int64
}

func (c *SendCount) add(o SendCount) {
	c.All += o.All
	c.Failed += o.Failed
	c.LateDrops += o.LateDrops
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
	// LastAck and LastError are when the latest send that succeeded, and the latest one that failed, were called, or 0.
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
		case recovery == len(h.intervals):
			all[i] = awaitingRecovery
		case in.lastError < h.intervals[recovery].firstEnd: // a send from before the recovery may time out after it
			all[i] = excused
		}
	}
	return all
}

// recoveryFrom returns the index of the interval in which the broker recovered from a fault, or the number of intervals. One
// success is enough if the fault has caused no error.
func (h *sendHistory) recoveryFrom(f fault) int {
	var inARow int64
	needed := int64(1)
	for i, in := range h.intervals {
		if in.to > f.from && in.all.Failed > 0 {
			needed = minRecoverySends
		}

		inARow += in.all.succeeded()
		if in.from < f.to || !in.all.isHealthy() {
			inARow = 0
		}
		if inARow >= needed {
			return i
		}
	}
	return len(h.intervals)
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

// awaitsRecovery reports whether the load has ended with errors of a broker that had not recovered from a fault.
func (a *errorAccount) awaitsRecovery() bool { return a.byExcuse[awaitingRecovery].Failed > 0 }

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
