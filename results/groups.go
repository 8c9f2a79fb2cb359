package results

import (
	"iter"
	"slices"
	"time"
)

// GroupProgress says how well one consumer group kept up in a phase. Rates are in messages per second.
//
// The ledger knows the backlog of the run's own groups exactly. That of a watched group, and of a group that reads the results
// of a service, is estimated from the offsets that the group has committed. Such a group has Offsets.
type GroupProgress struct {
	Name    string `json:"name"`
	Watched bool   `json:"watched,omitempty"` // the group is an application's
	// MaxLag is the highest number of uncommitted messages that the brokers reported. It is absent if they reported none.
	MaxLag *int64 `json:"maxLag,omitempty"`

	// Backlog, CatchUp and TransitMillis are those of Phase, for this group alone.
	Backlog       int64    `json:"backlog,omitempty"`
	CatchUp       *CatchUp `json:"catchUp,omitempty"`
	TransitMillis int64    `json:"transitMillis,omitempty"`

	Trend    *Trend       `json:"trend,omitempty"`    // absent if the backlog is not known for any part of the phase
	Overload *Overload    `json:"overload,omitempty"` // absent unless the group fell behind
	Members  *MemberRange `json:"members,omitempty"`  // of a watched group; absent if the brokers do not list its members
	Offsets  *OffsetReads `json:"offsets,omitempty"`
	Failures Failures     `json:"failures,omitzero"` // of a watched group
}

// Trend describes the backlog of a group, from the start of a phase on.
type Trend struct {
	Millis     int64   `json:"millis"` // the part of the phase for which the backlog is known
	Inflow     float64 `json:"inflow"` // messages that became due for the group, from any producer
	Rate       float64 `json:"rate"`   // messages that the group consumed; of a watched group, without failures
	MaxBacklog int64   `json:"maxBacklog"`
	Growth     *Growth `json:"growth,omitempty"` // absent if the phase was too short
	// MaxWaitMillis is the longest time from the arrival of a message until a watched group had processed it.
	MaxWaitMillis *int64 `json:"maxWaitMillis,omitempty"`
}

// GrowthShare is the share of the arriving messages by which a backlog may grow without counting as growing. Near the limit a
// backlog goes up and down, and at a higher rate more messages are on their way.
const GrowthShare = 0.01

// Grows reports whether the backlog has certainly grown, and by more than GrowthShare.
func (t *Trend) Grows() bool {
	return t.Growth != nil && t.Growth.AtLeast > 0 && t.Growth.Rate > GrowthShare*t.Inflow
}

// Growth is the rate at which a backlog grew. It is negative if the backlog shrank.
type Growth struct {
	Rate    float64 `json:"rate"`    // the median slope over all pairs of samples
	AtLeast float64 `json:"atLeast"` // with 95% confidence, without what offsets or a rising load could explain
}

// Overload is the part of a phase in which the backlog of a group rose most.
type Overload struct {
	FromMillis   int64 `json:"fromMillis"` // since the start of the phase
	Millis       int64 `json:"millis"`
	Open         bool  `json:"open,omitempty"`         // the backlog was still rising at the end of the phase
	Rise         int64 `json:"rise"`                   // in messages
	RetryingRise int64 `json:"retryingRise,omitempty"` // of Rise, the messages that wait for a retry

	// The following describe the longest part of the overload in which the number of members did not change.
	Members    int     `json:"members"` // 0 while the group was paused, and -1 if they are not known
	Inflow     float64 `json:"inflow"`
	PeakInflow float64 `json:"peakInflow"` // of the busiest quarter of that time, if it is clearly higher; otherwise Inflow
	Rate       float64 `json:"rate"`       // what the group managed
	// QueuesBehind counts the queues with a backlog at the end. Only offsets show it.
	QueuesBehind int `json:"queuesBehind,omitempty"`
	// InFlight counts the messages that the members had popped at the end, and not yet acknowledged.
	InFlight int64 `json:"inFlight,omitempty"`
	// BestRate is the highest rate that a watched group kept up outside the overload, with no more members.
	BestRate float64 `json:"bestRate,omitempty"`
}

// minLastingOverload is how long an overload must last to be worth a report, if the group has recovered from it in its phase.
const minLastingOverload = 3 * time.Second

// IsLasting reports whether there is an overload, and it is more than a brief one from which the group has recovered.
func (o *Overload) IsLasting() bool {
	return o != nil && (o.Open || o.Millis >= minLastingOverload.Milliseconds())
}

// MemberRange has the lowest and the highest number of members that the brokers listed.
type MemberRange struct {
	Min int `json:"min"`
	Max int `json:"max"`
}

// OffsetReads describes the offsets from which the progress of a group was derived.
type OffsetReads struct {
	Queues int  `json:"queues"`
	Pops   bool `json:"pops,omitempty"` // the group is known to consume with POP, so any member can read any queue
	// Filters says that the group is known to filter, so its offsets may stay before messages that it will never consume.
	Filters bool `json:"filters,omitempty"`
	// PollMillis is the time between two reads, and UnreadMillis the time in which the offsets could not be read.
	PollMillis   int64 `json:"pollMillis"`
	UnreadMillis int64 `json:"unreadMillis,omitempty"`
	// CommitMillis is the longest time that the offsets took to move while messages were waiting, as a mean over the queues and
	// without stalls. It is 0 if they did not move.
	CommitMillis int64 `json:"commitMillis"`
}

// Resolution returns by how much the offsets can show an event later than it happened.
func (o *OffsetReads) Resolution() time.Duration { return fromMillis(o.CommitMillis + o.PollMillis) }

// WatchPoint is the state of a watched group at the end of an interval. Its lag is in Point.Lag.
type WatchPoint struct {
	// Inflow is the rate at which messages arrived in the time of Rate, or absent.
	Inflow *float64 `json:"inflow,omitempty"`

	Members int `json:"members"` // -1: unknown
	// Consumed counts the messages that the group had consumed by AsOfMillis, from an arbitrary origin. That time is earlier than
	// the end of the interval, because consumption shows only when the group commits.
	Consumed   int64 `json:"consumed"`
	AsOfMillis int64 `json:"asOf"`
	// Rate is the latest consumption rate, or absent. CommitMillis is how long the offsets last took to move, or 0.
	Rate         *float64 `json:"rate,omitempty"`
	CommitMillis int64    `json:"commit,omitempty"`
	Failures     Failures `json:"failures,omitzero"` // since the start of the load
}

// The metrics of the scope OfGroups.
const (
	MetricMaxLag      = "lag.max"
	MetricLagGrowth   = "lag.growth"
	MetricConsumeRate = "consumeRate"
	MetricMaxWait     = "wait.max"
	MetricMinMembers  = "members.min"
	MetricMaxMembers  = "members.max"
)

// watchedMetrics lists the metrics with the trait OfWatched.
var watchedMetrics = append([]string{MetricConsumeRate, MetricMaxWait, MetricMinMembers, MetricMaxMembers}, FailureCounts...)

// Group returns the progress of a consumer group, or nil.
func (p *Phase) Group(name string) *GroupProgress {
	if i := slices.IndexFunc(p.Groups, func(g GroupProgress) bool { return g.Name == name }); i >= 0 {
		return &p.Groups[i]
	}
	return nil
}

// AddGroup adds the progress of a group. The phase's own catch-up already covers the groups that the ledger follows, so only a
// group with Offsets changes it.
func (p *Phase) AddGroup(g GroupProgress) {
	p.Groups = append(p.Groups, g)
	if g.Offsets == nil {
		return
	}

	p.Backlog += g.Backlog
	if p.CatchUp == nil && g.CatchUp == nil {
		p.TransitMillis = max(p.TransitMillis, g.TransitMillis)
		return
	}
	if p.CatchUp == nil {
		p.CatchUp = &CatchUp{Millis: p.TransitMillis, Rate: g.CatchUp.Rate}
		p.TransitMillis = 0
	}

	millis := g.TransitMillis
	if g.CatchUp != nil {
		millis = g.CatchUp.Millis
		p.CatchUp.Received += g.CatchUp.Received
		p.CatchUp.Rate = min(p.CatchUp.Rate, g.CatchUp.Rate)
	}

	p.CatchUp.Backlog = p.Backlog
	if p.CatchUp.Millis >= 0 && (millis < 0 || millis > p.CatchUp.Millis) {
		p.CatchUp.Millis = millis
	}
}

// CatchUpOf returns CatchUp and TransitMillis of a group, or of all groups ("").
func (p *Phase) CatchUpOf(group string) (catchUp *CatchUp, transitMillis int64) {
	if group == "" {
		return p.CatchUp, p.TransitMillis
	}
	if g := p.Group(group); g != nil {
		return g.CatchUp, g.TransitMillis
	}
	return nil, 0
}

// GroupsIn yields the progress that a metric covers: of one group or of all (""), and in one phase or in the whole run (""). The
// whole run has no warm-ups, except for the run's own dead letters. For rates, it has only the phases that offer load.
func (r *Run) GroupsIn(metric, phase, group string) iter.Seq2[*Phase, *GroupProgress] {
	needsLoad := (metric == MetricLagGrowth || metric == MetricConsumeRate) && !r.Ledger.ConsumesOnly
	needsWatched := slices.Contains(watchedMetrics, metric)
	coversPhase := func(p *Phase) bool {
		if phase != "" {
			return p.Name == phase
		}
		return (!p.Warmup || metric == MetricOwnDeadLetters) && (!needsLoad || p.offersLoad())
	}

	return func(yield func(*Phase, *GroupProgress) bool) {
		for i := range r.Phases {
			p := &r.Phases[i]
			for k := range p.Groups {
				g := &p.Groups[k]
				coversGroup := (group == "" || g.Name == group) && (g.Watched || !needsWatched)
				if coversGroup && coversPhase(p) && !yield(p, g) {
					return
				}
			}
		}
	}
}

func (p *Phase) offersLoad() bool {
	if p.Observed {
		return p.Length() >= time.Second // a phase that a signal skips has only the time in which the run stops
	}
	return slices.ContainsFunc(p.Operations, func(o Operation) bool { return o.Name == OpSend && o.Planned+o.Count > 0 })
}

// HasConsumed reports whether a consumer group, or any group (""), is known to have consumed a message.
func (r *Run) HasConsumed(group string) bool {
	hasConsumed := func(g GroupProgress) bool {
		return (group == "" || g.Name == group) && g.Trend != nil && g.Trend.Rate > 0
	}
	return (group == "" && r.Ledger.Received > 0) || len(r.groupNames(hasConsumed)) > 0
}

// WatchedGroups returns the names of the application's groups that the run has watched.
func (r *Run) WatchedGroups() []string {
	return r.groupNames(func(g GroupProgress) bool { return g.Watched })
}

func (r *Run) groupNames(keep func(GroupProgress) bool) (names []string) {
	for _, p := range r.Phases {
		for _, g := range p.Groups {
			if keep(g) && !slices.Contains(names, g.Name) {
				names = append(names, g.Name)
			}
		}
	}
	return names
}

// GroupMetric returns a metric of the scope OfGroups, for a phase and a group as in Run.GroupsIn. Of several groups, it returns
// the worst value. ok is false if the metric was not measured.
func (r *Record) GroupMetric(name, phase, group string) (v float64, ok bool) {
	source := metricSource{Record: r, name: name, group: group}
	if phase != "" {
		source.phase = &Phase{Name: phase}
	}
	return source.read(OfGroups)
}

// groupMetrics returns the metrics of the scope OfGroups for a phase, or for the whole run (nil): of all groups together, and
// of each group.
func (r *Record) groupMetrics(p *Phase) (all []Metric) {
	prefix := ""
	if p != nil {
		prefix = p.Name + "."
	}

	all = metricSource{Record: r, phase: p}.metrics(OfGroups, prefix)
	for _, group := range r.Run.groupNames(func(GroupProgress) bool { return true }) {
		source := metricSource{Record: r, phase: p, group: group}
		all = append(all, source.metrics(OfGroups, prefix+group+".")...)
		if p != nil && p.Group(group) != nil && p.Group(group).CatchUp != nil {
			all = append(all, source.metrics(OfPhase, prefix+group+".")...)
		}
	}
	return all
}

// groups yields the progress that the metric covers.
func (s metricSource) groups() iter.Seq2[*Phase, *GroupProgress] {
	if s.phase == nil {
		return s.Run.GroupsIn(s.name, "", s.group)
	}
	return s.Run.GroupsIn(s.name, s.phase.Name, s.group)
}

// collectGroups returns a value of each group in each phase that the metric covers, if it has one.
func (s metricSource) collectGroups(of func(*GroupProgress) (float64, bool)) (values []float64) {
	for _, g := range s.groups() {
		if v, ok := of(g); ok {
			values = append(values, v)
		}
	}
	return values
}

func (s metricSource) maxLag() (float64, bool) {
	lags := s.collectGroups(func(g *GroupProgress) (float64, bool) { return optionalValue(g.MaxLag) })

	// A run that was killed has its lag only in the timeline.
	if len(lags) == 0 && s.phase == nil && s.group == "" {
		lag := s.highestLag()
		return float64(lag), lag >= 0
	}
	return pickValue(lags, slices.Max)
}

// lagGrowth is 0 for a backlog that shrinks, because comparisons need values that have ratios.
func (s metricSource) lagGrowth() (float64, bool) {
	return pickValue(s.collectGroups(func(g *GroupProgress) (float64, bool) {
		if g.Trend == nil || g.Trend.Growth == nil {
			return 0, false
		}
		return max(0, g.Trend.Growth.Rate), true
	}), slices.Max)
}

// consumeRate is the mean rate of the slowest group.
func (s metricSource) consumeRate() (float64, bool) {
	millis := map[string]float64{}
	weighted := map[string]float64{}
	for _, g := range s.groups() {
		if g.Trend != nil && g.Trend.Millis > 0 && s.Run.WatchedGroup(g.Name).IsProgressKnown() {
			millis[g.Name] += float64(g.Trend.Millis)
			weighted[g.Name] += float64(g.Trend.Millis) * g.Trend.Rate
		}
	}

	var means []float64
	for name, total := range millis {
		means = append(means, weighted[name]/total)
	}
	return pickValue(means, slices.Min)
}

func ofMembers(of func(*MemberRange) int, pick func([]float64) float64) accessor {
	return accessor{OfGroups, func(s metricSource) (float64, bool) {
		return pickValue(s.collectGroups(func(g *GroupProgress) (float64, bool) {
			if g.Members == nil {
				return 0, false
			}
			return float64(of(g.Members)), true
		}), pick)
	}}
}

// pickValue returns one of the values. ok is false if there are none.
func pickValue(values []float64, pick func([]float64) float64) (v float64, ok bool) {
	if len(values) == 0 {
		return 0, false
	}
	return pick(values), true
}
