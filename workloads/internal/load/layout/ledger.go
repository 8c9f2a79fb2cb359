package layout

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/flow"
	"rmqbench/workloads/internal/ledger"
	"rmqbench/workloads/internal/payload"
)

// LedgerConfig describes the run to the ledger and to the generators' journals. The caller adds the callbacks.
func (l *Layout) LedgerConfig() ledger.Config {
	names := map[string][]string{}
	for name, topics := range l.Topics {
		names[name] = topics.Names
	}

	return ledger.Config{
		Run:          l.Run,
		Producers:    l.ledgerProducers(),
		Groups:       l.ledgerGroups(),
		Ordered:      ChecksOrder(l.Plan),
		Queues:       l.TotalQueues(),
		TopicNames:   names,
		SharedTopics: l.sharedTopics(),
		Generators:   l.Generators,
		TracesLosses: len(l.Plan.Faults()) > 0 || l.Plan.Drill,
	}
}

// Producers returns how many producer instances each generator has.
func (l *Layout) Producers() (n int) {
	for _, p := range l.Plan.Producers {
		n += max(1, p.Count)
	}
	return n
}

func (l *Layout) newOrigins() (all []*payload.Origin) {
	for g := range l.Plan.Producers {
		p := &l.Plan.Producers[g]
		topics := l.Topics[p.Topic]
		origin := payload.NewOrigin(p, topics.Name, topics.Count)
		for range max(1, p.Count) {
			all = append(all, &origin)
		}
	}

	return all
}

// Identify returns the identity of a message that this run has sent to the topic in which the message was found. The error
// is payload.ErrCorrupt if the message is not as it was sent, and the identity is valid then too. Any other error means that
// the message is not known to be one of these.
func (l *Layout) Identify(r *driver.Received) (payload.Identity, error) {
	id, err := payload.IdentityOf(r)
	if id.Run != l.Run || id.Producer >= len(l.origins)*max(1, l.Generators) {
		return id, payload.ErrNoIdentity
	}
	if err != nil {
		return id, err
	}
	return id, l.OriginOf(id.Producer).Verify(r, &id)
}

// OriginOf returns the origin of the producer with a number in the run.
func (l *Layout) OriginOf(producer int) *payload.Origin { return l.origins[producer%len(l.origins)] }

// ledgerProducers lists the producer instances of all generators, generator by generator. If some producer groups
// are ordered, only these groups are checked for order.
func (l *Layout) ledgerProducers() []ledger.Producer {
	var all []ledger.Producer
	ordered := slices.ContainsFunc(l.Plan.Producers, func(p workloads.Producer) bool { return p.Ordered })
	for range l.Generators {
		for g := range l.Plan.Producers {
			p := &l.Plan.Producers[g]
			one := ledger.Producer{Topic: p.Topic, Transactional: p.Transaction.Enabled(), Unordered: ordered && !p.Ordered}
			one.SendsTimers = p.Delay.After.Kind != ""
			one.Origin = *l.origins[len(all)%len(l.origins)]
			one.MessagesPerKey, one.Steps = messagesPerKey(p)
			for range max(1, p.Count) {
				all = append(all, one)
			}
		}
	}

	return all
}

// messagesPerKey returns how many messages each key of a group has (0 if unknown), and their tags.
func messagesPerKey(p *workloads.Producer) (messages int, steps []string) {
	switch p.Keys.Kind {
	case workloads.KeySequential:
		return 1, nil
	case workloads.KeyTemplate:
		if workloads.UsesField(p.Keys.Template, workloads.FieldUUID) {
			return 1, nil
		}
	case workloads.KeyFlow:
		if len(p.Tags) == 0 {
			steps = p.Keys.Steps
		}
		return len(p.Keys.Steps), steps
	}

	return 0, nil
}

func (l *Layout) ledgerGroups() []ledger.Group {
	var out []ledger.Group
	for i := range l.Plan.Consumers {
		c := &l.Plan.Consumers[i]
		g := ledger.Group{
			Name:          c.Name,
			Topic:         c.Topic,
			Tags:          c.Tags,
			SQL:           c.SQL,
			Match:         l.matcher(c),
			InvisibleTime: l.InvisibleTime(c),
			RetryDelay:    func(failures int) time.Duration { return l.retryDelay(c, failures) },

			TimesProcessing: l.Plan.TimesProcessing(c),
		}
		if c.Broadcast {
			g.Members = max(1, c.Members)
		}

		if l.Plan.MayFail(c) && !l.Pops(c) && !c.Broadcast {
			g.MaxReconsume = cmp.Or(c.MaxReconsume, workloads.DefaultMaxReconsume)
			g.Orderly = c.Mode == workloads.Orderly
		}

		g.MaySkip = c.Broadcast && c.FromLast // a member that replaces another has no offsets, and starts at the end
		out = append(out, g)
	}

	return out
}

// retryDelay returns how long a broker may hold a message back after its handler has failed a number of times.
func (l *Layout) retryDelay(group *workloads.Consumer, failures int) time.Duration {
	const firstRetryLevel = 3

	// POP does not use the broker's table, but waits as long as the default one says, or for the invisible time.
	levels := l.DelayLevels
	if l.Pops(group) {
		levels = payload.DelayLevels("")
	}
	return max(levels[min(firstRetryLevel+failures-1, len(levels)-1)], l.InvisibleTime(group))
}

// Selectors returns the filter of each consumer group.
func (l *Layout) Selectors() (all []flow.Selector) {
	for i := range l.Plan.Consumers {
		group := &l.Plan.Consumers[i]
		if group.SQL != "" {
			all = append(all, l.matcher(group))
			continue
		}

		tags := workloads.SelectedTags(group.Tags)
		all = append(all, func(tag string, _ []driver.Property) bool { return tags == nil || slices.Contains(tags, tag) })
	}
	return all
}

// ChecksOrder reports whether a producer is ordered or a threshold refers to order.
func ChecksOrder(plan *workloads.Plan) bool {
	refersToOrder := func(t workloads.Threshold) bool { return t.Op == "" && t.Metric == "outOfOrder" }
	isOrdered := func(p workloads.Producer) bool { return p.Ordered }
	return slices.ContainsFunc(plan.Thresholds, refersToOrder) || slices.ContainsFunc(plan.Producers, isOrdered)
}

// matcher returns a function that reports whether a group should receive a message. The result is nil if the group
// has no SQL expression, or if the expression uses system properties, which only a broker can evaluate.
func (l *Layout) matcher(group *workloads.Consumer) func(tag string, properties []driver.Property) bool {
	if group.SQL == "" || l.CompileSQL == nil {
		return nil
	}

	selector, err := l.CompileSQL(group.SQL)
	if err != nil {
		return nil
	}

	for _, name := range selector.SystemProperties() {
		setsIt := func(p workloads.Producer) bool {
			return p.Topic == group.Topic &&
				slices.ContainsFunc(p.Properties, func(q workloads.Property) bool { return q.Name == name })
		}
		if !slices.ContainsFunc(l.Plan.Producers, setsIt) {
			return nil
		}
	}

	return selector.Match
}
