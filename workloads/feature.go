package workloads

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

// Feature is something that a plan needs from the driver and the target, beyond sending and pulling messages.
type Feature string

// Translatable returns the feature for a message.
func (f Feature) Translatable() i18n.Message { return i18n.Phrase(string(f)) }

// The features.
const (
	TopicCounts      Feature = "topics with a count"
	Batches          Feature = "batches"
	OneWaySends      Feature = "one-way sends"
	ZlibBodies       Feature = "zlib compression"
	LZ4AndZstdBodies Feature = "LZ4 or Zstandard compression"
	DelayLevels      Feature = "delay levels"
	Timers           Feature = "timer messages"
	Transactions     Feature = "transactions"
	Requests         Feature = "request-reply"
	Priorities       Feature = "priorities" // in RocketMQ, this includes PopMode
	OrderlyMode      Feature = "orderly consumers"
	Broadcasts       Feature = "broadcast consumers"
	PullMode         Feature = "pull consumers"
	PopMode          Feature = "pop consumers"
	TagFilters       Feature = "tag filters"
	SQLFilters       Feature = "SQL filters"
	Redelivery       Feature = "redelivery" // of a message whose handler failed
	Rewinds          Feature = "rewinds"
	SendsByBroker    Feature = "the broker of each send"
	NodeFaults       Feature = "faults" // those of the kind faults.Process
)

// IsFault reports whether f is a kind of fault: NodeFaults, or the action of a network or disk fault.
func (f Feature) IsFault() bool {
	action := faults.Action(f)
	return f == NodeFaults || (slices.Contains(faults.Actions(), action) && action.Kind() != faults.Repair)
}

// featureOf returns the feature that a target needs for a fault. All process faults need NodeFaults; for the
// others it is the name of the action.
func featureOf(f *faults.Fault) Feature {
	if f.Action.Kind() == faults.Process {
		return NodeFaults
	}
	return Feature(f.Action)
}

// Need is a feature that a plan needs, and the part of the plan that needs it.
type Need struct {
	Feature Feature
	Who     i18n.Message // "consumer group `fulfilment`"
}

// Uses reports whether the plan needs any of the features.
func (p *Plan) Uses(features ...Feature) bool {
	return slices.ContainsFunc(p.Needs(), func(n Need) bool { return slices.Contains(features, n.Feature) })
}

// Needs lists the features that the plan needs, each once, in the order of the file.
func (p *Plan) Needs() []Need {
	var all []Need
	add := func(wanted bool, f Feature, who i18n.Message) {
		if wanted && !slices.ContainsFunc(all, func(n Need) bool { return n.Feature == f }) {
			all = append(all, Need{f, who})
		}
	}

	for _, t := range p.Topics {
		add(t.Count > 1, TopicCounts, i18n.Sprintf("topic %s", i18n.Quote(t.Name)))
	}

	for _, g := range p.Producers {
		who := i18n.Sprintf("producer group %s", i18n.Quote(g.Name))
		add(g.SendsBatches(), Batches, who)
		add(g.OneWay, OneWaySends, who)
		add(g.Compression == Zlib, ZlibBodies, who)
		add(g.Compression == LZ4 || g.Compression == Zstd, LZ4AndZstdBodies, who)
		add(g.Delay.Level > 0, DelayLevels, who)
		add(g.Delay.After.Kind != "", Timers, who)
		add(g.Transaction.Enabled(), Transactions, who)
		add(g.Request, Requests, who)
		add(g.Priority != nil, Priorities, who)
	}

	for _, c := range p.Consumers {
		who := i18n.Sprintf("consumer group %s", i18n.Quote(c.Name))
		add(c.Mode == Orderly, OrderlyMode, who)
		add(c.Broadcast, Broadcasts, who)
		add(c.Mode == Pull, PullMode, who)
		// Other systems deliver priorities in their own way, without an invisible time.
		add(c.Mode == Pop && (!p.HasPriorities(c.Topic) || c.Invisible != DefaultInvisible), PopMode, who)
		add(c.SQL == "" && c.Tags != "*", TagFilters, who)
		add(c.SQL != "", SQLFilters, who)
	}

	for _, t := range p.Thresholds {
		add(t.Broker != "" && t.Op == "send", SendsByBroker, i18n.Sprintf("threshold %s", i18n.Quote(t.Text)))
	}

	for _, ph := range p.Phases {
		for _, e := range ph.Events {
			add(e.Rewind != nil, Rewinds, i18n.Sprintf("phase %s", i18n.Quote(ph.Name)))
			if e.Fault != nil {
				add(true, featureOf(e.Fault), i18n.Sprintf("phase %s", i18n.Quote(ph.Name)))
			}
		}
	}

	return all
}
