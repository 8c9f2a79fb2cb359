package report

import (
	"cmp"
	"slices"
	"strconv"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

func generatorSection(l locale.Language, run *results.Run) *doc.Section {
	generator := run.Generator
	section := &doc.Section{
		ID:    "generator",
		Title: l.Sprintf("Generator"),
		Brief: true,
		Lead: []string{
			l.Sprintf("How accurately the generator followed its schedule. Lateness is the time of the actual call minus the " +
				"intended time. Latencies from the intended time include it.")},
	}

	t := doc.Table{
		Caption:     l.Sprintf("Lateness of sends"),
		TextColumns: 1,
		Head:        l.Headings("Samples", "p50", "p90", "p99", "p99.9", "Max"),
	}

	if late := generator.Lateness; late.Count > 0 {
		t.Add(doc.Count(late.Count), present.OptionalMicros(late.P50), present.OptionalMicros(late.P90),
			present.OptionalMicros(late.P99), present.OptionalMicros(late.P999), doc.Micros(late.Max))
		section.Tables = []doc.Table{t}
	}

	if generator.MaxProcs == 0 && len(section.Tables) == 0 {
		return nil
	}
	if generator.MaxProcs == 0 {
		section.Lead = append(section.Lead,
			l.Sprintf("The generator's resource usage is not known: the run ended before its summary was written."))
		return section
	}

	section.Facts = []doc.Fact{
		{l.Sprintf("Dropped arrivals"), locale.Count(generator.Dropped)},
		{l.Sprintf("CPU time"), cpuTime(generator.CPUSeconds).Text},
		{l.Sprintf("Resident memory"), locale.Bytes(generator.RSSBytes)},
		{l.Sprintf("Garbage collection pauses"), formatGCPauses(l, generator)},
		{"GOMAXPROCS", strconv.Itoa(generator.MaxProcs)},
	}
	if generator.RSSBytes == 0 { // the system has no /proc
		section.Facts[1].Value, section.Facts[2].Value = l.Sprintf("not measured"), l.Sprintf("not measured")
	}
	if generator.PeakBytes > 0 {
		section.Facts = append(section.Facts, doc.Fact{l.Sprintf("Peak anonymous RSS"), locale.Bytes(generator.PeakBytes)})
	}
	if generator.MachineCPU > 0 { // it is not measured without /proc
		section.Facts = append(section.Facts,
			doc.Fact{l.Sprintf("Machine CPU"), l.Sprintf("%s busy", locale.Percent(generator.MachineCPU))},
			doc.Fact{l.Sprintf("CPU steal"), locale.Percent(generator.StealShare)})
	}

	return section
}

func formatGCPauses(l locale.Language, g results.GeneratorStats) string {
	total := locale.Micros(g.GCPauseMillis * 1000)
	if g.GCCycles > 0 {
		return l.Sprintf("%s in total, max %s, in %s", total, locale.Micros(g.GCMaxPauseMillis*1000), l.Plural(g.GCCycles, "cycle"))
	}
	return l.Sprintf("%s in total", total)
}

func cpuTime(s float64) doc.Cell { return doc.Micros(s * 1e6).If(s >= 0) }

func nodesSection(l locale.Language, rec *results.Record) *doc.Section {
	run := &rec.Run
	section := &doc.Section{
		ID:     "nodes",
		Title:  l.Sprintf("Nodes and resources"),
		Brief:  true,
		Charts: []string{"cpu", "memory", "replication"},
	}

	used := slices.ContainsFunc(run.Nodes, func(n results.Node) bool { return isMonitored(&n) })
	if used {
		section.Lead = []string{
			l.Sprintf("Anonymous RSS excludes the pages of mapped files, which the kernel can reclaim. CPU per message " +
				"excludes the warm-up."),
		}
	} else {
		section.Lead = []string{
			l.Sprintf("The nodes' resource usage is not known: they run elsewhere, this system cannot measure it, or the run " +
				"ended before its summary was written."),
		}
	}

	if len(run.Nodes) == 0 {
		section.Lead = nil // a page keeps the section only if the timeline has given it charts
		return section
	}

	table := doc.Table{
		Caption:     l.Sprintf("Resource usage"),
		TextColumns: 1,
		Head:        l.Headings("Node", "CPU time", "CPU per message", "Anonymous RSS", "Peak", "Mapped files"),
	}

	where := doc.Table{Caption: l.Sprintf("Nodes"), TextColumns: 4, Head: l.Headings("Node", "Role", "Address", "Version")}
	for _, n := range run.Nodes {
		micros, known := rec.CPUPerMessage(n.Name)
		each := doc.Micros(micros).If(known)
		if isMonitored(&n) {
			table.Add(locale.Clean(n.Name), cpuTime(n.CPUSeconds), each, doc.Bytes(n.AnonBytes), doc.Bytes(n.PeakAnonBytes),
				doc.Bytes(n.FileBytes))
		} else if used {
			table.Add(locale.Clean(n.Name), locale.None, locale.None, locale.None, locale.None, locale.None)
		}

		where.Add(locale.Clean(n.Name), locale.Clean(n.Role), locale.Clean(n.Address),
			cmp.Or(locale.Clean(n.Version), l.Sprintf("not measured")))

		if n.Command != "" {
			section.Code = append(section.Code, doc.Code{
				Title:     l.Sprintf("How %s was started", locale.Clean(n.Name)),
				Text:      locale.Clean(n.Command),
				Collapsed: true,
			})
		}
	}

	where.Collapsed = used
	section.AddTables(table, replicationTable(l, run.Replication), where)
	return section
}

// isMonitored reports whether a node's resource usage is known, which requires that the run started it.
func isMonitored(n *results.Node) bool {
	return n.CPUSeconds != 0 || n.RSSBytes != 0 || n.AnonBytes != 0
}

func replicationTable(l locale.Language, brokers []results.Replication) doc.Table {
	table := doc.Table{
		Caption:     l.Sprintf("Replication lag: commit log that a slave had not acknowledged"),
		TextColumns: 1,
		Head:        l.Headings("Broker", "Samples", "p50", "p99", "Max", "Catch-up after an outage"),
	}

	for _, b := range brokers {
		back := doc.NoValue
		if c := b.CaughtUp; c != nil {
			back = doc.Number(l.Sprintf("%s in %s", locale.Bytes(c.Bytes), doc.Millis(c.Millis)), float64(c.Bytes))
		}
		peak := doc.Bytes(b.Max).If(b.Samples > 0)
		table.Add(locale.Clean(b.Broker), doc.Count(b.Samples), doc.Optional(b.P50, doc.Bytes),
			doc.Optional(b.P99, doc.Bytes), peak, back)
	}

	return table
}

// fleetSection lists the generators of a distributed run.
func fleetSection(l locale.Language, run *results.Run) *doc.Section {
	if len(run.Generators) == 0 {
		return nil
	}

	table := doc.Table{
		Caption:     l.Sprintf("Clocks and load"),
		TextColumns: 2,
		Head:        l.Headings("Generator", "Host", "Clock offset", "Drift", "Lateness p99", "CPU time"),
	}

	for _, g := range run.Generators {
		offset := doc.Number(locale.Micros(g.ClockOffsetMicros)+" ± "+locale.Micros(g.ClockUncertaintyMicros),
			float64(g.ClockOffsetMicros))
		usage := cmp.Or(g.Usage, &results.GeneratorStats{})
		cpu := cpuTime(usage.CPUSeconds).If(usage.RSSBytes > 0) // otherwise it died, or its system has no /proc
		table.Add(strconv.Itoa(g.Index), present.OrUnknown(l, g.Host), offset.If(g.ClockUncertaintyMicros > 0),
			present.OptionalMicros(g.ClockDriftMicros), present.OptionalMicros(usage.Lateness.P99), cpu)
	}

	return &doc.Section{
		ID:     "generators",
		Title:  l.Sprintf("Generators"),
		Brief:  true,
		Tables: []doc.Table{table},
		Lead: []string{
			l.Sprintf("These generators shared the load. Offsets are from the coordinator's clock, and the drift is their " +
				"change during the run."),
			l.Sprintf("End-to-end latency is corrected by the offsets. Between two generators, their uncertainties and drifts " +
				"remain as an error."),
		},
	}
}

func limitsSection(l locale.Language, run *results.Run) *doc.Section {
	calibration := run.Calibration
	if calibration == nil {
		return nil
	}

	section := &doc.Section{ID: "limits", Title: l.Sprintf("Limits of the machine"), Brief: true}
	table := doc.Table{
		Caption:     l.Sprintf("This run compared with the limits"),
		TextColumns: 1,
		Head:        l.Headings("", "Limit", "This run", "Share"),
	}

	p, o := peakPhase(run, results.OpSend, func(_ results.Phase, o *results.Operation) bool { return o.Count > 0 })
	if o != nil {
		addRateLimits(l, &table, run, p, o)
		addLatencyLimits(l, &table, run, calibration, o)
	}
	if late := run.Generator.Lateness.P999; late != nil && calibration.TimerP999 > 0 {
		addLatencyLimit(&table, l.Sprintf("Timer delay p99.9 (this run: lateness)"), calibration.TimerP999, *late)
	}

	section.AddTables(table)
	section.Lead = []string{
		l.Sprintf("The limits of this machine, measured without a broker: an echo server, and appends to a file. A rate " +
			"near its limit says more about the machine than about the cluster."),
	}
	if n := run.Environment.Cores; n > 0 && calibration.Cores > 0 && n != calibration.Cores {
		section.Caveats = append(section.Caveats,
			l.Sprintf("The limits were measured with %d {core|cores}, the run had %d: measure them again with `rmqbench calibrate`.",
				calibration.Cores, n))
	}

	section.Facts = limitFacts(l, calibration)
	return section
}

func limitFacts(l locale.Language, c *results.Calibration) []doc.Fact {
	return []doc.Fact{
		{l.Sprintf("Measured"), c.Measured.UTC().Format("2006-01-02 15:04 UTC")},
		{l.Sprintf("Directory"), present.OrUnknown(l, c.Dir)}, {l.Sprintf("Cores"), strconv.Itoa(c.Cores)},
		{l.Sprintf("Round trip p50 and p99"), l.Sprintf("%s and %s", locale.Micros(c.LoopbackP50), locale.Micros(c.LoopbackP99))},
		{l.Sprintf("Append and sync p50 and p99"), l.Sprintf("%s and %s", locale.Micros(c.SyncP50), locale.Micros(c.SyncP99))},
		{l.Sprintf("Syncs"), locale.Rate(c.SyncsPerSec)},
		{l.Sprintf("Timer delay p50 and p99.9"), l.Sprintf("%s and %s", locale.Micros(c.TimerP50), locale.Micros(c.TimerP999))},
		{l.Sprintf("Recording one message"), formatNanos(c.RecordNanos)},
	}
}

func formatNanos(n float64) string {
	if n < 0 {
		return locale.None
	}
	return locale.Decimal(n) + " ns"
}

// peakPhase returns the phase with the highest throughput of an operation, among those that keep accepts. The operation
// is nil if there is no such phase.
func peakPhase(
	run *results.Run, name string, keep func(results.Phase, *results.Operation) bool,
) (results.Phase, *results.Operation) {
	var best results.Phase
	var op *results.Operation
	for _, p := range run.Phases {
		if o := present.Operation(p, name); o != nil && keep(p, o) && (op == nil || o.Rate > op.Rate) {
			best, op = p, o
		}
	}
	return best, op
}

func addRateLimits(l locale.Language, t *doc.Table, run *results.Run, p results.Phase, o *results.Operation) {
	c := run.Calibration
	where := locale.Clean(p.Name)
	if sends := o.SendRate(); c.LoopbackPerSec > 0 && sends > 0 {
		t.Add(l.Sprintf("Sends over loopback (this run: %s)", where), doc.Rate(c.LoopbackPerSec), doc.Rate(sends),
			doc.Percent(sends/c.LoopbackPerSec))
	}
	if bytes, _ := o.ByteRate(); c.AppendBytesSec > 0 && bytes > 0 {
		t.Add(l.Sprintf("Appended to the disk (this run: %s)", where), doc.ByteRate(c.AppendBytesSec),
			doc.ByteRate(bytes), doc.Percent(bytes/c.AppendBytesSec))
	}
	if c.RecordNanos > 0 {
		share := c.RecordNanos * o.Rate / 1e9
		t.Add(l.Sprintf("Recording, share of one core (this run: %s)", where), doc.Percent(1), doc.Percent(share), doc.Percent(share))
	}
}

func addLatencyLimit(t *doc.Table, name string, limit, measured int64) {
	t.Add(name, doc.Micros(limit), doc.Micros(measured), doc.Ratio(float64(measured)/float64(limit)))
}

// addLatencyLimits compares the service time with a bare round trip and, if brokers sync, with a bare sync.
func addLatencyLimits(l locale.Language, t *doc.Table, run *results.Run, c *results.Calibration, o *results.Operation) {
	call := o.ServiceTime.P50
	if call == nil {
		return
	}
	if c.LoopbackP50 > 0 {
		addLatencyLimit(t, l.Sprintf("Round trip p50 (this run: send service time)"), c.LoopbackP50, *call)
	}
	if run.Profile.SyncsToDisk() && c.SyncP50 > 0 {
		addLatencyLimit(t, l.Sprintf("Append and sync p50 (this run: send service time)"), c.SyncP50, *call)
	}
}
