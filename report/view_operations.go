package report

import (
	"slices"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
)

// closedLoops warns that the latencies of closed-loop phases hide waiting times.
func closedLoops(l Language, phases []results.Phase) []string {
	var names []string
	for _, p := range phases {
		if p.Closed {
			names = append(names, clean(p.Name))
		}
	}
	if len(names) == 0 {
		return nil
	}
	return []string{l.say("Closed loop (%s): each sender waits for its answer before it sends again, so a slow target is asked less. Latency counts from the call there, and hides the time that messages would have waited for their turn: do not compare it with an open loop.", l.list(names))}
}

// ofGroups returns the operations of one kind that belong to a group, and how
// many groups there are.
func ofGroups(p results.Phase, name string) []results.Operation {
	var out []results.Operation
	for _, o := range p.Operations {
		if o.Name == name && o.Group != "" {
			out = append(out, o)
		}
	}
	return out
}

// groupNames returns the groups that a kind of operation has over all phases.
func groupNames(run *results.Run, name string) []string {
	var out []string
	for _, p := range run.Phases {
		for _, o := range ofGroups(p, name) {
			if !slices.Contains(out, o.Group) {
				out = append(out, o.Group)
			}
		}
	}
	return out
}

// groupsSection has the figures of each group. With a single group, those of the phases
// are enough.
func groupsSection(l Language, run *results.Run) *section {
	s := &section{ID: "groups", Title: l.say("By group"), Brief: true, Lead: []string{
		l.say("The same messages as above, by producer group and by consumer group. Latencies count from the intended send time.")}}
	for _, kind := range []struct{ op, caption, planned string }{
		{results.OpSend, l.say("Sent, by producer group"), l.say("Planned")},
		{results.OpReceive, l.say("Received, by consumer group"), l.say("Expected")},
		{results.OpReply, l.say("Replies, by producer group"), l.say("Asked")},
	} {
		if len(groupNames(run, kind.op)) > 1 {
			s.Tables = append(s.Tables, groupTables(l, run, kind.op, kind.caption, kind.planned)...)
		}
	}
	if len(s.Tables) == 0 {
		return nil
	}
	return s
}

// groupTables returns the counts and rates of an operation by group, and its latencies.
func groupTables(l Language, run *results.Run, op, caption, planned string) []table {
	t := table{Caption: caption, Left: 2, Head: l.heads("Phase", "Group", "", "Done", "Errors", "Offered/s", "Done/s")}
	times := table{Caption: l.say("%s: latency", caption), Left: 2, Head: l.heads("Phase", "Group", "p50", "p99", "p99.9")}
	t.Head[2] = planned
	for _, p := range run.Phases {
		for _, o := range ofGroups(p, op) {
			bad := sumOf(o.Errors)
			want := Count(o.Planned)
			if o.Planned == 0 && o.Count > 0 {
				want = none // an expression of the broker decides
			}
			t.addIf(bad > 0, phaseName(l, p), clean(o.Group), want, Count(o.Count), Count(bad), offered(p, &o), perSec(o.Rate))
			times.add(phaseName(l, p), clean(o.Group), latencyAt(l, &o.Latency, "p50"), latencyAt(l, &o.Latency, "p99"), latencyAt(l, &o.Latency, "p99.9"))
		}
	}
	if op == results.OpReceive { // deliveries have no errors
		t.Head = slices.Delete(t.Head, 4, 5)
		for i := range t.Rows {
			t.Rows[i].Cells = slices.Delete(t.Rows[i].Cells, 4, 5)
		}
	}
	return []table{t, times}
}

func replySection(l Language, run *results.Run) *section {
	s := &section{ID: "replies", Title: l.say("Requests and replies"), Brief: true, Figures: []string{"reply"}, Lead: []string{
		l.say("From the intended time of a request until its reply came: the way through the broker and back, and the work of the consumer that answered.")}}
	got := table{Caption: l.say("Requests"), Left: 1, Head: l.heads("Phase", "Asked", "Answered", "Not answered", "Offered/s", "Answered/s")}
	lat := latencyTable(l, l.say("Reply latency, from the intended time of the request"))
	for _, p := range run.Phases {
		if o := operation(p, results.OpReply); o != nil {
			missing := max(0, o.Planned-o.Count)
			got.addIf(missing > 0, phaseName(l, p), Count(o.Planned), Count(o.Count), Count(missing), offered(p, o), perSec(o.Rate))
			addLatency(l, &lat, p, o.Latency)
		}
	}
	if len(got.Rows) == 0 {
		return nil
	}
	s.Tables = []table{got, lat}
	return s
}

// deliverySection says how punctual delayed messages were.
func deliverySection(g *gathered) *section {
	l, run := g.l, &g.rec.Run
	s := &section{ID: "delivery", Title: l.say("Precision of delayed messages"), Brief: true, Figures: []string{"delivery"}, Lead: []string{
		l.say("Late is the time from the moment a message was due until the consumer got it. Early messages are counted separately and are in no percentile.")}}
	t := table{Caption: l.say("How late messages were delivered"), Left: 2,
		Head: l.heads("Phase", "Group", "Delivered", "Early", "Late p50", "p90", "p99", "p99.9", "Max")}
	var early int64
	for _, p := range run.Phases {
		all := ofGroups(p, results.OpDelivery)
		if o := operation(p, results.OpDelivery); o != nil {
			addDelivery(&t, phaseName(l, p), l.say("all"), o)
			early += earlyOf(o)
		}
		if len(all) < 2 {
			continue
		}
		for i := range all {
			addDelivery(&t, phaseName(l, p), clean(all[i].Group), &all[i])
		}
	}
	if len(t.Rows) == 0 {
		return nil
	}
	if early = max(early, run.Ledger.Early); early > 0 {
		s.Mind = append(s.Mind, l.say("%s came too early.", l.plural(early, "message")))
		if by := earliness(l, g.rec.Histogram(results.LogEarly, nil)); by != "" {
			s.Mind = append(s.Mind, by)
		}
	}
	s.Tables = []table{t}
	return s
}

func addDelivery(t *table, phase, group string, o *results.Operation) {
	top := none
	if o.Latency.Count > 0 {
		top = Micros(o.Latency.Max)
	}
	early := earlyOf(o)
	t.addIf(early > 0, phase, group, Count(o.Count), Count(early), percentile(o.Latency.P50), percentile(o.Latency.P90),
		percentile(o.Latency.P99), percentile(o.Latency.P999), top)
}

// earlyOf counts the deliveries that have no lateness: they came before their time.
func earlyOf(o *results.Operation) int64 { return max(o.NegativeTime, o.Count-o.Latency.Count, 0) }

// earliness says how early the early messages were.
func earliness(l Language, h *hdrhistogram.Histogram) string {
	by := results.LatencyOf(h)
	if by.Count == 0 {
		return ""
	}
	return l.say("They were early by %s at most, p50 %s, p99 %s.", Micros(by.Max), percentile(by.P50), percentile(by.P99))
}

// catchUpSection says how consumers caught up with backlogs.
func catchUpSection(l Language, run *results.Run) *section {
	t := table{Caption: l.say("Backlogs at the start of a phase"), Left: 1, Head: l.heads("Phase", "Backlog", "Caught up", "Received", "Drained/s", "Sent/s")}
	for _, p := range run.Phases {
		c := p.CatchUp
		if c == nil {
			continue
		}
		after := l.say("✗ not in it")
		if c.Millis >= 0 {
			after = micros(float64(c.Millis) * 1000)
		}
		sent := none
		if o := operation(p, results.OpSend); o != nil {
			sent = perSec(o.Rate)
		}
		t.addIf(c.Millis < 0, phaseName(l, p), Count(c.Backlog), after, Count(c.Received), perSec(c.Rate), sent)
	}
	if len(t.Rows) == 0 {
		return nil
	}
	return &section{ID: "catch-up", Title: l.say("Catching up"), Brief: true, Tables: []table{t}, Figures: []string{"backlog"}, Lead: []string{
		l.say("A backlog is what was acknowledged and due, but not yet received, when a phase began. “Caught up” is how long the consumers took for it. The drain rate counts all first deliveries in that time. Fresh messages kept coming in, so the backlog itself went down by the difference.")}}
}
