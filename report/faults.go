package report

import (
	"cmp"
	"slices"
	"strconv"
	"unicode"
	"unicode/utf8"

	"rmqbench/results"
)

const (
	maxTold   = 8   // faults that have sentences of their own
	maxRowsOf = 100 // faults in the tables, and with a figure

	clusterParts = 5 // of results.GapParts; the others are the clients' own
)

// faultsSection shows the faults, and how long clients were not served after each.
func faultsSection(l Language, run *results.Run) *section {
	if len(run.Faults) == 0 {
		return nil
	}
	s := &section{ID: "faults", Title: l.say("Faults"), Brief: true}
	gaps := table{Caption: l.say("How long nobody was served"), Left: 2, Head: l.heads("Fault", "Node", "At", "New producer", "New consumer", "Producers", "Consumers", "Missing")}
	parts := table{Caption: l.say("What the producers waited for"), Left: 1, Head: append(l.heads("Fault"), partHeads(l)...)}
	for i := range run.Faults[:min(len(run.Faults), maxRowsOf)] {
		f := &run.Faults[i]
		gaps.addIf(f.MissingCount > 0, faultName(l, f), cmp.Or(clean(f.Node), none), atMillis(f.AtMillis),
			gapOf(f, results.GapServer), gapOf(f, results.GapRead), clientGap(f), gapOf(f, results.GapConsume), missingOf(f))
		if waited(f) {
			parts.add(append([]string{faultName(l, f)}, partsOf(f)...)...)
		}
		if i < maxTold {
			s.Mind = append(s.Mind, faultSentences(l, f)...)
		}
		s.Figures = append(s.Figures, faultFigure(i))
	}
	s.Tables = []table{gaps}
	if len(parts.Rows) > 0 {
		s.Tables = append(s.Tables, parts)
		s.Lead = []string{l.say("A new client asks for the route and connects each time, so its gap is the cluster's part alone. The producers and consumers of the load also have to notice the change. Each part lasts from the end of the part before it until its own step was seen.")}
	}
	if gone := missingTable(l, run.Faults); len(gone.Rows) > 0 {
		s.Tables = append(s.Tables, gone)
	}
	return s
}

// partHeads are results.GapParts as heads of columns.
func partHeads(l Language) []string {
	return l.heads("Detect", "Elect", "Switch", "Publish", "Connect", "Learn", "Acknowledge")
}

// faultName is "kill master of broker-a".
func faultName(l Language, f *results.Fault) string { return faultNamed(l, clean(f.Action), f.Target) }

func faultNamed(l Language, action, target string) string {
	return l.say("%s %s", l.stored(action), l.stored(clean(target)))
}

// capital begins a sentence.
func capital(s string) string {
	first, n := utf8.DecodeRuneInString(s)
	if n == 0 {
		return s
	}
	return string(unicode.ToUpper(first)) + s[n:]
}

// gapOf writes how long a gap was, or was at least if it had not ended.
func gapOf(f *results.Fault, part string) string {
	ms, ok := f.Gap[part]
	switch {
	case !ok:
		return none
	case slices.Contains(f.Open, part):
		return "≥ " + Micros(ms*1000)
	}
	return Micros(ms * 1000)
}

// clientGap returns the gap of the clients of the load; older results have only one gap.
func clientGap(f *results.Fault) string {
	if _, ok := f.Gap[results.GapClient]; ok {
		return gapOf(f, results.GapClient)
	}
	return gapOf(f, results.GapTotal)
}

func partsOf(f *results.Fault) []string {
	var out []string
	for _, part := range results.GapParts {
		out = append(out, gapOf(f, part))
	}
	return out
}

func missingOf(f *results.Fault) string {
	if len(f.Steps) == 0 || f.Unread {
		return none
	}
	return Count(f.MissingCount)
}

// noticeable is the gap in milliseconds from which clients are said to have waited.
const noticeable = 100

func waited(f *results.Fault) bool { return f.Gap[results.GapClient] >= noticeable }

// faultSentences say how long the cluster and the clients took for their parts of a gap.
func faultSentences(l Language, f *results.Fault) []string {
	if len(f.Steps) == 0 {
		return nil
	}
	what := faultNamed(l, capital(clean(f.Action)), f.Target)
	if f.Node != "" && f.Node != f.Target {
		what = l.say("%s (%s)", what, clean(f.Node))
	}
	sum := func(parts []string) (ms int64) {
		for _, p := range parts {
			ms += f.Gap[p]
		}
		return ms
	}
	cluster, own := sum(results.GapParts[:clusterParts]), sum(results.GapParts[clusterParts:])
	var text []string
	_, observed := f.Gap[results.GapClient]
	switch {
	case !observed:
		text = append(text, l.say("%s: no wait of the producers was measured.", what))
	case slices.Contains(f.Open, results.GapClient):
		text = append(text, l.say("%s: the producers were still not served after %s, when they last tried.", what, Micros(f.Gap[results.GapClient]*1000)))
	case !waited(f):
		text = append(text, l.say("%s: the producers noticed nothing that took longer than %s.", what, Micros(max(1, f.Gap[results.GapClient])*1000)))
	case cluster > 0:
		text = append(text, l.say("%s: the producers were not served for %s. The cluster needed %s, mostly to %s; then the clients needed %s to find the way back.",
			what, gapOf(f, results.GapClient), Micros(cluster*1000), longestPart(l, f, results.GapParts[:clusterParts]), Micros(own*1000)))
	default:
		text = append(text, l.say("%s: the producers were not served for %s, and the cluster had no part in that.", what, gapOf(f, results.GapClient)))
	}
	if again := f.Step(results.StepAgain); again != nil {
		text = append(text, l.say("%s after the fault they were not served for another %s.", Micros(again.AfterMicros), gapOf(f, results.GapAgain)))
	}
	switch f.MissingCount {
	case 0:
	case 1:
		text = append(text, l.say("1 message was acknowledged before the fault and missing afterwards."))
	default:
		text = append(text, l.say("%s messages were acknowledged before the fault and missing afterwards.", Count(f.MissingCount)))
	}
	return append([]string{l.paragraph(text...)}, sentences(l, f.Notes)...)
}

// longestPart says what the cluster did in the longest of some parts.
func longestPart(l Language, f *results.Fault, parts []string) string {
	return map[string]string{
		results.GapDetect: l.say("notice the failure"), results.GapElect: l.say("elect another master"), results.GapSwitch: l.say("make it take messages"),
		results.GapPublish: l.say("tell the name servers"), results.GapConnect: l.say("serve again"),
	}[slices.MaxFunc(parts, func(a, b string) int { return cmp.Compare(f.Gap[a], f.Gap[b]) })]
}

// missingTable names messages that were acknowledged and are gone.
func missingTable(l Language, faults []results.Fault) table {
	t := table{Caption: l.say("Acknowledged before a fault, and missing afterwards"), Left: 2, Head: l.heads("Fault", "Queue", "Offset", "Producer", "Sequence", "Consumed")}
	for i := range faults {
		for _, m := range faults[i].Missing {
			if len(t.Rows) == maxRowsOf {
				return t
			}
			queue, offset := none, none
			if m.Broker != "" {
				queue, offset = clean(m.Broker)+"/"+strconv.Itoa(m.Queue), strconv.FormatInt(m.Offset, 10)
			}
			consumed := l.say("no")
			if m.Consumed {
				consumed = l.say("yes")
			}
			t.add(faultName(l, &faults[i]), queue, offset, strconv.Itoa(m.Producer), strconv.FormatInt(m.Sequence, 10), consumed)
		}
	}
	return t
}

// stepsSection has every step with its error; it is for the page.
func stepsSection(l Language, run *results.Run) *section {
	t := table{Caption: l.say("What was seen after each fault"), Left: 3, Head: l.heads("Fault", "Step", "Seen by", "After", "Earlier by at most")}
	for i := range run.Faults {
		f := &run.Faults[i]
		for _, step := range f.Steps {
			if len(t.Rows) < 10*maxRowsOf {
				t.add(faultName(l, f), l.stored(clean(step.Name)), l.stored(clean(step.Source)), Micros(step.AfterMicros), Micros(step.UncertainMicros))
			}
		}
	}
	if len(t.Rows) == 0 {
		return nil
	}
	return &section{ID: "fault-steps", Title: l.say("Steps after each fault"), Tables: []table{t}, Lead: []string{
		l.say("All times are by the clock of the generator, which keeps asking name servers, controllers and brokers. A step may have happened at any time since the question before: the last column says how much earlier.")}}
}
