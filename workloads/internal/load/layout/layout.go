// Package layout derives from a plan what all parts of a run must agree on: the names on the target, the settings of
// consumers, the numbers of producers, and the times of phases. Each process computes the layout for itself.
package layout

import (
	"slices"
	"strconv"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
	"rmqbench/workloads/internal/resources"
)

// OrdinaryQueues is the number of queues up to which timeouts and polling intervals are not scaled; see ScaleTimeout.
const OrdinaryQueues = 2000

// Config holds the inputs of a Layout. Fields without a comment are the same as in load.Config.
type Config struct {
	resources.Policy
	Plan       *workloads.Plan
	Proxied    bool
	Broker     map[string]string
	CompileSQL func(expression string) (driver.Selector, error)

	Generators int  // that share the load; at least 1
	AlwaysPops bool // the driver is a driver.Popper
	// RoutePollInterval is that of a driver.RoutePoller, or 0.
	RoutePollInterval time.Duration
}

// Layout maps a plan to the target's topics and groups. It does not change, so it is safe for concurrent use.
type Layout struct {
	Config
	Resources   resources.Set        // the only source of names on the target
	Run         uint64               // the hash of RunID, which every message of the run carries
	Topics      map[string]*TopicSet // by their names in the plan
	DelayLevels []time.Duration      // indexed by level

	origins []*payload.Origin // by the producer's number in one generator
}

// New returns the layout of a run.
func New(cfg Config) *Layout {
	l := &Layout{Config: cfg, Run: Hash(cfg.RunID), DelayLevels: payload.DelayLevels(cfg.Broker["messageDelayLevel"])}
	l.Resources = resources.List(cfg.Plan, cfg.Policy)
	l.Topics = l.newTopicSets()
	l.origins = l.newOrigins()
	return l
}

// IsUnknown reports whether any of these broker settings could not be read. The layout then uses the setting's default
// value, and no finding may depend on that value.
func (l *Layout) IsUnknown(keys ...string) bool {
	return slices.ContainsFunc(keys, func(key string) bool {
		value, listed := l.Broker[key]
		return listed && value == ""
	})
}

// TotalQueues returns how many queues the topics of the plan have on each broker.
func (l *Layout) TotalQueues() (n int) {
	for _, t := range l.Plan.Topics {
		n += t.TotalQueues()
	}
	return n
}

// ScaleTimeout stretches a timeout or a polling interval for work that grows with the number of queues.
func (l *Layout) ScaleTimeout(d time.Duration) time.Duration {
	return d * time.Duration(max(OrdinaryQueues, l.TotalQueues())) / OrdinaryQueues
}

// MaxSendTimeout returns the longest timeout of all producer groups.
func (l *Layout) MaxSendTimeout() (d time.Duration) {
	for _, p := range l.Plan.Producers {
		d = max(d, p.Timeout)
	}
	return d
}

// LongestDelay returns how long the brokers may hold back a delayed message or a half message of the plan, or 0.
func (l *Layout) LongestDelay() (longest time.Duration) {
	for _, p := range l.Plan.Producers {
		byLevel := l.DelayLevels[min(p.Delay.Level, len(l.DelayLevels)-1)]
		byTimer := time.Duration(p.Delay.After.UpperBound()) * time.Microsecond
		longest = max(longest, byLevel, byTimer)

		if p.Transaction.Unknown > 0 {
			longest = max(longest, l.TransactionCheckDelay())
		}
	}

	return longest
}

// TransactionCheckDelay is how long a broker may take to check a half message. The broker scans periodically for half
// messages that are old enough.
func (l *Layout) TransactionCheckDelay() time.Duration {
	setting := func(key string, normal int64) time.Duration {
		if n, err := strconv.ParseInt(l.Broker[key], 10, 64); err == nil {
			normal = n
		}
		return time.Duration(normal) * time.Millisecond
	}
	return setting("transactionTimeOut", 6_000) + setting("transactionCheckInterval", 30_000)
}

// HoldsBack reports whether the broker holds a producer group's messages back, instead of storing them in their topic at
// once. Delayed messages and half messages are stored elsewhere first.
func HoldsBack(p *workloads.Producer) bool {
	return p.Delay.Level > 0 || p.Delay.After.Kind != "" || p.Transaction.Enabled()
}

// HasClosedLoop reports whether a phase has a closed loop for a producer group or, with "", for any producer group.
func HasClosedLoop(p *workloads.Phase, producer string) bool {
	return slices.ContainsFunc(p.Arrivals, func(a workloads.Arrivals) bool {
		return a.Process == workloads.Closed && (producer == "" || a.Producer == producer)
	})
}
