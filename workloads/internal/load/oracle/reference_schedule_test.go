package oracle

import (
	"fmt"
	"math"
	"slices"
	"sort"
	"time"
)

// pacerSlack is how long a pacer may sleep beyond an arrival, to send several messages at once.
const pacerSlack = 100 * us

// awake returns when a pacer could send a message that was due at a time.
func (r *reference) awake(at time.Duration) time.Duration {
	for i, p := range r.phases {
		if p.messages > 0 && p.isClosed() && at == r.planned[i].from+p.duration { // the stall does not delay the end of such a phase
			return at
		}
	}

	if r.stall.has(at) {
		return r.stall.to
	}
	return at
}

// ready returns when a pacer turned to m, which may then have waited for its key.
func (r *reference) ready(m *message) time.Duration {
	if i := r.phaseOf(m); m.group.isStep || (i >= 0 && r.phases[i].arrivals[m.group.name].closed) {
		return m.intended
	}
	return r.awake(m.scheduled())
}

// expected returns the number of messages until a time of the phase: the area under the curve.
func (a arrivals) expected(until time.Duration) (area float64) {
	for i := 1; i < len(a.curve); i++ {
		p, q := a.curve[i-1], a.curve[i]
		if x := min(until.Seconds(), q.seconds) - p.seconds; x > 0 {
			area += x * (p.rate + (q.rate-p.rate)*x/(q.seconds-p.seconds)/2)
		}
	}
	return area
}

// checkSchedule compares the intended times with the workload, because a latency is only as right as the time from
// which it counts. An arrival that the target never saw has been dropped.
func (r *reference) checkSchedule() {
	for k, g := range r.senders() {
		// The engine chooses where in the even spacing the first send of a phase lies. If the target saw none, this offset
		// is that of arrival.Schedule: it carries over from the last phase, and begins at a multiple of the golden ratio.
		initial := math.Mod(float64(k)*math.Phi, 1) * float64(g.batch)
		offset := initial
		for i, p := range r.phases {
			n := r.run.element("phases", p.name)
			a := p.arrivals[g.name]
			from := r.planned[i].from
			batch := float64(g.batch)
			own := where(r.messages, func(m *message) bool { return m.group == g && r.phaseOf(m) == i })
			sends := where(own, func(m *message) bool { return m.leadsBatch || g.kind == "linger" })
			if g.kind == "linger" && !a.closed {
				r.checkBatches(n, g, r.planned[i].to, own)
			}

			slices.SortFunc(sends, func(a, b *message) int { return int(a.intended - b.intended) })

			switch mean := a.expected(p.duration) / batch; {
			case a.closed:
				n.require("schedule", p.messages == 0 || len(own) <= p.messages, "no more than its messages")
				n.require("schedule", g.kind == "ordered" || !some(own, func(m *message) bool { return m.intended != m.called }),
					"times of calls")
			case p.messages > 0 && a.yaml != "":
				n.require("schedule", r.cutShort || len(own) == p.messages, "exactly its messages")
			case g.kind == "linger" && r.cutShort: // messages were still waiting for their batches
			case !g.predictable:
				n.require("schedule", r.cutShort || math.Abs(float64(len(sends))-mean) <= 6*math.Sqrt(mean)+3,
					fmt.Sprint("about ", mean, " sends"))
			default:
				times := a.trace
				if len(sends) > 0 && a.curve != nil {
					offset = math.Mod(a.expected(sends[0].intended-from)+1e-5, batch) - 1e-5
				}

				for ; a.curve != nil && offset < a.expected(p.duration)-1e-5; offset += batch {
					times = append(times,
						time.Duration(sort.Search(int(p.duration), func(t int) bool { return a.expected(time.Duration(t)) >= offset })))
				}

				if n := len(sends); n == len(times)+1 && from+p.duration-sends[n-1].intended < us { // rounding decides its phase
					times = append(times, sends[n-1].intended-from)
					offset += batch
				}

				offset -= a.expected(p.duration)
				r.matchArrivals(n, g, from, times, sends)
			}

			switch {
			case p.messages > 0 && a.yaml != "" && !a.closed:
				offset = initial
			case a.trace != nil:
				offset = max(offset-initial, initial)
			}
		}
	}
}

// checkBatches checks that each batch was due when it reached the first of its limits, or at the end of its phase.
func (r *reference) checkBatches(n node, g *producerGroup, end time.Duration, own []*message) {
	deadlines := map[int]time.Duration{} // of each producer's previous batch, unless that was full
	for len(own) > 0 {
		size := 1 + slices.IndexFunc(append(own[1:len(own):len(own)], &message{leadsBatch: true}), func(m *message) bool {
			return m.leadsBatch
		})

		batch := own[:size]
		first := own[0]
		last := own[size-1]
		bytes := sum(batch, func(m *message) int { return m.bytes })
		due := min(first.intended+g.linger, end-1)
		n.require("schedule", last.intended <= due && size <= batchMessages && bytes-last.bytes < batchBytes,
			"no batch beyond its limits")
		n.require("schedule", first.intended > deadlines[first.producer], "no message that would have fitted into the previous batch")
		deadlines[first.producer] = due
		if size == batchMessages || bytes >= batchBytes {
			due = last.intended
			deadlines[first.producer] = 0
		}

		n.require("schedule", !some(batch, func(m *message) bool { return m.scheduled() != due }),
			fmt.Sprint("a batch at ", due-r.start))
		own = own[size:]
	}
}

func (r *reference) matchArrivals(n node, g *producerGroup, from time.Duration, times []time.Duration, sends []*message) {
	// If an arrival is due at the very moment at which the run is stopped, either may come first.
	droppedBefore := len(r.dropped)
	precededStop := func(ready time.Duration) bool {
		return ready == r.stop && r.reportedDrops(n, g) > len(r.dropped)-droppedBefore
	}

	for _, at := range times {
		at += from
		if len(sends) > 0 && (sends[0].intended-at).Abs() <= us {
			sends = sends[1:]
		} else if ready := r.awake(at); ready < min(r.stop, r.lastReport) || precededStop(ready) {
			inFlight := count(r.messages, func(m *message) bool {
				return m.group == g && m.leadsBatch && m.intended < at && m.done >= ready
			})
			n.require("schedule", inFlight >= g.maxInFlight, fmt.Sprint("a send of ", g.name, " at ", at-r.start))
			m := &message{group: g, generator: -1, intended: at, called: ready, done: ready, outcome: "dropped"}
			r.dropped = append(r.dropped, slices.Repeat([]*message{m}, g.batch)...)
		}
	}

	if len(sends) > 0 {
		n.require("schedule", false, fmt.Sprint("no send of ", g.name, " at ", sends[0].intended-r.start))
	}
}

// reportedDrops returns how many messages of a group the run says it has dropped in a phase.
func (r *reference) reportedDrops(phase node, g *producerGroup) int {
	own := where(phase.list("operations"), func(op node) bool {
		return op.text("group") == g.name || len(r.producers) == 1
	})
	return sum(own, func(op node) int { return op.child("errors").count("dropped") })
}

// lateness returns how late the scheduled messages were. The wait for an earlier message of a key is not lateness.
func (r *reference) lateness(keep func(*message) bool) (all distribution) {
	all.slack = pacerSlack

	for _, m := range where(slices.Concat(r.sent, r.dropped), keep) {
		switch i := r.phaseOf(m); {
		case i < 0 || m.group.isStep || r.phases[i].arrivals[m.group.name].closed:
		case m.group.kind == "ordered":
			all.times = append(all.times, r.ready(m)-m.intended)
		default:
			all.times = append(all.times, m.called-m.scheduled())
		}
	}

	return all
}

func (r *reference) checkGenerators() {
	all := r.run.child("generator")
	r.lateness(func(*message) bool { return true }).check(all.child("lateness"))
	all.equal("dropped", len(r.dropped))

	dropped := 0
	for i, ahead := range r.fleet.clocks {
		n := r.run.element("generators", i)
		n.equal("clockOffsetMicros", int(ahead/us))
		n.equal("clockUncertaintyMicros", 0)

		if r.died != never && i == r.fleet.victim {
			n.equal("clockDriftMicros", nil)
			n.equal("usage", nil)
			continue
		}

		n.require("clockDriftMicros", n.values["clockDriftMicros"] == 0.0, 0)
		usage := n.child("usage")
		own := r.lateness(func(m *message) bool { return m.generator == i })
		drops := usage.within("dropped", 0, len(r.dropped))
		dropped += drops
		if drops == 0 {
			own.check(usage.child("lateness"))
			continue
		}

		for name := range usage.child("lateness").values { // the log does not tell which generator dropped an arrival
			usage.child("lateness").require(name, true, nil)
		}

		usage.child("lateness").equal("count", len(own.times)+drops)
	}

	all.require("dropped", len(r.fleet.clocks) == 0 || dropped == len(r.dropped), "the sum over the generators")
}
