package main

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"rmqbench/report/compare"
	"rmqbench/report/features"
	"rmqbench/report/locale"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// brokersPage has the measurements of docs/brokers.md by SYSTEM/PART.
type brokersPage map[string]measurement

// brokerMetric is a row of samples, of which lower ones are better.
type brokerMetric struct {
	part, name, title string
	format            func(float64) string
}

var brokerMetrics = []brokerMetric{
	{"load", "steady.send.p50", "send p50", locale.Micros[float64]},
	{"load", "steady.send.p99", "send p99", locale.Micros[float64]},
	{"load", "steady.receive.p99", "end-to-end p99", locale.Micros[float64]},
	{"load", "nodes.cpuPerMessage", "CPU time per message", locale.Micros[float64]},
	{"load", "nodes.peakAnonBytes", "peak anonymous RSS", locale.Size},
	{"failover", "kill.server", "failover gap, new client", locale.Micros[float64]},
	{"failover", "kill.client", "failover gap, running clients", locale.Micros[float64]},
	{"failover", "lost", "messages lost in all failovers", locale.Whole},
}

// guideDenies has the features that the guide's table says a system lacks. It claims all others.
var guideDenies = map[string][]string{
	"ActiveMQ": {"batch send", "redelivery", "message trace"},
	"Kafka":    {"delayed delivery", "broadcast", "redelivery", "rewind by time", "priority", "message trace"},
	"RabbitMQ": {"rewind by offset", "rewind by time", "message trace"},
	"RocketMQ": {"priority"},
}

func (m brokerMetric) text(v float64) string {
	if math.IsInf(v, 1) {
		return "unbounded"
	}
	return m.format(v)
}

// samples returns the values of a metric, with the infinities that JSON cannot store.
func (p brokersPage) samples(s system, m brokerMetric) (values []float64) {
	for _, v := range p[s.name+"/"+m.part].Samples[m.name] {
		if v == math.MaxFloat64 {
			v = math.Inf(1)
		}
		values = append(values, v)
	}
	return values
}

// experiments merges the profiles of a system. A failure in any of them counts, and otherwise the best outcome.
func (p brokersPage) experiments(s system) (merged []results.Experiment) {
	rank := func(e results.Experiment) int {
		return slices.Index([]results.Support{results.NotOffered, results.Works, results.Fails}, e.Outcome)
	}
	for _, target := range p[s.name+"/features"].Features {
		for i, e := range target.Experiments {
			if i == len(merged) {
				merged = append(merged, e)
			} else if rank(e) > rank(merged[i]) {
				merged[i] = e
			}
		}
	}
	return merged
}

// losses says where another system is ahead of s. For a metric it names the best one.
func (p brokersPage) losses(s system) (all []string) {
	for i, e := range p.experiments(s) {
		works := func(o system) bool { return len(p.experiments(o)) > i && p.experiments(o)[i].Outcome == results.Works }
		if other := slices.IndexFunc(systems, works); e.Outcome != results.Works && other >= 0 {
			all = append(all, fmt.Sprintf("%s: %s, but works on %s", e.Feature, e.Outcome, systems[other].name))
		}
	}
	fastest := slices.MaxFunc(systems, func(a, b system) int { return cmp.Compare(p[a.name+"/load"].Met, p[b.name+"/load"].Met) })
	if own, best := p[s.name+"/load"], p[fastest.name+"/load"]; own.Missed > 0 && best.Met >= own.Missed {
		all = append(all, fmt.Sprintf("throughput: misses the threshold at %s, and %s meets it at %s",
			locale.Rate(own.Missed), fastest.name, locale.Rate(best.Met)))
	}
	for _, m := range brokerMetrics {
		own := p.samples(s, m)
		best, name := own, ""
		for _, o := range systems {
			if samples := p.samples(o, m); len(samples) > 0 && stats.Median(samples) < stats.Median(best) {
				best, name = samples, o.name
			}
		}
		if e := stats.Compare(best, own, stats.Options{Better: results.Lower}); name != "" && e.Result != stats.NoDifference {
			all = append(all, fmt.Sprintf("%s: %s against %s of %s; %s, %s",
				m.title, m.text(e.Other), m.text(e.Base), name, compare.RatioText(e, len(best), len(own)), e.Result))
		}
	}
	return all
}

// systemsRow returns a row with a cell for each system.
func systemsRow(title string, cell func(system) string) []string {
	row := []string{title}
	for _, s := range systems {
		row = append(row, cmp.Or(cell(s), "not measured"))
	}
	return row
}

var systemsHead = systemsRow("", func(s system) string { return s.name })

func (p brokersPage) markdown() string {
	b := new(strings.Builder)
	b.WriteString("# RocketMQ against Kafka, RabbitMQ and ActiveMQ\n\n`make compare-brokers` generates this page. " +
		"Ratios have 95% intervals ([how to read them](compare.md)). You can also [compare them on your own " +
		"workload](clusters.md#kafka-rabbitmq-and-activemq).\n")
	for _, s := range systems[:2] {
		fmt.Fprintf(b, "\n## Where %s loses\n\n- %s\n", s.name, cmp.Or(strings.Join(p.losses(s), "\n- "), "In nothing that was measured."))
	}
	p.writeFeatures(b)
	b.WriteString("\n## Load and failover\n\nMessages have 1 KiB. The threshold is a p99 of 50 ms for sends and end to end, without errors or " +
		"loss; the interval is from the highest rate that met it to the next that missed it. \"At least\" means that the generator, which shares the " +
		"CPUs, could not keep a higher rate. Each send is one request, except that Kafka's client puts waiting messages into one " +
		"batch even without linger. Latency and cost are at " + locale.Rate(latencyRate) +
		" on one node. A failover is a kill -9 of the master at 200/s. With `minInSyncReplicas=2`, a new RocketMQ master refuses " +
		"sends until a slave has joined it. Java's slaves may learn its address only at their next registration, and client-go at " +
		"its next route update; both come every 30 s. Only RocketMQ's protocol is probed by a new client. " +
		"Cells have the median, the range and the number of samples, unless there is only one. " +
		"These share one start of the servers, so intervals omit the variation between starts. A JVM's RSS follows its heap setting.\n\n")
	t := compare.Table{systemsHead}
	t = append(t, systemsRow("throughput at the threshold", func(s system) string {
		if m := p[s.name+"/load"]; m.Missed > 0 {
			return locale.Rate(m.Met) + " to " + locale.Rate(m.Missed)
		} else if m.Met > 0 {
			return "at least " + locale.Rate(m.Met)
		}
		return ""
	}))
	for _, m := range brokerMetrics {
		t = append(t, systemsRow(m.title, func(s system) string {
			if v := p.samples(s, m); len(v) > 1 {
				return fmt.Sprintf("%s (%s to %s; %d)", m.text(stats.Median(v)), m.text(slices.Min(v)), m.text(slices.Max(v)), len(v))
			} else if len(v) == 1 {
				return m.text(v[0])
			}
			return ""
		}))
	}
	b.WriteString(t.Markdown() + "\nLoad was requested at `durability=memory`, and failover at `replicated`. This is what each system gave:\n\n")
	for _, name := range slices.Sorted(maps.Keys(p)) {
		if m := p[name]; m.How != "" {
			fmt.Fprintf(b, "- %s: %s.\n", name, strings.Join(slices.Concat([]string{m.How, formatDays(m.From, m.To)}, m.Machines, m.Notes), "; "))
		}
	}
	return b.String()
}

func (p brokersPage) writeFeatures(b *strings.Builder) {
	b.WriteString("\n## Features\n\n`rmqbench features` ran on one node and on the replicated form; RabbitMQ had classic queues and " +
		"streams. \"Not offered\" refers to the driver in use, which has neither Kafka's share groups nor RabbitMQ's plugins. With " +
		"\"here\" it says nothing about the product. [brokers.json](brokers.json) has all evidence. SDKs, protocols, configuration and tools are not measured.\n\n")
	t := compare.Table{systemsHead}
	longest := slices.MaxFunc(systems, func(a, b system) int { return len(p.experiments(a)) - len(p.experiments(b)) })
	for i, e := range p.experiments(longest) {
		t = append(t, systemsRow(e.Feature.Text, func(s system) (cell string) {
			own := p.experiments(s)
			if len(own) <= i {
				return ""
			}
			if denied, inGuide := guideDenies[s.name]; inGuide {
				cell = map[bool]string{true: " (guide: no)", false: " (guide: yes)"}[slices.Contains(denied, e.Feature.Text)]
			}
			return features.Cell(locale.English, own[i]) + cell
		}))
	}
	b.WriteString(t.Markdown())
}
