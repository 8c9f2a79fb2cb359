package results

import (
	"slices"

	"rmqbench/internal/i18n"
)

// MaxOutages bounds Run.Outages; the longest are kept.
const MaxOutages = 1000

// Outage is a time in which a broker served none of the workload's producers, or delivered nothing to a consumer group that
// was waiting. Outages are derived from what the clients observed, regardless of the cause. An outage that has a Fault or a
// Disruption lasts until the last client is served again, and any other until the first is.
type Outage struct {
	Clients  string `json:"clients"`         // producers or consumers
	Broker   string `json:"broker"`          // "unattributed" if the driver does not report the broker
	Group    string `json:"group,omitempty"` // the consumer group that waited; absent if several groups waited
	AtMillis int64  `json:"atMillis"`
	Millis   int64  `json:"millis"`
	// ResolutionMillis is the uncertainty of the start and of the end, which is the time in which no client tried the
	// broker.
	ResolutionMillis int64 `json:"resolutionMillis"`
	// ResumedMillis is when the send was called whose acknowledgement ended an outage for producers.
	ResumedMillis int64 `json:"resumedMillis,omitempty"`
	Open          bool  `json:"open,omitempty"`  // the end was not observed, so Millis is a lower bound
	Fault         *int  `json:"fault,omitempty"` // the index in Run.Faults of the fault that began it
	// Disruption is the index in Run.Disruptions of the disruption to which the outage belongs.
	Disruption *int `json:"disruption,omitempty"`
	// Unrecovered is set if the broker never served these clients again, although they had demand. Other open outages
	// ended while the clients had none.
	Unrecovered bool `json:"unrecovered,omitempty"`
	// Missing counts the messages that were acknowledged before the outage ended, but were in no queue after the run.
	// Missing is null for consumers, and in the same cases as Fault.MissingCount.
	Missing Count `json:"missing"`
}

// OutageTotals sums up the outages of producers or of consumers that ended after the warm-up.
type OutageTotals struct {
	Count       int64 `json:"count"`
	MaxMillis   int64 `json:"maxMillis"`
	TotalMillis int64 `json:"totalMillis"`    // over all brokers
	Open        bool  `json:"open,omitempty"` // the end of at least one outage was not observed
	LimitMillis int64 `json:"limitMillis"`    // the shortest stall that counted as an outage, at the final rate
}

// Disruption is a fault that a drill has not injected, but inferred from outages that belong together.
type Disruption struct {
	AtMillis int64  `json:"atMillis"` // when its first outage began
	Broker   string `json:"broker"`   // of the outage that was detected first
	// Ranges has the keys producers and consumers, each provided that such clients were in use.
	Ranges map[string]OutageRange `json:"ranges,omitempty"`
}

// OutageRange sums up the outages that a fault has caused for the individual producers, or for the individual members of the
// consumer groups. A client without an outage counts with 0.
type OutageRange struct {
	Clients int `json:"clients"` // that were sending or receiving at the time of the fault
	// Open counts the clients that were not seen to be served again. They rank as the longest, with lower bounds.
	Open         int   `json:"open,omitempty"`
	MinMillis    int64 `json:"minMillis"`
	MedianMillis int64 `json:"medianMillis"` // of an even number of clients, the longer of the two in the middle
	MaxMillis    int64 `json:"maxMillis"`
}

// Shortest returns the shortest outage in milliseconds, and whether that is only a lower bound.
func (r OutageRange) Shortest() (millis int64, open bool) { return r.MinMillis, r.Open == r.Clients }

// Median is like Shortest, for the median.
func (r OutageRange) Median() (millis int64, open bool) { return r.MedianMillis, 2*r.Open >= r.Clients }

// Longest is like Shortest, for the longest outage.
func (r OutageRange) Longest() (millis int64, open bool) { return r.MaxMillis, r.Open > 0 }

// Plus returns the combined totals of t and o.
func (t OutageTotals) Plus(o OutageTotals) OutageTotals {
	return OutageTotals{
		t.Count + o.Count, max(t.MaxMillis, o.MaxMillis), t.TotalMillis + o.TotalMillis, t.Open ||
			o.Open, max(t.LimitMillis, o.LimitMillis),
	}
}

// EndMillis returns when the outage ended or, if it is open, when it was last observed.
func (o Outage) EndMillis() int64 { return o.AtMillis + o.Millis }

// Overlaps reports whether two outages are of the same clients, and have some time in common.
func (o Outage) Overlaps(other Outage) bool {
	return o.Clients == other.Clients && o.AtMillis < other.EndMillis() && other.AtMillis < o.EndMillis()
}

// Contains reports whether another outage of the same broker and clients begins after o, and ends no later.
func (o Outage) Contains(other Outage) bool {
	endsWithin := other.EndMillis() <= o.EndMillis() && (o.Open || !other.Open)
	return o.Clients == other.Clients && o.Broker == other.Broker && o.AtMillis < other.AtMillis && endsWithin
}

// maxStartSkewMillis is by how much the outages of a client and of a broker may begin apart if they have the same cause.
const maxStartSkewMillis = 5000

// ProlongTo makes a broker's outage at least as long as the outage of a single client, if the two overlap.
func (o *Outage) ProlongTo(client Outage) {
	if !o.Overlaps(client) {
		return
	}

	// A client that failed long before the broker did has waited for another broker first.
	millis := client.Millis
	if o.AtMillis-client.AtMillis > maxStartSkewMillis {
		millis = client.EndMillis() - o.AtMillis
	}

	o.Open = o.Open || client.Open
	if millis > o.Millis {
		o.Millis = millis
		o.ResumedMillis = min(client.ResumedMillis, o.EndMillis())
		if client.ResumedMillis > 0 { // the client's send may have hung since before this outage
			o.ResumedMillis = max(o.ResumedMillis, o.AtMillis)
		}
	}
	if o.Open {
		o.ResumedMillis = 0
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

// FaultOf returns the fault that labels an outage, or nil.
func (r *Run) FaultOf(o Outage) *Fault {
	if o.Fault == nil || *o.Fault < 0 || *o.Fault >= len(r.Faults) {
		return nil
	}
	return &r.Faults[*o.Fault]
}

// DisruptionOf returns the disruption to which an outage belongs, or nil.
func (r *Run) DisruptionOf(o Outage) *Disruption {
	if o.Disruption == nil || *o.Disruption < 0 || *o.Disruption >= len(r.Disruptions) {
		return nil
	}
	return &r.Disruptions[*o.Disruption]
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
		if o.Clients != Consumers && o.Fault == nil {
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
				return b.Clients == o.Clients && b.Broker == o.Broker && b.AtMillis < o.EndMillis()
			})

			if e.Kind == LiveServed {
				all = append(all, o)
			} else {
				o.Millis = points[len(points)-1].EndMillis - o.AtMillis
				open = append(open, o)
			}
		}
	}

	return append(all, open...)
}
