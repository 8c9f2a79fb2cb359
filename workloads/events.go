package workloads

import (
	"cmp"
	"fmt"
	"slices"
	"time"
)

// readEvents reads `members` at the start of a phase and the list `events`.
func (d *decoder) readEvents(o *object, p *Phase) {
	if n := o.value("members"); n != nil {
		if m := d.membersOf(n, o.sub("members")); m != nil {
			p.Events = append(p.Events, Event{Members: m})
		}
	}
	n := o.value("events")
	if n == nil {
		return
	}
	const hint = "for example `events: [{at: 5s, members: {fulfilment: 4}}]`"
	if n.Kind != listNode {
		d.Report(n.At, o.sub("events"), fmt.Sprintf("`events` must be a list, found %s", n.Describe()), hint)
		return
	}
	if len(n.Items) > maxThings {
		d.Report(n.At, o.sub("events"), fmt.Sprintf("more than %d events", maxThings), "")
		return
	}
	for i, item := range n.Items {
		p.Events = append(p.Events, d.event(item, fmt.Sprintf("%s.%d", o.sub("events"), i), p)...)
	}
	slices.SortStableFunc(p.Events, func(a, b Event) int { return cmp.Compare(a.At, b.At) })
}

// event reads one entry of the list, and returns an event for each time that it happens.
func (d *decoder) event(n *node, path string, p *Phase) []Event {
	o := d.object(n, path, "an event", "event")
	actions := without(keysOf("event"), "at", "every", "times")
	times := d.timesOf(o, path, p)
	action := o.only(actions...)
	if action == "" {
		if !d.torn && !o.doubt {
			d.Report(o.at, path, "the event does nothing", oneOf(actions))
		}
		return nil
	}
	e, ok := d.deed(o, action, p)
	if !ok {
		return nil
	}
	all := make([]Event, len(times))
	for i := range times {
		all[i] = e
		all[i].At, all[i].Drawn = times[i], d.drawn(o)
	}
	return all
}

// deed reads the action of an event.
func (d *decoder) deed(o *object, action string, p *Phase) (e Event, ok bool) {
	v := o.value(action)
	if v == nil {
		return e, false
	}
	switch path := o.sub(action); action {
	case "members":
		e.Members = d.membersOf(v, path)
	case "rewind":
		e.Rewind = d.rewind(v, path, p)
	case "pause":
		e.Pause = d.pause(v, path)
	case "fault":
		e.Fault = d.fault(v, path)
	}
	return e, e.Members != nil || e.Rewind != nil || e.Pause != nil || e.Fault != nil
}

// membersOf reads `{fulfilment: 4}`; nil without a group.
func (d *decoder) membersOf(n *node, path string) map[string]int {
	const hint = "for example `members: {fulfilment: 4}`"
	if n.Kind != mapNode || len(n.Entries) == 0 {
		d.Report(n.At, path, fmt.Sprintf("`members` must be a mapping from consumer groups to numbers, found %s", n.Describe()), hint)
		return nil
	}
	o := d.newObject(n, path, "`members`")
	all := map[string]int{}
	for _, e := range n.Entries {
		group := d.consumerAt(e.Key, e.At, o.sub(e.Key))
		if group == nil {
			continue
		}
		o.fields[e.Key], o.places[e.Key] = e.Value, e.At
		if group.Broadcast {
			o.refuse(e.Key, fmt.Sprintf("consumer group %s is broadcast: its members keep their offsets themselves, and their number cannot change", quote(e.Key)), "set `members` only in the group itself")
			continue
		}
		all[e.Key] = o.integer(e.Key, 1, 0, maxInstances)
	}
	if len(all) == 0 {
		return nil
	}
	return all
}

// consumerAt finds a consumer group. It reports a mistake if there is none of that name.
func (d *decoder) consumerAt(name string, at span, path string) *Consumer {
	if i := slices.IndexFunc(d.plan.Consumers, func(c Consumer) bool { return c.Name == name }); i >= 0 {
		return &d.plan.Consumers[i]
	}
	if d.torn {
		return nil
	}
	hint := didYouMean(name, d.consumerNames())
	if len(d.plan.Consumers) == 0 {
		hint = "there is none at all; add `consumers`"
	}
	d.Report(at, path, fmt.Sprintf("there is no consumer group %s", quote(name)), hint)
	return nil
}

func (d *decoder) consumerNames() []string {
	names := make([]string, len(d.plan.Consumers))
	for i, c := range d.plan.Consumers {
		names[i] = c.Name
	}
	return names
}

// group reads the consumer group of an event.
func (d *decoder) group(o *object, hint string) *Consumer {
	if o.required("group", hint) == nil {
		return nil
	}
	name, n := o.text("group")
	if n == nil {
		return nil
	}
	return d.consumerAt(name, n.At, o.sub("group"))
}

func (d *decoder) rewind(n *node, path string, p *Phase) *Rewind {
	const hint = "for example `rewind: {group: analytics, to: first}` or `rewind: {group: analytics, back: 30s}`"
	o := d.object(n, path, "`rewind`", "rewind")
	group := d.group(o, hint)
	place := o.only(without(keysOf("rewind"), "group")...)
	if place == "" && !d.torn && !o.doubt {
		d.Report(o.at, path, "`rewind` says no place", "one of `to`, `offset`, `back` and `phase`; "+hint)
	}
	if group == nil || place == "" || o.value(place) == nil {
		return nil
	}
	if group.Broadcast {
		o.refuse("group", fmt.Sprintf("consumer group %s is broadcast: its members keep their offsets themselves", quote(group.Name)), "only a group that shares its messages can be rewound")
		return nil
	}
	r := &Rewind{Group: group.Name}
	switch place {
	case "to":
		to := o.word("to", "first", choices("rewind", "to")...)
		r.First, r.Last = to == "first", to == "last"
	case "offset":
		offset := int64(o.integer("offset", 0, 0, 1<<53))
		r.Offset = &offset
	case "back":
		r.Back = d.scaled(o.duration("back", time.Second, time.Millisecond, maxPhase))
	case "phase":
		r.Phase = d.phaseBefore(o, p)
	}
	return r
}

// phaseBefore reads the name of a phase that has begun.
func (d *decoder) phaseBefore(o *object, p *Phase) string {
	name, n := o.text("phase")
	if n == nil {
		return ""
	}
	begun := []string{p.Name}
	for _, q := range d.plan.Phases {
		begun = append(begun, q.Name)
	}
	if !slices.Contains(begun, name) && !d.torn {
		d.Report(n.At, o.sub("phase"), fmt.Sprintf("no phase %s has begun then", quote(name)), didYouMean(name, begun))
	}
	return name
}

func (d *decoder) pause(n *node, path string) *Pause {
	const hint = "for example `pause: {group: fulfilment, for: 5s}`"
	o := d.object(n, path, "`pause`", "pauseEvent")
	group, lasts := d.group(o, hint), o.required("for", hint)
	if group == nil || lasts == nil {
		return nil
	}
	return &Pause{Group: group.Name, For: o.duration("for", time.Second, time.Millisecond, maxPhase)}
}
