package capacity

import (
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// describeBottleneck names the resource that ran out first, with its figures.
func describeBottleneck(l locale.Language, c *results.Capacity) string {
	switch {
	case len(c.Steps) == 0:
		return l.Sprintf("Nothing was measured.")
	case c.Answer.End == "max":
		return l.Sprintf("Nothing ran out: allow a higher --max-rate to find the limit.")
	case len(c.Resources) == 0 || !c.Resources[0].Out:
		return l.Sprintf("No resource that could be watched was used up at the edge.")
	}
	r := c.Resources[0]
	switch r.Name {
	case "refusals":
		return l.Sprintf("The broker refused first: it turned %s of the messages away, with %s.", locale.Percent(r.Used), locale.Clean(r.About))
	case "generator":
		return l.Sprintf("The generator ran out first, not the target: it was %s late (p99).", locale.Micros(r.Used))
	case "page cache":
		return l.Sprintf("The page cache ran out first: brokers read %s a second from their disk to serve consumers.", locale.Bytes(int64(r.Used)))
	case "consumers":
		return l.Sprintf("The workload's consumers ran out first: the threads of %s were at work for %s of the time.", locale.Clean(r.About), locale.Percent(r.Used))
	case "disk":
		if r.Unit == "share" {
			return l.Sprintf("The disk ran out first: processes waited for it for %s of the time.", locale.Percent(r.Used))
		}
	case "machine CPU":
		if c.NodeCores == 0 {
			return l.Sprintf("The processors of the generator's machine ran out first: %s of %s cores were busy.", locale.Decimal(r.Used), locale.Decimal(r.Limit))
		}
		return l.Sprintf("The processors of this machine ran out first, which nodes and generator share: %s of %s cores were busy, %s of them with nodes and generator.",
			locale.Decimal(r.Used), locale.Decimal(r.Limit), locale.Decimal(r.Mine))
	}
	return l.Sprintf("%s ran out first: %s of %s.", resourceName(l, r.Name), resourceCell(l, r.Used, r.Unit), resourceCell(l, r.Limit, r.Unit))
}

func resourceName(l locale.Language, name string) string {
	names := map[string]string{
		"refusals": l.Sprintf("Refusals by the broker"), "disk": l.Sprintf("Disk"), "page cache": l.Sprintf("Page cache, read from the disk"),
		"broker CPU": l.Sprintf("Processors of the busiest broker"), "machine CPU": l.Sprintf("Processors of this machine"), "loopback": l.Sprintf("Loopback network"),
		"generator": l.Sprintf("Generator, lateness (p99)"), "consumers": l.Sprintf("Threads of the workload's consumers"),
	}
	if full, ok := names[name]; ok {
		return full
	}
	return locale.Clean(name)
}

// resourceCell writes an amount of a resource.
func resourceCell(l locale.Language, v float64, unit string) doc.Cell {
	switch unit {
	case "cores":
		return doc.Number(l.Sprintf("%s cores", locale.Decimal(v)), v)
	case "bytes/s":
		return doc.ByteRate(v)
	case "/s":
		return doc.Rate(v)
	case "us":
		return doc.Micros(v)
	case "share":
		return doc.Percent(v)
	}
	return doc.Count(int64(v))
}

func resourcesSection(l locale.Language, c *results.Capacity) *doc.Section {
	t := doc.Table{Caption: l.Sprintf("At the edge"), TextColumns: 1, Head: l.Headings("Resource", "Used", "Limit", "Share", "Result")}
	for _, r := range c.Resources {
		limit, share, word := doc.NoValue, doc.NoValue, l.Sprintf("there was room")
		if r.Limit > 0 {
			limit = resourceCell(l, r.Limit, r.Unit)
			share = doc.Percent(r.Used / r.Limit)
		}
		switch {
		case r.Out && r.Ours:
			word = l.Sprintf("ran out; not the target's alone")
		case r.Out:
			word = l.Sprintf("ran out")
		case r.Limit > 0 && r.Used >= 0.9*r.Limit:
			word = l.Sprintf("full, but the objectives were met")
		case r.Limit == 0 && r.Unit == "bytes/s" && r.Name == "disk":
			word = l.Sprintf("limit not known: rmqbench calibrate measures it")
		}
		t.AddIf(r.Out, resourceName(l, r.Name), resourceCell(l, r.Used, r.Unit), limit, share, doc.Prose(word))
	}
	if len(t.Rows) == 0 {
		return nil
	}
	s := &doc.Section{ID: "resources", Title: l.Sprintf("What ran out"), Brief: true, Tables: []doc.Table{t}, Lead: []string{
		l.Sprintf("Averages over the phase, in the run at the lowest rate that was bad; a resource counts as used up at nine tenths of its limit.")}}
	if c.Answer.Missed == 0 && c.Answer.Unmeasurable == 0 {
		s.Lead = []string{l.Sprintf("Averages over the phase, in the run at the highest rate; no rate was bad.")}
	}
	if c.NodeCores == 0 {
		s.Caveats = []string{l.Sprintf("The nodes are not on this machine: their processors and disks could not be watched.")}
	}
	return s
}

// planItem is one figure of a plan.
type planItem struct {
	question, answer, formula string
	measured, extrapolated    string
}

func (p planItem) note(l locale.Language) doc.Note {
	n := doc.Note{Title: l.Sprintf("%s: %s", p.question, p.answer)}
	for _, f := range []doc.Fact{{l.Sprintf("Formula"), p.formula}, {l.Sprintf("Measured"), p.measured}, {l.Sprintf("Assumed"), p.extrapolated}} {
		if f.Value != "" {
			n.Facts = append(n.Facts, f)
		}
	}
	return n
}

// planSection shows the plan. Each figure has its formula, the measurement that it is
// based on, and what was assumed.
func planSection(l locale.Language, c *results.Capacity) *doc.Section {
	p := c.Plan
	if p == nil {
		return nil
	}
	s := &doc.Section{ID: "plan", Title: l.Sprintf("Plan for %s", locale.Rate(p.Target)), Brief: true}
	size := l.Sprintf("messages as in the workload")
	if m := c.PlanStep(); m != nil && m.Use.BodyBytes > 0 {
		size = l.Sprintf("messages of %s", locale.Bytes(int64(m.Use.BodyBytes)))
	}
	s.Caveats = []string{l.Sprintf("For %s, a replication factor of %d, and machines like this one. What is assumed was extrapolated, not measured.",
		size, max(1, c.Replicas))}
	if p.UpperBound {
		s.Caveats = append(s.Caveats, l.Sprintf("The limit of the brokers was not found, so fewer may do. Each of them would then need more disk and memory."))
	}
	for _, one := range slices.Concat(planBrokers(l, c), planDisk(l, c), planMemory(l, c), planDrain(l, c)) {
		s.Notes = append(s.Notes, one.note(l))
	}
	return s
}

// describeMeasurement names the run that the figures at the answer's rate are from.
func describeMeasurement(l locale.Language, c *results.Capacity) string {
	m := c.PlanStep()
	if m == nil {
		return l.Sprintf("nothing")
	}
	if c.Brokers <= 1 {
		return l.Sprintf("run %s: %s by 1 broker", locale.Clean(m.Folder), locale.Rate(m.Achieved))
	}
	return l.Sprintf("run %s: %s by %d brokers", locale.Clean(m.Folder), locale.Rate(m.Achieved), c.Brokers)
}

func planBrokers(l locale.Language, c *results.Capacity) []planItem {
	p, usable := c.Plan, c.Plan.PerBroker*(1-c.Ask.Headroom)
	one := planItem{question: l.Sprintf("Brokers that take messages"), answer: formatUpperBound(l, p, strconv.Itoa(p.Brokers)), measured: describeMeasurement(l, c),
		formula: l.Sprintf("%s ÷ (%s a broker × %s) = %s, rounded up to %d, and one more that may fail", locale.Rate(p.Target), locale.Rate(p.PerBroker),
			locale.Percent(1-c.Ask.Headroom), locale.Decimal(p.Target/usable), p.Needed)}
	if p.Needed > c.Brokers {
		one.extrapolated = l.Sprintf("%d brokers do as much each as %d did, with consumers and disks in proportion", p.Needed, max(1, c.Brokers))
	}
	if c.Replicas <= 1 {
		return []planItem{one}
	}
	return []planItem{one, {question: l.Sprintf("Nodes with all replicas"), answer: formatUpperBound(l, p, strconv.Itoa(p.Nodes)),
		formula: l.Sprintf("%d brokers × %d replicas", p.Brokers, c.Replicas), measured: describeMeasurement(l, c)}}
}

func planDisk(l locale.Language, c *results.Capacity) []planItem {
	p, kept, m := c.Plan, formatPlanTime(l, c.Ask.Retention), c.PlanStep()
	if p.StoredBytes == 0 || m == nil {
		return []planItem{{question: l.Sprintf("Disk"), answer: l.Sprintf("not known"), measured: l.Sprintf("nothing: the brokers did not tell how much they stored")}}
	}
	size := locale.Bytes(int64(p.StoredBytes))
	stored := l.Sprintf("run %s: the commit log grew by %s a message; queue and index take the rest", locale.Clean(m.Folder), locale.Bytes(int64(m.Use.StoredBytes)))
	if c.Profile.Kind == "external" { // the log has the messages of all its users
		stored = l.Sprintf("run %s: the commit logs grew by %s for each message of this run, including what others stored meanwhile; less may be enough", locale.Clean(m.Folder), locale.Bytes(int64(m.Use.StoredBytes)))
	}
	all := l.Sprintf("the rate stays the same for all that time")
	each := l.Sprintf("%s ÷ %s × %s a message × %s", locale.Rate(p.Target), l.Plural(int64(p.Needed), "broker"), size, kept)
	if p.DiskUsable > 0 { // plans of older versions have none
		each = l.Sprintf("%s ÷ %s, because brokers delete messages early when their disk is fuller", each, locale.Percent(p.DiskUsable))
	}
	return []planItem{
		{l.Sprintf("Disk of a broker"), locale.Bytes(int64(p.DiskBytes)), each, stored, all},
		{l.Sprintf("Disks of the cluster"), locale.Bytes(int64(p.DiskTotal)), l.Sprintf("%s × %d nodes", locale.Bytes(int64(p.DiskBytes)), p.Nodes), stored, all},
	}
}

func planMemory(l locale.Language, c *results.Capacity) []planItem {
	p, m := c.Plan, c.PlanStep()
	if m == nil || p.OwnBytes == 0 {
		return []planItem{{question: l.Sprintf("Memory of a broker"), answer: l.Sprintf("not known"), measured: l.Sprintf("nothing: the brokers' processes were not seen")}}
	}
	return []planItem{{l.Sprintf("Memory of a broker"), locale.Bytes(int64(p.OwnBytes + p.CacheBytes)),
		l.Sprintf("%s of its own + %s of page cache, for consumers up to 60 s behind", locale.Bytes(int64(p.OwnBytes)), locale.Bytes(int64(p.CacheBytes))),
		l.Sprintf("run %s: the most memory that a broker had of its own", locale.Clean(m.Folder)), l.Sprintf("it needs no more with more topics, queues and connections")}}
}

func planDrain(l locale.Language, c *results.Capacity) (all []planItem) {
	p, ask, d := c.Plan, c.Ask, c.Drain
	if ask.Backlog == 0 && ask.Outage == 0 {
		return nil
	}
	if p.DrainRate == 0 || d == nil {
		return []planItem{{question: l.Sprintf("Time to drain a backlog"), answer: l.Sprintf("not known"), measured: l.Sprintf("nothing: no backlog was drained in this search")}}
	}
	speed, target := locale.Rate(p.DrainRate), locale.Rate(p.Target)
	from := l.Sprintf("run %s: %s deliveries, %s a second while the consumers were at work", locale.Clean(d.Folder), locale.Count(d.Backlog), locale.Count(int64(d.Rate)))
	if !d.Done {
		from = l.Sprintf("%s; some were left at its end", from)
	}
	all = []planItem{{question: l.Sprintf("Rate at which a backlog drains"), answer: speed, measured: from,
		formula: l.Sprintf("%s deliveries a second ÷ %s of each message ÷ %s × %s", locale.Count(int64(d.Rate)), locale.Decimal(d.PerMessage),
			l.Plural(int64(max(1, c.Brokers)), "broker"), l.Plural(int64(p.Needed), "broker"))}}
	if p.Needed > c.Brokers {
		all[0].extrapolated = l.Sprintf("there are more consumers when there are more brokers")
	}
	scaled := func(messages float64) string {
		return l.Sprintf("%s times the measured backlog drains as fast, even from disk",
			locale.Decimal(messages*d.PerMessage/float64(max(1, d.Backlog))))
	}
	busy := func(messages float64) string {
		return l.Sprintf("%s; consumers are as fast while messages arrive", scaled(messages))
	}
	if ask.Backlog > 0 {
		size := locale.Count(int64(ask.Backlog))
		all = append(all,
			planItem{l.Sprintf("To drain %s messages while nothing arrives", size), formatPlanTime(l, p.BacklogIdle), l.Sprintf("%s ÷ %s", size, speed), from, scaled(ask.Backlog)},
			planItem{l.Sprintf("To drain %s messages while others arrive", size), formatPlanTime(l, p.BacklogBusy), l.Sprintf("%s ÷ (%s − %s)", size, speed, target), from, busy(ask.Backlog)})
	}
	if ask.Outage > 0 {
		away := formatPlanTime(l, ask.Outage)
		all = append(all, planItem{l.Sprintf("To catch up when consumers were away for %s", away), formatPlanTime(l, p.OutageBusy),
			l.Sprintf("%s × %s ÷ (%s − %s)", target, away, speed, target), from, busy(p.OutageBacklog)})
	}
	return all
}

// formatPlanTime returns seconds of a plan as text; below 0 stands for never.
func formatPlanTime(l locale.Language, seconds float64) string {
	switch {
	case seconds < 0:
		return l.Sprintf("never: no faster than messages arrive")
	case seconds < 60:
		return locale.Micros(seconds * 1e6)
	case seconds >= 48*3600 && seconds < math.MaxInt32:
		return l.Sprintf("%s days", locale.Decimal(seconds/86400))
	case seconds >= math.MaxInt32:
		return l.Sprintf("more than 60 years")
	}
	return strings.TrimSuffix(strings.TrimSuffix(locale.LongDuration(time.Duration(seconds*float64(time.Second))), " 0 s"), " 0 min")
}
