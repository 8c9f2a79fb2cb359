package oracle

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// precision is the relative error of a histogram with three significant digits.
const precision = 0.001

// distribution has the latencies of successes, and the number of failures, which rank slowest.
type distribution struct {
	times  []time.Duration
	failed int
	slack  time.Duration // by which each time may be wrong
}

// statistic returns "min", "mean", "max" or a percentile in microseconds. It is +Inf if failures decide it, and NaN
// if there are too few samples.
func (d distribution) statistic(name string) float64 {
	var all []float64
	total := 0.0
	for _, t := range d.times {
		all = append(all, float64(t/us))
		total += float64(t / us)
	}

	slices.Sort(all)

	for range d.failed {
		all = append(all, math.Inf(1))
		total = math.Inf(1)
	}

	switch {
	case len(all) == 0:
		return math.NaN()
	case name == "min":
		return all[0]
	case name == "max":
		return all[len(all)-1]
	case name == "mean":
		return total / float64(len(all))
	}

	percent, _ := strconv.ParseFloat(name[1:], 64)
	rank := (int(math.Round(percent*100))*len(all) + 9999) / 10000
	if percent > 50 && rank == len(all) { // no sample lies beyond it
		return math.NaN()
	}

	return all[rank-1]
}

func (d distribution) check(n node) {
	slices.Sort(d.times)
	n.equal("count", len(d.times))
	n.equal("failed", d.failed)

	for _, name := range []string{"p50", "p90", "p95", "p99", "p99.9", "p99.99", "min", "mean", "max"} {
		if name == "min" { // from here on, only successes count
			d.failed = 0
		}

		switch v, slack := d.statistic(name), float64(d.slack/us)+1; {
		case v < math.Inf(1):
			n.between(name, v*(1-precision)-slack, v*(1+precision)+slack)
		case name[0] == 'p':
			n.equal(name, nil)
		default:
			n.equal(name, 0)
		}
	}
}

// sample is one message in one operation.
type sample struct {
	*message
	op, owner, via string // the operation, its group and its broker
	phase, call    int
	end            time.Duration
	result         string // "ok", the name of an error, "missing", "skipped", "one-way", or "" if it is not known
	isPlanned      bool
	isTimed        bool // it belongs to the operation's latencies
}

func (s *sample) isOK() bool { return s.result == "ok" }

func (s *sample) isFailure() bool {
	return !s.isOK() && s.result != "skipped" && s.result != "one-way" && s.result != ""
}

func (r *reference) collectSamples() {
	// add adds a sample to an operation. A special message has its latency in a second operation instead.
	add := func(s sample, op string, special bool, second string) {
		s.phase = r.phaseOf(s.message)
		s.op = op
		s.isTimed = !special
		r.samples = append(r.samples, new(s))
		if special {
			s.op, s.isTimed = second, op == "send" || !s.isOK() || (s.end >= s.due && r.knowsDueTimes()) // an early message has no latency
			r.samples = append(r.samples, new(s))
		}
	}

	for _, m := range slices.Concat(r.sent, r.dropped) {
		s := sample{
			message: m, owner: m.group.name, via: cmp.Or(m.broker, "unattributed"), end: m.done, result: r.outcome(m), isPlanned: true,
		}
		switch s.result {
		case "acked":
			s.result = "ok"
		case "":
			s.via = ""
			s.end = never
		}

		add(s, "send", m.group.kind == "request", "reply")
	}

	for _, d := range where(r.receipts, r.isFirst) {
		s := sample{
			message: d.message, owner: d.consumers.name, via: d.place.broker, end: d.at, result: "ok",
			isPlanned: d.consumers.filter != "opaque",
		}
		add(s, "receive", d.due > 0, "delivery")
	}

	for _, g := range r.consumers {
		for _, c := range where(r.claims(g), func(c claim) bool { return r.byClaim[c] == nil }) {
			s := sample{message: c.message, owner: g.name, end: never, result: "missing", isPlanned: true}
			if r.skipped[c] {
				s.result = "skipped"
			}
			add(s, "receive", c.due > 0, "delivery")
		}
	}

	for _, g := range where(r.consumers, r.timesProcessing) {
		r.collectProcessed(g)
	}

	r.passages = map[*consumerGroup]map[*message]*passage{}
	for _, step := range r.steps() {
		r.passages[step] = r.findPassages(step)
	}
	for _, g := range where(r.consumers, r.endsChain) {
		r.collectFlows(g)
	}
	if r.service != nil {
		r.collectMatches()
	}
}

// operationOf returns what run.json says about an operation of a consumer group in a phase.
func (r *reference) operationOf(p *phase, op string, g *consumerGroup) node {
	return r.run.element("phases", p.name).element("operations", op, strings.Repeat(g.name, oneIf(len(r.groups()) > 1)))
}

// operation returns the samples of an operation, for a group and a broker or, with "", for all.
func (r *reference) operation(op, group, broker string) []*sample {
	return where(r.samples, func(s *sample) bool {
		return s.op == op && (group == "" || s.owner == group) && (broker == "" || s.via == broker)
	})
}

func latencies(samples []*sample, from func(*sample) time.Duration) (d distribution) {
	for _, s := range samples {
		d.failed += oneIf(s.isTimed && s.isFailure())
		if s.isTimed && s.isOK() {
			d.times = append(d.times, s.end-from(s))
		}
	}
	return d
}

func fromCall(s *sample) time.Duration { return s.called }

func fromIntended(s *sample) time.Duration {
	if s.op == "delivery" || (s.op == "processed" && s.due > 0) {
		return s.due
	}
	return s.intended
}

func perSecond(n int, seconds float64) float64 {
	if seconds <= 0 {
		return 0
	}
	return float64(n) / seconds
}

func (r *reference) checkPhases() {
	var nodes []node
	for i, p := range r.phases {
		n := r.run.element("phases", p.name)
		if r.cutShort && r.millis(r.planned[i].from) >= r.millis(r.stop) && !n.exists() {
			break
		}

		nodes = append(nodes, n)
		n.equal("startMillis", r.millis(r.actual(i).from))
		n.equal("endMillis", r.millis(r.actual(i).to))
		n.equal("warmup", p.name == "warm-up")
		n.equal("closed", p.isClosed())
		r.checkBacklog(n, r.actual(i))
	}

	r.checkEndOfDrain()
	check := func(list, op, group, broker string) {
		samples := r.operation(op, group, broker)
		for i, phase := range nodes {
			// Nothing is planned for the drain, so it may have no operations.
			isRequired := len(samples) > 0 && r.phases[i].name != "drain"
			if op == "processed" || op == "flow" {
				isRequired = some(samples, func(s *sample) bool { return s.phase == i })
			}

			if n := phase.element(list, op, group+broker); n.exists() || isRequired {
				r.checkOperation(n, op, broker != "", i, samples)
			}
		}
	}

	for _, op := range []string{"send", "reply", "receive", "delivery", "processed", "flow"} {
		check("operations", op, "", "")

		for _, broker := range append([]string{"unattributed"}, r.target.brokers...) {
			check("brokers", op, "", broker)
		}

		// A step of a chain has one name as a producer group and as a consumer group.
		isOfProducers := op == "send" || op == "reply"
		for _, g := range where(r.producers, func(*producerGroup) bool { return isOfProducers && len(r.producers) > 1 }) {
			check("operations", op, g.name, "")
		}

		for _, g := range where(r.groups(), func(*consumerGroup) bool { return len(r.groups()) > 1 }) {
			check("operations", op, g.name, "")
		}
	}
}

func (r *reference) checkOperation(n node, op string, ofBroker bool, phase int, all []*sample) {
	ofSends := op == "send" || op == "reply"
	bytes := func(s *sample) int { return s.bytes * oneIf(s.isOK() && (op == "send" || op == "receive")) }
	own := where(all, func(s *sample) bool { return s.phase == phase })
	completed := where(all, func(s *sample) bool { return s.isOK() && r.actual(phase).has(s.end) })
	planned := count(own, func(s *sample) bool { return s.isPlanned && (ofSends || !ofBroker) })
	n.equal("planned", planned)
	n.equal("count", count(own, (*sample).isOK))
	n.equal("completed", len(completed))
	n.equal("offeredRate", perSecond(planned, r.seconds(phase)))
	n.equal("rate", perSecond(len(completed), r.seconds(phase)))
	n.equal("bytes", sum(own, bytes))
	n.equal("completedBytes", sum(completed, bytes))
	n.equal("sends", count(own, func(s *sample) bool { return op == "send" && s.isOK() && s.leadsBatch }))
	r.checkCalls(n, own)
	n.equal("negativeTime", 0)
	n.equal("clockSkew", 0)
	n.equal("oneWay", count(own, func(s *sample) bool { return s.result == "one-way" }))
	latencies(own, fromIntended).check(n.child("latency"))

	errors := map[string]int{}
	untilError := distribution{}
	for _, s := range where(own, func(s *sample) bool { return ofSends && s.isFailure() }) {
		errors[s.result]++
		if s.result != "dropped" && op == "send" {
			untilError.times = append(untilError.times, s.end-s.intended)
		}
	}

	for name, times := range errors {
		n.child("errors").equal(name, times)
	}

	if ofSends && !ofBroker {
		latencies(own, fromCall).check(n.child("serviceTime"))
		untilError.check(n.child("errorLatency"))
	}

	for priority := range 3 * oneIf(op == "receive" && !ofBroker) {
		if with := where(own,
			func(s *sample) bool { return s.group.kind == "priority" && s.priority == priority && s.isOK() }); with != nil {
			latencies(with, fromIntended).check(n.element("priorities", priority).child("latency"))
		}
	}
}

// checkEndOfDrain checks that the drain did not end early while something was outstanding. A message that a rewind has
// skipped is not outstanding, even if a paused member still holds it and receives it later.
func (r *reference) checkEndOfDrain() {
	outstanding := some(r.samples, func(s *sample) bool {
		isOfChain := s.op == "flow" && !r.isOfService(threshold{op: s.op, group: s.owner}) // its messages have samples of their own
		isAwaited := r.fates[claim{s.owner, s.message}] != "dead" && !r.isOpaque(s.owner)
		if isOfChain || (s.op == "processed" && !isAwaited) {
			return false
		}
		return s.end > r.stop && s.result != "skipped" && s.isPlanned && r.isAcked(s.message) && !r.isSkipped(claim{s.owner, s.message})
	})
	r.run.require("finished", r.cutShort || !outstanding || r.stop >= r.planned[len(r.planned)-1].to, "a drain of full length")
}

func (r *reference) isOpaque(group string) bool {
	return some(r.consumers, func(c *consumerGroup) bool { return c.name == group && c.filter == "opaque" })
}

func (r *reference) checkRejections() {
	for _, code := range []int{2, 10, 14} {
		all := where(r.sent, func(m *message) bool { return m.code == code && r.outcome(m) != "" })
		slices.SortFunc(all, func(a, b *message) int { return int(a.done - b.done) })

		if len(all) > 0 {
			n := r.run.element("rejections", code)
			n.equal("name", all[0].outcome)
			n.equal("remark", "remark "+strconv.Itoa(code))
			n.equal("count", len(all))
			n.equal("firstMillis", r.millis(all[0].done))
			n.equal("lastMillis", r.millis(all[len(all)-1].done))
		}
	}
}

func (r *reference) checkReplication() {
	if len(r.slaveLags) == 0 {
		return
	}

	n := r.run.element("replication", "broker-a")
	lags := distribution{}
	for _, s := range where(r.slaveLags, func(s slaveLag) bool { return r.load().has(s.at) && s.at <= r.stop }) {
		lags.times = append(lags.times, time.Duration(s.behind)*us)
	}

	n.equal("samples", len(lags.times))

	for _, name := range []string{"p50", "p99", "max"} {
		if v := lags.statistic(name); math.IsNaN(v) {
			n.require(name, isZero(n.values[name]), nil)
		} else {
			n.between(name, v, v*(1+precision))
		}
	}

	if near := where(r.slaveLags, func(s slaveLag) bool { return s.behind < 1<<20 }); near != nil {
		n.child("caughtUp").equal("bytes", int(near[0].confirmed-r.slaveLags[0].confirmed))
		n.child("caughtUp").equal("millis", int((near[0].at-r.slaveLags[0].at)/ms))
	}
}
