package oracle

import (
	"slices"
	"time"
)

// The resolutions that definitions.md states.
const (
	reportInterval  = 100 * ms // of generators
	backlogInterval = 20 * ms
	phaseEndLead    = 10 * ms  // with remote generators, after the last response of a phase that ends by its count
	leavingGrace    = 100 * ms // for which a member that leaves waits for its handlers
)

// reference computes what run.json must say. It takes from run.json only the start of the run, and values that
// it has checked already.
type reference struct {
	*scenario
	*history
	run        node
	lastReport time.Duration // of a generator that died; what it saw later cannot be known

	start, stop time.Duration
	planned     []span // the phases if the run had not ended
	cutShort    bool
	sent        []*message
	dropped     []*message
	receipts    []receipt
	byClaim     map[claim][]receipt
	skipped     map[claim]bool
	outages     []node
	missing     int // messages that are charged to faults and outages
	samples     []*sample
	passages    map[*consumerGroup]map[*message]*passage // by step
	matches     matches
}

// receipt is a delivery with the time at which it counts as received: a paused group receives nothing.
type receipt struct {
	*delivery
	at time.Duration
}

// compareWithReference checks run.json. If a generator died, the run must be exact up to one of its latest reports.
func compareWithReference(s *scenario, log *history, run map[string]any) (best *comparison) {
	candidates := where(log.heard, func(at time.Duration) bool { return span{log.died - reportInterval, log.died}.has(at) })
	candidates = slices.Compact(candidates)
	for _, at := range candidates { // a send in the same nanosecond as a report may come before it or after it
		if some(log.messages, func(m *message) bool { return m.called == at }) {
			candidates = append(candidates, at-1)
		}
	}

	for _, lastReport := range append(candidates, log.died) {
		c := &comparison{checked: map[string]bool{}, rules: map[string]bool{}, lists: map[string][]node{}}
		c.isValid = node{values: run}.child("verdict").text("status") == "valid"
		(&reference{scenario: s, history: log, run: node{comparison: c, values: run}, lastReport: lastReport}).check()
		if best == nil || len(c.differences) < len(best.differences) {
			best = c
		}
	}

	return best
}

func (r *reference) check() {
	if len(r.producers) == 0 {
		r.checkConsumerOnly()
		return
	}

	r.layOutPhases()
	r.sent = where(r.messages, func(m *message) bool { return r.isKnown(m.generator, r.ready(m)) })
	r.checkSchedule()
	r.collectReceipts()
	r.collectSkips()
	r.collectSamples()
	r.checkOutages()
	r.checkLedger()
	r.checkPhases()
	r.checkRejections()
	r.checkEvents()
	r.checkRouteEvents()
	r.checkReplication()
	r.checkGenerators()
	r.checkThresholds()
	r.checkVerdict()
	r.run.rejectUnchecked()
}

func (r *reference) isKnown(generator int, at time.Duration) bool {
	return generator != r.fleet.victim || at <= r.lastReport
}

// outcome returns what the run can know of a send's result, or "".
func (r *reference) outcome(m *message) string {
	if !r.isKnown(m.generator, m.done) {
		return ""
	}
	return m.outcome
}

// isAcked reports whether the target has promised to deliver m.
func (r *reference) isAcked(m *message) bool { return r.outcome(m) == "acked" && !m.rollsBack }

func (r *reference) millis(at time.Duration) int { return int((at - r.start) / ms) }

func (r *reference) timeOf(name string) time.Duration {
	at, err := time.Parse(time.RFC3339Nano, r.run.text(name))
	r.run.require(name, err == nil, "a time")
	return at.Sub(epoch)
}

func (r *reference) layOutPhases() {
	r.start, r.stop = r.timeOf("started"), min(r.stopped, r.interrupted) // checkSchedule fails if the start is wrong

	// The only generator died in the warm-up, and the log lacks when the coordinator noticed that.
	if r.stop == never {
		r.stop = r.died
		for _, n := range r.run.list("phases") {
			r.stop = max(r.stop, r.start+time.Duration(n.count("endMillis")+1)*ms-1)
		}
	}

	finished := r.timeOf("finished")
	r.run.require("finished", r.stop-ms <= finished && finished <= r.returned+ms, "a time after the load")
	r.run.require("finished", r.stop <= r.died+reportInterval+ms, "an end soon after the death")

	r.cutShort = min(r.interrupted, r.died) != never || some(r.run.list("thresholds"), func(t node) bool {
		return t.flag("aborted")
	})

	from := r.start
	for _, p := range r.phases {
		to := from + p.duration
		own := where(r.messages, func(m *message) bool { return m.origin == nil && m.intended >= from })
		if p.isClosed() && p.messages > 0 && len(own) >= p.messages {
			slices.SortStableFunc(own, func(a, b *message) int { return int(a.intended - b.intended) })
			last := slices.MaxFunc(own[:p.messages], func(a, b *message) int { return int(a.done - b.done) })
			end := last.done + 1 + phaseEndLead*time.Duration(min(1, len(r.fleet.clocks)))
			cameTooLate := func(m *message) bool { return m.generator == r.fleet.victim && m.done >= r.died }
			if !some(own[:p.messages], cameTooLate) {
				to = min(to, max(end, from+ms)) // no phase is shorter than the unit of its results
			}
		}

		r.planned = append(r.planned, span{from, to})
		from = to
	}
}

func (p *phase) isClosed() bool {
	for _, a := range p.arrivals {
		if a.closed {
			return true
		}
	}
	return false
}

// actual returns when phase i ran.
func (r *reference) actual(i int) span {
	return span{min(r.planned[i].from, r.stop), min(r.planned[i].to, r.stop)}
}

// seconds returns the length of phase i, from the whole milliseconds of its start and end.
func (r *reference) seconds(i int) float64 {
	return float64(r.millis(r.actual(i).to)-r.millis(r.actual(i).from)) / 1000
}

// phaseOf returns the phase in which the flow of m began.
func (r *reference) phaseOf(m *message) int {
	return slices.IndexFunc(r.planned, func(s span) bool { return s.has(m.first().intended) })
}

// load is the time from the end of the warm-up to the start of the drain.
func (r *reference) load() span {
	return span{r.planned[oneIf(r.phases[0].name == "warm-up")].from, r.planned[len(r.planned)-1].from}
}

// events returns the events that were due before their phase or the run ended, with times like those of the log.
func (r *reference) events() (all []event) {
	for i, p := range r.phases {
		for _, e := range p.events {
			e.at += r.planned[i].from
			wasDue := e.at <= r.actual(i).to && r.planned[i].from < r.stop

			// If a phase is due at the very moment at which the run is stopped, either may come first.
			cameFirst := e.at == r.stop && r.run.element("events", e.what, e.group, e.broker, r.millis(e.at)).exists()
			if wasDue || cameFirst {
				all = append(all, e)
			}
		}
	}

	for _, c := range r.consumers {
		for at := r.load().from + c.churn.every; c.churn.every > 0 && at <= min(r.load().to, r.stop); at += c.churn.every {
			all = append(all, event{at: at, what: "churn", group: c.name, length: c.churn.length})
		}
	}

	return all
}

func (r *reference) pauses(c *consumerGroup) (all []span) {
	for _, e := range where(r.events(), func(e event) bool { return e.what == "pause" && e.group == c.name }) {
		all = append(all, span{e.at, e.at + e.length})
	}
	for at := r.load().from + c.pause.every; c.pause.every > 0 && at < r.load().to; at += c.pause.every {
		all = append(all, span{at, at + c.pause.length})
	}
	slices.SortFunc(all, func(a, b span) int { return int(a.from - b.from) })
	return all
}

// isMember reports whether a member counts at a time. A run cannot know when a generator died, only when it noticed that.
func (r *reference) isMember(m *membership, at time.Duration) bool {
	return m.has(at) || (m.to >= r.died && span{m.from, r.stop}.has(at))
}

// consumingTime returns for how much of a span one of the groups had a member and was not paused.
func (r *reference) consumingTime(s span, groups ...*consumerGroup) (total time.Duration) {
	edges := []time.Duration{s.from}
	for _, m := range r.members {
		edges = append(edges, m.from, m.to)
	}

	for _, c := range groups {
		for _, p := range r.pauses(c) {
			edges = append(edges, p.from, p.to)
		}
	}

	edges = append(slices.Sorted(slices.Values(where(edges, s.has))), s.to)
	for i, at := range edges[:len(edges)-1] {
		if some(groups, func(c *consumerGroup) bool {
			return some(r.members, func(m *membership) bool { return m.group == c.name && r.isMember(m, at) }) &&
				!some(r.pauses(c), func(p span) bool { return p.has(at) })
		}) {
			total += edges[i+1] - at
		}
	}

	return total
}

// receiptsOf returns the deliveries to a group that the run can know of.
func (r *reference) receiptsOf(c *consumerGroup) (all []receipt) {
	pauses := r.pauses(c)
	for _, d := range where(r.deliveries, func(d *delivery) bool { return d.consumers == c }) {
		at := d.handed
		for _, p := range pauses {
			if p.has(at) {
				at = min(p.to, d.returned, max(at, d.membership.to+leavingGrace)) // a member that leaves does not wait
			}
		}

		if r.isKnown(d.receiver, at) {
			all = append(all, receipt{d, at})
		}
	}
	return all
}

func (r *reference) collectReceipts() {
	for _, c := range r.consumers {
		r.receipts = append(r.receipts, r.receiptsOf(c)...)
	}

	slices.SortStableFunc(r.receipts, func(a, b receipt) int { return int(a.at - b.at) })
	r.byClaim = map[claim][]receipt{}
	for _, d := range where(r.receipts, func(d receipt) bool { return d.message != nil }) {
		r.byClaim[d.claim] = append(r.byClaim[d.claim], d)
	}
}

func (r *reference) isFirst(d receipt) bool { return d.message != nil && r.byClaim[d.claim][0] == d }

// claims returns the deliveries that a group is owed.
func (r *reference) claims(c *consumerGroup) (all []claim) {
	for _, name := range c.subscribers() {
		for _, m := range where(r.sent, func(m *message) bool { return r.isAcked(m) && c.selects(m) && c.filter != "opaque" }) {
			all = append(all, claim{name, m})
		}
	}
	return all
}
