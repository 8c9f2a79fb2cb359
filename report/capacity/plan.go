package capacity

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/report/internal/doc"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// planItem is one value of a plan, with its derivation.
type planItem struct {
	name, value, formula string
	measured, assumed    string
}

func (p planItem) toNote(l locale.Language) doc.Note {
	return doc.Note{Title: l.Sprintf("%s: %s", p.name, p.value), Facts: doc.KnownFacts([]doc.Fact{
		{l.Sprintf("Formula"), p.formula}, {l.Sprintf("Measured"), p.measured}, {l.Sprintf("Assumed"), p.assumed},
	})}
}

// planSection has only the values that follow from measurements. It is nil if there are none.
func planSection(l locale.Language, c *results.Capacity) *doc.Section {
	if c.Plan == nil || c.Limit == nil {
		return nil
	}

	items := slices.Concat(planBrokers(l, c), planService(l, c), planGroup(l, c), planDisk(l, c), planMemory(l, c), planDrain(l, c))
	if len(items) == 0 {
		return nil
	}

	title := l.Sprintf("Plan for a peak of %s and an average of %s", locale.Rate(c.Plan.Target), locale.Rate(c.Plan.Average))
	section := &doc.Section{ID: "plan", Title: title, Brief: true}
	section.Caveats = []string{l.Sprintf("The plan is for messages of %s, and for brokers and consumers like the tested ones. "+
		"Its assumptions were not measured.", locale.Size(c.Basis.BodyBytes))}

	for _, item := range items {
		section.Notes = append(section.Notes, item.toNote(l))
	}
	return section
}

func planBrokers(l locale.Language, c *results.Capacity) []planItem {
	plan := c.Plan
	if plan.NeededBrokers == 0 {
		return nil
	}

	tested := int64(max(1, c.Brokers))
	masters := planItem{
		name:  l.Sprintf("Master brokers"),
		value: strconv.Itoa(plan.Masters),
		formula: l.Sprintf("%s ÷ (%s per broker × %s), rounded up to %d, plus one spare", locale.Rate(plan.Target),
			locale.Rate(c.Result.Rate/float64(tested)), formatShare(1-c.Inputs.Headroom, 1), plan.NeededBrokers),
		measured: l.Sprintf("run %s: %s by %s", locale.Clean(c.Limit.Dir), locale.Rate(c.Result.Rate), l.Plural(tested, "broker")),
	}
	if plan.NeededBrokers > c.Brokers {
		masters.assumed = l.Sprintf("each further broker carries as much as a tested one, and the consumers keep up")
	}
	if c.Replicas <= 1 {
		return []planItem{masters}
	}

	return []planItem{masters, {
		name:    l.Sprintf("Nodes with all replicas"),
		value:   strconv.Itoa(plan.Masters * c.Replicas),
		formula: l.Sprintf("%d {broker|brokers} × %d {replica|replicas}", plan.Masters, c.Replicas),
	}}
}

func planService(l locale.Language, c *results.Capacity) []planItem {
	if c.Plan.ServiceFactor == 0 {
		return nil
	}

	return []planItem{{
		name:  l.Sprintf("Capacity that the service needs"),
		value: l.Sprintf("%.1f times the tested one", c.Plan.ServiceFactor),
		formula: fmt.Sprintf("%s ÷ (%s × %s)",
			locale.Rate(c.Plan.Target), locale.Rate(c.Result.Rate), formatShare(1-c.Inputs.Headroom, 1)),
	}}
}

func planGroup(l locale.Language, c *results.Capacity) []planItem {
	needs := c.Plan.Group
	if needs == nil || c.Result.Finding == nil {
		return nil
	}

	name := c.Result.Finding.Where
	item := planItem{
		name:  l.Sprintf("Consumer group %s", locale.Clean(name)),
		value: describeSize(l, *needs),
		formula: l.Sprintf("its busiest member must manage its share of %s with %s of its time", locale.Rate(c.Plan.Target),
			formatShare(1-c.Inputs.Headroom, 1)),
		measured: l.Sprintf("run %s: %s with %s", locale.Clean(c.Limit.Dir), locale.Rate(c.Result.Rate),
			describeSize(l, c.Basis.Groups[name])),
		assumed: l.Sprintf("handlers stay as fast as in the test, and the brokers keep up"),
	}
	return []planItem{item}
}

func describeSize(l locale.Language, size results.GroupSize) string {
	text := l.Plural(int64(size.Members), "member")
	if size.Threads > 0 {
		text = l.Sprintf("%s, each with %s", text, l.Plural(int64(size.Threads), "thread"))
	}
	if size.Queues > 0 && !size.Broadcast {
		text = l.Sprintf("%s, on %s", text, l.Plural(int64(size.Queues), "queue"))
	}
	return text
}

// describeAverage says where the average rate of a plan comes from.
func describeAverage(l locale.Language, c *results.Capacity) string {
	if c.Inputs.Average > 0 {
		return l.Sprintf("the average rate is %s, as given", locale.Rate(c.Plan.Average))
	}
	return l.Sprintf("the average rate is %s, as if the workload ran all the time; give yours with `--average-rate`",
		locale.Rate(c.Plan.Average))
}

func planDisk(l locale.Language, c *results.Capacity) []planItem {
	plan := c.Plan
	if plan.DiskBytes == 0 {
		return nil
	}

	stored := locale.Size(c.Basis.StoredBytes)
	measured := l.Sprintf("run %s: %s for each message", locale.Clean(c.Limit.Dir), stored)
	if c.Tested.Profile.IsExternal() {
		measured = l.Sprintf("%s, including what others stored meanwhile", measured)
	}

	working := l.Plural(int64(cmp.Or(plan.NeededBrokers, plan.Masters)), "broker")
	retention := formatPlanTime(l, c.Inputs.Retention)
	each := planItem{
		name:  l.Sprintf("Disk of each broker, for %s at the average rate", retention),
		value: locale.Size(plan.DiskBytes),
		formula: l.Sprintf("%s ÷ %s × %s × %s ÷ %s, because brokers delete messages early when their disk is fuller",
			locale.Rate(plan.Average), working, stored, retention, formatShare(results.UsableDiskShare, 1)),
		measured: measured,
		assumed:  describeAverage(l, c),
	}

	nodes := plan.Masters * max(1, c.Replicas)
	if nodes == 1 {
		return []planItem{each}
	}
	return []planItem{each, {
		name:    l.Sprintf("Disks of the cluster"),
		value:   locale.Size(plan.DiskBytes * float64(nodes)),
		formula: l.Sprintf("%s × %d {node|nodes}", each.value, nodes),
	}}
}

func planMemory(l locale.Language, c *results.Capacity) []planItem {
	own, cache := c.Basis.AnonBytes, c.Plan.CacheBytes
	if own == 0 || cache == 0 {
		return nil
	}

	return []planItem{{
		name:  l.Sprintf("Memory of each broker process, with its page cache"),
		value: locale.Size(float64(own) + cache),
		formula: l.Sprintf("%s of anonymous RSS + %s of page cache, for consumers up to %d s behind",
			locale.Bytes(own), locale.Size(cache), results.CachedSeconds),
		measured: l.Sprintf("run %s: the peak anonymous RSS of a broker", locale.Clean(c.Limit.Dir)),
		assumed:  l.Sprintf("memory does not grow with more topics, queues and connections"),
	}}
}

func planDrain(l locale.Language, c *results.Capacity) []planItem {
	plan, in := c.Plan, c.Inputs
	if c.Basis.DrainRate == 0 {
		return nil
	}

	speed := locale.Rate(c.Basis.DrainRate)
	average := locale.Rate(plan.Average)
	assumed := l.Sprintf("a long backlog drains as fast as a short one, even from disk and while messages arrive")
	all := []planItem{{
		name:     l.Sprintf("Rate at which the tested consumers drain a backlog"),
		value:    speed,
		measured: l.Sprintf("run %s: the slowest group, behind a backlog", locale.Clean(c.Limit.Dir)),
	}}

	if in.Backlog > 0 {
		size := locale.Whole(in.Backlog)
		all = append(all, planItem{
			name:    l.Sprintf("To drain %s {message|messages} while nothing arrives", size),
			value:   formatPlanTime(l, plan.BacklogIdle),
			formula: l.Sprintf("%s ÷ %s", size, speed),
			assumed: assumed,
		}, planItem{
			name:    l.Sprintf("To drain %s {message|messages} while others arrive", size),
			value:   formatPlanTime(l, plan.BacklogBusy),
			formula: l.Sprintf("%s ÷ (%s − %s)", size, speed, average),
			assumed: assumed,
		})
	}

	if in.Outage > 0 {
		away := formatPlanTime(l, in.Outage)
		all = append(all, planItem{
			name:    l.Sprintf("To catch up after a consumer outage of %s", away),
			value:   formatPlanTime(l, plan.OutageBusy),
			formula: l.Sprintf("%s × %s ÷ (%s − %s)", average, away, speed, average),
			assumed: assumed,
		})
	}
	return all
}

func formatMillis(l locale.Language, millis int64) string {
	if millis >= 10_000 && millis < 60_000 {
		return l.Sprintf("%d s", millis/1000)
	}
	return formatPlanTime(l, float64(millis)/1000)
}

// formatPlanTime formats seconds. A negative value means never.
func formatPlanTime(l locale.Language, seconds float64) string {
	switch {
	case seconds < 0:
		return l.Sprintf("never, because messages arrive faster than the tested consumers take them")
	case seconds < 60:
		return locale.Micros(seconds * 1e6)
	case seconds >= 48*3600 && seconds < math.MaxInt32:
		return l.Sprintf("%s {day|days}", locale.Decimal(seconds/86400))
	case seconds >= math.MaxInt32:
		return l.Sprintf("more than 60 years")
	}

	return strings.TrimSuffix(strings.TrimSuffix(locale.LongDuration(time.Duration(seconds*float64(time.Second))), " 0 s"), " 0 min")
}
