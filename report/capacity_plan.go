package report

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/results"
)

// ranOut names the resource that ran out first, with its figures.
func ranOut(l Language, c *results.Capacity) string {
	switch {
	case len(c.Steps) == 0:
		return l.say("Nothing was measured.")
	case c.Answer.End == "max":
		return l.say("Nothing ran out: allow a higher --max-rate to find the limit.")
	case len(c.Resources) == 0 || !c.Resources[0].Out:
		return l.say("No resource that could be watched was used up at the edge.")
	}
	r := c.Resources[0]
	switch r.Name {
	case "refusals":
		return l.say("The broker refused first: it turned %s of the messages away, with %s.", Percent(r.Used), clean(r.About))
	case "generator":
		return l.say("The generator ran out first, not the target: it was %s late (p99).", micros(r.Used))
	case "page cache":
		return l.say("The page cache ran out first: brokers read %s a second from their disk to serve consumers.", Bytes(int64(r.Used)))
	case "consumers":
		return l.say("The workload's consumers ran out first: the threads of %s were at work for %s of the time.", clean(r.About), Percent(r.Used))
	case "disk":
		if r.Unit == "share" {
			return l.say("The disk ran out first: processes waited for it for %s of the time.", Percent(r.Used))
		}
	case "machine CPU":
		if c.NodeCores == 0 {
			return l.say("The processors of the generator's machine ran out first: %s of %s cores were busy.", digits3(round3(r.Used)), digits3(r.Limit))
		}
		return l.say("The processors of this machine ran out first, which nodes and generator share: %s of %s cores were busy, %s of them with nodes and generator.",
			digits3(round3(r.Used)), digits3(r.Limit), digits3(round3(r.Mine)))
	}
	return l.say("%s ran out first: %s of %s.", resourceName(l, r.Name), used(l, r.Used, r.Unit), used(l, r.Limit, r.Unit))
}

func resourceName(l Language, name string) string {
	names := map[string]string{
		"refusals": l.say("Refusals by the broker"), "disk": l.say("Disk"), "page cache": l.say("Page cache, read from the disk"),
		"broker CPU": l.say("Processors of the busiest broker"), "machine CPU": l.say("Processors of this machine"), "loopback": l.say("Loopback network"),
		"generator": l.say("Generator, lateness (p99)"), "consumers": l.say("Threads of the workload's consumers"),
	}
	if full, ok := names[name]; ok {
		return full
	}
	return clean(name)
}

// used writes an amount of a resource.
func used(l Language, v float64, unit string) string {
	switch unit {
	case "cores":
		return l.say("%s cores", digits3(round3(v)))
	case "bytes/s":
		return Bytes(int64(v)) + "/s"
	case "/s":
		return Rate(v)
	case "us":
		return micros(v)
	case "share":
		return Percent(v)
	}
	return Count(int64(v))
}

func resourcesSection(l Language, c *results.Capacity) *section {
	t := table{Caption: l.say("At the edge"), Left: 1, Head: l.heads("Resource", "Used", "Limit", "Share", "Result")}
	for _, r := range c.Resources {
		limit, share, word := none, none, l.say("there was room")
		if r.Limit > 0 {
			limit = used(l, r.Limit, r.Unit)
			share = Percent(r.Used / r.Limit)
		}
		switch {
		case r.Out && r.Ours:
			word = l.say("ran out; not the target's alone")
		case r.Out:
			word = l.say("ran out")
		case r.Limit > 0 && r.Used >= 0.9*r.Limit:
			word = l.say("full, but the objectives were met")
		case r.Limit == 0 && r.Unit == "bytes/s" && r.Name == "disk":
			word = l.say("limit not known: rmqbench calibrate measures it")
		}
		t.addIf(r.Out, resourceName(l, r.Name), used(l, r.Used, r.Unit), limit, share, word)
	}
	if len(t.Rows) == 0 {
		return nil
	}
	s := &section{ID: "resources", Title: l.say("What ran out"), Brief: true, Tables: []table{t}, Lead: []string{
		l.say("Averages over the phase, in the run at the lowest rate that was bad; a resource counts as used up at nine tenths of its limit.")}}
	if c.Answer.Missed == 0 && c.Answer.Unmeasurable == 0 {
		s.Lead = []string{l.say("Averages over the phase, in the run at the highest rate; no rate was bad.")}
	}
	if c.NodeCores == 0 {
		s.Mind = []string{l.say("The nodes are not on this machine: their processors and disks could not be watched.")}
	}
	return s
}

// planned is one figure of a plan.
type planned struct {
	question, answer, formula string
	measured, extrapolated    string
}

func (p planned) note(l Language) note {
	n := note{Title: l.say("%s: %s", p.question, p.answer)}
	for _, f := range []fact{{l.say("Formula"), p.formula}, {l.say("Measured"), p.measured}, {l.say("Assumed"), p.extrapolated}} {
		if f.Value != "" {
			n.Facts = append(n.Facts, f)
		}
	}
	return n
}

// planSection shows the plan. Each figure has its formula, the measurement that it is
// based on, and what was assumed.
func planSection(l Language, c *results.Capacity) *section {
	p := c.Plan
	if p == nil {
		return nil
	}
	s := &section{ID: "plan", Title: l.say("Plan for %s", Rate(p.Target)), Brief: true}
	size := l.say("messages as in the workload")
	if m := c.PlanStep(); m != nil && m.Use.BodyBytes > 0 {
		size = l.say("messages of %s", Bytes(int64(m.Use.BodyBytes)))
	}
	s.Mind = []string{l.say("For %s, a replication factor of %d, and machines like this one. What is assumed was extrapolated, not measured.",
		size, max(1, c.Replicas))}
	if p.UpperBound {
		s.Mind = append(s.Mind, l.say("The limit of the brokers was not found, so fewer may do. Each of them would then need more disk and memory."))
	}
	for _, one := range slices.Concat(planBrokers(l, c), planDisk(l, c), planMemory(l, c), planDrain(l, c)) {
		s.Notes = append(s.Notes, one.note(l))
	}
	return s
}

// measuredIn names the run that the figures at the answer's rate are from.
func measuredIn(l Language, c *results.Capacity) string {
	m := c.PlanStep()
	if m == nil {
		return l.say("nothing")
	}
	if c.Brokers <= 1 {
		return l.say("run %s: %s by 1 broker", clean(m.Folder), Rate(m.Achieved))
	}
	return l.say("run %s: %s by %d brokers", clean(m.Folder), Rate(m.Achieved), c.Brokers)
}

func planBrokers(l Language, c *results.Capacity) []planned {
	p, usable := c.Plan, c.Plan.PerBroker*(1-c.Ask.Headroom)
	one := planned{question: l.say("Brokers that take messages"), answer: atMost(l, p, strconv.Itoa(p.Brokers)), measured: measuredIn(l, c),
		formula: l.say("%s ÷ (%s a broker × %s) = %s, rounded up to %d, and one more that may fail", Rate(p.Target), Rate(p.PerBroker),
			Percent(1-c.Ask.Headroom), digits3(round3(p.Target/usable)), p.Needed)}
	if p.Needed > c.Brokers {
		one.extrapolated = l.say("%d brokers do as much each as %d did, with consumers and disks in proportion", p.Needed, max(1, c.Brokers))
	}
	if c.Replicas <= 1 {
		return []planned{one}
	}
	return []planned{one, {question: l.say("Nodes with all replicas"), answer: atMost(l, p, strconv.Itoa(p.Nodes)),
		formula: l.say("%d brokers × %d replicas", p.Brokers, c.Replicas), measured: measuredIn(l, c)}}
}

func planDisk(l Language, c *results.Capacity) []planned {
	p, kept, m := c.Plan, planTime(l, c.Ask.Retention), c.PlanStep()
	if p.StoredBytes == 0 || m == nil {
		return []planned{{question: l.say("Disk"), answer: l.say("not known"), measured: l.say("nothing: the brokers did not tell how much they stored")}}
	}
	size := Bytes(int64(p.StoredBytes))
	stored := l.say("run %s: the commit log grew by %s a message; queue and index take the rest", clean(m.Folder), Bytes(int64(m.Use.StoredBytes)))
	if c.Profile.Kind == "external" { // the log has the messages of all its users
		stored = l.say("run %s: the commit logs grew by %s for each message of this run, including what others stored meanwhile; less may be enough", clean(m.Folder), Bytes(int64(m.Use.StoredBytes)))
	}
	all := l.say("the rate stays the same for all that time")
	each := l.say("%s ÷ %s × %s a message × %s", Rate(p.Target), l.plural(int64(p.Needed), "broker"), size, kept)
	if p.DiskUsable > 0 { // plans of older versions have none
		each = l.say("%s ÷ %s, because brokers delete messages early when their disk is fuller", each, Percent(p.DiskUsable))
	}
	return []planned{
		{l.say("Disk of a broker"), Bytes(int64(p.DiskBytes)), each, stored, all},
		{l.say("Disks of the cluster"), Bytes(int64(p.DiskTotal)), l.say("%s × %d nodes", Bytes(int64(p.DiskBytes)), p.Nodes), stored, all},
	}
}

func planMemory(l Language, c *results.Capacity) []planned {
	p, m := c.Plan, c.PlanStep()
	if m == nil || p.OwnBytes == 0 {
		return []planned{{question: l.say("Memory of a broker"), answer: l.say("not known"), measured: l.say("nothing: the brokers' processes were not seen")}}
	}
	return []planned{{l.say("Memory of a broker"), Bytes(int64(p.OwnBytes + p.CacheBytes)),
		l.say("%s of its own + %s of page cache, for consumers up to 60 s behind", Bytes(int64(p.OwnBytes)), Bytes(int64(p.CacheBytes))),
		l.say("run %s: the most memory that a broker had of its own", clean(m.Folder)), l.say("it needs no more with more topics, queues and connections")}}
}

func planDrain(l Language, c *results.Capacity) (all []planned) {
	p, ask, d := c.Plan, c.Ask, c.Drain
	if ask.Backlog == 0 && ask.Outage == 0 {
		return nil
	}
	if p.DrainRate == 0 || d == nil {
		return []planned{{question: l.say("Time to drain a backlog"), answer: l.say("not known"), measured: l.say("nothing: no backlog was drained in this search")}}
	}
	speed, target := Rate(p.DrainRate), Rate(p.Target)
	from := l.say("run %s: %s deliveries, %s a second while the consumers were at work", clean(d.Folder), Count(d.Backlog), Count(int64(d.Rate)))
	if !d.Done {
		from = l.say("%s; some were left at its end", from)
	}
	all = []planned{{question: l.say("Rate at which a backlog drains"), answer: speed, measured: from,
		formula: l.say("%s deliveries a second ÷ %s of each message ÷ %s × %s", Count(int64(d.Rate)), digits3(round3(d.PerMessage)),
			l.plural(int64(max(1, c.Brokers)), "broker"), l.plural(int64(p.Needed), "broker"))}}
	if p.Needed > c.Brokers {
		all[0].extrapolated = l.say("there are more consumers when there are more brokers")
	}
	scaled := func(messages float64) string {
		return l.say("%s times the measured backlog drains as fast, even from disk",
			digits3(round3(messages*d.PerMessage/float64(max(1, d.Backlog)))))
	}
	busy := func(messages float64) string {
		return l.say("%s; consumers are as fast while messages arrive", scaled(messages))
	}
	if ask.Backlog > 0 {
		size := Count(int64(ask.Backlog))
		all = append(all,
			planned{l.say("To drain %s messages while nothing arrives", size), planTime(l, p.BacklogIdle), l.say("%s ÷ %s", size, speed), from, scaled(ask.Backlog)},
			planned{l.say("To drain %s messages while others arrive", size), planTime(l, p.BacklogBusy), l.say("%s ÷ (%s − %s)", size, speed, target), from, busy(ask.Backlog)})
	}
	if ask.Outage > 0 {
		away := planTime(l, ask.Outage)
		all = append(all, planned{l.say("To catch up when consumers were away for %s", away), planTime(l, p.OutageBusy),
			l.say("%s × %s ÷ (%s − %s)", target, away, speed, target), from, busy(p.OutageBacklog)})
	}
	return all
}

// planTime returns seconds of a plan as text; below 0 stands for never.
func planTime(l Language, seconds float64) string {
	switch {
	case seconds < 0:
		return l.say("never: no faster than messages arrive")
	case seconds < 60:
		return micros(seconds * 1e6)
	case seconds >= 48*3600 && seconds < math.MaxInt32:
		return l.say("%s days", digits3(round3(seconds/86400)))
	case seconds >= math.MaxInt32:
		return l.say("more than 60 years")
	}
	return strings.TrimSuffix(strings.TrimSuffix(longTime(time.Duration(seconds*float64(time.Second))), " 0 s"), " 0 min")
}
