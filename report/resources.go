package report

import (
	"slices"
	"strconv"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

func generatorSection(l locale.Language, run *results.Run) *doc.Section {
	g := run.Generator
	s := &doc.Section{ID: "generator", Title: l.Sprintf("Generator"), Brief: true, Lead: []string{
		l.Sprintf("How accurately the generator followed its schedule. Lateness is the time of the actual call minus the intended time. Latencies from the intended time include it.")}}
	t := doc.Table{Caption: l.Sprintf("Lateness of sends"), TextColumns: 1, Head: l.Headings("Samples", "p50", "p90", "p99", "p99.9", "Max")}
	if late := g.Lateness; late.Count > 0 {
		t.Add(doc.Count(late.Count), present.OptionalMicros(late.P50), present.OptionalMicros(late.P90),
			present.OptionalMicros(late.P99), present.OptionalMicros(late.P999), doc.Micros(late.Max))
		s.Tables = []doc.Table{t}
	}
	if g.MaxProcs == 0 {
		s.Lead = append(s.Lead, l.Sprintf("The generator's resource usage is not known: the run ended before its summary was written."))
		return s
	}
	s.Facts = []doc.Fact{
		{l.Sprintf("Dropped arrivals"), locale.Count(g.Dropped)},
		{l.Sprintf("CPU time"), cpuTime(g.CPUSeconds).Text},
		{l.Sprintf("Resident memory"), locale.Bytes(g.RSSBytes)},
		{l.Sprintf("Garbage collection pauses"), formatGCPauses(l, g)},
		{"GOMAXPROCS", strconv.Itoa(g.MaxProcs)},
	}
	if g.RSSBytes == 0 { // the system has no /proc
		s.Facts[1].Value, s.Facts[2].Value = l.Sprintf("not measured"), l.Sprintf("not measured")
	}
	if g.PeakBytes > 0 {
		s.Facts = append(s.Facts, doc.Fact{l.Sprintf("Peak anonymous RSS"), locale.Bytes(g.PeakBytes)})
	}
	if g.MachineCPU > 0 { // older runs did not record it
		s.Facts = append(s.Facts, doc.Fact{l.Sprintf("Machine CPU"), l.Sprintf("%s busy", locale.Percent(g.MachineCPU))},
			doc.Fact{l.Sprintf("CPU steal"), locale.Percent(g.StealShare)})
	}
	return s
}

func formatGCPauses(l locale.Language, g results.Generator) string {
	total := locale.Micros(g.GCPauseMillis * 1000)
	if g.GCCycles > 0 {
		return l.Sprintf("%s in total, max %s, in %s", total, locale.Micros(g.GCMaxPauseMillis*1000), l.Plural(g.GCCycles, "cycle"))
	}
	return l.Sprintf("%s in total", total)
}

func cpuTime(s float64) doc.Cell {
	if s < 0 {
		return doc.NoValue
	}
	return doc.Micros(s * 1e6)
}

func nodesSection(l locale.Language, rec *results.Record) *doc.Section {
	run := &rec.Run
	s := &doc.Section{ID: "nodes", Title: l.Sprintf("Nodes and resources"), Brief: true, Charts: []string{"cpu", "memory", "replication"}}
	used := slices.ContainsFunc(run.Nodes, func(n results.Node) bool { return isMonitored(&n) })
	if used {
		s.Lead = []string{l.Sprintf("Anonymous RSS excludes the pages of mapped files, which the kernel can reclaim. CPU per message excludes the warm-up.")}
	} else {
		s.Lead = []string{l.Sprintf("The nodes' resource usage is not known: they run elsewhere, this system cannot measure it, or the run ended before its summary was written.")}
	}
	if len(run.Nodes) == 0 {
		return s
	}
	t := doc.Table{Caption: l.Sprintf("Resource usage"), TextColumns: 1, Head: l.Headings("Node", "CPU time", "CPU per message", "Anonymous RSS", "Peak", "Mapped files")}
	where := doc.Table{Caption: l.Sprintf("Nodes"), TextColumns: 4, Head: l.Headings("Node", "Role", "Address", "Version")}
	for _, n := range run.Nodes {
		each := doc.NoValue
		if v, ok := rec.CPUPerMessage(n.Name); ok {
			each = doc.Micros(v)
		}
		if isMonitored(&n) {
			t.Add(locale.Clean(n.Name), cpuTime(n.CPUSeconds), each, doc.Bytes(n.AnonBytes), doc.Bytes(n.PeakAnonBytes), doc.Bytes(n.FileBytes))
		} else if used {
			t.Add(locale.Clean(n.Name), locale.None, locale.None, locale.None, locale.None, locale.None)
		}
		where.Add(locale.Clean(n.Name), locale.Clean(n.Role), locale.Clean(n.Address), present.OrUnknown(l, n.Version))
		if n.Command != "" {
			s.Code = append(s.Code, doc.Code{Title: l.Sprintf("How %s was started", locale.Clean(n.Name)), Text: locale.Clean(n.Command), Collapsed: true})
		}
	}
	if used {
		s.Tables = append(s.Tables, t)
	}
	if len(run.Replication) > 0 {
		s.Tables = append(s.Tables, replicationTable(l, run.Replication))
	}
	s.Tables = append(s.Tables, where)
	return s
}

// isMonitored reports whether a node's resource usage is known, which requires that the run started it.
func isMonitored(n *results.Node) bool {
	return n.CPUSeconds != 0 || n.RSSBytes != 0 || n.AnonBytes != 0
}

func replicationTable(l locale.Language, brokers []results.Replication) doc.Table {
	t := doc.Table{Caption: l.Sprintf("Replication lag: commit log that a slave had not acknowledged"), TextColumns: 1,
		Head: l.Headings("Broker", "Samples", "p50", "p99", "Max", "Catch-up after an outage")}
	size := func(n *int64) doc.Cell {
		if n == nil {
			return doc.NoValue
		}
		return doc.Bytes(*n)
	}
	for _, b := range brokers {
		back := doc.NoValue
		if c := b.CaughtUp; c != nil {
			back = doc.Number(l.Sprintf("%s in %s", locale.Bytes(c.Bytes), doc.Millis(c.Millis)), float64(c.Bytes))
		}
		most := doc.NoValue
		if b.Samples > 0 {
			most = doc.Bytes(b.Max)
		}
		t.Add(locale.Clean(b.Broker), doc.Count(b.Samples), size(b.P50), size(b.P99), most, back)
	}
	return t
}
