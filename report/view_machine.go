package report

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/results"
)

func generatorSection(l Language, run *results.Run) *section {
	g := run.Generator
	s := &section{ID: "generator", Title: l.say("Generator"), Brief: true, Lead: []string{
		l.say("How well the load was made. Lateness is the actual call minus the intended time; latencies from the intended time include it.")}}
	t := table{Caption: l.say("Lateness of sends"), Left: 1, Head: l.heads("Samples", "p50", "p90", "p99", "p99.9", "Max")}
	if late := g.Lateness; late.Count > 0 {
		t.add(Count(late.Count), percentile(late.P50), percentile(late.P90), percentile(late.P99), percentile(late.P999), Micros(late.Max))
		s.Tables = []table{t}
	}
	if g.MaxProcs == 0 {
		s.Lead = append(s.Lead, l.say("What the generator itself used is not known: the run ended before it was summed up."))
		return s
	}
	s.Facts = []fact{
		{l.say("Dropped arrivals"), Count(g.Dropped)},
		{l.say("Processor time"), cpuTime(g.CPUSeconds)},
		{l.say("Resident memory"), Bytes(g.RSSBytes)},
		{l.say("Garbage collection pauses"), pauses(l, g)},
		{"GOMAXPROCS", strconv.Itoa(g.MaxProcs)},
	}
	if g.PeakBytes > 0 {
		s.Facts = append(s.Facts, fact{l.say("Own memory, peak"), Bytes(g.PeakBytes)})
	}
	if g.MachineCPU > 0 { // of an older run it is not known
		s.Facts = append(s.Facts, fact{l.say("Processors of the machine"), l.say("%s busy", Percent(g.MachineCPU))},
			fact{l.say("Stolen by the hypervisor"), Percent(g.StealShare)})
	}
	return s
}

func pauses(l Language, g results.Generator) string {
	total := micros(g.GCPauseMillis * 1000)
	if g.GCCycles > 0 {
		return l.say("%s in total, the longest %s, of %s", total, micros(g.GCMaxPauseMillis*1000), l.plural(g.GCCycles, "cycle"))
	}
	return l.say("%s in total", total)
}

func cpuTime(s float64) string {
	if s < 0 {
		return none
	}
	return micros(s * 1e6)
}

func nodesSection(l Language, rec *results.Record) *section {
	run := &rec.Run
	s := &section{ID: "nodes", Title: l.say("Nodes and resources"), Brief: true, Figures: []string{"cpu", "memory", "replication"}}
	used := slices.ContainsFunc(run.Nodes, func(n results.Node) bool { return watched(&n) })
	if used {
		s.Lead = []string{l.say("Own memory is anonymous memory; the pages of mapped files, which the system takes back when it needs them, are counted apart. CPU per message leaves the warm-up out.")}
	} else {
		s.Lead = []string{l.say("What the nodes used is not known: they run elsewhere, or the run ended before it was summed up.")}
	}
	if len(run.Nodes) == 0 {
		return s
	}
	t := table{Caption: l.say("Use of resources"), Left: 1, Head: l.heads("Node", "CPU time", "CPU per message", "Own memory", "Peak", "Mapped files")}
	where := table{Caption: l.say("Nodes"), Left: 4, Head: l.heads("Node", "Role", "Address", "Version")}
	for _, n := range run.Nodes {
		each := none
		if v, ok := rec.CPUPerMessage(n.Name); ok {
			each = micros(v)
		}
		if watched(&n) {
			t.add(clean(n.Name), cpuTime(n.CPUSeconds), each, Bytes(n.AnonBytes), Bytes(n.PeakAnonBytes), Bytes(n.FileBytes))
		} else if used {
			t.add(clean(n.Name), none, none, none, none, none)
		}
		where.add(clean(n.Name), clean(n.Role), clean(n.Address), known(l, n.Version))
		if n.Command != "" {
			s.Code = append(s.Code, code{Title: l.say("How %s was started", clean(n.Name)), Text: clean(n.Command), Folded: true})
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

// watched reports whether the generator saw what a node used, which it does only for
// nodes that it started.
func watched(n *results.Node) bool { return n.CPUSeconds != 0 || n.RSSBytes != 0 || n.AnonBytes != 0 }

func replicationTable(l Language, brokers []results.Replication) table {
	t := table{Caption: l.say("Log of the master that a slave had not confirmed"), Left: 1, Head: l.heads("Broker", "Samples", "p50", "p99", "Max", "Caught up after being away")}
	size := func(n *int64) string {
		if n == nil {
			return none
		}
		return Bytes(*n)
	}
	for _, b := range brokers {
		back := none
		if c := b.CaughtUp; c != nil {
			back = l.say("%s in %s", Bytes(c.Bytes), micros(float64(c.Millis)*1000))
		}
		most := none
		if b.Samples > 0 {
			most = Bytes(b.Max)
		}
		t.add(clean(b.Broker), Count(b.Samples), size(b.P50), size(b.P99), most, back)
	}
	return t
}

func environmentSection(l Language, run *results.Run) *section {
	e := run.Environment
	s := &section{ID: "environment", Title: l.say("Environment and settings"), Facts: []fact{
		{l.say("System"), known(l, e.OS)}, {l.say("Kernel"), known(l, e.Kernel)}, {l.say("Processor"), known(l, e.CPU)}, {l.say("Cores"), Count(int64(e.Cores))},
		{l.say("Memory"), Bytes(e.MemoryBytes)}, {l.say("Filesystem of the nodes' data"), known(l, e.Filesystem)}, {l.say("Frequency governor"), known(l, e.Governor)},
		{"rmqbench", known(l, binary(&run.Tool))}, {"Go", known(l, run.Tool.Go)},
		{l.say("Workload file"), known(l, run.Workload.File)}, {l.say("SHA-256 of the workload"), known(l, short(run.Workload.SHA256))},
		{l.say("Seed"), strconv.FormatUint(run.Workload.Seed, 10)},
	}}
	s.Facts = append(s.Facts, machineFacts(l, &e)...)
	t := table{Caption: l.say("Settings of the target"), Left: 2, Head: l.heads("Setting", "Value")}
	var own []string // of single nodes: their ports and folders
	for _, k := range sortedKeys(run.Profile.Settings) {
		node, _, _ := strings.Cut(k, ".")
		if slices.ContainsFunc(run.Nodes, func(n results.Node) bool { return n.Name == node }) {
			own = append(own, clean(k)+"="+clean(run.Profile.Settings[k]))
		} else {
			t.add(clean(k), clean(run.Profile.Settings[k]))
		}
	}
	if len(t.Rows) > 0 {
		s.Tables = []table{t}
	}
	if len(own) > 0 {
		s.Code = []code{{Title: l.say("Settings of single nodes"), Text: strings.Join(own, "\n"), Folded: true}}
	}
	s.Code = append(s.Code, settingsInForce(l, run.Nodes)...)
	return s
}

func known(l Language, s string) string {
	if s == "" {
		return l.say("not known")
	}
	return clean(s)
}

func reproduceSection(l Language, run *results.Run) *section {
	s := &section{ID: "reproduce", Title: l.say("How to run it again"), Code: []code{{Title: l.say("Command"), Text: command(run)}}}
	s.Lead = []string{l.say("The schedule, the sizes and the keys follow from the workload and its seed, %s: they are the same on every machine.", strconv.FormatUint(run.Workload.Seed, 10))}
	if run.Workload.Text != "" {
		s.Code = append(s.Code, code{Title: l.say("The workload as it ran"), Text: printable(run.Workload.Text), Folded: true})
	}
	return s
}

// printable is clean for text of several lines.
func printable(s string) string {
	lines := strings.Split(strings.ReplaceAll(s, "\r\n", "\n"), "\n")
	for i := range lines {
		lines[i] = clean(strings.ReplaceAll(lines[i], "\t", "    "))
	}
	return strings.Join(lines, "\n")
}

// command is what to type to run the same again.
func command(run *results.Run) string {
	args := []string{"rmqbench", "run", run.Workload.File, "--profile", profileWord(run.Profile), "--driver", run.Driver}
	for _, s := range run.Workload.Set {
		args = append(args, "--set", s)
	}
	switch { // of a common load, each generator is told its part and the moment
	case run.Shard != nil:
		args = append(args, "--shard", fmt.Sprintf("%d/%d", run.Shard.Index, run.Shard.Of), "--start", "TIME")
	case len(run.Merged) > 0:
		args = append(args, "--shard", fmt.Sprintf("INDEX/%d", run.Merged[0].Of), "--start", "TIME")
	}
	for i := range args {
		args[i] = quote(clean(args[i]))
	}
	return strings.Join(args, " ")
}

// profileWord is what --profile was given, as far as the run knows it.
func profileWord(p results.Profile) string { return cmp.Or(p.File, p.Name) }

var plainWord = regexp.MustCompile(`^[\w@%+=:,./-]+$`)

// quote makes s one word of a shell.
func quote(s string) string {
	if plainWord.MatchString(s) {
		return s
	}
	return "'" + strings.ReplaceAll(s, "'", `'\''`) + "'"
}

func problemsSection(l Language, problems []string) *section {
	if len(problems) == 0 {
		return nil
	}
	return &section{ID: "problems", Title: l.say("What could not be read"), Lead: problems, Brief: true}
}
