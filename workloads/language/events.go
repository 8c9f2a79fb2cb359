package language

import (
	"cmp"
	"fmt"
	"hash/fnv"
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// readEvents reads the changes at the start of a phase, and the list `events`.
func (d *decoder) readEvents(o *object, phase *workloads.Phase) {
	d.readInitialChanges(o, phase)

	hint := i18n.Sprintf("for example `events: [{at: 5s, members: {fulfilment: 4}}]`")
	for i, item := range d.readEventList(o, "events", hint) {
		phase.Events = append(phase.Events, d.readEvent(item, fmt.Sprintf("%s.%d", o.pathTo("events"), i), phase)...)
	}

	slices.SortStableFunc(phase.Events, func(a, b workloads.Event) int { return cmp.Compare(a.At, b.At) })
}

// readInitialChanges reads the keys of a phase that change consumer groups from its start on.
func (d *decoder) readInitialChanges(o *object, phase *workloads.Phase) {
	for _, action := range []string{"members", "processing", "fail"} {
		if e, ok := d.readAction(o, action, phase); ok {
			phase.Events = append(phase.Events, e)
		}
	}
}

// readEventList returns the entries of a list of events, or none after an error.
func (d *decoder) readEventList(o *object, key string, hint i18n.Message) []*node {
	switch n := o.value(key); {
	case n == nil:
	case n.Kind != listNode:
		d.reportWrongKind(n, o.pathTo(key), i18n.Plain(quote(key)), i18n.Sprintf("a list"), hint)
	case len(n.Items) > maxEntries:
		d.Report(n.At, o.pathTo(key), i18n.Sprintf("more than %d events", maxEntries), i18n.None)
	default:
		return n.Items
	}
	return nil
}

// readEvent reads one entry of the list, and returns an event for each time that it happens.
func (d *decoder) readEvent(n *node, path string, phase *workloads.Phase) []workloads.Event {
	o := d.readObject(n, path, i18n.Sprintf("an event"), "event")
	times := d.readEventTimes(o, path, phase)
	return d.readOccurrences(o, without(keysOf("event"), "at", "every", "times"), times, phase)
}

// readOccurrences reads which of the actions an event has, and returns the event once for each of its times.
func (d *decoder) readOccurrences(o *object, actions []string, times []time.Duration, phase *workloads.Phase) []workloads.Event {
	action := o.exclusiveKey(actions...)
	if action == "" {
		o.reportMissing(o.path, i18n.Sprintf("the event has no action"), format.OneOf(actions))
		return nil
	}

	e, ok := d.readAction(o, action, phase)
	if !ok {
		return nil
	}

	all := make([]workloads.Event, len(times))
	for i := range times {
		all[i] = e
		all[i].At = times[i]
		all[i].Drawn = hasRandomTime(o)
		if e.RollingRestart != nil {
			all[i].RollingRestart = new(*e.RollingRestart) // its address identifies it; see Plan.RollingRestarts
		}
	}

	return all
}

// readAction reads the action of an event.
func (d *decoder) readAction(o *object, action string, phase *workloads.Phase) (e workloads.Event, ok bool) {
	v := o.value(action)
	if v == nil {
		return e, false
	}

	switch path := o.pathTo(action); action {
	case "members":
		e.Members = d.readMembers(v, path)
	case "processing":
		e.Processing = d.readProcessingByGroup(v, path)
	case "fail":
		e.Fail = d.readFailByGroup(v, path)
	case "rewind":
		e.Rewind = d.readRewind(v, path, phase)
	case "pause":
		e.Pause = d.readPause(v, path)
	case "crash":
		e.Crash = d.readCrash(v, path)
	case "fault":
		e.Fault = d.readFault(v, path)
	case "rollingRestart":
		e.RollingRestart = d.readRollingRestart(v, path, phase)
		return e, e.RollingRestart != nil
	}

	changesGroups := e.Members != nil || e.Processing != nil || e.Fail != nil || e.Crash != nil
	return e, changesGroups || e.Rewind != nil || e.Pause != nil || e.Fault != nil
}

// groupMapping describes a mapping from consumer groups to values, for errors.
type groupMapping struct {
	key        string
	kind, hint i18n.Message
}

// readByGroup reads a mapping from consumer groups to values. readValue reads the key of o that is the group's name. The
// result is nil without a group, and after an error.
func readByGroup[T any](
	d *decoder, n *node, path string, what groupMapping, readValue func(*object, *workloads.Consumer) T,
) map[string]T {
	label := i18n.Plain(quote(what.key))
	if n.Kind != mapNode || len(n.Entries) == 0 {
		d.reportWrongKind(n, path, label, what.kind, what.hint)
		return nil
	}

	o := d.newObject(n, path, label)
	all := map[string]T{}
	for _, e := range n.Entries {
		if group := d.findConsumer(e.Key, e.At, o.pathTo(e.Key)); group != nil {
			o.fields[e.Key] = e.Value
			o.keySpans[e.Key] = e.At
			all[e.Key] = readValue(o, group)
		}
	}

	if len(all) == 0 || d.HasErrorIn(path) {
		return nil
	}
	return all
}

// readMembers reads `{fulfilment: 4}`.
func (d *decoder) readMembers(n *node, path string) map[string]int {
	what := groupMapping{
		key:  "members",
		kind: i18n.Sprintf("a mapping from consumer groups to numbers"),
		hint: i18n.Sprintf("for example `members: {fulfilment: 4}`"),
	}

	return readByGroup(d, n, path, what, func(o *object, group *workloads.Consumer) int {
		if group.Broadcast {
			o.reject(group.Name, i18n.Sprintf("consumer group %s is broadcast: its members keep their offsets locally, "+
				"and their number cannot change", quote(group.Name)), i18n.Sprintf("set `members` only in the group itself"))
			return 0
		}
		return o.integer(group.Name, 1, 0, maxInstances)
	})
}

// readProcessingByGroup reads `{fulfilment: 500ms}`.
func (d *decoder) readProcessingByGroup(n *node, path string) map[string]workloads.Dist {
	what := groupMapping{
		key:  "processing",
		kind: i18n.Sprintf("a mapping from consumer groups to times"),
		hint: i18n.Sprintf("for example `processing: {fulfilment: 500ms}`"),
	}

	return readByGroup(d, n, path, what, func(o *object, group *workloads.Consumer) workloads.Dist {
		checkHasHandler(o, what.key, group)
		return d.readProcessing(o, group.Name)
	})
}

// readFailByGroup reads `{fulfilment: 5%}`.
func (d *decoder) readFailByGroup(n *node, path string) map[string]workloads.Fail {
	what := groupMapping{
		key:  "fail",
		kind: i18n.Sprintf("a mapping from consumer groups to shares"),
		hint: i18n.Sprintf("for example `fail: {fulfilment: 5%%}`"),
	}

	return readByGroup(d, n, path, what, func(o *object, group *workloads.Consumer) workloads.Fail {
		checkHasHandler(o, what.key, group)
		d.checkMayFail(o, group.Name, group)
		return d.readFail(o, group.Name)
	})
}

// checkHasHandler reports that a key changes the handler of a group that simulates none.
func checkHasHandler(o *object, key string, group *workloads.Consumer) {
	if group.Match != nil {
		o.reject(group.Name, i18n.Sprintf("`match` and %s exclude each other: the group only records results", quote(key)),
			i18n.Sprintf("leave one out"))
	}
}

// findConsumer returns a consumer group, or reports an error and returns nil.
func (d *decoder) findConsumer(name string, at span, path string) *workloads.Consumer {
	if i := d.plan.ConsumerIndex(name); i >= 0 {
		return &d.plan.Consumers[i]
	}
	if d.incomplete {
		return nil
	}

	hint := didYouMean(name, d.consumerNames())
	if len(d.plan.Consumers) == 0 {
		hint = i18n.Sprintf("there is none at all; add `consumers`")
	}

	d.Report(at, path, i18n.Sprintf("there is no consumer group %s", quote(name)), hint)
	return nil
}

func (d *decoder) consumerNames() []string {
	names := make([]string, len(d.plan.Consumers))
	for i, c := range d.plan.Consumers {
		names[i] = c.Name
	}
	return names
}

// readEventGroup reads the consumer group of an event.
func (d *decoder) readEventGroup(o *object, hint i18n.Message) *workloads.Consumer {
	name, n := o.requiredText("group", hint)
	if n == nil {
		return nil
	}
	return d.findConsumer(name, n.At, o.pathTo("group"))
}

func (d *decoder) readRewind(n *node, path string, phase *workloads.Phase) *workloads.Rewind {
	hint := i18n.Sprintf("for example `rewind: {group: analytics, to: first}` or `rewind: {group: analytics, back: 30s}`")
	o := d.readObject(n, path, i18n.Plain("`rewind`"), "rewind")
	group := d.readEventGroup(o, hint)
	position := o.exclusiveKey(without(keysOf("rewind"), "group")...)
	if position == "" {
		o.reportMissing(path, i18n.Sprintf("`rewind` has no destination"),
			i18n.Sprintf("one of `to`, `offset`, `back` and `phase`; %s", hint))
	}
	if group == nil || position == "" || o.value(position) == nil {
		return nil
	}

	if group.Broadcast {
		o.reject("group", i18n.Sprintf("consumer group %s is broadcast: its members keep their offsets locally", quote(group.Name)),
			i18n.Sprintf("only a group in clustering mode can be rewound"))
		return nil
	}

	r := &workloads.Rewind{Group: group.Name}
	switch position {
	case "to":
		to := o.word("to", "first", choicesOf("rewind", "to")...)
		r.First = to == "first"
		r.Last = to == "last"
	case "offset":
		r.Offset = new(int64(o.integer("offset", 0, 0, 1<<53)))
	case "back":
		r.Back = d.scaleTime(o.duration("back", time.Second, time.Millisecond, workloads.MaxDuration))
	case "phase":
		r.Phase = d.readStartedPhase(o, phase)
	}

	if d.plan.IsApplicationTopic(group.Topic) && (r.First || r.Offset != nil) {
		o.reject(position, i18n.Sprintf("this rewind would read what the application has stored in topic %s", quote(group.Topic)),
			i18n.Sprintf("rewind to the start of a `phase`, or by a time with `back`"))
	}

	return r
}

// readStartedPhase reads the name of this phase or an earlier one.
func (d *decoder) readStartedPhase(o *object, phase *workloads.Phase) string {
	name, n := o.text("phase")
	if n == nil {
		return ""
	}

	begun := []string{phase.Name}
	for _, earlier := range d.plan.Phases {
		begun = append(begun, earlier.Name)
	}

	if !slices.Contains(begun, name) && !d.incomplete {
		d.Report(n.At, o.pathTo("phase"), i18n.Sprintf("no phase %s has started by then", quote(name)), didYouMean(name, begun))
	}
	return name
}

func (d *decoder) readPause(n *node, path string) *workloads.Pause {
	hint := i18n.Sprintf("for example `pause: {group: fulfilment, for: 5s}`")
	o := d.readObject(n, path, i18n.Plain("`pause`"), "pauseEvent")
	group := d.readEventGroup(o, hint)
	duration := o.required("for", hint)
	if group == nil || duration == nil {
		return nil
	}
	return &workloads.Pause{Group: group.Name, For: o.duration("for", time.Second, time.Millisecond, workloads.MaxDuration)}
}

func (d *decoder) readCrash(n *node, path string) *workloads.Crash {
	o := d.readObject(n, path, i18n.Plain("`crash`"), "crash")
	group := d.readEventGroup(o, i18n.Sprintf("for example `crash: {group: fulfilment, for: 5s}`"))
	if group == nil {
		return nil
	}

	if group.Broadcast {
		o.reject("group", i18n.Sprintf("consumer group %s is broadcast: its members keep their offsets locally", quote(group.Name)),
			i18n.Sprintf("only the members of a group in clustering mode can crash"))
		return nil
	}

	return &workloads.Crash{
		Group:   group.Name,
		Members: o.integer("members", 1, 1, maxInstances),
		For:     o.duration("for", 0, time.Millisecond, workloads.MaxDuration),
	}
}

// maxOccurrences bounds how often one event repeats in a phase.
const maxOccurrences = 1000

// readEventTimes returns when an event happens within its phase: at the time `at` and, with `every`, repeatedly
// until the phase ends or `times` is reached. `at` and `every` may be distributions, whose samples depend on
// the seed and the event's path.
func (d *decoder) readEventTimes(o *object, path string, phase *workloads.Phase) []time.Duration {
	at := d.readDist(o, "at", times, workloads.Dist{Kind: workloads.DistFixed}, 0, asMicros(workloads.MaxDuration))
	every := d.readDist(o, "every", times, workloads.Dist{}, asMicros(time.Millisecond), asMicros(workloads.MaxDuration))
	maximum := o.integer("times", maxOccurrences, 1, maxOccurrences)
	if o.has("times") && !o.has("every") {
		o.reject("times", i18n.Sprintf("`times` needs `every`"), i18n.Sprintf("add `every`, for example `every: 45s`"))
		return nil
	}

	sampler := newTimeSampler(d.plan.Seed, path)
	next := d.scaleTime(sampler.sampleTime(at))
	if phase.Duration > 0 && next > phase.Duration {
		d.Report(o.fields["at"].At, o.pathTo("at"), i18n.Sprintf("%s is after the end of the phase (%s)",
			describeTime(o.fields["at"], d.unscaleTime(next)), d.unscaleTime(phase.Duration)), i18n.None)
		return nil
	}

	occurrences := []time.Duration{next}
	for every.Kind != "" {
		next += max(time.Millisecond, d.scaleTime(sampler.sampleTime(every)))
		if next > phase.Duration || len(occurrences) == maximum {
			break
		}
		occurrences = append(occurrences, next)
	}

	wouldRepeatAgain := every.Kind != "" && next <= phase.Duration
	if wouldRepeatAgain && !o.has("times") {
		o.reject("every", i18n.Sprintf("the event would happen more than %s times in the phase", format.Count(maxOccurrences)),
			i18n.Sprintf("make `every` longer, or limit it with `times`"))
	}
	if o.has("times") && len(occurrences) < maximum && phase.Duration > 0 {
		o.reject("times",
			i18n.Sprintf("only %d of %d fit into the phase (%s)", len(occurrences), maximum, d.unscaleTime(phase.Duration)),
			i18n.Sprintf("make the phase longer, or leave out `times` for as many as fit"))
	}
	return occurrences
}

// describeTime returns a time as it was written or, for a distribution, the sample.
func describeTime(n *node, drawn time.Duration) i18n.Message {
	if n.Kind == scalarNode {
		return i18n.Plain(quote(n.Text))
	}
	return i18n.Sprintf("the sampled time, %s,", drawn)
}

// hasRandomTime reports whether `at`, `every` or `after` is a distribution.
func hasRandomTime(o *object) bool {
	return slices.ContainsFunc([]string{"at", "every", "after"}, func(key string) bool {
		n := o.fields[key]
		return n != nil && n.Kind == mapNode
	})
}

// timeSampler samples the times of one event. Its seed includes the event's path, so that no two events draw the same times.
type timeSampler struct{ *rand.Rand }

func newTimeSampler(seed uint64, path string) timeSampler {
	h := fnv.New64a()
	h.Write([]byte(path))
	return timeSampler{rand.New(rand.NewPCG(seed, h.Sum64()))}
}

// sampleTime samples a distribution of microseconds, rounded to milliseconds unless it is fixed. It rejects samples
// outside the bounds, and clamps to them after 1,000 attempts.
func (r timeSampler) sampleTime(d workloads.Dist) time.Duration {
	v := r.sampleValue(d)
	if d.Kind == workloads.DistFixed || d.Kind == "" {
		return asDuration(v)
	}

	for range 1000 {
		if v >= d.Min && (d.Max == 0 || v <= d.Max) {
			return asDuration(v).Round(time.Millisecond)
		}
		v = r.sampleValue(d)
	}

	if d.Max > 0 {
		v = min(v, d.Max)
	}
	return asDuration(max(v, d.Min))
}

func (r timeSampler) sampleValue(d workloads.Dist) float64 {
	switch d.Kind {
	case workloads.DistUniform:
		return d.A + r.Float64()*(d.B-d.A)
	case workloads.DistExponential:
		return r.ExpFloat64() * d.A
	case workloads.DistLogNormal:
		return d.A * math.Exp(r.NormFloat64()*d.B)
	case workloads.DistEmpirical:
		return r.sampleWeighted(d.Values)
	}

	return d.A
}

func (r timeSampler) sampleWeighted(values []workloads.Weighted) float64 {
	sum := 0.
	for _, v := range values {
		sum += v.Weight
	}

	at := r.Float64() * sum
	for _, v := range values {
		at -= v.Weight
		if at < 0 {
			return v.Value
		}
	}

	if len(values) == 0 {
		return 0
	}
	return values[len(values)-1].Value
}
