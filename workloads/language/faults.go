package language

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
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

func (d *decoder) readFault(n *node, path string) *faults.Fault {
	o := d.readObject(n, path, i18n.Plain("`fault`"), "fault")
	fault := &faults.Fault{Action: faults.Action(o.exclusiveKey(faultActions...))}
	if fault.Action == "" {
		o.reportMissing(path, i18n.Sprintf("`fault` has no action"), faultHint)
		return nil
	}

	fault.Target = d.readFaultTarget(o, string(fault.Action))
	if fault.Target == "" {
		return nil
	}

	// These have an effect even if the node is started again at once.
	mayBeInstant := slices.Contains([]faults.Action{faults.Kill, faults.Restart, faults.PowerCut, faults.Corrupt}, fault.Action)
	if !mayBeInstant && o.required("for", i18n.Sprintf("for example `fault: {%s: broker-a, for: 10s}`", fault.Action)) == nil {
		return nil
	}

	fault.For = o.duration("for", 0, 0, workloads.MaxDuration)
	d.readLink(o, fault)
	d.readSeverity(o, fault)
	readDamage(o, fault)
	return fault
}

// versionForm matches what a rolling restart can deploy.
var versionForm = regexp.MustCompile(`^(\d+\.\d+\.\d+|` + faults.Refbroker + `|)$`)

func (d *decoder) readRollingRestart(n *node, path string, phase *workloads.Phase) *faults.RollingRestart {
	o := d.readObject(n, path, i18n.Plain("`rollingRestart`"), "rollingRestart")
	restart := &faults.RollingRestart{Rollback: o.flag("rollback", false), Broker: d.readBrokerSettings(o)}
	restart.Version, _ = o.text("version")

	_, changesLevels := restart.Broker["messageDelayLevel"]
	switch {
	case phase.Drain:
		d.Report(n.At, path, i18n.Sprintf("a drain phase has no %s", quote("rollingRestart")),
			i18n.Sprintf("move it to a phase with load"))
	case !versionForm.MatchString(restart.Version):
		o.reject("version", i18n.Sprintf("%s is no version", quote(restart.Version)),
			i18n.Sprintf("write a version of Apache RocketMQ, such as `5.5.1`, or `refbroker`"))
	case restart.Rollback && (restart.Version != "" || restart.Broker != nil):
		o.reject("rollback", i18n.Sprintf("`rollback` returns to the original version and settings, so it takes no others"),
			i18n.Sprintf("leave one out"))
	case changesLevels && d.plan.Uses(workloads.DelayLevels):
		o.reject("broker", i18n.Sprintf("if messageDelayLevel changes, the run cannot know when a delayed message is due"),
			i18n.Sprintf("set it for the whole run"))
	default:
		return restart
	}
	return nil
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
func (d *decoder) readLink(o *object, fault *faults.Fault) {
	for _, key := range []string{"from", "way"} {
		if o.has(key) && fault.Action.Kind() != faults.Link {
			o.reject(key, i18n.Sprintf("%s applies to network faults, not to `%s`", quote(key), fault.Action),
				i18n.Sprintf("it applies to `partition`, `delay` and `loss`"))
			return
		}
	}

	if peer := d.readFaultTarget(o, "from"); peer != "" {
		fault.Peers = []string{peer}
	}
	if way := o.word("way", "both", choicesOf("fault", "way")...); way != "both" {
		fault.Way = way
	}
}

// readSeverity reads `by` and `share`.
func (d *decoder) readSeverity(o *object, fault *faults.Fault) {
	slowsDown := fault.Action == faults.Delay || fault.Action == faults.SlowDisk
	switch {
	case o.has("by") && !slowsDown:
		o.reject("by", i18n.Sprintf("`by` has no meaning for `%s`", fault.Action), i18n.Sprintf("it applies to `delay` and `slowDisk`"))
	case slowsDown && o.required("by", i18n.Sprintf("for example `fault: {%s: broker-a, by: 50ms, for: 10s}`", fault.Action)) != nil:
		fault.By = o.duration("by", time.Millisecond, time.Microsecond, time.Minute)
	}

	switch {
	case fault.Action == faults.FullDisk:
		fault.Share = o.quantity("share", shares, 0, 0.01, 1)
	case o.has("share") && fault.Action != faults.Loss:
		o.reject("share", i18n.Sprintf("`share` has no meaning for `%s`", fault.Action),
			i18n.Sprintf("it applies to `loss` and `fullDisk`"))
	case fault.Action == faults.Loss &&
		o.required("share", i18n.Sprintf("for example `fault: {loss: broker-a, share: 5%%, for: 10s}`")) != nil:
		fault.Share = o.quantity("share", shares, 0, 0, 1)
	}
}

// readDamage reads `files` and `damage`.
func readDamage(o *object, fault *faults.Fault) {
	for _, key := range []string{"files", "damage"} {
		if o.has(key) && fault.Action != faults.Corrupt {
			o.reject(key, i18n.Sprintf("%s has no meaning for `%s`", quote(key), fault.Action), i18n.Sprintf("it applies to `corrupt`"))
			return
		}
	}
	fault.Files, _ = o.text("files")
	fault.Damage = faults.Damage(o.word("damage", "", choicesOf("fault", "damage")...))
}
