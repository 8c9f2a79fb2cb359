package flow

import (
	"cmp"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// maxRemembered is the least number of flows that a group remembers after it has stopped waiting for them. A second result
// that arrives after even more requests cannot be told from other traffic.
const maxRemembered = 1 << 18

// Config configures a Tracker.
type Config struct {
	Plan *workloads.Plan
	// ClockUncertainty is the maximum difference between the clocks of two generators.
	ClockUncertainty time.Duration
	// OnEnd is called once for each flow that ends. at is in Unix nanoseconds, and phase is that of the flow's start.
	OnEnd func(group, phase int, at int64, latency time.Duration)
}

// Tracker joins the starts and the ends of flows. It is not safe for concurrent use.
type Tracker struct {
	config Config
	groups []groupFlows
	held   []End // ends whose start a generator may still report
}

// groupFlows has the flows that end in one consumer group.
//
// Invariants:
//   - A key is in at most one of awaited, young and old.
//   - No flow in awaited has ended.
type groupFlows struct {
	match *workloads.Match // nil at the end of a chain

	awaited map[Key]state
	// young and old are two generations of the flows that have ended, or need not end.
	young, old map[Key]state
	// repeated has copies of the first requests that got several results.
	repeated map[Key]state

	awaitedByPhase          [256]int64
	ended, several, matched int64 // matched counts every message that belongs to a flow
	received                Received
}

// state is what is known about one flow.
type state struct {
	intended  int64
	request   Key    // see Start
	firstCopy uint64 // End.Copy of the first end
	branches  uint64 // the set of those that have not ended yet
	latestEnd int64  // of the branches so far, or of the second result
	sends     int32  // of the first message, without those that had an error
	isResent  bool   // a step has sent the request more than once, so that several results are not the service's doing
	phase     uint8
	ends      uint8 // 0, 1, or 2 for several
}

// NewTracker returns a tracker without flows.
func NewTracker(config Config) *Tracker {
	t := &Tracker{config: config}
	for _, c := range config.Plan.Consumers {
		t.groups = append(t.groups, groupFlows{
			match: c.Match, awaited: map[Key]state{}, young: map[Key]state{}, repeated: map[Key]state{},
		})
	}
	return t
}

// Import adds a round of entries, in which an element may be nil. All generators have reported what happened before
// watermark, in Unix nanoseconds. An error means that some requests cannot be matched, and the rest is added nevertheless.
func (t *Tracker) Import(round []*Entries, watermark int64) (err error) {
	for _, entries := range round {
		if entries != nil {
			err = cmp.Or(err, t.importStarts(entries))
			t.held = append(t.held, entries.Ends...)
		}
	}

	// The first end of a flow is the earliest, whichever generator has seen it.
	if len(round) > 1 {
		slices.SortStableFunc(t.held, func(a, b End) int { return cmp.Compare(a.At, b.At) })
	}

	stillHeld := t.held[:0]
	for _, end := range t.held {
		mayStillStart := end.At+int64(t.config.ClockUncertainty) >= watermark
		if isKnown := t.applyEnd(end); !isKnown && mayStillStart {
			stillHeld = append(stillHeld, end)
		}
	}

	t.held = stillHeld
	return err
}

// importStarts applies all entries of a generator except the ends.
func (t *Tracker) importStarts(entries *Entries) (err error) {
	for _, start := range entries.Starts {
		if problem := t.groups[start.Group].addStart(start); problem != nil && err == nil {
			err = i18n.Errorf("consumer group %s: %w", t.config.Plan.Consumers[start.Group].Name, problem)
		}
	}

	for _, ref := range entries.Unacked {
		t.groups[ref.Group].withdrawSend(ref.Key)
	}

	for i, received := range entries.Received {
		t.groups[i].received.All += received.All
		t.groups[i].received.WithoutValue += received.WithoutValue
	}
	return err
}

func (g *groupFlows) addStart(start Start) error {
	if start.LacksValue {
		return errLacksValue(g.match)
	}

	flow := state{intended: start.Intended, request: start.Request, phase: start.Phase, sends: 1, branches: start.Branches}
	if g.match != nil && g.holderOf(start.Key) != nil { // the keys of chains are unique
		return g.addRepeat(start)
	}
	if start.IsUncertain {
		g.remember(start.Key, flow)
		return nil
	}

	g.await(start.Key, flow)
	return nil
}

// addRepeat adds a request whose value is known already. The flow keeps the time of its first start.
func (g *groupFlows) addRepeat(start Start) error {
	if !start.MayRepeat {
		return errRepeatedValue(g.match)
	}

	holder := g.holderOf(start.Key)
	flow := holder[start.Key]
	flow.sends++
	flow.isResent = true
	flow.request = start.Request                       // the earlier sends may have failed
	flow.intended = min(flow.intended, start.Intended) // the steps of a join may be in different generators
	holder[start.Key] = flow

	if hadOnlyErrors := flow.sends == 1; hadOnlyErrors && flow.ends == 0 {
		delete(holder, start.Key)
		g.await(start.Key, flow)
	}
	return nil
}

// withdrawSend records that one send of a flow's first message had an error. Without any other, the flow need not end.
func (g *groupFlows) withdrawSend(key Key) {
	flow, isAwaited := g.awaited[key]
	if !isAwaited {
		return
	}

	flow.sends--
	g.awaited[key] = flow
	if flow.sends == 0 {
		g.stopAwaiting(key, flow)
	}
}

func (g *groupFlows) await(key Key, flow state) {
	g.awaited[key] = flow
	g.awaitedByPhase[flow.phase]++
}

// holderOf returns the map that has a flow, or nil.
func (g *groupFlows) holderOf(key Key) map[Key]state {
	for _, flows := range [...]map[Key]state{g.awaited, g.young, g.old} {
		if _, ok := flows[key]; ok {
			return flows
		}
	}
	return nil
}

// stopAwaiting takes a flow out of awaited. It remembers the flow as long as a message for it could change a count.
func (g *groupFlows) stopAwaiting(key Key, flow state) {
	delete(g.awaited, key)
	g.awaitedByPhase[flow.phase]--

	// The ledger counts what the steps of a chain repeat.
	if flow.ends == 0 || g.match != nil {
		g.remember(key, flow)
	}
}

func (g *groupFlows) remember(key Key, flow state) {
	if len(g.young) >= maxRemembered {
		g.old = g.young
		g.young = map[Key]state{}
	}
	g.young[key] = flow
}

// applyEnd counts an end for its flow, and reports whether the flow is known.
func (t *Tracker) applyEnd(end End) (isKnown bool) {
	group := &t.groups[end.Group]
	holder := group.holderOf(end.Key)
	if holder == nil {
		return false
	}

	// A message that arrived before the request was due is the result of an earlier run with the same values.
	flow := holder[end.Key]
	if group.match != nil && end.At+int64(t.config.ClockUncertainty) < flow.intended {
		return true
	}

	if flow.branches != 0 {
		flow.endBranch(end)
		end.At = flow.latestEnd
	}
	if flow.branches != 0 {
		holder[end.Key] = flow
		return true
	}

	group.matched++
	switch {
	case flow.ends == 0:
		flow.ends = 1
		flow.firstCopy = end.Copy
		group.ended++
		t.config.OnEnd(int(end.Group), int(flow.phase), end.At, time.Duration(end.At-flow.intended))
	case flow.ends == 1 && !flow.isResent && end.Copy != flow.firstCopy && end.Copy != repeatedCopy:
		flow.ends = 2
		flow.latestEnd = end.At
		group.addRepeated(end.Key, flow)
	}

	if _, isAwaited := group.awaited[end.Key]; isAwaited {
		group.stopAwaiting(end.Key, flow)
	} else {
		holder[end.Key] = flow
	}
	return true
}

func (g *groupFlows) addRepeated(key Key, flow state) {
	g.several++
	if len(g.repeated) < results.MaxViolationsInFile {
		g.repeated[key] = flow
	}
}

// endBranch takes an end in a chain. Only the first end of each awaited branch counts.
func (s *state) endBranch(end End) {
	if branch := uint64(1) << end.Branch; s.branches&branch != 0 {
		s.branches &^= branch
		s.latestEnd = max(s.latestEnd, end.At)
	}
}

// Awaited returns how many flows of a group that began in a phase should have ended, and have not.
func (t *Tracker) Awaited(group, phase int) int64 { return t.groups[group].awaitedByPhase[phase] }

// Ages returns for how long each of the flows that Awaited counts has been on its way.
func (t *Tracker) Ages(group, phase int, now time.Time) (ages []time.Duration) {
	for _, flow := range t.groups[group].awaited {
		if int(flow.phase) == phase {
			ages = append(ages, time.Duration(now.UnixNano()-flow.intended))
		}
	}
	return ages
}

// Matches returns the counts so far of a group with a Match.
func (t *Tracker) Matches(group int) results.Matches {
	g := &t.groups[group]
	return results.Matches{
		Requests:       g.ended + int64(len(g.awaited)),
		NoResult:       int64(len(g.awaited)),
		SeveralResults: g.several,
		Messages:       g.received.All,
		Ignored:        max(0, g.received.All-g.matched), // one message may have the keys of several requests
		WithoutValue:   g.received.WithoutValue,
	}
}
