package workloads

import (
	"cmp"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/profiles/faults"
	"rmqbench/workloads/internal/format"
)

// Summary describes what a run of the plan would do: the phases with planned counts and
// rates, events, groups, settings of brokers, thresholds, duration, number of messages
// and volume.
func (p *Plan) Summary() i18n.Message {
	var b i18n.Builder
	b.Printf("%s", p.Name)
	if p.Description != "" {
		b.Printf(": %s", i18n.Phrase(p.Description))
	}

	for _, note := range p.Notes {
		b.Printf("\nNote: %s", note)
	}

	for _, file := range p.DescribeFiles() {
		b.Printf("\n%s", file)
	}

	b.Printf("\n\n")
	messages, bytes, peak := p.writePhaseTable(&b)
	b.Printf("\n")
	p.writeEvents(&b)
	p.writeGroups(&b)
	p.writeThresholds(&b)

	if p.ObservesOnly() {
		b.Printf("The workload only observes, for %s or until a signal. It writes nothing to the cluster.\n", p.Duration().String())
		return b.Message()
	}
	if p.ConsumesOnly() {
		b.Printf("The workload only consumes, for %s at most.\n", p.Duration().String())
		return b.Message()
	}

	closedLoops := i18n.None
	if slices.ContainsFunc(p.Phases, Phase.hasUnknownCount) {
		closedLoops = i18n.Sprintf(" and those of the closed loops")
	}

	length := i18n.Sprintf("%s at most", p.Duration().String())
	top := i18n.Plain(format.Rate(peak))
	if slices.ContainsFunc(p.Phases, Phase.Unbounded) {
		length = i18n.Sprintf("for as long as the cluster takes")
	}
	if peak == 0 {
		top = i18n.Sprintf("not known")
	}

	b.Printf("In total %s {message|messages}%s, about %s of bodies, %s; peak %s; seed %d.\n",
		format.Count(messages), closedLoops, format.Size(bytes), length, top, p.Seed)
	b.Printf("The run is invalid when the generator is more than %s late (p99) or drops more than %g%% of the messages "+
		"while it is late.\n",
		p.Limits.LatenessP99, p.Limits.DropShare*100)
	return b.Message()
}

func (p *Plan) writeThresholds(b *i18n.Builder) {
	if len(p.Thresholds) == 0 {
		return
	}

	b.Printf("thresholds\n")
	for _, t := range p.Thresholds {
		switch {
		case t.Default:
			b.Printf("  %s (default)\n", t.Text)
		case t.AbortOnFail:
			b.Printf("  %s (stops the run if it fails)\n", t.Text)
		default:
			b.Printf("  %s\n", t.Text)
		}
	}
	b.Printf("\n")
}

// DescribeFiles returns a sentence for each of Shadowing and DataFiles.
func (p *Plan) DescribeFiles() (all []i18n.Message) {
	for _, file := range p.Shadowing {
		all = append(all, i18n.Sprintf("The file %s is used, not the built-in workload of that name.", i18n.Printable(file)))
	}
	for _, file := range p.DataFiles {
		all = append(all, i18n.Sprintf("The workload reads this file for sending: %s", i18n.Printable(file)))
	}
	return all
}

// writePhaseTable writes one line for each phase, and returns the totals.
func (p *Plan) writePhaseTable(b *i18n.Builder) (messages, bytes, peak float64) {
	size := map[string]float64{}
	for _, producer := range p.Producers {
		size[producer.Name] = producer.Size.Mean()
	}

	var table i18n.Builder
	table.Printf("phase\tduration\tmessages\tarrivals\n")

	for _, phase := range p.Phases {
		phaseMessages, phasePeak := 0., 0.
		var arrivals []i18n.Message
		for _, a := range phase.Arrivals {
			planned := phase.Planned(a)
			phaseMessages += planned
			phasePeak += a.Peak()
			bytes += planned * size[a.Producer]
			text := a.describe(phase.Duration)
			if len(p.Producers) > 1 && !p.Producers[1].IsStep {
				text = i18n.Sprintf("%s %s", a.Producer, text)
			}

			arrivals = append(arrivals, text)
		}

		messages += phaseMessages
		peak = max(peak, phasePeak)
		table.Printf("%s\t%s\t%s\t%s\n", phase.Name, phase.formatDuration(), phase.formatMessageCount(phaseMessages),
			phase.describeArrivals(arrivals))
	}

	b.Printf("%s", i18n.Table(table.Message()))
	return messages, bytes, peak
}

func (ph Phase) formatDuration() i18n.Message {
	if ph.Sequential {
		return i18n.Plain("≥ " + ph.KnownDuration().Round(time.Second).String())
	}
	if ph.Unbounded() {
		return i18n.Sprintf("until sent")
	}
	if ph.Drain || ph.OpenEnded() {
		return i18n.Plain("≤ " + ph.Duration.String())
	}
	return i18n.Plain(ph.Duration.String())
}

func (ph Phase) describeArrivals(arrivals []i18n.Message) i18n.Message {
	switch {
	case ph.Drain:
		return i18n.Sprintf("none: waits until consumers have caught up and faults are over")
	case len(arrivals) == 0:
		return i18n.Sprintf("none")
	case ph.Warmup:
		return i18n.Sprintf("%s (warm-up, not judged)", i18n.Join(arrivals, ", "))
	}

	return i18n.Join(arrivals, ", ")
}

func (ph Phase) hasUnknownCount() bool { return ph.Messages == 0 && ph.HasClosedLoop() }

// formatMessageCount returns the number of messages of a phase as text. The number for closed
// loops is not known.
func (ph Phase) formatMessageCount(n float64) i18n.Message {
	switch {
	case !ph.hasUnknownCount() && !ph.Sequential:
		return i18n.Plain(format.Count(n))
	case n == 0:
		return i18n.Sprintf("unknown")
	}
	return i18n.Plain(format.Count(n) + " +")
}

// maxListedRates is the number of rates up to which a summary lists them all.
const maxListedRates = 6

// describe returns arrivals in a few words: "200/s → 2,000/s, poisson".
func (a Arrivals) describe(length time.Duration) i18n.Message {
	switch {
	case a.Max:
		return i18n.Sprintf("as fast as the cluster acknowledges")
	case a.Process == Closed && a.Think.Kind != "":
		return i18n.Sprintf("closed loop of %s, think %s", format.Plural(a.Concurrency, "sender"), a.Think.describe(format.Micros))
	case a.Process == Closed:
		return i18n.Sprintf("closed loop of %s", format.Plural(a.Concurrency, "sender"))
	case a.Process == Trace:
		return i18n.Sprintf("a recorded trace, up to %s", format.Rate(a.Peak()))
	}

	var rates []string
	lowest := math.Inf(1)
	for i, r := range a.Rate {
		lowest = min(lowest, r.PerSecond)

		switch {
		case i == 0:
			rates = append(rates, format.Rate(r.PerSecond))
		case r.PerSecond == a.Rate[i-1].PerSecond:
		case r.At == a.Rate[i-1].At: // a step
			rates = append(rates, " | "+format.Rate(r.PerSecond))
		default:
			rates = append(rates, " → "+format.Rate(r.PerSecond))
		}
	}

	text := i18n.Plain(strings.Join(rates, ""))
	if len(rates) > maxListedRates {
		text = i18n.Sprintf("%s to %s in %d {point|points}, mean %s",
			format.Rate(lowest), format.Rate(a.Peak()), len(a.Rate), format.Rate(a.Planned(length)/length.Seconds()))
	}
	if a.Process == Poisson {
		text = i18n.Sprintf("%s, poisson", text)
	}

	return text
}

func (d Dist) describe(show func(float64) string) i18n.Message {
	switch d.Kind {
	case DistUniform:
		return i18n.Sprintf("%s to %s", show(d.A), show(d.B))
	case DistExponential:
		return i18n.Sprintf("exponential, mean %s", show(d.A))
	case DistLogNormal:
		return i18n.Sprintf("log-normal, median %s, sigma %g", show(d.A), d.B)
	case DistEmpirical:
		minimum := math.Inf(1)
		maximum := 0.
		for _, v := range d.Values {
			minimum = min(minimum, v.Value)
			maximum = max(maximum, v.Value)
		}
		return i18n.Sprintf("%s from %s to %s", format.Plural(len(d.Values), "measured value"), show(minimum), show(maximum))
	}

	return i18n.Plain(show(d.A))
}

// writeGroups describes settings, producer groups and consumer groups, one per line.
func (p *Plan) writeGroups(b *i18n.Builder) {
	if len(p.Broker) > 0 {
		var all []string
		for _, key := range slices.Sorted(maps.Keys(p.Broker)) {
			all = append(all, key+"="+i18n.Printable(p.Broker[key]))
		}
		b.Printf("broker settings: %s\n", strings.Join(all, ", "))
	}

	for _, g := range p.Producers {
		if g.IsStep { // its consumer group describes it
			continue
		}
		b.Printf("producer group %s: %s to %s (%s), %s\n", g.Name, format.Plural(g.Count, "connection"), g.Topic,
			p.TopicOf(g.Topic).describe(), i18n.Join(g.traits(), ", "))
	}

	for _, c := range p.Consumers {
		b.Printf("consumer group %s: %s of %s, %s\n", c.Name, format.Plural(c.Members, "member"), c.Topic,
			i18n.Join(c.traits(), ", "))
	}

	for _, w := range p.Watched {
		b.Printf("watched group %s: of %s; the run only reads its offsets and members\n", w.Name, w.Topic)
	}
	for _, t := range p.Topics {
		if p.IsApplicationTopic(t.Name) {
			b.Printf("Topic %s is the application's: it must exist, and keeps its name and queues.\n", t.Name)
		}
	}

	b.Printf("\n")
}

// traits describes the messages of a group.
func (g *Producer) traits() []i18n.Message {
	all := []i18n.Message{i18n.Sprintf("%s of %s", g.Size.describe(format.Size), g.Content.describe())}
	add := func(found bool, format string, args ...any) {
		if found {
			all = append(all, i18n.Sprintf(format, args...))
		}
	}

	switch g.Keys.Kind {
	case KeyNone:
	case KeyFlow:
		steps := i18n.Printable(strings.Join(g.Keys.Steps, " → "))
		add(true, "keys that go through %s, %s at a time", steps, format.Count(float64(g.Keys.Open)))
	case KeyTemplate:
		add(true, "keys %s", i18n.Printable(g.Keys.Template))
	default:
		add(true, "%s keys", g.Keys.Kind)
	}

	add(g.Ordered, "in order of their keys")
	tags := slices.DeleteFunc(slices.Clone(g.Tags), func(t Tag) bool { return t.Name == "" })
	add(len(tags) > 0, "%s", format.Plural(len(tags), "tag"))

	for _, q := range g.Properties {
		add(true, "property %s", q.describe())
	}

	add(g.Batch > 1, "batches of %d", g.Batch)
	if a := g.AutoBatch; a != nil {
		add(true, "batches of up to %s, %s or %d {message|messages}", a.Linger, format.Size(float64(a.Bytes)), a.Messages)
	}

	add(g.OneWay, "one-way")
	add(g.Compression != "", "compressed with %s from %s", g.Compression, format.Size(float64(g.MinCompressed())))
	add(g.Delay.Enabled(), "%s", g.Delay.describe())
	add(g.Transaction.Enabled(), "%s", g.Transaction.describe())
	add(g.Priority != nil, "priorities")
	add(g.Request, "request-reply")
	return all
}

func (c *Content) describe() i18n.Message {
	switch {
	case c.Kind == ContentFile:
		return i18n.Sprintf("file %s", i18n.Printable(c.Path))
	case c.AtRandom:
		return i18n.Sprintf("%s from %s, at random", format.Plural(len(c.Records), "message"), i18n.Printable(c.Path))
	case c.Records != nil:
		return i18n.Sprintf("%s from %s, in order", format.Plural(len(c.Records), "message"), i18n.Printable(c.Path))
	}

	return i18n.Plain(string(c.Kind))
}

func (q *Property) describe() i18n.Message {
	name := i18n.Printable(q.Name)
	if q.Number.Kind != "" {
		return i18n.Sprintf("%s %s", name, q.Number.describe(format.Number))
	}
	if len(q.Values) == 1 {
		return i18n.Plain(name + " " + i18n.Printable(q.Values[0].Name))
	}
	return i18n.Sprintf("%s of %d {value|values}", name, len(q.Values))
}

func (d Delay) describe() i18n.Message {
	text := i18n.Sprintf("delayed by level %d", d.Level)
	if d.FromStart {
		text = i18n.Sprintf("due %s after the start", format.Micros(d.After.A))
	} else if d.Level == 0 {
		text = i18n.Sprintf("delayed by %s", d.After.describe(format.Micros))
	}

	if d.Share < 1 {
		text = i18n.Sprintf("%s of them %s", format.Percent(d.Share), text)
	}
	return text
}

func (t Transaction) describe() i18n.Message {
	var all []i18n.Message
	addOutcome := func(share float64, outcome i18n.Message) {
		if share > 0 {
			all = append(all, i18n.Sprintf("%s %s", format.Percent(share), outcome))
		}
	}
	addOutcome(t.Commit, i18n.Sprintf("committed"))
	addOutcome(t.Rollback, i18n.Sprintf("rolled back"))
	addOutcome(t.Unknown, i18n.Sprintf("left open"))

	text := i18n.Sprintf("in transactions: %s", i18n.Join(all, ", "))
	if t.Unknown > 0 {
		text = i18n.Sprintf("%s (%s of these committed by the check)", text, format.Percent(t.CheckCommit))
	}
	return text
}

// traits describes how a group consumes. It leaves out defaults.
func (c *Consumer) traits() []i18n.Message {
	all := []i18n.Message{i18n.Sprintf("tags %s", i18n.Printable(c.Tags))}
	if c.SQL != "" {
		all[0] = i18n.Sprintf("messages where %s", i18n.Printable(c.SQL))
	}

	all = append(all, i18n.Sprintf("processing %s", c.Processing.describe(format.Micros)))
	add := func(found bool, format string, args ...any) {
		if found {
			all = append(all, i18n.Sprintf(format, args...))
		}
	}

	add(c.Mode != Push, "mode %s", c.Mode)
	add(c.Mode == Pop, "invisible for %s", c.Invisible)
	add(c.Broadcast, "broadcast")
	add(c.FromLast, "starts at the end")
	add(c.Batch > 1, "in batches of up to %d", c.Batch)
	add(c.PullBatch > 0, "%d at a time", c.PullBatch)
	add(c.Fail.Share > 0, "%s", c.Fail.describe())
	add(c.MaxReconsume != DefaultMaxReconsume, "dead letter after %s", formatRetries(c.MaxReconsume))
	add(c.Pause.Period > 0, "all pause for %s every %s", c.Pause.For, c.Pause.Period)
	add(c.Slow.Members > 0, "%s %g times as slow", format.Plural(c.Slow.Members, "member"), c.Slow.Factor)
	add(c.Churn.Period > 0, "one member away for %s every %s", c.Churn.For, c.Churn.Period)
	add(c.Reply.Kind != "", "replies with %s", c.Reply.describe(format.Size))

	if c.Publish != nil {
		add(true, "publishes %s to %s", format.Percent(c.Publish.Share), c.Publish.Topic)
	}
	if m := c.Match; m != nil {
		add(true, "matches its %s with the %s of the requests in %s", m.Result.Text, m.Request.Text, m.Topic)
	}
	return all
}

func (f Fail) describe() i18n.Message {
	switch f.Attempts {
	case -1:
		return i18n.Sprintf("fails %s always", format.Percent(f.Share))
	case 1:
		return i18n.Sprintf("fails %s once", format.Percent(f.Share))
	}
	return i18n.Sprintf("fails %s, %d times each", format.Percent(f.Share), f.Attempts)
}

// writeEvents lists the events of the phases.
func (p *Plan) writeEvents(b *i18n.Builder) {
	found := false
	for _, ph := range p.Phases {
		for _, e := range ph.Events {
			found = true
			when := i18n.Sprintf("at the start of %s", ph.Name)
			if e.At > 0 && ph.Sequential {
				when = i18n.Sprintf("in %s, after a wait of %s", ph.Name, e.At)
			} else if e.At > 0 {
				when = i18n.Sprintf("%s into %s", e.At, ph.Name)
			}
			if e.Drawn {
				when = i18n.Sprintf("%s (random, seed %d)", when, p.Seed)
			}

			b.Printf("%s: %s\n", when, e.describe())
		}
	}

	if found {
		b.Printf("\n")
	}
}

func (c *Crash) describe() i18n.Message {
	if c.For == 0 {
		return i18n.Sprintf("consumer group %s loses %d {member|members} in a crash", c.Group, c.Members)
	}
	return i18n.Sprintf("consumer group %s loses %d {member|members} in a crash, for %s", c.Group, c.Members, c.For)
}

func (e Event) describe() i18n.Message {
	switch {
	case e.Rewind != nil:
		return i18n.Sprintf("consumer group %s is reset %s", e.Rewind.Group, e.Rewind.describeTarget())
	case e.Pause != nil:
		return i18n.Sprintf("consumer group %s pauses for %s", e.Pause.Group, e.Pause.For)
	case e.Crash != nil:
		return e.Crash.describe()
	case e.Fault != nil:
		return describeFault(e.Fault)
	case e.RollingRestart != nil:
		return DescribeRollingRestart(e.RollingRestart)
	}

	var all []i18n.Message
	for _, group := range slices.Sorted(maps.Keys(e.Members)) {
		all = append(all, i18n.Sprintf("consumer group %s has %s", group, format.Plural(e.Members[group], "member")))
	}

	for _, group := range e.ChangedHandlers() {
		all = append(all, i18n.Sprintf("consumer group %s %s", group, e.DescribeHandler(group)))
	}

	return i18n.Join(all, ", ")
}

// ChangedHandlers returns the sorted names of the groups whose processing time or failure share the event changes.
func (e Event) ChangedHandlers() []string {
	return append(slices.Sorted(maps.Keys(e.Processing)), slices.Sorted(maps.Keys(e.Fail))...)
}

// DescribeHandler says what the handlers of one of ChangedHandlers do from the event on.
func (e Event) DescribeHandler(group string) i18n.Message {
	if processing, isChanged := e.Processing[group]; isChanged {
		return i18n.Sprintf("has a processing time of %s", processing.describe(format.Micros))
	}
	if e.Fail[group].Share == 0 {
		return i18n.Sprintf("no longer fails")
	}
	return e.Fail[group].describe()
}

func (r *Rewind) describeTarget() i18n.Message {
	switch {
	case r.First:
		return i18n.Sprintf("to the first message")
	case r.Last:
		return i18n.Sprintf("to the end, after the last message")
	case r.Offset != nil:
		return i18n.Sprintf("to offset %d of each queue", *r.Offset)
	case r.Phase != "":
		return i18n.Sprintf("to the start of %s", r.Phase)
	}

	return i18n.Sprintf("to where it was %s before", r.Back.String())
}

func formatRetries(n int) i18n.Message {
	if n == 1 {
		return i18n.Sprintf("1 retry")
	}
	return i18n.Sprintf("%d {retry|retries}", n)
}

// DescribeRollingRestart names a rolling restart and what it changes. It conceals secrets.
func DescribeRollingRestart(r *faults.RollingRestart) i18n.Message {
	var settings []string
	for _, key := range slices.Sorted(maps.Keys(r.Broker)) {
		settings = append(settings, key+"="+secret.ConcealValue(key, r.Broker[key]))
	}
	changed := strings.Join(settings, ", ")

	switch {
	case r.Rollback:
		return i18n.Coded("rolling.rollback", "rolling restart back to the original version and settings")
	case r.Version != "" && changed != "":
		return i18n.Coded("rolling.versionAndSettings", "rolling restart to version %s, with %s", r.Version, changed)
	case r.Version != "":
		return i18n.Coded("rolling.version", "rolling restart to version %s", r.Version)
	case changed != "":
		return i18n.Coded("rolling.settings", "rolling restart with %s", changed)
	}
	return i18n.Coded("rolling.plain", "rolling restart without a change")
}

func describeFault(f *faults.Fault) i18n.Message {
	after := i18n.Sprintf("started again after %s", f.For)
	if f.For == 0 {
		after = i18n.Sprintf("started again at once")
	}

	link := i18n.Sprintf("between %s and all others", f.Target)
	if len(f.Peers) > 0 {
		link = i18n.Sprintf("between %s and %s", f.Target, strings.Join(f.Peers, ", "))
	}

	var way i18n.Message
	switch f.Way {
	case faults.Out:
		way = i18n.Sprintf(", for what it sends,")
	case faults.In:
		way = i18n.Sprintf(", for what it receives,")
	}
	link = i18n.Sprintf("%s%s", link, way)

	switch f.Action {
	case faults.Freeze:
		return i18n.Sprintf("%s is frozen for %s", f.Target, f.For)
	case faults.Kill:
		return i18n.Sprintf("%s is killed, and %s", f.Target, after)
	case faults.PowerCut:
		return i18n.Sprintf("the power of %s is cut for %s", f.Target, f.For)
	case faults.Corrupt:
		return i18n.Sprintf("%s is stopped, has files damaged (%s), and is %s", f.Target, cmp.Or(f.Damage, faults.BitFlip), after)
	case faults.Partition:
		return i18n.Sprintf("the network %s is cut for %s", link, f.For)
	case faults.Delay:
		return i18n.Sprintf("the network %s is slower by %s for %s", link, f.By, f.For)
	case faults.Loss:
		return i18n.Sprintf("the network %s loses %s of the packets for %s", link, format.Percent(f.Share), f.For)
	case faults.FullDisk:
		return i18n.Sprintf("the disk of %s is %s full for %s", f.Target, format.Percent(cmp.Or(f.Share, 1)), f.For)
	case faults.SlowDisk:
		return i18n.Sprintf("each disk sync of %s takes %s longer for %s", f.Target, f.By, f.For)
	}

	return i18n.Sprintf("%s is stopped, and %s", f.Target, after)
}
