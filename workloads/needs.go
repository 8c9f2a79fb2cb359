package workloads

import "slices"

// Feature is something that a plan needs from the driver and the target, beyond sending and pulling messages.
type Feature string

// The features.
const (
	Batches      Feature = "batches"
	DelayLevels  Feature = "delay levels"
	Timers       Feature = "timer messages"
	Transactions Feature = "transactions"
	Requests     Feature = "request-reply"
	OrderlyMode  Feature = "orderly consumers"
	Broadcasts   Feature = "broadcast consumers"
	PullMode     Feature = "pull consumers"
	PopMode      Feature = "pop consumers"
	SQLFilters   Feature = "SQL filters"
	Rewinds      Feature = "rewinds"
	NodeFaults   Feature = "faults" // kill, stop, restart and freeze
)

// IsFault reports whether f is a kind of fault: NodeFaults, or the action of a network or disk fault.
func (f Feature) IsFault() bool { return f == NodeFaults || slices.Contains(faultActions, string(f)) }

// Need is a feature that a plan needs, and the part of the plan that needs it.
type Need struct {
	Feature Feature
	Who     string // "consumer group `fulfilment`"
}

// Needs lists the features that the plan needs, each once, in the order of the file.
func (p *Plan) Needs() []Need {
	var all []Need
	add := func(wanted bool, f Feature, who string) {
		if wanted && !slices.ContainsFunc(all, func(n Need) bool { return n.Feature == f }) {
			all = append(all, Need{f, who})
		}
	}
	for _, g := range p.Producers {
		who := "producer group " + quote(g.Name)
		add(g.Batch > 1, Batches, who)
		add(g.Delay.Level > 0, DelayLevels, who)
		add(g.Delay.After.Kind != "", Timers, who)
		add(g.Transaction.Enabled(), Transactions, who)
		add(g.Request, Requests, who)
	}
	for _, c := range p.Consumers {
		who := "consumer group " + quote(c.Name)
		add(c.Mode == Orderly, OrderlyMode, who)
		add(c.Broadcast, Broadcasts, who)
		add(c.Mode == Pull, PullMode, who)
		add(c.Mode == Pop, PopMode, who)
		add(c.SQL != "", SQLFilters, who)
	}
	for _, ph := range p.Phases {
		for _, e := range ph.Events {
			add(e.Rewind != nil, Rewinds, "phase "+quote(ph.Name))
			if e.Fault != nil {
				add(true, featureOf(e.Fault), "phase "+quote(ph.Name))
			}
		}
	}
	return all
}
