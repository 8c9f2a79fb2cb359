package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/strictyaml"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
)

func (a *adapter) CheckSettings(ctx context.Context, opt target.CheckOptions) error {
	// Configuration files are computed with placeholders for ports, directories and the secret key.
	spec := *a.spec
	spec.Access.SecretKey = "placeholder"

	dry := &adapter{spec: &spec, opt: target.Options{Overrides: map[string]string{}}}
	for _, o := range opt.Overrides {
		maps.Copy(dry.opt.Overrides, o.Values)
	}

	if err := dry.checkVersion(); err != nil {
		return err
	}

	var placements []target.Placement
	for i, n := range spec.Nodes {
		placements = append(placements, target.Placement{Port: 10000 + 4*i, Dir: "/" + n.Name})
	}

	checkers := map[target.Kind]*settingsChecker{target.Go: {dry, "refbroker", opt.Go, opt}}
	var unchecked error

	// The settings in the library exist in every version, so an unmodified profile needs no jars here.
	if spec.Runs(target.Java) &&
		(spec.File != "" || len(dry.opt.Overrides)+len(spec.ProxySettings) > 0 || spec.Java.VersionRequired) {
		checkers[target.Java], unchecked = dry.javaChecker(ctx, opt)
	}

	var problems []error
	for i := range spec.Nodes {
		checker := checkers[spec.KindOf(&spec.Nodes[i])]
		if checker == nil {
			continue
		}

		for _, problem := range checker.checkNode(i, placements) {
			if !slices.ContainsFunc(problems, func(e error) bool { return e.Error() == problem.Error() }) {
				problems = append(problems, problem)
			}
		}
	}

	return cmp.Or(errors.Join(problems...), unchecked)
}

func (a *adapter) javaChecker(ctx context.Context, opt target.CheckOptions) (*settingsChecker, error) {
	want := a.spec.Java
	java, err := javadist.FindJars(ctx, want.Version, opt.Download, opt.Notice)
	if err != nil {
		return nil, err
	}

	name := "Apache RocketMQ " + java.Version
	if want.VersionRequired && java.Version != want.Version {
		return nil, &target.SettingError{
			Source: i18n.Sprintf("java.version=%s", want.Version),
			Key:    "java.version",
			Reason: i18n.Sprintf("ROCKETMQ_HOME has %s, which would run instead; unset ROCKETMQ_HOME or leave java.version out", name),
		}
	}

	schema, err := java.ReadSchema()
	for _, n := range a.spec.Nodes {
		if err == nil && a.spec.KindOf(&n) == target.Java && len(schema[n.Role]) == 0 {
			err = i18n.Errorf("found no configuration classes of %s", javadist.MainClass(n.Role))
		}
	}

	if err != nil {
		return nil, i18n.Errorf("reading the settings of %s from %s: %w", name, java.Home, err)
	}
	return &settingsChecker{a, name, schema, opt}, nil
}

// settingsChecker checks the nodes of one implementation.
type settingsChecker struct {
	*adapter
	name   string // of the implementation
	schema target.Schema
	check  target.CheckOptions
}

// checkNode returns the problems of the settings that the user has given one node.
func (k *settingsChecker) checkNode(node int, placements []target.Placement) (problems []*target.SettingError) {
	n := &k.spec.Nodes[node]
	if n.Role != target.RoleProxy {
		problems = k.checkFile(n, k.userSettings(node), k.config(node, placements))
	}
	if n.IsProxy() {
		proxy := &target.NodeSpec{Name: n.Name, Role: target.RoleProxy, Settings: n.Settings} // overrides are for brokers
		problems = append(problems, k.checkFile(proxy, k.userProxySettings(node), k.proxyConfig(node, placements))...)
	}

	return problems
}

// checkFile returns the problems of the requested settings, which are part of a node's configuration file.
func (k *settingsChecker) checkFile(n *target.NodeSpec, requested, file map[string]string) (problems []*target.SettingError) {
	role := n.Role
	keys := k.schema.Keys(n.Role)

	if port, fixed := requested["listenPort"]; fixed && role == target.RoleController {
		delete(requested, "listenPort") // it becomes part of controllerDLegerPeers
	} else if fixed {
		file["listenPort"] = port
	}

	if k.spec.KindOf(n) == target.Java && javadist.Before(javadist.VersionToRun(k.spec.Java.Version), "5.0.0") {
		delete(requested, "transactionOpBatchInterval") // it shortens a delay that 4.x does not have
		if requested["inSyncReplicas"] == "2" && file["brokerRole"] != "ASYNC_MASTER" {
			delete(requested, "inSyncReplicas") // SYNC_MASTER always waits for one slave
		}
	}

	for _, key := range slices.Sorted(maps.Keys(requested)) {
		problem := &target.SettingError{Source: k.source(n, key), Key: key}
		if err := k.checkOverride(key); err != nil && k.findOverride(n, key) != nil { // parsing has checked the others
			problem.Reason = i18n.MessageOf(err)
		} else if !slices.Contains(keys, key) {
			problem.Reason = i18n.Sprintf("%s has no %s setting %s", k.name, role, key)
			problem.Unknown = true
			problem.Similar = SimilarKey(key, keys)
		} else if err := cmp.Or(k.schema.CheckValue(role, key, requested[key]), checkRange(key, requested[key])); err != nil {
			problem.Reason = i18n.Sprintf("%s: %v", key, err)
		} else {
			continue
		}

		if !problem.Unknown || n.ConfLines[key] == 0 || k.findOverride(n, key) != nil {
			problems = append(problems, problem)
		} else {
			delete(requested, key)
			if k.check.Ignored != nil {
				k.check.Ignored(problem)
			}
		}
	}

	if len(problems) > 0 {
		return problems
	}

	effective, err := k.schema.Effective(role, file)
	if err == nil && role == target.RoleBroker && !k.spec.Elects(n) && isSlave(file) == (file["brokerId"] == "0") {
		err = errSlaveID
	}
	if err != nil {
		return []*target.SettingError{{Source: i18n.Sprintf("%s would not start as %s", k.name, role), Reason: i18n.MessageOf(err)}}
	}

	for _, key := range slices.Sorted(maps.Keys(requested)) {
		if !SameValue(requested[key], effective[key]) {
			problems = append(problems, &target.SettingError{
				Source: k.source(n, key),
				Key:    key,
				Reason: i18n.Sprintf("%s: %s would use %q instead of %q", key, k.name,
					secret.ConcealValue(key, effective[key]), secret.ConcealValue(key, requested[key])),
			})
		}
	}

	return problems
}

// findOverride returns the last of the overrides that sets a key of a node, or nil.
func (k *settingsChecker) findOverride(n *target.NodeSpec, key string) *target.Overrides {
	for i, o := range slices.Backward(k.check.Overrides) {
		if _, set := o.Values[key]; set && n.Role == target.RoleBroker {
			return &k.check.Overrides[i]
		}
	}
	return nil
}

// source says where the user has set a key of a node.
func (k *settingsChecker) source(n *target.NodeSpec, key string) i18n.Message {
	if o := k.findOverride(n, key); o != nil {
		return o.Source
	}
	if line := n.ConfLines[key]; line > 0 {
		return i18n.Sprintf("%s:%d", n.Conf, line)
	}

	profile := i18n.Sprintf("profile %s", cmp.Or(k.spec.File, k.spec.Name))
	if _, set := n.Settings[key]; set {
		return i18n.Sprintf("%s, node %s", profile, cmp.Or(n.Entry, n.Name))
	}
	return profile
}

// SimilarKey is Nearest with a stricter limit: among hundreds of long keys, some key is always near.
func SimilarKey(key string, keys []string) string {
	if near := strictyaml.Nearest(key, keys); strictyaml.Distance(strings.ToLower(key), strings.ToLower(near)) <= 6 {
		return near
	}
	return ""
}

// clampedSettings are forced into a range when they are used, in Java and in Go alike, while the
// node goes on reporting the value that it was given.
var clampedSettings = map[string]struct{ min, max int64 }{
	"registerNameServerPeriod":    {10_000, 60_000},
	"diskMaxUsedSpaceRatio":       {10, 95},
	"diskSpaceWarningLevelRatio":  {35, 90},
	"diskSpaceCleanForciblyRatio": {30, 85},
}

func checkRange(key, value string) error {
	limits, clamped := clampedSettings[key]
	if n, err := strconv.ParseInt(value, 10, 64); clamped && (err != nil || n < limits.min || n > limits.max) {
		return i18n.Errorf("brokers use only values from %d to %d, not %s", limits.min, limits.max, value)
	}
	return nil
}

// SameValue reports whether a node that reports the value got has the requested one. Nodes print
// what they have parsed, so that the case of words and the notation of numbers may differ.
func SameValue(requested, got string) bool {
	requested = strings.TrimSpace(requested)
	got = strings.TrimSpace(got)
	a, errA := strconv.ParseFloat(requested, 64)
	b, errB := strconv.ParseFloat(got, 64)
	return strings.EqualFold(requested, got) || (errA == nil && errB == nil && a == b)
}
