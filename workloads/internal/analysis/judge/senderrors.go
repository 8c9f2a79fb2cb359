package judge

import (
	"cmp"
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

func (c *SendCount) add(other SendCount) {
	c.All += other.All
	c.Failed += other.Failed
	c.LateDrops += other.LateDrops
	c.OneWay += other.OneWay
}

func (c SendCount) countSuccesses() int64 { return c.All - c.Failed }
func (c SendCount) hasOnlyErrors() bool   { return c.All > 0 && c.Failed == c.All }
func (c SendCount) errorRate() float64    { return float64(c.Failed) / float64(max(1, c.All)) }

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
	group    string // the only producer group whose errors are expected, or "" for all
	from, to time.Duration
	// hasRecovered says that the producers are known to have recovered at to, so that no later error is excused.
	hasRecovered bool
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
//
// Invariants:
//   - The intervals are in order, and have no gaps between them.
//   - An interval that has errors is never merged with another.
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

	// The part of all that the default check on errors covers.
	succeeded [numSenders]int64
	errors    []groupErrors
}

// groupErrors counts failed sends of one producer group.
type groupErrors struct {
	group string
	count SendCount // only Failed and LateDrops are set
}

// The default check on errors applies to each kind of sender. In a sum, the successes of the steps would hide errors of
// the arrivals.
const (
	ofArrivals = iota
	ofSteps
	numSenders
)

// add appends an interval. An interval is not merged across lastFaultEnd, because only later sends show a recovery.
func (h *sendHistory) add(interval sendInterval, lastFaultEnd time.Duration) {
	if len(h.intervals) > 0 {
		last := &h.intervals[len(h.intervals)-1]
		areBothFreeOfErrors := last.all.Failed+interval.all.Failed == 0
		if areBothFreeOfErrors && last.from >= lastFaultEnd {
			last.to = interval.to
			last.all.add(interval.all)
			for senders, n := range interval.succeeded {
				last.succeeded[senders] += n
			}
			return
		}
	}

	h.intervals = append(h.intervals, interval)
}

// latestSends returns the sends of the fewest last intervals that have minRecoverySends acknowledgements, without those
// that were sent one-way.
func (h *sendHistory) latestSends() (sum SendCount) {
	for _, interval := range slices.Backward(h.intervals) {
		sum.add(SendCount{All: interval.all.All - interval.all.OneWay, Failed: interval.all.Failed})
		if sum.countSuccesses() >= minRecoverySends {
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

// excuseIntervals returns the excuse of each interval.
func (h *sendHistory) excuseIntervals(fault fault) []excuse {
	excuses := make([]excuse, len(h.intervals))
	recovery := h.recoveryFrom(fault)

	for i, interval := range h.intervals {
		switch {
		case interval.to <= fault.from:
			// The fault had not begun.
		case interval.from < fault.to, interval.lastError < fault.to:
			// The interval overlaps the fault, or its failed sends were called before the fault ended.
			excuses[i] = excused
		case fault.hasRecovered:
		case recovery == never:
			excuses[i] = awaitingRecovery
		case interval.lastError < recovery:
			// A send from before the recovery may time out after it.
			excuses[i] = excused
		}
	}
	return excuses
}

// recoveryFrom returns when the broker recovered from a fault, or never. One success is enough if the fault has caused no
// error.
func (h *sendHistory) recoveryFrom(fault fault) time.Duration {
	var successesInARow int64
	var healthySince time.Duration
	successesNeeded := int64(1)

	for _, interval := range h.intervals {
		if interval.to > fault.from && interval.all.Failed > 0 {
			successesNeeded = minRecoverySends
		}

		// The series begins again as long as the fault lasts, and after each interval with too many errors.
		successesInARow += interval.all.countSuccesses()
		if interval.from < fault.to || !interval.all.isHealthy() {
			successesInARow = 0
			healthySince = interval.to
		}

		// Merged intervals have no errors, so the recovery is dated to the first of them.
		if successesInARow >= successesNeeded && interval.to >= healthySince+minRecoveryTime {
			return max(interval.firstEnd, healthySince+minRecoveryTime)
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
func (j *Judge) accountErrors(faults []fault) errorAccount {
	var accounts [numSenders]errorAccount
	for broker, history := range j.sends {
		for _, interval := range history.intervals {
			accounts[ofArrivals].succeeded += interval.succeeded[ofArrivals]
			accounts[ofSteps].succeeded += interval.succeeded[ofSteps]
		}

		for _, p := range j.plan.Producers {
			accounts[j.sendersOf(p.Name)].addErrors(history, p.Name, history.bestExcuses(faults, broker, p.Name))
		}
	}

	// The kind of sender with the higher share of errors decides.
	errorRateOf := func(senders int) float64 {
		return accounts[senders].countWith(notExcused, awaitingRecovery).errorRate()
	}
	if errorRateOf(ofSteps) > errorRateOf(ofArrivals) {
		return accounts[ofSteps]
	}
	return accounts[ofArrivals]
}

// bestExcuses returns, for each interval, the best excuse that any fault gives to the errors of a producer group.
func (h *sendHistory) bestExcuses(faults []fault, broker, group string) []excuse {
	best := make([]excuse, len(h.intervals))
	for _, fault := range faults {
		isOfOtherGroup := fault.group != "" && fault.group != group
		if isOfOtherGroup || !fault.affects(broker) {
			continue
		}
		for i, excuse := range h.excuseIntervals(fault) {
			best[i] = max(best[i], excuse)
		}
	}
	return best
}

// addErrors adds the errors of a producer group, given the excuse of each interval.
func (a *errorAccount) addErrors(history *sendHistory, group string, excuses []excuse) {
	for i, interval := range history.intervals {
		for _, failed := range interval.errors {
			if failed.group == group {
				a.byExcuse[excuses[i]].add(failed.count)
			}
		}
	}
}

// countWith returns the sends that succeeded, together with the errors that have one of the excuses.
func (a *errorAccount) countWith(excuses ...excuse) SendCount {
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
func (j *Judge) expectedFaults(run *results.Run) []fault {
	all := slices.Clone(j.faults)
	for _, outage := range run.Outages {
		if !j.plan.Drill || outage.Clients != results.Producers {
			continue
		}

		// The errors of a producer that was never served again are excused only until the first producer was.
		if d := run.DisruptionOf(outage); d != nil && outage.Open && !outage.Unrecovered {
			outage.Millis = min(outage.Millis, d.Ranges[results.Producers].MinMillis)
		}
		all = append(all, fault{broker: outage.Broker, from: fromMillis(outage.AtMillis), to: fromMillis(outage.EndMillis())})
	}
	return all
}

// FaultGroup identifies a producer group after the fault that was injected at a time.
type FaultGroup struct {
	FaultMillis int64
	Group       string
}

// lastProducerOutages returns, for each injected fault and producer group, the time until the group's last producer was served
// again. The errors of a few producers with a stale route may be too rare for recoveryFrom, which sees only the sum of all
// producers. Each group has its own end, because an idle group is served late, which explains no error of the others.
func (r *review) lastProducerOutages() (all []fault) {
	for _, f := range r.Run.Faults {
		served := f.Step(results.StepAcknowledged)
		if served == nil {
			continue
		}

		// The errors until the end of the fault are excused anyway, and an outage that begins much later has another cause.
		over := fromMillis(f.AtMillis + f.ForMillis + 1)
		to := fromMillis(f.AtMillis) + time.Duration(served.AfterMicros)*time.Microsecond
		began := to - fromMillis(f.Gap[results.GapClient])
		if began >= over+minRecoveryTime {
			continue
		}

		for _, p := range r.Plan.Producers {
			outage := fault{broker: cmp.Or(f.Broker, results.Unattributed), group: p.Name, from: over, to: to, hasRecovered: true}
			if !p.OneWay { // without responses, nothing shows when a group is served
				outage.to = min(to, r.ServedAgain[FaultGroup{f.AtMillis, p.Name}])
			}
			if over < outage.to {
				all = append(all, outage)
			}
		}
	}
	return all
}

func fromMillis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }

// AddInterval takes the sends that have ended since the last call.
func (j *Judge) AddInterval(interval Interval) {
	// Every known broker gets an interval, because a time without sends has no errors, and so counts towards a recovery.
	byBroker := map[string]sendInterval{results.Unattributed: {}}
	for broker := range j.sends {
		byBroker[broker] = sendInterval{}
	}

	var total SendCount
	for _, sends := range interval.Sends {
		total.add(sends.SendCount)

		ofBroker := byBroker[sends.Broker]
		j.addSends(&ofBroker, &sends)
		byBroker[sends.Broker] = ofBroker
	}

	// In a drill, an outage may have just ended, which is known only after the run.
	if j.plan.Drill {
		j.lastFaultEnd = j.now
	}

	for broker, ofBroker := range byBroker {
		// Errors without a broker end when any broker serves without them.
		if broker == results.Unattributed {
			ofBroker.all.All = ofBroker.all.Failed + total.countSuccesses()
		}

		ofBroker.from = j.now
		ofBroker.to = interval.To
		ofBroker.firstEnd = interval.To
		j.historyOf(broker).add(ofBroker, j.lastFaultEnd)
	}

	isDuringFault := j.hasLastingFault(results.Unattributed)
	j.failing.add(j.now, interval.To, total, isDuringFault)
	j.now = interval.To
}

// addSends adds sends to the current interval of their broker, and to the totals.
func (j *Judge) addSends(ofBroker *sendInterval, sends *Sends) {
	ofBroker.all.add(sends.SendCount)
	ofBroker.lastError = max(ofBroker.lastError, sends.LastError)

	history := j.historyOf(sends.Broker)
	history.lastAck = max(history.lastAck, sends.LastAck)
	history.lastErrorEnd = max(history.lastErrorEnd, sends.LastErrorEnd)

	if sends.Phase.Warmup {
		return
	}
	j.measured.add(sends.SendCount)

	// The default check leaves out the sends whose errors a threshold of the plan limits.
	if j.plan.LimitsErrors(sends.Phase.Name, sends.Group, sends.Broker) {
		return
	}

	ofBroker.succeeded[j.sendersOf(sends.Group)] += sends.countSuccesses()
	if sends.Failed > 0 {
		ofBroker.errors = append(ofBroker.errors, groupErrors{sends.Group, SendCount{Failed: sends.Failed, LateDrops: sends.LateDrops}})
	}
}

// sendersOf returns the kind of sender that a producer group is.
func (j *Judge) sendersOf(group string) int {
	if slices.ContainsFunc(j.plan.Producers, func(p workloads.Producer) bool { return p.IsStep && p.Name == group }) {
		return ofSteps
	}
	return ofArrivals
}

func (j *Judge) historyOf(broker string) *sendHistory {
	if j.sends[broker] == nil {
		j.sends[broker] = new(sendHistory)
	}
	return j.sends[broker]
}
