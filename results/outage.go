package results

import (
	"iter"
	"slices"

	"rmqbench/internal/i18n"
)

// MaxOutages bounds Run.Outages; the longest are kept.
const MaxOutages = 1000

// Outage is a set of overlapping gaps, for producers or for consumers. A gap is a period in which a path has work and
// makes no progress, and a path is a producer and a broker, or a consumer group and a queue.
type Outage struct {
	Clients string `json:"clients"` // producers or consumers

	// The longest gap gives the outage its broker, its group, its start and its length.

	Broker   string `json:"broker"`          // "unattributed" if the driver does not report the broker
	Group    string `json:"group,omitempty"` // absent for producers
	AtMillis int64  `json:"atMillis"`
	Millis   int64  `json:"millis"`
	// ResumedMillis is when the producer of the longest gap called the send that was acknowledged, or left the broker.
	ResumedMillis int64 `json:"resumedMillis,omitempty"`
	Open          bool  `json:"open,omitempty"` // the end of a gap was not observed, so Millis is a lower bound

	Failed     int64         `json:"failed"`  // messages whose sends failed in the gaps
	Delayed    int64         `json:"delayed"` // messages that began to wait in the gaps, and did not fail
	Gaps       OutageRange   `json:"gaps"`
	PathsInUse int           `json:"pathsInUse"` // by these clients at that time, with or without a gap
	Places     []OutagePlace `json:"places,omitempty"`
	Events     []OutageEvent `json:"events,omitempty"` // that overlap the outage, in order

	// Missing counts the messages that were acknowledged before the outage ended, but were in no queue after the run.
	// Missing is null for consumers, and in the same cases as Fault.MissingCount.
	Missing Count `json:"missing"`
}

// OutageTotals sums up the outages of producers or of consumers that ended after the warm-up.
type OutageTotals struct {
	Count       int64 `json:"count"`
	MaxMillis   int64 `json:"maxMillis"`
	TotalMillis int64 `json:"totalMillis"`
	Open        bool  `json:"open,omitempty"` // the end of at least one outage was not observed
	LimitMillis int64 `json:"limitMillis"`    // the shortest stall that counted as an outage, except at a fault
}

// OutagePlace is a part of an outage in which the gaps of one broker and one group overlap.
type OutagePlace struct {
	Broker     string `json:"broker"`
	Group      string `json:"group,omitempty"`  // absent for producers
	Queues     []int  `json:"queues,omitempty"` // the lowest IDs of the queues that waited, where they are known
	FromMillis int64  `json:"fromMillis"`
	ToMillis   int64  `json:"toMillis"`
	// ServedMillis is when the first of its paths made progress again. It is absent if none did.
	ServedMillis int64 `json:"servedMillis,omitempty"`
	Failing      bool  `json:"failing,omitempty"` // sends failed; otherwise the clients only waited
	Open         bool  `json:"open,omitempty"`
}

const (
	// maxListedQueues bounds OutagePlace.Queues. A topic has that many queues on a broker by default.
	maxListedQueues = 8
	// maxQueueID excludes the IDs that the ledger gives to the queues of a topic with a count.
	maxQueueID = 1<<16 - 1
)

// AddQueue adds an ID to Queues, unless the list is full.
func (p *OutagePlace) AddQueue(id int) {
	if i, isListed := slices.BinarySearch(p.Queues, id); !isListed && id <= maxQueueID {
		p.Queues = slices.Insert(p.Queues, i, id)
		p.Queues = p.Queues[:min(len(p.Queues), maxListedQueues)]
	}
}

// OutageEvent is something that happened to a node or a consumer group during an outage, whoever caused it.
type OutageEvent struct {
	AtMillis int64 `json:"atMillis"`
	// What is the action of a fault or of a step of the plan. Otherwise it is down for a node, unrouted for a broker that
	// had no writable master, or master for one that got a new master.
	What  string `json:"what"`
	Node  string `json:"node,omitempty"` // or broker
	Group string `json:"group,omitempty"`
	Fault *int   `json:"fault,omitempty"` // the index in Run.Faults
}

// Is reports whether the event is the injection of a fault.
func (e OutageEvent) Is(f *Fault) bool {
	return e.AtMillis == f.AtMillis && e.Node == f.Node && e.What == f.Action
}

// OutageRange sums up the longest gap of each path that an outage has affected.
type OutageRange struct {
	Paths int `json:"paths"`
	// Open counts the paths that were not seen to be served again. They rank as the longest, with lower bounds.
	Open         int   `json:"open,omitempty"`
	MinMillis    int64 `json:"minMillis"`
	MedianMillis int64 `json:"medianMillis"` // of an even number of paths, the longer of the two in the middle
	MaxMillis    int64 `json:"maxMillis"`
}

// Shortest returns the shortest gap in milliseconds, and whether that is only a lower bound.
func (r OutageRange) Shortest() (millis int64, open bool) {
	return r.MinMillis, r.Open >= max(1, r.Paths)
}

// Median is like Shortest, for the median.
func (r OutageRange) Median() (millis int64, open bool) {
	return r.MedianMillis, 2*r.Open >= max(1, r.Paths)
}

// Longest is like Shortest, for the longest gap.
func (r OutageRange) Longest() (millis int64, open bool) { return r.MaxMillis, r.Open > 0 }

// Plus returns the combined totals of t and o.
func (t OutageTotals) Plus(o OutageTotals) OutageTotals {
	return OutageTotals{
		t.Count + o.Count, max(t.MaxMillis, o.MaxMillis), t.TotalMillis + o.TotalMillis, t.Open ||
			o.Open, max(t.LimitMillis, o.LimitMillis),
	}
}

// EndMillis returns when the longest gap ended or, if it is open, when it was last observed.
func (o Outage) EndMillis() int64 { return o.AtMillis + o.Millis }

// Extent returns when the first gap of the outage began, and when its last gap ended.
func (o Outage) Extent() (fromMillis, toMillis int64) {
	fromMillis = o.AtMillis
	toMillis = o.EndMillis()
	for _, place := range o.Places {
		fromMillis = min(fromMillis, place.FromMillis)
		toMillis = max(toMillis, place.ToMillis)
	}
	return fromMillis, toMillis
}

// HasFault reports whether the outage overlaps the fault with an index in Run.Faults.
func (o Outage) HasFault(index int) bool {
	return slices.ContainsFunc(o.Events, func(e OutageEvent) bool { return e.Fault != nil && *e.Fault == index })
}

// IsDueToPlan reports whether the plan has paused, resized or rewound a group of the outage, and nothing happened to a node.
func (o Outage) IsDueToPlan() bool {
	return len(o.Events) > 0 && !slices.ContainsFunc(o.Events, func(e OutageEvent) bool { return e.Group == "" })
}

// OutagePlaces yields the places of all outages of Producers or of Consumers.
func (r *Run) OutagePlaces(clients string) iter.Seq[OutagePlace] {
	return func(yield func(OutagePlace) bool) {
		for _, o := range r.Outages {
			for _, place := range o.Places {
				if o.Clients == clients && !yield(place) {
					return
				}
			}
		}
	}
}

// Length returns the length for display, as a lower bound if the outage is open.
func (o Outage) Length() string {
	if o.Open {
		return "≥ " + i18n.Micros(o.Millis*1000)
	}
	return i18n.Micros(o.Millis * 1000)
}

// BrokerName returns the broker for display.
func (o Outage) BrokerName() i18n.Message {
	if o.Broker == Unattributed {
		return i18n.Term("the cluster")
	}
	return i18n.Plain(o.Broker)
}

// BeginEvent announces an outage that still lasts.
func (o Outage) BeginEvent() LiveEvent {
	o.Millis = 0 // the length so far would only say when the outage was noticed
	return LiveEvent{
		AtMillis: o.AtMillis,
		Kind:     LiveOutage,
		Subject:  o.Clients,
		Detail:   &o,
		Message:  i18n.Coded("outage.begun", "%s are not being served by %s", i18n.Term(o.Clients), o.BrokerName()),
	}
}

// EndEvent announces the end of an outage.
func (o Outage) EndEvent() LiveEvent {
	return LiveEvent{
		AtMillis: o.EndMillis(),
		Kind:     LiveServed,
		Subject:  o.Clients,
		Outage:   o.Millis,
		Detail:   &o,
		Message: i18n.Coded("outage.ended", "%s are served again by %s after an outage of %s", i18n.Term(o.Clients),
			o.BrokerName(), o.Length()),
	}
}

// IsWorse reports whether o is worse than another outage: it did not end and the other did, or else it is longer.
func (o Outage) IsWorse(other Outage) bool {
	if o.Open != other.Open {
		return o.Open
	}
	return o.Millis > other.Millis
}

// WorstOutage returns the worst of the outages that match, or nil.
func (r *Run) WorstOutage(matches func(Outage) bool) (worst *Outage) {
	for i, o := range r.Outages {
		if matches(o) && (worst == nil || o.IsWorse(*worst)) {
			worst = &r.Outages[i]
		}
	}
	return worst
}

// FaultOf returns the fault whose probes say most about an outage, or nil if it overlaps none: the last fault of the
// master of its broker, or else the first fault.
func (r *Run) FaultOf(o Outage) (found *Fault) {
	for i := range r.Faults {
		f := &r.Faults[i]
		if o.HasFault(i) && (found == nil || (f.Role == RoleMaster && f.Broker == o.Broker)) {
			found = f
		}
	}
	return found
}

// MetricUnrecovered is the name of the metric that counts Run.Unrecovered.
const MetricUnrecovered = "outage.unrecovered"

// CountMissing returns how many acknowledged messages were missing after faults and outages.
func (r *Run) CountMissing() Count {
	n := Counted(0)
	for _, f := range r.Faults {
		n = n.Plus(f.MissingCount)
	}

	for _, o := range r.Outages {
		if o.Clients != Consumers && r.FaultOf(o) == nil {
			n = n.Plus(o.Missing)
		}
	}

	return n
}

// OutagesOf returns the outages that the timeline of an unfinished run has announced.
func OutagesOf(points []Point) (all []Outage) {
	var open []Outage
	for _, p := range points {
		for _, e := range p.Events {
			if e.Detail == nil {
				continue
			}

			o := *e.Detail
			open = slices.DeleteFunc(open, func(b Outage) bool {
				return b.Clients == o.Clients && b.AtMillis < o.EndMillis()
			})

			// An outage is announced again if a late result has made it longer.
			all = slices.DeleteFunc(all, func(b Outage) bool {
				return b.Clients == o.Clients && b.AtMillis <= o.EndMillis() && o.AtMillis < b.EndMillis()
			})

			if e.Kind == LiveServed {
				all = append(all, o)
			} else {
				o.Millis = points[len(points)-1].EndMillis - o.AtMillis
				o.Gaps = OutageRange{}
				o.Places = slices.Clone(o.Places)
				for i := range o.Places {
					o.Places[i].ToMillis = o.EndMillis()
				}
				open = append(open, o)
			}
		}
	}

	return append(all, open...)
}
