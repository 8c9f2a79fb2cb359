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
	BatchHandlers    Feature = "handlers that take batches"
	TagFilters       Feature = "tag filters"
	SQLFilters       Feature = "SQL filters"
	Redelivery       Feature = "redelivery" // of a message whose handler failed
	Rewinds          Feature = "rewinds"
	ConsumerCrashes  Feature = "consumers that crash"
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
	var needs needList
	for _, topic := range p.Topics {
		needs.addIf(topic.Count > 1, TopicCounts, i18n.Sprintf("topic %s", i18n.Quote(topic.Name)))
	}

	for i := range p.Producers {
		needs.addProducer(&p.Producers[i])
	}
	for i := range p.Consumers {
		needs.addConsumer(&p.Consumers[i], p.HasPriorities(p.Consumers[i].Topic))
	}

	for _, t := range p.Thresholds {
		needs.addIf(t.Broker != "" && t.Op == "send", SendsByBroker, i18n.Sprintf("threshold %s", i18n.Quote(t.Text)))
	}

	for i := range p.Phases {
		needs.addEvents(&p.Phases[i])
	}
	return needs
}

// needList keeps the first need of each feature.
type needList []Need

func (l *needList) addIf(isNeeded bool, feature Feature, who i18n.Message) {
	if isNeeded && !slices.ContainsFunc(*l, func(n Need) bool { return n.Feature == feature }) {
		*l = append(*l, Need{Feature: feature, Who: who})
	}
}

func (l *needList) addProducer(p *Producer) {
	who := i18n.Sprintf("producer group %s", i18n.Quote(p.Name))
	l.addIf(p.SendsBatches(), Batches, who)
	l.addIf(p.OneWay, OneWaySends, who)
	l.addIf(p.Compression == Zlib, ZlibBodies, who)
	l.addIf(p.Compression == LZ4 || p.Compression == Zstd, LZ4AndZstdBodies, who)
	l.addIf(p.Delay.Level > 0, DelayLevels, who)
	l.addIf(p.Delay.After.Kind != "", Timers, who)
	l.addIf(p.Transaction.Enabled(), Transactions, who)
	l.addIf(p.Request, Requests, who)
	l.addIf(p.Priority != nil, Priorities, who)
}

func (l *needList) addConsumer(c *Consumer, hasPriorities bool) {
	// Other systems deliver priorities in their own way, without an invisible time.
	popsOnlyForPriorities := hasPriorities && c.Invisible == DefaultInvisible

	who := i18n.Sprintf("consumer group %s", i18n.Quote(c.Name))
	l.addIf(c.Mode == Orderly, OrderlyMode, who)
	l.addIf(c.Broadcast, Broadcasts, who)
	l.addIf(c.Mode == Pull, PullMode, who)
	l.addIf(c.Mode == Pop && !popsOnlyForPriorities, PopMode, who)
	l.addIf(c.Batch > 1, BatchHandlers, who)
	l.addIf(c.SQL == "" && c.Tags != "*", TagFilters, who)
	l.addIf(c.SQL != "", SQLFilters, who)
}

func (l *needList) addEvents(phase *Phase) {
	for _, event := range phase.Events {
		who := i18n.Sprintf("phase %s", i18n.Quote(phase.Name))
		l.addIf(event.Rewind != nil, Rewinds, who)
		l.addIf(event.Crash != nil, ConsumerCrashes, who)
		if event.Fault != nil {
			l.addIf(true, featureOf(event.Fault), who)
		}
	}
}
