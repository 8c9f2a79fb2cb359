package workloads

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
)

// faultActions are the actions that a workload may use. Its faults end after their duration, so it needs no
// repairs.
var faultActions = func() (all []string) {
	for _, a := range faults.Actions() {
		if a.Kind() != faults.Repair {
			all = append(all, string(a))
		}
	}
	return all
}()

var (
	faultHint  = i18n.Sprintf("for example `fault: {kill: master of broker-a, for: 10s}`")
	targetHint = i18n.Sprintf(
		"name a node, or write `master of NAME`, `slave of NAME`, `any master`, `any slave`, `controller leader` or " +
			"`controller follower`")
)

// featureOf returns the feature that a target needs for a fault. All process faults need NodeFaults; for the
// others it is the name of the action.
func featureOf(f *faults.Fault) Feature {
	if f.Action.Kind() == faults.Process {
		return NodeFaults
	}
	return Feature(f.Action)
}

func (d *decoder) readFault(n *node, path string) *faults.Fault {
	o := d.object(n, path, i18n.Plain("`fault`"), "fault")
	f := &faults.Fault{Action: faults.Action(o.exclusiveKey(faultActions...))}
	if f.Action == "" {
		o.reportMissing(path, i18n.Sprintf("`fault` has no action"), faultHint)
		return nil
	}

	f.Target = d.readFaultTarget(o, string(f.Action))
	if f.Target == "" {
		return nil
	}
	if !slices.Contains([]faults.Action{faults.Kill, faults.Restart, faults.PowerCut, faults.Corrupt}, f.Action) &&
		o.required("for", i18n.Sprintf("for example `fault: {%s: broker-a, for: 10s}`", f.Action)) == nil {
		return nil
	}

	f.For = o.duration("for", 0, 0, maxPhase)
	d.readLink(o, f)
	d.readSeverity(o, f)
	readDamage(o, f)
	return f
}

// readFaultTarget reads the name or the role of a node; "" if it is neither.
func (d *decoder) readFaultTarget(o *object, key string) string {
	text, n := o.text(key)
	if n == nil {
		return ""
	}

	target := strings.Join(strings.Fields(text), " ")
	if faults.SelectsAll(target) && key != string(faults.PowerCut) {
		d.Report(n.At, o.pathTo(key),
			i18n.Sprintf("%s takes one node: only power-cut applies to %s", quote(key), quote(target)), targetHint)
		return ""
	}

	if !faults.IsTarget(target) && !faults.SelectsAll(target) {
		d.Report(n.At, o.pathTo(key), i18n.Sprintf("%s is neither the name of a node nor a role", quote(text)), targetHint)
		return ""
	}
	return target
}

// readLink reads which connections of a node a network fault affects.
func (d *decoder) readLink(o *object, f *faults.Fault) {
	for _, key := range []string{"from", "way"} {
		if o.has(key) && f.Action.Kind() != faults.Link {
			o.reject(key, i18n.Sprintf("%s applies to network faults, not to `%s`", quote(key), f.Action),
				i18n.Sprintf("it applies to `partition`, `delay` and `loss`"))
			return
		}
	}

	if peer := d.readFaultTarget(o, "from"); peer != "" {
		f.Peers = []string{peer}
	}
	if way := o.word("way", "both", choices("fault", "way")...); way != "both" {
		f.Way = way
	}
}

// readSeverity reads `by` and `share`.
func (d *decoder) readSeverity(o *object, f *faults.Fault) {
	slow := f.Action == faults.Delay || f.Action == faults.SlowDisk
	switch {
	case o.has("by") && !slow:
		o.reject("by", i18n.Sprintf("`by` has no meaning for `%s`", f.Action), i18n.Sprintf("it applies to `delay` and `slowDisk`"))
	case slow && o.required("by", i18n.Sprintf("for example `fault: {%s: broker-a, by: 50ms, for: 10s}`", f.Action)) != nil:
		f.By = o.duration("by", time.Millisecond, time.Microsecond, time.Minute)
	}

	switch {
	case o.has("share") && f.Action != faults.Loss:
		o.reject("share", i18n.Sprintf("`share` has no meaning for `%s`", f.Action), i18n.Sprintf("it applies to `loss`"))
	case f.Action == faults.Loss &&
		o.required("share", i18n.Sprintf("for example `fault: {loss: broker-a, share: 5%%, for: 10s}`")) != nil:
		f.Share = o.quantity("share", shares, 0, 0, 1)
	}
}

// readDamage reads `files` and `damage`.
func readDamage(o *object, f *faults.Fault) {
	for _, key := range []string{"files", "damage"} {
		if o.has(key) && f.Action != faults.Corrupt {
			o.reject(key, i18n.Sprintf("%s has no meaning for `%s`", quote(key), f.Action), i18n.Sprintf("it applies to `corrupt`"))
			return
		}
	}
	f.Files, _ = o.text("files")
	f.Damage = faults.Damage(o.word("damage", "", choices("fault", "damage")...))
}

func describeFault(f *faults.Fault) i18n.Message {
	after := i18n.Sprintf("started again after %s", f.For)
	if f.For == 0 {
		after = i18n.Sprintf("started again at once")
	}

	link := i18n.Sprintf("between %s and all others", f.Target)
	if len(f.Peers) > 0 {
		link = i18n.Sprintf("between %s and %s", f.Target, strings.Join(f.Peers, ", "))
	}

	link = i18n.Sprintf("%s%s", link, map[string]i18n.Message{faults.Out: i18n.Sprintf(", for what it sends,"),
		faults.In: i18n.Sprintf(", for what it receives,")}[f.Way])
	switch f.Action {
	case faults.Freeze:
		return i18n.Sprintf("%s is frozen for %s", f.Target, f.For)
	case faults.Kill:
		return i18n.Sprintf("%s is killed, and %s", f.Target, after)
	case faults.PowerCut:
		return i18n.Sprintf("the power of %s is cut for %s", f.Target, f.For)
	case faults.Corrupt:
		return i18n.Sprintf("%s is stopped, has files damaged (%s), and is %s", f.Target, cmp.Or(f.Damage, faults.BitFlip), after)
	case faults.Partition:
		return i18n.Sprintf("the network %s is cut for %s", link, f.For)
	case faults.Delay:
		return i18n.Sprintf("the network %s is slower by %s for %s", link, f.By, f.For)
	case faults.Loss:
		return i18n.Sprintf("the network %s loses %s of the packets for %s", link, formatPercent(f.Share), f.For)
	case faults.FullDisk:
		return i18n.Sprintf("the disk of %s is full for %s", f.Target, f.For)
	case faults.SlowDisk:
		return i18n.Sprintf("each disk sync of %s takes %s longer for %s", f.Target, f.By, f.For)
	}

	return i18n.Sprintf("%s is stopped, and %s", f.Target, after)
}

// Faults lists the faults of the plan, in the order of the phases.
func (p *Plan) Faults() []*faults.Fault {
	var all []*faults.Fault
	for _, ph := range p.Phases {
		for _, e := range ph.Events {
			if e.Fault != nil {
				all = append(all, e.Fault)
			}
		}
	}

	return all
}

// HasFault reports whether the plan has a fault with this action.
func (p *Plan) HasFault(action faults.Action) bool {
	return slices.ContainsFunc(p.Faults(), func(f *faults.Fault) bool { return f.Action == action })
}

// RemoveFaults removes all faults with this action from the plan.
func (p *Plan) RemoveFaults(action faults.Action) {
	p.LeftOut = append(p.LeftOut, string(action))
	for i := range p.Phases {
		ph := &p.Phases[i]
		ph.Events = slices.DeleteFunc(ph.Events, func(e Event) bool { return e.Fault != nil && e.Fault.Action == action })
	}
}
