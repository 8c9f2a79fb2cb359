package judge

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

// The default check on errors applies to each kind of sender. In a sum, the successes of the steps
// would hide errors of the arrivals.
const (
	ofArrivals = iota
	ofSteps
	numSenders
)

// checkedSends are the sends of one kind of sender that the default check on errors covers.
type checkedSends struct {
	succeeded int64
	errors    []sendErrors
}

// sendErrors are the failed sends to a broker that ended in one interval.
type sendErrors struct {
	broker            string
	lastCall, ended   time.Duration
	failed, lateDrops int64
}

// minLatestAcks is how many of a broker's last acknowledgements stand in for a probe. A broker that
// rejects a third of its sends has that many in a row once in 3,000 times.
const minLatestAcks = 20

// brokerSends has the last sends to one broker.
type brokerSends struct {
	latest                []history.SendCount // of the fewest last intervals that have minLatestAcks
	sum                   history.SendCount   // of latest, without one-way sends
	lastAck, lastErrorEnd time.Duration       // as in history.Sends
}

func (b *brokerSends) addInterval(sends history.SendCount) {
	b.latest = append(b.latest, sends)
	b.sum.Add(sends)
	for b.sum.Successes()-b.latest[0].Successes() >= minLatestAcks {
		b.sum.Add(history.SendCount{All: -b.latest[0].All, Failed: -b.latest[0].Failed})
		b.latest = b.latest[1:]
	}
}

func (j *Judge) sendsTo(broker string) *brokerSends {
	if j.sends[broker] == nil {
		j.sends[broker] = new(brokerSends)
	}
	return j.sends[broker]
}

// HasSendsTo reports whether the driver has named a broker in the result of a send.
func (j *Judge) HasSendsTo(broker string) bool { return j.sends[broker] != nil }

func (j *Judge) addInterval(interval *history.Interval) {
	var total history.SendCount
	answered := map[*brokerSends]history.SendCount{}
	for _, sends := range interval.Sends {
		total.Add(sends.SendCount)
		j.addChecked(&sends, interval.To)

		broker := j.sendsTo(sends.Broker)
		broker.lastAck = max(broker.lastAck, sends.LastAck)
		broker.lastErrorEnd = max(broker.lastErrorEnd, sends.LastErrorEnd)
		if sum := answered[broker]; sends.All > sends.OneWay {
			sum.Add(history.SendCount{All: sends.All - sends.OneWay, Failed: sends.Failed})
			answered[broker] = sum
		}
	}

	for broker, sum := range answered {
		broker.addInterval(sum)
	}
	j.failing.add(j.now, interval.To, total, j.hasLastingFault(results.Unattributed))
	j.now = interval.To
}

// addChecked leaves out the warm-up, and the sends whose errors a threshold of the plan limits.
func (j *Judge) addChecked(sends *history.Sends, ended time.Duration) {
	if slices.ContainsFunc(j.plan.Phases, func(p workloads.Phase) bool { return p.Warmup && p.Name == sends.Phase }) {
		return
	}

	j.measured.Add(sends.SendCount)
	if j.plan.LimitsErrors(sends.Phase, sends.Group, sends.Broker) {
		return
	}

	checked := &j.checked[ofArrivals]
	if slices.ContainsFunc(j.plan.Producers, func(p workloads.Producer) bool { return p.IsStep && p.Name == sends.Group }) {
		checked = &j.checked[ofSteps]
	}

	checked.succeeded += sends.Successes()
	if sends.Failed > 0 {
		checked.errors = append(checked.errors, sendErrors{
			broker:    sends.Broker,
			lastCall:  sends.LastError,
			ended:     ended,
			failed:    sends.Failed,
			lateDrops: sends.LateDrops,
		})
	}
}

// mayBeSame reports whether two names may stand for one broker. "" and results.Unattributed stand for any.
func mayBeSame(a, b string) bool {
	return a == b || a == "" || b == "" || a == results.Unattributed || b == results.Unattributed
}

// hasFault reports whether a condition holds for any fault that the run has injected.
func (j *Judge) hasFault(condition func(history.Event) bool) bool {
	return slices.ContainsFunc(j.events, func(e history.Event) bool { return e.Kind == history.Fault && condition(e) })
}

// hasLastingFault reports whether an injected fault that can cause errors on a broker is not over.
func (j *Judge) hasLastingFault(broker string) bool {
	return j.hasFault(func(f history.Event) bool { return f.To == history.Never && mayBeSame(f.Broker, broker) })
}

// excuse is a time in which the errors of a broker are the expected effect of a fault.
type excuse struct {
	broker   string
	from, to time.Duration
}

// listExcuses applies definition 4: errors are excused from a fault until its broker first acknowledges
// again, plus the client's route interval and send timeout.
func (r *review) listExcuses() (all []excuse) {
	expected := slices.DeleteFunc(slices.Clone(r.judge.events), func(e history.Event) bool {
		return e.Kind == history.GroupStep || (e.Kind != history.Fault && !r.Plan.Drill)
	})

	// A frozen node stays in the route, and a proxy hides the nodes. So a drill also takes a broker to be
	// down while it acknowledges nothing.
	for place := range r.Run.OutagePlaces(results.Producers) {
		if r.Plan.Drill && !slices.ContainsFunc(expected, func(e history.Event) bool { return overlaps(e, place) }) {
			from := fromMillis(place.FromMillis)
			expected = append(expected, history.Event{Broker: place.Broker, NotBefore: from, From: from, To: servedAgain(place)})
		}
	}

	for _, fault := range expected {
		e := r.untilFirstAck(fault)
		e.to += r.judge.setup.RouteInterval + r.judge.setup.SendTimeout
		all = append(all, e)
	}
	return all
}

// untilFirstAck returns the time from a fault until its broker acknowledged again.
func (r *review) untilFirstAck(fault history.Event) excuse {
	e := excuse{broker: fault.Broker, from: fault.NotBefore, to: fault.From}

	// Acknowledgements show no recovery if the node is only degraded, or if they do not name its broker.
	stopsNode := fault.Kind == history.NodeDown || faults.Action(fault.Action).Kind() == faults.Process
	if sends := r.judge.sends[fault.Broker]; !stopsNode || sends == nil || sends.lastAck == 0 {
		e.to = fault.To
	}

	// A node may take a while to stop, so the last outage during the fault counts.
	for place := range r.Run.OutagePlaces(results.Producers) {
		if !overlaps(fault, place) {
			continue
		}

		// A client that never finds a node which is back must not have an excuse for ever.
		served := servedAgain(place)
		if place.ServedMillis == 0 {
			served = min(served, fault.To)
		}
		e.to = max(e.to, served)

		// The name servers notice a node that went down later than its clients do.
		if fault.Kind != history.Fault {
			e.from = min(e.from, fromMillis(place.FromMillis))
		}
	}
	return e
}

func overlaps(fault history.Event, place results.OutagePlace) bool {
	isDuring := fromMillis(place.ToMillis) > fault.NotBefore && fromMillis(place.FromMillis) <= fault.To
	return isDuring && mayBeSame(place.Broker, fault.Broker)
}

// servedAgain returns when a broker first acknowledged after an outage, or else when it was last tried.
func servedAgain(place results.OutagePlace) time.Duration {
	return fromMillis(min(cmp.Or(place.ServedMillis, place.ToMillis), place.ToMillis))
}

// countUnexcused returns the sends that the default check on errors judges, and the errors that it leaves
// out. The kind of sender with the higher share of errors decides.
func (r *review) countUnexcused() (worst history.SendCount, excusedOfWorst int64) {
	for senders, checked := range r.judge.checked {
		count := history.SendCount{All: checked.succeeded}
		var excused int64

		for _, errors := range checked.errors {
			applies := func(e excuse) bool {
				return errors.ended > e.from && errors.lastCall <= e.to && mayBeSame(e.broker, errors.broker)
			}
			if slices.ContainsFunc(r.excuses, applies) {
				excused += errors.failed
			} else {
				count.Add(history.SendCount{All: errors.failed, Failed: errors.failed, LateDrops: errors.lateDrops})
			}
		}

		if senders == ofArrivals || count.ErrorRate() > worst.ErrorRate() {
			worst = count
			excusedOfWorst = excused
		}
	}
	return worst, excusedOfWorst
}

func fromMillis(n int64) time.Duration { return time.Duration(n) * time.Millisecond }
