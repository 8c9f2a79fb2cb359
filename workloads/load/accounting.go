package load

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/ledger"
)

func (e *engine) newLedger() *ledger.Ledger {
	return ledger.New(ledger.Config{
		Run: e.runID, Producers: e.ledgerProducers(), Groups: ledgerGroups(&e.cfg), Ordered: checksOrder(e.plan),
		Queues: totalQueues(e.plan), SharedTopics: e.cfg.ClientOnly, OnExpected: e.countExpected, OnReplay: e.recordReplay,
		Generators: max(len(e.cfg.Generators), e.cfg.Shard.Of), Journal: e.serves(), Now: func() time.Time { return e.clock.Now() },
	})
}

// ledgerProducers lists the producer instances of all generators, one after the other. If some producer groups are
// ordered, only those are checked for order.
func (e *engine) ledgerProducers() []ledger.Producer {
	var all []ledger.Producer
	ordered := slices.ContainsFunc(e.plan.Producers, func(p workloads.Producer) bool { return p.Ordered })
	for range e.shards() {
		for g := range e.plan.Producers {
			p := &e.plan.Producers[g]
			one := ledger.Producer{Topic: p.Topic, Unordered: ordered && !p.Ordered}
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
	case workloads.KeyFlow:
		if len(p.Tags) == 0 {
			steps = p.Keys.Steps
		}
		return len(p.Keys.Steps), steps
	}
	return 0, nil
}

func ledgerGroups(cfg *Config) []ledger.Group {
	var out []ledger.Group
	for i := range cfg.Plan.Consumers {
		c := &cfg.Plan.Consumers[i]
		g := ledger.Group{
			Name: c.Name, Topic: c.Topic, Tags: c.Tags, SQL: c.SQL, Match: cfg.matcher(c), InvisibleTime: cfg.invisibleTime(c),
		}
		if c.Broadcast {
			g.Members = max(1, c.Members)
		}
		g.MaySkip = c.Broadcast && c.FromLast // a member that replaces another has no offsets, and starts at the end
		out = append(out, g)
	}
	return out
}

// invisibleTime returns how long the broker waits for a group's acknowledgement, or 0 if the group does not pop.
func (c *Config) invisibleTime(group *workloads.Consumer) time.Duration {
	if _, pops := c.Driver.(driver.Popper); pops {
		return cmp.Or(group.Invisible, driver.DefaultInvisible)
	}
	return group.Invisible
}

// pops reports whether a group consumes with POP.
func (c *Config) pops(group *workloads.Consumer) bool {
	return group.Mode == workloads.Pop || c.invisibleTime(group) > 0
}

// totalQueues returns how many queues the topics of a plan have on each broker.
func totalQueues(plan *workloads.Plan) (n int) {
	for _, t := range plan.Topics {
		n += t.TotalQueues()
	}
	return n
}

// checksOrder reports whether a producer is ordered or a threshold refers to order.
func checksOrder(plan *workloads.Plan) bool {
	return slices.ContainsFunc(plan.Thresholds, func(t workloads.Threshold) bool { return t.Op == "" && t.Metric == "outOfOrder" }) ||
		slices.ContainsFunc(plan.Producers, func(p workloads.Producer) bool { return p.Ordered })
}

// matcher returns a function that reports whether a group should receive a message. It is nil if the
// group has no SQL expression, or one that only a broker can evaluate because it uses system properties.
func (c *Config) matcher(group *workloads.Consumer) func(tag string, properties []driver.Property) bool {
	if group.SQL == "" || c.CompileSQL == nil {
		return nil
	}
	selector, err := c.CompileSQL(group.SQL)
	if err != nil {
		return nil
	}
	for _, name := range selector.SystemProperties() {
		setsIt := func(p workloads.Producer) bool {
			return p.Topic == group.Topic &&
				slices.ContainsFunc(p.Properties, func(q workloads.Property) bool { return q.Name == name })
		}
		if !slices.ContainsFunc(c.Plan.Producers, setsIt) {
			return nil
		}
	}
	return selector.Match
}
