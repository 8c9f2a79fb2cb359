package report

import (
	"strconv"
	"strings"
	"time"

	"rmqbench/results"
)

// The outcomes of steps, and the ends of searches, as in capacity.json.
const (
	stepMet     = "met"
	stepMissed  = "missed"
	stepInvalid = "invalid"
	stepShort   = "short"
)

// CapacityText returns a capacity search for a terminal.
func CapacityText(c *results.Capacity, o Options) string {
	return capacityView(o.Lang, c).text(o, func(w *textWriter) { w.curve(c) })
}

// CapacityMarkdown returns a capacity search as GitHub-flavoured Markdown.
func CapacityMarkdown(c *results.Capacity, l Language) string { return markdown(capacityView(l, c)) }

// SaveCapacity writes the page of a capacity search and its plot into dir, and
// returns the path of the page.
func SaveCapacity(c *results.Capacity, dir string, l Language) (string, error) {
	return savePage(dir, capacityView(l, c), c.Tool, withData([]*chart{capacityChart(l, c)}))
}

func capacityView(l Language, c *results.Capacity) *view {
	v := &view{
		Lang: l, Brand: l.say("rmqbench capacity"), Title: l.say("Capacity of %s for %s", clean(c.Profile.Name), clean(c.Workload.Name)),
		Facts: []fact{
			{l.say("Objectives"), clean(strings.Join(c.Objectives, " · "))},
			{l.say("Driver"), clean(c.Driver)},
			{l.say("Started"), c.Started.UTC().Format("2006-01-02 15:04:05 UTC")},
			{l.say("Steps"), strconv.Itoa(len(c.Steps))},
		},
		Numbers: capacityNumbers(l, c), Figure: "capacity",
	}
	v.Status, v.Mark, v.Word, v.Sentence = capacityAnswer(l, c)
	v.Passed = ranOut(l, c)
	if c.Answer.LowerBound && c.Answer.Rate > 0 {
		v.Reasons = append(v.Reasons, l.say("This is a lower bound: the target may take more."))
	}
	for _, s := range []*section{planSection(l, c), resourcesSection(l, c), stepsOfCapacity(l, c), capacityMachine(l, c), capacityAgain(l, c)} {
		if s != nil {
			v.Sections = append(v.Sections, *s)
		}
	}
	return v
}

// capacityAnswer puts the end of the search into a word and a sentence.
func capacityAnswer(l Language, c *results.Capacity) (status results.Status, mark, word, sentence string) {
	a, phase := c.Answer, clean(c.Phase)
	rate := Rate(a.Rate)
	switch a.End {
	case "found":
		return results.Valid, "✓", l.say("Found"), l.say("In %s, the objectives are met at up to %s, and missed at %s.", phase, rate, Rate(a.Missed))
	case "max":
		return results.Valid, "✓", l.say("Found"), l.say("In %s, the objectives are met at %s, the highest rate that was allowed.", phase, rate)
	case "unmeasurable":
		return results.Valid, "✓", l.say("Found"), l.say("In %s, the objectives are met at %s; at %s nothing could be measured.", phase, rate, Rate(a.Unmeasurable))
	case "none":
		return results.Invalid, "✗", l.say("No rate"), l.say("In %s, the objectives are missed even at %s.", phase, Rate(a.Missed))
	case "blind":
		return results.Invalid, "✗", l.say("Not measured"), l.say("In %s, nothing could be measured even at %s.", phase, Rate(a.Unmeasurable))
	case "short":
		return results.Invalid, "✗", l.say("Not measured"), l.say("No step can be long enough for the objectives.")
	}
	if a.Rate == 0 {
		return results.Incomplete, "…", l.say("Incomplete"), l.say("The search was broken off before a rate had met the objectives.")
	}
	return results.Incomplete, "…", l.say("Incomplete"), l.say("The search was broken off: in %s, the objectives have been met at %s so far.", phase, rate)
}

func capacityNumbers(l Language, c *results.Capacity) []number {
	a := c.Answer
	top := number{Label: l.say("Highest rate"), Value: none, Note: l.say("of messages in %s", clean(c.Phase))}
	if a.Rate > 0 {
		top.Value = Rate(a.Rate)
		if a.LowerBound {
			top.Value = "≥ " + top.Value
		}
		if a.Held {
			top.Note = l.say("in %s, confirmed by a longer run", clean(c.Phase))
		} else {
			top.Note = l.say("in %s, not yet confirmed by a longer run", clean(c.Phase))
		}
	}
	of := c.LimitingLatency()
	latency := number{Label: latencyName(l, of), Value: none}
	if s := c.PlanStep(); s != nil {
		latency.Value, latency.Note = latencyAt(l, of.Of(s), of.Metric), l.say("at that rate")
		top.Note += l.say("; throughput %s", Rate(s.Achieved))
	}
	brokers := number{Label: l.say("Brokers"), Value: none, Note: l.say("no rate was found to plan with")}
	if p := c.Plan; p != nil {
		brokers.Value = atMost(l, p, strconv.Itoa(p.Brokers))
		brokers.Note = l.say("for %s: %d with %s to spare, and one more", Rate(p.Target), p.Needed, Percent(c.Ask.Headroom))
		if p.Needed > c.Brokers {
			brokers.Note += l.say("; extrapolated from %s", l.plural(int64(max(1, c.Brokers)), "broker"))
		}
	}
	return []number{top, latency, brokers}
}

// atMost qualifies an amount of a plan that is only an upper bound.
func atMost(l Language, p *results.CapacityPlan, amount string) string {
	if p.UpperBound {
		return l.say("at most %s", amount)
	}
	return amount
}

// latencyName names a latency of a search: "p99 send latency".
func latencyName(l Language, of results.CapacityLatency) string {
	metric := clean(of.Metric)
	switch of.Operation {
	case results.OpReceive:
		return l.say("%s receive latency", metric)
	case results.OpReply:
		return l.say("%s reply latency", metric)
	case results.OpDelivery:
		return l.say("%s delivery latency", metric)
	}
	return l.say("%s send latency", metric)
}

// stepsOfCapacity lists every run, those too that were not valid.
func stepsOfCapacity(l Language, c *results.Capacity) *section {
	of := c.LimitingLatency()
	t := table{Caption: l.say("Every run, in its order, with its %s", latencyName(l, of)), Left: 1, Head: l.heads("Run", "Offered", "Throughput", "p50", "", "Result")}
	t.Head[4] = clean(of.Metric)
	if of.Metric == "p50" {
		t.Head[4] = "p90"
	}
	for _, s := range c.Steps {
		name := clean(s.Folder)
		if s.Hold {
			name = l.say("%s, hold", name)
		}
		t.addIf(s.Outcome != stepMet, name, Rate(s.Rate), Rate(s.Achieved),
			latencyAt(l, of.Of(&s), t.Head[3]), latencyAt(l, of.Of(&s), t.Head[4]), outcomeText(l, s))
	}
	if len(t.Rows) == 0 {
		return &section{ID: "runs", Title: l.say("Runs"), Lead: []string{l.say("No run came to its end.")}, Brief: true}
	}
	return &section{ID: "runs", Title: l.say("Runs"), Brief: true, Tables: []table{t}, Lead: []string{
		l.say("A rate is good when it was met once more often than missed, and bad when it was missed twice more often than met. " +
			"A run that is not valid as a measurement says nothing about the target and is made again. Each is an ordinary run, in the folder of its name.")}}
}

func outcomeText(l Language, s results.CapacityStep) string {
	word := map[string]string{stepMet: l.say("✓ met"), stepMissed: l.say("✗ missed"), stepInvalid: l.say("– not valid"), stepShort: l.say("– too short")}[s.Outcome]
	if s.Reason == "" {
		return word
	}
	why, _ := withoutAdvice(s.Reason, "): ")
	return l.say("%s: %s", word, l.stored(clean(why)))
}

func capacityMachine(l Language, c *results.Capacity) *section {
	e := c.Environment
	if e.Cores == 0 {
		return nil
	}
	return &section{ID: "machine", Title: l.say("Machine"), Facts: []fact{
		{l.say("Processor"), clean(e.CPU)}, {l.say("Cores"), strconv.Itoa(e.Cores)}, {l.say("Memory"), Bytes(e.MemoryBytes)},
		{l.say("System"), clean(e.OS)}, {l.say("Kernel"), clean(e.Kernel)}, {l.say("File system"), known(l, e.Filesystem)},
	}}
}

// capacityAgain is the command that makes the same search.
func capacityAgain(l Language, c *results.Capacity) *section {
	words := []string{"rmqbench", "capacity", c.Workload.File, "--profile", profileWord(c.Profile), "--driver", c.Driver}
	for _, o := range c.Objectives {
		words = append(words, "--slo", o)
	}
	for _, s := range c.Workload.Set {
		words = append(words, "--set", s)
	}
	number := func(v float64) string { return strconv.FormatFloat(v, 'f', -1, 64) }
	length := func(seconds float64) string { return time.Duration(seconds * float64(time.Second)).String() }
	if c.MaxRate > 0 {
		words = append(words, "--max-rate", number(c.MaxRate)+"/s")
	}
	if c.Ask.Target > 0 {
		words = append(words, "--target", number(c.Ask.Target)+"/s")
	}
	words = append(words, "--tolerance", number(c.Tolerance), "--headroom", number(c.Ask.Headroom),
		"--retention", length(c.Ask.Retention), "--backlog", number(c.Ask.Backlog), "--outage", length(c.Ask.Outage))
	for i, w := range words {
		words[i] = quote(clean(w))
	}
	took := time.Duration(0)
	if !c.Finished.IsZero() {
		took = c.Finished.Sub(c.Started)
	}
	s := &section{ID: "reproduce", Title: l.say("The same search again"), Code: []code{{Title: l.say("Command"), Text: strings.Join(words, " ")}}}
	if took > 0 {
		s.Lead = []string{l.say("It took %s.", longTime(took))}
	}
	return s
}
