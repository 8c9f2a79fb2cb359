package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"gonum.org/v1/plot/plotter"

	"rmqbench/report/compare"
	"rmqbench/report/stats"
	"rmqbench/results"
)

// headline names a result of docs/java.md. Those with a Chinese title are also in the READMEs.
type headline struct {
	row     string
	metric  metric
	chinese string
}

// headlines were chosen before anything was measured. Do not change them for what the results say.
var headlines = []headline{
	{"async-256", valueMetric, "发送，8 个连接 × 32 个在途请求"},
	{"async-256", cpuMetric, "发送，8 个连接 × 32 个在途请求：每条消息的 CPU 时间"},
	{"async-1", cpuMetric, ""},
	{"async-1000", cpuMetric, ""},
	{"async-16K", cpuMetric, "发送，8 × 32，16 KiB：每条消息的 CPU 时间"},
	{"async-queues", cpuMetric, ""},
	{"sync-256", cpuMetric, "发送，8 × 32，同步刷盘：每条消息的 CPU 时间"},
	{"grpc-send", valueMetric, "经代理的 gRPC 发送，8 × 32"},
	{"pop", valueMetric, ""},
	{"transaction", valueMetric, ""},
	{"timer", valueMetric, ""},
	{"replication", valueMetric, ""},
	{"filter-sql", valueMetric, ""},
	{"pull-cold", valueMetric, "拉取不在页缓存中的堆积消息"},
	{"huge-drain", valueMetric, ""},
	{"huge-p99", valueMetric, ""},
	{"huge-restart", valueMetric, ""},
	{"heap", valueMetric, ""},
	{"transaction-receive", valueMetric, ""},
	{"backlog-lag", valueMetric, ""},
}

// pages writes the published texts.
type pages struct {
	data  dataset
	lines []line
}

func (p pages) result(h headline) result {
	i := slices.IndexFunc(p.lines, func(l line) bool { return l.row.name == h.row })
	if i < 0 {
		return result{line{row: row{title: h.row}}, h.metric}
	}
	return result{p.lines[i], h.metric}
}

func (r result) title() string {
	return r.row.title + [...]string{"", ": CPU per message", ": p99"}[r.metric]
}

// distinct lists what the stages have recorded about their circumstances.
func (p pages) distinct(separator string, of func(stageRecord) string) string {
	all := map[string]bool{}
	for _, s := range p.data {
		all[of(s)] = true
	}
	delete(all, "")
	return strings.Join(slices.Sorted(maps.Keys(all)), separator)
}

// circumstances says when, where and what was measured.
func (p pages) circumstances() string {
	var all provenance
	for _, s := range p.data {
		all.addMeasurement(s.From, results.Environment{})
		all.addMeasurement(s.To, results.Environment{})
	}
	return fmt.Sprintf("Measured on %s at commit %s.\nMachine: %s.\nJVM: %s.\n", formatDays(all.From, all.To),
		p.distinct(", ", func(s stageRecord) string { return s.Commit }),
		p.distinct("; ", func(s stageRecord) string { return strings.Join(s.Machines, ", ") }),
		p.distinct(", ", func(s stageRecord) string { return s.JVM })) + p.distinct("", func(s stageRecord) string { return s.Remark })
}

// ahead says which broker is better, and how sure that is.
func (l lead) ahead() string {
	switch {
	case l.rounds == 0:
		return "not measured"
	case l.Result == stats.Better:
		return "Go"
	case l.Result == stats.Worse:
		return "**Java**"
	case l.Result == stats.TooFew:
		return "too few rounds"
	}
	return "no difference shown"
}

// headlineTable has Java's wins first, and then the results in which only its median is better.
func (p pages) headlineTable() (t compare.Table, shown []line) {
	var all []result
	for _, h := range headlines {
		all = append(all, p.result(h))
	}
	rank := func(r result) int {
		switch l := r.leadOver(r.bestJava()); {
		case l.Result == stats.Worse:
			return 0
		case l.rounds > 0 && l.Ratio < 1:
			return 1
		}
		return 2
	}
	slices.SortStableFunc(all, func(a, b result) int { return cmp.Compare(rank(a), rank(b)) })
	targets := targetNames(p.lines)
	t = compare.Table{slices.Concat([]string{""}, cells(targets, heading), []string{"Go's lead", "rounds", "ahead"})}
	for _, r := range all {
		l := r.leadOver(r.bestJava())
		t = append(t, slices.Concat([]string{r.title()}, cells(targets, r.text), []string{l.String(), fmt.Sprint(l.rounds), l.ahead()}))
		if len(r.samples) > 0 && !slices.ContainsFunc(shown, func(l line) bool { return l.row.name == r.row.name }) {
			shown = append(shown, r.line)
		}
	}
	return t, shown
}

// otherJavaLeads lists the rows outside the table in which Java's median is better, so that the choice of headlines hides none.
func (p pages) otherJavaLeads(shown []line) string {
	var b strings.Builder
	for _, l := range p.lines {
		r := result{l, valueMetric}
		isShown := slices.ContainsFunc(shown, func(s line) bool { return s.row.name == l.row.name })
		if java := r.leadOver(r.bestJava()); java.rounds > 0 && java.Ratio < 1 && !isShown {
			fmt.Fprintf(&b, "- **Java's median is better** in a row outside the table, \"%s\": %s against Go's %s.\n", r.title(), r.text(r.bestJava()), r.text(goName))
		}
	}
	return b.String()
}

// javaPage is the format of docs/java.md, with ´ for the backquote.
const javaPage = `# Go against Java

This page compares ´refbroker´ with Apache RocketMQ in Java, for those who choose between them. ´make compare-java´ measures
everything and generates it. The results were chosen before they were measured, and those that Java wins come first.

%s
Values are medians. The lead is the factor by which Go is better than the better version of Java, with its 95%% interval; below
1, Java is better. A broker is ahead if the interval, a rank test and a difference of at least 5%% agree
([how to read it](reference/compare.md)). Messages have 1 KiB and brokers use ´ASYNC_FLUSH´, unless a row says otherwise.
[measurements.md](internals/measurements.md#broker-throughput) has the other rows and the targets, and [bench.json](bench.json) every sample.

%s%s
## Growth
The table has the first and the last point of each curve, and the largest rise from any point to a later one.

%s
%s
## Method
- **Load.** Workloads (´.yaml´) run at full length as open loops, and invalid runs are left out. Rates come from closed loops, in
  measurements of %s. Requests have JSON headers, as those of Java's client have by default. The client shares the CPUs with the
  broker, which narrows the ratios of rates, so CPU per message is the better measure of a broker.
- **CPU per message** is the user and system time of all brokers and proxies, from idle to idle. It includes deferred work, such
  as dispatch, flush and garbage collection.
- **Java** has the flags of ´runbroker.sh´. Its heap is that script's 8 GiB, unless the heaps of all running brokers would take more
  than half of the memory (here: %s). It is warmed up for each row until its JIT compilers are idle,
  and again after it has seen the other rows. Its start times include touching the whole heap, which those flags request. The rows
  that take longest are measured on one version only.
- **Rounds** are interleaved, in alternating order, unless two brokers do not fit on the machine. A single broker is frozen during the
  measurements of the others. An interval covers the noise within one run; leads differ more between runs and between machines.

%s`

// java returns docs/java.md.
func (p pages) java() string {
	var images strings.Builder
	var points []line
	for _, g := range growths(p.lines) {
		fmt.Fprintf(&images, "![%s](%s)\n", g.title(), g.file())
		for _, point := range g.points {
			points = append(points, point.line)
		}
	}
	t, shown := p.headlineTable()
	return fmt.Sprintf(strings.ReplaceAll(javaPage, "´", "`"), t.Markdown(), p.otherJavaLeads(shown), notesList(shown),
		images.String(), growthTable(p.lines).Markdown()+"\n"+notesList(points),
		p.distinct(", ", func(s stageRecord) string { return s.Duration.String() }), p.distinct(", ", func(s stageRecord) string { return s.Heap }),
		p.circumstances())
}

func (g growth) title() string { return "CPU per message by " + g.axis }

// file returns the name of the curve's plot, relative to docs.
func (g growth) file() string { return "images/growth-" + g.name + ".svg" }

// plots returns the plot of each curve, by its name in the repository.
func (p pages) plots() map[string]string {
	files := map[string]string{}
	for _, g := range growths(p.lines) {
		var curves []compare.Curve
		for _, target := range targetNames(p.lines) {
			c := compare.Curve{Label: heading(target)}
			for _, point := range g.points {
				if len(point.values(target)) > 0 {
					c.Points = append(c.Points, plotter.XY{X: point.row.x, Y: point.median(target)})
				}
			}
			curves = append(curves, c)
		}
		svg := compare.CurvesSVG(g.title(), curves)
		files["docs/"+g.file()] = string(svg)
	}
	return files
}

// readmeTable has the headlines of the READMEs, against the better version of Java.
func (p pages) readmeTable(headings []string, title func(headline) string) string {
	t := compare.Table{headings}
	for _, h := range headlines {
		if r := p.result(h); h.chinese != "" {
			t = append(t, []string{title(h), r.text(goName), r.text(r.bestJava()), r.leadOver(r.bestJava()).String()})
		}
	}
	return t.Markdown()
}

// javaVersions lists the versions of Java that were measured.
func (p pages) javaVersions(separator string) string {
	var all []string
	for _, name := range targetNames(p.lines) {
		if version, ok := strings.CutPrefix(name, javaPrefix); ok {
			all = append(all, version)
		}
	}
	return strings.Join(all, separator)
}

func (p pages) readme() string {
	return fmt.Sprintf("Medians of short interleaved rounds, with client and broker on one machine, against the better of Java's brokers %s:\n\n", p.javaVersions(" and ")) +
		p.readmeTable([]string{"1 KiB, JSON headers", "Go", "Java", "Go's lead (95% interval)"},
			func(h headline) string { return p.result(h).title() })
}

func (p pages) chineseReadme() string {
	return fmt.Sprintf("下表是多轮短时交替测量的中位数，客户端与 Broker 在同一台机器上，Java 一列取 %s 中较好的结果：\n\n", p.javaVersions(" 和 ")) +
		p.readmeTable([]string{"1 KiB，JSON 请求头", "Go", "Java", "Go 领先倍数（95% 置信区间）"}, func(h headline) string { return h.chinese })
}

// measurements returns the part of docs/internals/measurements.md: all rows that are not points of a curve.
func (p pages) measurements() string {
	lines := slices.DeleteFunc(slices.Clone(p.lines), func(l line) bool { return l.row.curve != nil })
	return "`make bench` measures these rows; [java.md](../java.md#method) has the method, and the growth curves.\n" + p.circumstances() + "\n" +
		resultsTable(lines, cpuMetric).Markdown() + "\n" + legend + "\n" + notesList(lines)
}
