package capacity

import (
	"fmt"
	"math"
	"strconv"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// notableFailedShare is more than a search allows by default.
const notableFailedShare = 0.002

// answer is the first line of a report.
type answer struct {
	status                results.Status
	mark, words, sentence string
}

// newAnswer follows results.Capacity.Verdict, so that the first line and the exit code agree. Only a cluster that is enough for
// a target rate is green.
func newAnswer(l locale.Language, c *results.Capacity) answer {
	a := answer{status: doc.StatusWarning, mark: "?", words: l.Sprintf("Not proven"), sentence: describeRate(l, c)}

	switch verdict := c.Verdict(); {
	case !c.Violation.IsZero():
		violation := l.Sprintf("Messages were lost or damaged: %s.", l.Message(c.Violation))
		list := l.Sprintf("That run lists them in %s.", results.ViolationsFile)
		return answer{results.Invalid, "✗", l.Sprintf("Failed"), l.Paragraph(violation, list, a.sentence)}
	case !c.Abort.IsZero():
		cause := l.Sprintf("A threshold with `abortOnFail` has ended the search: %s.", l.Message(c.Abort))
		advice := l.Sprintf("If the load was the cause, search again with a lower `--max-rate`.")
		return answer{results.Invalid, "✗", l.Sprintf("Stopped"), l.Paragraph(cause, advice)}
	case verdict == results.ResultIncomplete:
		cause := l.Sprintf("The search did not finish.")
		if !c.Problem.IsZero() {
			cause = l.Sprintf("The search did not finish: %s.", l.Message(c.Problem))
		}
		return answer{results.Incomplete, "…", l.Sprintf("Incomplete"), l.Paragraph(cause, a.sentence)}
	case verdict == results.ResultInvalid:
		a.words = l.Sprintf("Not measured")
	case verdict == results.ResultFail:
		return answer{results.Invalid, "✗", describeShortfall(l, c), a.sentence}
	case verdict == results.ResultPass:
		return newPassingAnswer(l, c)
	}

	if doubt := c.Result.Doubt; !doubt.IsZero() {
		a.sentence = l.Paragraph(a.sentence, l.Sprintf("The workload has not passed in its own shape: %s.", l.Message(doubt)))
	}
	return a
}

func describeShortfall(l locale.Language, c *results.Capacity) string {
	switch {
	case c.Inputs.Target == 0:
		return l.Sprintf("No rate works")
	case c.Result.Rate == 0:
		return l.Sprintf("Not enough")
	}
	return l.Sprintf("Not enough: %s of the target", formatShare(c.Result.Rate, c.Inputs.Target))
}

func newPassingAnswer(l locale.Language, c *results.Capacity) answer {
	a := answer{status: doc.StatusNeutral, words: l.Sprintf("Limit: %s", formatLimit(l, c)), sentence: describeRate(l, c)}
	if c.SendsOnly {
		a.sentence = l.Paragraph(a.sentence, present.SendsOnly(l))
	}

	target := c.Inputs.Target
	if target == 0 {
		return a
	}

	share := formatShare(c.Result.Rate, target)
	a.status = results.Valid
	a.mark = "✓"
	a.words = l.Sprintf("Enough: %s of the target", share)
	if c.Result.IsLowerBound() {
		a.words = l.Sprintf("Enough: at least %s of the target", share)
	}

	if failsWithBrokerDown(c) {
		a.status = doc.StatusWarning
		warning := l.Sprintf("It is not enough while one broker is down; for that, add a broker or a replica.")
		a.sentence = l.Paragraph(a.sentence, warning)
	}
	return a
}

// hasSingleNode reports whether the cluster is known to have one broker without a replica.
func hasSingleNode(c *results.Capacity) bool { return c.Brokers == 1 && c.Replicas == 1 }

// failsWithBrokerDown reports whether the cluster is known to miss the target rate without one broker.
func failsWithBrokerDown(c *results.Capacity) bool {
	down := c.BrokerDown
	if down == nil {
		return hasSingleNode(c) && !c.IsAboutService()
	}

	if down.Miss == nil || isGeneratorsLimit(down) {
		return false
	}
	return down.Rate < c.Inputs.Target && down.Miss.UpperBound() <= c.Inputs.Target
}

func isGeneratorsLimit(down *results.BrokerDown) bool {
	return down.Miss != nil && down.Miss.Kind == results.MissGenerator
}

// formatShare returns a whole percentage, which is 100% only if the rate reaches the target.
func formatShare(rate, target float64) string {
	percent := math.Round(100 * rate / target)
	switch {
	case percent == 0 && rate > 0:
		return "< 1%"
	case rate < target:
		percent = min(percent, 99)
	}
	return fmt.Sprintf("%s%%", locale.Whole(percent))
}

func formatLimit(l locale.Language, c *results.Capacity) string {
	if c.Result.IsLowerBound() {
		return l.Sprintf("at least %s", locale.Rate(c.Result.Rate))
	}
	return locale.Rate(c.Result.Rate)
}

// formatMessages returns a rate without its unit.
func formatMessages(rate float64) string {
	if rate < 100 {
		return locale.Decimal(rate)
	}
	return locale.Whole(rate)
}

// describeRate says in whole sentences what was sustained, and what is needed.
func describeRate(l locale.Language, c *results.Capacity) string {
	result := &c.Result
	rate := formatMessages(result.Rate)

	var sentence string
	switch {
	case result.Rate == 0 && result.Miss == nil:
		sentence = l.Sprintf("No rate has been sustained so far.")
	case result.Rate == 0 && c.Limit != nil && c.Limit.End == results.SearchNone:
		sentence = l.Sprintf("Not even %s was sustained.", locale.Rate(result.Miss.Rate))
	case result.Rate == 0:
		sentence = l.Sprintf("The limit is below %s {message|messages} a second, and the search has not found it.",
			formatMessages(result.Miss.Rate))
	case c.IsAboutService() && result.IsLowerBound():
		sentence = l.Sprintf("The service keeps up with %s {message|messages} a second, and its limit was not reached.", rate)
	case c.IsAboutService():
		sentence = l.Sprintf("The service keeps up with %s {message|messages} a second.", rate)
	case result.Bottleneck == results.BottleneckConsumers:
		sentence = l.Sprintf("The consumers keep up with %s {message|messages} a second.", rate)
	case result.IsLowerBound():
		sentence = l.Sprintf("The cluster sustains %s {message|messages} a second, and its limit was not reached.", rate)
	default:
		sentence = l.Sprintf("The cluster sustains %s {message|messages} a second.", rate)
	}

	if result.Rate > 0 && c.Limit != nil && c.Limit.FailedShare > notableFailedShare {
		failed := l.Sprintf("Of these, %s fail, which the workload allows.", formatShare(c.Limit.FailedShare, 1))
		sentence = l.Paragraph(sentence, failed)
	}

	target := c.Inputs.Target
	switch {
	case target == 0:
		return sentence
	case result.Rate > 0 && result.Rate < target && !result.IsLowerBound() && !c.IsBelowTarget():
		return l.Paragraph(sentence, l.Sprintf("The target is %s, which is too close to the limit to tell.", formatMessages(target)))
	}
	return l.Paragraph(sentence, l.Sprintf("The target is %s.", formatMessages(target)))
}

func newHeadlines(l locale.Language, c *results.Capacity) []doc.Headline {
	if c.Result.Rate == 0 {
		return nil
	}

	all := []doc.Headline{limitHeadline(l, c)}
	if c.Brokers > 0 && (c.BrokerDown != nil || !c.IsAboutService()) {
		all = append(all, brokerDownHeadline(l, c))
	}

	switch plan := c.Plan; {
	case plan == nil:
	case plan.NeededBrokers > 0:
		note := l.Sprintf("for %s, with %s headroom and one spare; %d were tested",
			locale.Rate(plan.Target), formatShare(c.Inputs.Headroom, 1), c.Brokers)
		if c.Brokers <= 1 {
			note = l.Sprintf("for %s, with %s headroom and one spare; one was tested",
				locale.Rate(plan.Target), formatShare(c.Inputs.Headroom, 1))
		}
		all = append(all, doc.Headline{Label: l.Sprintf("Brokers needed"), Value: strconv.Itoa(plan.Masters), Note: note})
	case plan.Group != nil && c.Result.Finding != nil && !plan.Group.Broadcast:
		note := l.Sprintf("in %s, for %s with %s headroom",
			locale.Clean(c.Result.Finding.Where), locale.Rate(plan.Target), formatShare(c.Inputs.Headroom, 1))
		needed := doc.Headline{Label: l.Sprintf("Members needed"), Value: strconv.Itoa(plan.Group.Members), Note: note}
		if plan.Group.Serial && plan.Group.Queues > c.Basis.Groups[c.Result.Finding.Where].Queues {
			needed = doc.Headline{Label: l.Sprintf("Queues needed"), Value: strconv.Itoa(plan.Group.Queues), Note: note}
		}
		all = append(all, needed)
	}
	return all
}

func limitHeadline(l locale.Language, c *results.Capacity) doc.Headline {
	h := doc.Headline{Label: l.Sprintf("Limit"), Value: locale.None, Bad: c.IsBelowTarget()}
	if c.Result.Rate == 0 || c.Limit == nil {
		return h
	}

	h.Value = formatLimit(l, c)
	h.Note = l.Sprintf("held for %s", formatMillis(l, c.Limit.HeldMillis))
	if c.Result.Confirmed {
		h.Note = l.Sprintf("%s; the whole workload also passed with this peak", h.Note)
	}
	return h
}

func brokerDownHeadline(l locale.Language, c *results.Capacity) doc.Headline {
	h := doc.Headline{Label: l.Sprintf("With one broker down"), Value: l.Sprintf("not measured")}
	h.Bad = c.Inputs.Target > 0 && failsWithBrokerDown(c)

	down := c.BrokerDown
	switch {
	case down == nil && hasSingleNode(c):
		h.Value = l.Sprintf("no service")
		h.Note = l.Sprintf("the cluster has only one broker")
		return h
	case down == nil && c.Tested.Profile.IsExternal() && c.Brokers > 1:
		h.Note = l.Sprintf("`--broker-down` measures it")
		if len(c.Confirmations) > 1 {
			h.Note = l.Sprintf("`--resume --broker-down` measures it")
		}
		return h
	case down == nil && !c.Tested.Profile.IsExternal() && len(c.Confirmations) > 1 && c.Brokers*c.Replicas > 1:
		h.Note = l.Sprintf("the time ran out; `--resume` measures it")
		return h
	case down == nil:
		return h
	}

	h.Note = l.Sprintf("without the queues of %s", locale.Clean(down.Broker))
	if down.Killed {
		h.Note = l.Sprintf("after the master of %s was killed", locale.Clean(down.Broker))
	}

	switch {
	case down.End == results.SearchNone && !isGeneratorsLimit(down):
		h.Value = l.Sprintf("no service")
		return h
	case down.Rate == 0:
		h.Value = l.Sprintf("not found in time")
		return h
	case down.Miss == nil || isGeneratorsLimit(down):
		h.Value = l.Sprintf("at least %s", locale.Rate(down.Rate))
	default:
		h.Value = locale.Rate(down.Rate)
	}

	h.Note = l.Sprintf("%s; held for %s", h.Note, formatMillis(l, down.HeldMillis))
	if c.Inputs.Target > 0 {
		h.Note = l.Sprintf("%s of the target, %s", formatShare(down.Rate, c.Inputs.Target), h.Note)
	}
	return h
}

// explainLimit returns the condition that has decided the result, the bottleneck, and what to change.
func explainLimit(l locale.Language, c *results.Capacity) (sentences []string) {
	miss := c.Result.Miss
	switch {
	case c.Limit == nil:
		return nil
	case miss == nil && c.Limit.End == results.SearchMaxRate:
		return []string{l.Sprintf("All conditions were met at the highest rate that was allowed. " +
			"To find the limit, raise `--max-rate`.")}
	case miss == nil:
		return []string{l.Sprintf("The time ran out before any condition was missed. To find the limit, raise `--max-time`.")}
	}

	decisive := l.Message(miss.Message())
	if miss.IsOverload() && miss.Throughput >= c.Result.Rate {
		decisive = l.Sprintf("%s; the throughput was %s", decisive, locale.Rate(miss.Throughput))
	}

	if reasons := c.Limit.SendErrors; miss.Kind == results.MissFailedSends && len(reasons) > 0 {
		decisive = l.Sprintf("%s; in the whole search, %s", decisive, locale.Clean(l.Message(reasons[0])))
	}

	sentences = []string{
		l.Sprintf("What decided: at %s, %s.", locale.Rate(miss.Rate), decisive),
		l.Sprintf("Bottleneck: %s.", describeBottleneck(l, c)),
		l.Sprintf("What to change: %s.", describeChange(l, c)),
	}

	isUnsettled := c.Result.Rate == 0 && c.Limit.End != results.SearchNone && c.Violation.IsZero()
	if isUnsettled {
		sentences = append(sentences,
			l.Sprintf("To try lower rates, repeat the command with `--resume` and the `--out` of this search."))
	}
	return sentences
}

func describeBottleneck(l locale.Language, c *results.Capacity) string {
	finding := c.Result.Finding
	switch bottleneck := c.Result.Bottleneck; {
	case bottleneck == results.BottleneckGenerator && c.Tested.Profile.IsExternal():
		return l.Sprintf("the machine that sent the load")
	case bottleneck == results.BottleneckGenerator:
		return l.Sprintf("this machine, which the cluster had to share with rmqbench")
	case bottleneck == results.BottleneckService:
		return l.Sprintf("the service, or the deliveries to it; the brokers accepted its messages in time")
	case finding == nil:
		return l.Sprintf("not known")
	case bottleneck == results.BottleneckConsumers:
		return l.Sprintf("consumer group %s, and not the brokers", locale.Clean(finding.Where))
	case bottleneck == results.BottleneckBrokers && finding.Cause == results.CauseUnexplained:
		return l.Sprintf("the brokers, but it is not known which of their resources")
	case bottleneck == results.BottleneckBrokers:
		return l.Sprintf("each broker (%s)", l.Message(finding.What))
	case bottleneck == results.BottleneckUnknown && finding.Where != results.WholeCluster && c.Brokers > 1:
		return l.Sprintf("%s, for a reason that is not known", present.FindingPlace(l, *finding))
	case bottleneck == results.BottleneckUnknown:
		return l.Sprintf("not known")
	}
	return l.Sprintf("%s (%s)", present.FindingPlace(l, *finding), l.Message(finding.What))
}

func describeChange(l locale.Language, c *results.Capacity) string {
	finding, plan := c.Result.Finding, c.Plan
	switch bottleneck := c.Result.Bottleneck; {
	case bottleneck == results.BottleneckGenerator && c.Tested.Profile.IsExternal():
		return l.Sprintf("repeat the search from a larger machine, or from several with `--generators`")
	case bottleneck == results.BottleneckGenerator:
		return l.Sprintf("to find the limit of a cluster, run it on machines of its own, and name it with `--namesrv`")
	case plan != nil && plan.ServiceFactor > 0 && plan.ServiceFactor <= 1:
		return l.Sprintf("nothing, for this target")
	case bottleneck == results.BottleneckService:
		return l.Sprintf("make the service's handlers faster, or run more of them; " +
			"a run above this rate with its group under `watch` says whether it lacks members, threads or queues")
	case finding == nil && c.Result.Miss.Kind == results.MissBacklog:
		return l.Sprintf("repeat the search with more members in %s; if that does not help, the brokers deliver too slowly",
			locale.Clean(c.Result.Miss.Group))
	case finding == nil:
		return l.Sprintf("look at the monitoring of the brokers and of the network for the time of this test")
	case plan != nil && plan.Group != nil:
		return describeGroupChange(l, c)
	case plan != nil && plan.ServiceFactor > 0 && finding.Size != nil: // the finding's size is for the rate of one step
		return l.Sprintf("give %s %.1f times as many threads or members, and repeat the search",
			locale.Clean(finding.Where), plan.ServiceFactor)
	case plan != nil && plan.NeededBrokers > 0 && plan.Masters > c.Brokers:
		return l.Sprintf("run %d {broker|brokers} instead of %d", plan.Masters, max(1, c.Brokers))
	case plan != nil && plan.NeededBrokers > 0:
		return l.Sprintf("nothing, for this target")
	case bottleneck == results.BottleneckUnknown:
		return l.Sprintf("find the cause first; the report has the evidence, and says where to look")
	}
	return l.Message(finding.NextStep)
}

// describeGroupChange compares the group of a plan with the one that was tested.
func describeGroupChange(l locale.Language, c *results.Capacity) string {
	name := c.Result.Finding.Where
	had, needs := c.Basis.Groups[name], c.Plan.Group

	var changes []string
	if needs.Members > had.Members {
		changes = append(changes, l.Sprintf("%d {member|members} instead of %d", needs.Members, had.Members))
	}
	if needs.Queues > had.Queues {
		changes = append(changes, l.Sprintf("%d {queue|queues} instead of %d", needs.Queues, had.Queues))
	}
	if needs.Threads > had.Threads {
		changes = append(changes, l.Sprintf("%d {thread|threads} instead of %d", needs.Threads, had.Threads))
	}

	if len(changes) == 0 {
		return l.Sprintf("nothing, for this target")
	}
	return l.Sprintf("give %s %s, and repeat the search, because another limit may come next", locale.Clean(name), l.List(changes))
}
