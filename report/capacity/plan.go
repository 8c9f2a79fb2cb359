package capacity

import (
	"cmp"
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// describeBottleneck names the limit by the first finding, or else by the resource that was exhausted first. On local
// nodes an exhausted resource was measured directly, and so precedes a finding against the cluster.
func describeBottleneck(l locale.Language, c *results.Capacity) string {
	exhausted := len(c.Resources) > 0 && c.Resources[0].Exhausted
	switch {
	case len(c.Steps) == 0:
		return l.Sprintf("Nothing was measured.")
	case c.Result.End == "max":
		return l.Sprintf("No resource was exhausted: raise --max-rate to find the limit.")
	case c.Result.Cause != "" && len(c.Findings) > 0 && (c.NodeCores == 0 || !exhausted || c.Result.Cause.IsInLoad()):
		return l.Sprintf("Bottleneck (%s): %s.", present.FindingPlace(l, c.Findings[0]), l.Message(c.Findings[0].What))
	case !exhausted:
		return l.Sprintf("No monitored resource was exhausted at the limit.")
	}

	resource := c.Resources[0]
	switch resource.Name {
	case "rejections":
		return l.Sprintf("The bottleneck was the broker, which rejected %s of the messages with %s.", locale.Percent(resource.Used),
			locale.Clean(resource.About))
	case "generator":
		return l.Sprintf("The bottleneck was the generator, not the target: it was %s late (p99).", locale.Micros(resource.Used))
	case "page cache":
		return l.Sprintf("The bottleneck was the page cache: brokers read %s per second from disk to serve consumers.",
			locale.Bytes(int64(resource.Used)))
	case "disk":
		if resource.Unit == "share" {
			return l.Sprintf("The bottleneck was the disk: processes waited for it %s of the time.", locale.Percent(resource.Used))
		}
	case "machine CPU":
		if c.NodeCores == 0 {
			return l.Sprintf("The bottleneck was the CPU of the generator's machine: %s of %s cores were busy.",
				locale.Decimal(resource.Used), locale.Decimal(resource.Limit))
		}
		return l.Sprintf("The bottleneck was the CPU of this machine, which nodes and generator share: %s of %s cores were "+
			"busy, %s of them with nodes and generator.",
			locale.Decimal(resource.Used), locale.Decimal(resource.Limit), locale.Decimal(resource.UsedByRun))
	}

	return l.Sprintf("%s was the bottleneck: %s of %s.", resourceName(l, resource.Name),
		resourceCell(l, resource.Used, resource.Unit),
		resourceCell(l, resource.Limit, resource.Unit))
}

// describeMoreBrokers says in at most one sentence whether more brokers would help.
func describeMoreBrokers(l locale.Language, c *results.Capacity) []string {
	switch more := c.Result.MoreBrokers; {
	case more == results.MoreBrokersYes:
		return []string{l.Sprintf("More brokers would help.")}
	case more == results.MoreBrokersNo:
		return []string{l.Sprintf("More brokers would not help: remove this bottleneck before you size the cluster.")}
	case more == results.MoreBrokersFixFirst && len(c.Findings) > 0:
		return []string{l.Sprintf("Fix %s before you add brokers: it holds the others back.", present.FindingPlace(l, c.Findings[0]))}
	case more == results.MoreBrokersUnknown && c.NodeCores == 0: // for local nodes, the resources say more
		return []string{l.Sprintf("It is not known whether more brokers would help.")}
	}

	return nil
}

func resourceName(l locale.Language, name string) string {
	names := map[string]string{
		"rejections": l.Sprintf("Rejections by the broker"), "disk": l.Sprintf("Disk"),
		"page cache": l.Sprintf("Page cache, read from the disk"),
		"broker CPU": l.Sprintf("CPU of the busiest broker"), "machine CPU": l.Sprintf("CPU of this machine"),
		"loopback":  l.Sprintf("Loopback network"),
		"generator": l.Sprintf("Generator, lateness (p99)"),
	}
	return cmp.Or(names[name], locale.Clean(name))
}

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
	table := doc.Table{
		Caption:     l.Sprintf("At the limit"),
		TextColumns: 1,
		Head:        l.Headings("Resource", "Used", "Limit", "Share", "Result"),
	}

	for _, r := range c.Resources {
		limit := doc.NoValue
		share := doc.NoValue
		word := l.Sprintf("had headroom")
		if r.Limit > 0 {
			limit = resourceCell(l, r.Limit, r.Unit)
			share = doc.Percent(r.Used / r.Limit)
		}

		switch {
		case r.Exhausted && r.GeneratorSide:
			word = l.Sprintf("exhausted; shared with the generator")
		case r.Exhausted:
			word = l.Sprintf("exhausted")
		case r.Limit > 0 && r.Used >= 0.9*r.Limit:
			word = l.Sprintf("full, but the thresholds were met")
		case r.Limit == 0 && r.Unit == "bytes/s" && r.Name == "disk":
			word = l.Sprintf("limit not known: rmqbench calibrate measures it")
		}

		table.AddIf(r.Exhausted, resourceName(l, r.Name), resourceCell(l, r.Used, r.Unit), limit, share, doc.Prose(word))
	}

	section := doc.Section{
		ID:    "resources",
		Title: l.Sprintf("Bottleneck"),
		Brief: true,
		Lead: []string{
			l.Sprintf("Averages over the phase, in the run at the lowest rate that failed. A resource counts as exhausted at " +
				"90%% of its limit.")},
	}
	if c.Result.Missed == 0 && c.Result.Unmeasurable == 0 {
		section.Lead = []string{l.Sprintf("Averages over the phase, in the run at the highest rate. No rate failed.")}
	}
	if c.NodeCores == 0 {
		section.Caveats = []string{l.Sprintf("The search did not start the nodes, so it could not monitor their CPUs and disks.")}
	}

	return section.With(table)
}

// planItem is one value of a plan, with its derivation.
type planItem struct {
	name, value, formula   string
	measured, extrapolated string
}

func (p planItem) toNote(l locale.Language) doc.Note {
	return doc.Note{Title: l.Sprintf("%s: %s", p.name, p.value), Facts: doc.KnownFacts([]doc.Fact{
		{l.Sprintf("Formula"), p.formula}, {l.Sprintf("Measured"), p.measured}, {l.Sprintf("Assumed"), p.extrapolated},
	})}
}

func planSection(l locale.Language, c *results.Capacity) *doc.Section {
	plan := c.Plan
	if plan == nil {
		return nil
	}

	section := &doc.Section{ID: "plan", Title: l.Sprintf("Plan for %s", locale.Rate(plan.Target)), Brief: true}
	size := l.Sprintf("messages as in the workload")
	if m := c.PlanStep(); m != nil && m.Use.BodyBytes > 0 {
		size = l.Sprintf("messages of %s", locale.Bytes(int64(m.Use.BodyBytes)))
	}

	section.Caveats = []string{l.Sprintf(
		"The plan is for %s, a replication factor of %d, and machines like this one. Its assumptions were not measured.",
		size, max(1, c.Replicas))}
	if plan.UpperBound {
		section.Caveats = append(section.Caveats,
			l.Sprintf("The limit of the brokers was not reached, so fewer may suffice. Each of them would then need more disk "+
				"and memory."))
	}

	for _, one := range slices.Concat(planBrokers(l, c), planDisk(l, c), planMemory(l, c), planDrain(l, c)) {
		section.Notes = append(section.Notes, one.toNote(l))
	}

	return section
}

// describeMeasurement names the run that the plan is based on.
func describeMeasurement(l locale.Language, c *results.Capacity) string {
	m := c.PlanStep()
	if m == nil {
		return l.Sprintf("nothing")
	}
	if c.Brokers <= 1 {
		return l.Sprintf("run %s: %s by 1 broker", locale.Clean(m.Dir), locale.Rate(m.Achieved))
	}
	return l.Sprintf("run %s: %s by %d brokers", locale.Clean(m.Dir), locale.Rate(m.Achieved), c.Brokers)
}

func planBrokers(l locale.Language, c *results.Capacity) []planItem {
	plan := c.Plan
	usable := c.Plan.PerBroker * (1 - c.Inputs.Headroom)
	one := planItem{
		name:     l.Sprintf("Master brokers"),
		value:    formatNodes(l, plan, 1),
		measured: describeMeasurement(l, c),
		formula: l.Sprintf("%s ÷ (%s per broker × %s) = %s, rounded up to %d, plus one spare", locale.Rate(plan.Target),
			locale.Rate(plan.PerBroker),
			locale.Percent(1-c.Inputs.Headroom), locale.Decimal(plan.Target/usable), plan.Needed),
	}
	if plan.MinBrokers < plan.MaxBrokers {
		one.value += l.Sprintf("; sizes and times are for %d", plan.Brokers)
	}
	if plan.Needed > c.Brokers {
		one.extrapolated = l.Sprintf("each of %d brokers handles as much as each of the %d measured, with consumers and "+
			"disks in proportion", plan.Needed, max(1, c.Brokers))
	}
	if c.Replicas <= 1 {
		return []planItem{one}
	}

	return []planItem{one, {
		name:     l.Sprintf("Nodes with all replicas"),
		value:    formatNodes(l, plan, c.Replicas),
		formula:  l.Sprintf("%d brokers × %d replicas", plan.Brokers, c.Replicas),
		measured: describeMeasurement(l, c),
	}}
}

func planDisk(l locale.Language, c *results.Capacity) []planItem {
	plan := c.Plan
	kept := formatPlanTime(l, c.Inputs.Retention)

	m := c.PlanStep()
	if plan.StoredBytes == 0 || m == nil {
		return []planItem{{
			name:     l.Sprintf("Disk"),
			value:    l.Sprintf("not known"),
			measured: l.Sprintf("nothing: the brokers did not report how much they stored"),
		}}
	}

	size := locale.Bytes(int64(plan.StoredBytes))
	stored := l.Sprintf("run %s: the commit log grew by %s per message; consume queue and index take the rest", locale.Clean(m.Dir),
		locale.Bytes(int64(m.Use.StoredBytes)))
	if c.Profile.IsExternal() { // the commit log also has other users' messages
		stored = l.Sprintf(
			"run %s: the commit logs grew by %s for each message of this run, including what others stored meanwhile; less may be enough",
			locale.Clean(m.Dir), locale.Bytes(int64(m.Use.StoredBytes)))
	}

	all := l.Sprintf("the rate is constant over the retention period")
	each := l.Sprintf("%s ÷ %s × %s per message × %s", locale.Rate(plan.Target), l.Plural(int64(plan.Needed), "broker"), size, kept)
	each = l.Sprintf("%s ÷ %s, because brokers delete messages early when their disk is fuller", each,
		locale.Percent(plan.DiskUsable))
	return []planItem{
		{l.Sprintf("Disk of a broker"), locale.Bytes(int64(plan.DiskBytes)), each, stored, all},
		{l.Sprintf("Disks of the cluster"), locale.Bytes(int64(plan.DiskTotal)),
			l.Sprintf("%s × %d nodes", locale.Bytes(int64(plan.DiskBytes)), plan.Nodes), stored, all},
	}
}

func planMemory(l locale.Language, c *results.Capacity) []planItem {
	plan := c.Plan
	m := c.PlanStep()
	if m == nil || plan.AnonBytes == 0 {
		return []planItem{{
			name:     l.Sprintf("Memory of a broker"),
			value:    l.Sprintf("not known"),
			measured: l.Sprintf("nothing: the brokers' processes were not monitored"),
		}}
	}

	return []planItem{{l.Sprintf("Memory of a broker"), locale.Bytes(int64(plan.AnonBytes + plan.CacheBytes)),
		l.Sprintf("%s of anonymous RSS + %s of page cache, for consumers up to 60 s behind", locale.Bytes(int64(plan.AnonBytes)),
			locale.Bytes(int64(plan.CacheBytes))),
		l.Sprintf("run %s: the peak anonymous RSS of a broker", locale.Clean(m.Dir)),
		l.Sprintf("memory does not grow with more topics, queues and connections")}}
}

func planDrain(l locale.Language, c *results.Capacity) (all []planItem) {
	plan := c.Plan
	in := c.Inputs
	drain := c.Drain
	if in.Backlog == 0 && in.Outage == 0 {
		return nil
	}

	if plan.DrainRate == 0 || drain == nil {
		return []planItem{{
			name:     l.Sprintf("Time to drain a backlog"),
			value:    l.Sprintf("not known"),
			measured: l.Sprintf("nothing: no backlog was drained in this search"),
		}}
	}

	speed := locale.Rate(plan.DrainRate)
	target := locale.Rate(plan.Target)
	from := l.Sprintf("run %s: %s deliveries, %s per second while the consumers were busy", locale.Clean(drain.Dir),
		locale.Count(drain.Backlog), locale.Count(int64(drain.Rate)))
	if !drain.Done {
		from = l.Sprintf("%s; some were left at its end", from)
	}

	all = []planItem{{
		name:     l.Sprintf("Rate at which a backlog drains"),
		value:    speed,
		measured: from,
		formula: l.Sprintf("%s deliveries per second ÷ %s per message ÷ %s × %s", locale.Count(int64(drain.Rate)),
			locale.Decimal(drain.PerMessage),
			l.Plural(int64(max(1, c.Brokers)), "broker"), l.Plural(int64(plan.Needed), "broker")),
	}}
	if plan.Needed > c.Brokers {
		all[0].extrapolated = l.Sprintf("there are more consumers when there are more brokers")
	}

	scaled := func(messages float64) string {
		return l.Sprintf("%s times the measured backlog drains as fast, even from disk",
			locale.Decimal(messages*drain.PerMessage/float64(max(1, drain.Backlog))))
	}

	busy := func(messages float64) string {
		return l.Sprintf("%s; consumers are as fast while messages arrive", scaled(messages))
	}

	if in.Backlog > 0 {
		size := locale.Count(int64(in.Backlog))
		all = append(all,
			planItem{l.Sprintf("To drain %s messages while nothing arrives", size), formatPlanTime(l, plan.BacklogIdle),
				l.Sprintf("%s ÷ %s", size, speed), from, scaled(in.Backlog)},
			planItem{l.Sprintf("To drain %s messages while others arrive", size), formatPlanTime(l, plan.BacklogBusy),
				l.Sprintf("%s ÷ (%s − %s)", size, speed, target), from, busy(in.Backlog)})
	}

	if in.Outage > 0 {
		away := formatPlanTime(l, in.Outage)
		all = append(all, planItem{l.Sprintf("To catch up after a consumer outage of %s", away), formatPlanTime(l, plan.OutageBusy),
			l.Sprintf("%s × %s ÷ (%s − %s)", target, away, speed, target), from, busy(plan.OutageBacklog)})
	}

	return all
}

// formatPlanTime formats seconds. A negative value means never.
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
