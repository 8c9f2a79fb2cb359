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
	"rmqbench/internal/properties"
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

	checkers := map[target.Kind]*settingsChecker{
		target.Go: {adapter: dry, name: "refbroker", schema: opt.Go, check: opt},
	}
	var unchecked error

	// The settings in the library exist in every version, so an unmodified profile needs no jars here.
	isModified := spec.File != "" || len(dry.opt.Overrides)+len(spec.ProxySettings) > 0 || spec.Java.VersionRequired
	if spec.Runs(target.Java) && isModified {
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
	return &settingsChecker{adapter: a, name: name, schema: schema, javaSchema: schema, check: opt}, nil
}

// settingsChecker checks the nodes of one implementation.
type settingsChecker struct {
	*adapter
	name       string // of the implementation
	schema     target.Schema
	javaSchema javadist.Schema // the same for Java nodes; nil for Go nodes, which have no plugins
	check      target.CheckOptions
	keys       map[string][]string // by role; see keysOf
}

// checkNode returns the problems of the settings that the user has given one node.
func (k *settingsChecker) checkNode(node int, placements []target.Placement) (problems []*target.SettingError) {
	n := &k.spec.Nodes[node]
	if n.Role != target.RoleProxy {
		problems = k.checkFile(n, k.userSettings(node), k.nodeConfig(node, placements))
	}
	if n.IsProxy() {
		proxy := &target.NodeSpec{Name: n.Name, Role: target.RoleProxy, Settings: n.Settings} // overrides are for brokers
		problems = append(problems, k.checkFile(proxy, k.userProxySettings(node), k.proxyConfig(node, placements))...)
	}

	return problems
}

// checkFile returns the problems of the requested settings, which are part of a node's configuration file.
func (k *settingsChecker) checkFile(n *target.NodeSpec, requested, file map[string]string) (problems []*target.SettingError) {
	k.skipTranslatedKeys(n, requested, file)

	var valid []string
	for _, key := range slices.Sorted(maps.Keys(requested)) {
		problem := k.checkEntry(n, key, requested[key])
		switch {
		case problem == nil:
			valid = append(valid, key)
			k.warnIfPluginIsOff(n, key, file)
		case !k.warnIfTolerable(n, problem, file):
			problems = append(problems, problem)
		}
	}
	if len(problems) > 0 {
		return problems
	}

	effective, err := k.schema.Effective(n.Role, file)
	hasFixedRole := n.Role == target.RoleBroker && !k.spec.Elects(n)
	if err == nil && hasFixedRole && isSlave(file) == (file["brokerId"] == "0") {
		err = errSlaveID
	}
	if err != nil {
		return []*target.SettingError{{Source: i18n.Sprintf("%s would not start as %s", k.name, n.Role), Reason: i18n.MessageOf(err)}}
	}

	for _, key := range valid {
		if !SameValue(requested[key], effective[key]) {
			problems = append(problems, &target.SettingError{
				Source: k.sourceOf(n, key),
				Key:    key,
				Reason: i18n.Sprintf("%s: %s would use %q instead of %q", key, k.name,
					secret.ConcealValue(key, effective[key]), secret.ConcealValue(key, requested[key])),
			})
		}
	}

	return problems
}

// skipTranslatedKeys removes from requested the keys that a node lacks, but whose purpose it serves in another way.
func (k *settingsChecker) skipTranslatedKeys(n *target.NodeSpec, requested, file map[string]string) {
	if port, isFixed := requested["listenPort"]; isFixed && n.Role == target.RoleController {
		delete(requested, "listenPort") // it becomes part of controllerDLegerPeers
	} else if isFixed {
		file["listenPort"] = port // instead of the placeholder
	}

	if k.runsVersion4(n) {
		delete(requested, "transactionOpBatchInterval") // it shortens a delay that 4.x does not have
		if requested["inSyncReplicas"] == "2" && file["brokerRole"] != "ASYNC_MASTER" {
			delete(requested, "inSyncReplicas") // SYNC_MASTER always waits for one slave
		}
	}
}

// runsVersion4 reports whether a node runs Apache RocketMQ 4.x.
func (k *settingsChecker) runsVersion4(n *target.NodeSpec) bool {
	return k.spec.KindOf(n) == target.Java && javadist.Before(javadist.VersionToRun(k.spec.Java.Version), "5.0.0")
}

// keepsBlanks reports whether a node would read a value of the user's file differently because of the blanks after it.
// RocketMQ 4 does not trim text (Java: MixAll.properties2Object), so it ignores "SYNC_FLUSH " and uses its default.
func (k *settingsChecker) keepsBlanks(n *target.NodeSpec, key, value string) bool {
	isSameWithBlanks := strings.EqualFold(value, "false") || key == "brokerId" // a trimmed ID is 0, the default
	return n.Trimmed[key] && k.findOverride(n, key) == nil && k.runsVersion4(n) && !isSameWithBlanks
}

// checkEntry returns why a node would not use a value, or nil.
func (k *settingsChecker) checkEntry(n *target.NodeSpec, key, value string) *target.SettingError {
	problem := &target.SettingError{Source: k.sourceOf(n, key), Key: key}
	if err := k.checkOverride(key); err != nil && k.findOverride(n, key) != nil { // parsing has checked the others
		problem.Reason = i18n.MessageOf(err)
		return problem
	}

	if unmarked, isMarked := strings.CutPrefix(key, byteOrderMark); isMarked {
		problem.Reason = i18n.Sprintf(
			"the file starts with a byte order mark, so %s does not recognize %s: save it as UTF-8 without BOM",
			k.name, unmarked)
		problem.Unknown = true
		return problem
	}

	if keys := k.keysOf(n.Role); !slices.Contains(keys, key) {
		problem.Reason = i18n.Sprintf("%s has no %s setting %s", k.name, n.Role, key)
		problem.Unknown = true
		problem.Similar = SimilarKey(key, keys)
		return problem
	}

	if k.keepsBlanks(n, key, value) {
		problem.Reason = i18n.Sprintf("the value of %s ends with a blank, which %s takes as part of it: remove the blank", key, k.name)
		return problem
	}

	if err := cmp.Or(k.schema.CheckValue(n.Role, key, value), checkRange(key, value)); err != nil {
		problem.Reason = i18n.Sprintf("%s: %v", key, err)
		return problem
	}
	return nil
}

// keysOf returns the keys of a role. It keeps them, because a schema collects and sorts hundreds of keys for each call.
func (k *settingsChecker) keysOf(role string) []string {
	if k.keys == nil {
		k.keys = map[string][]string{}
	}
	if k.keys[role] == nil {
		k.keys[role] = k.schema.Keys(role)
	}
	return k.keys[role]
}

// warnIfTolerable reports whether a problem is only worth a warning, and gives that warning.
func (k *settingsChecker) warnIfTolerable(n *target.NodeSpec, problem *target.SettingError, file map[string]string) bool {
	key := problem.Key
	value := file[key]

	// A node of the user's installation starts with this file too, and reads it in the same way.
	isFromUserFile := n.ConfLines[key] > 0 && k.findOverride(n, key) == nil
	// The schema has only what is in RocketMQ's own jars. A key that resembles one of those is still taken for a mistake.
	mayBelongToPlugin := problem.Unknown && problem.Similar == "" && k.javaSchema != nil && javadist.HasForeignPlugin(file)

	switch {
	case isFromUserFile && problem.Unknown:
		k.check.Ignored(problem)
	case isFromUserFile && hasTrailingBlanks(value) && k.schema.CheckValue(n.Role, key, properties.Trim(value)) == nil:
		reading := i18n.Sprintf("ignores it and uses its default")
		if strings.EqualFold(properties.Trim(value), "true") {
			reading = i18n.Sprintf("reads it as false")
		}
		k.check.Warn(i18n.Coded("conf.trailingBlank", "the value %q of %s in %s ends with a blank, so %s %s",
			value, key, problem.Source, k.name, reading))
	case mayBelongToPlugin:
		k.check.Warn(i18n.Coded("conf.uncheckedKey", "the key %s is passed on unchecked, because only a store plugin can know it (%s)",
			key, problem.Source))
	default:
		return false
	}

	return true
}

// warnIfPluginIsOff warns about a valid key that only a store plugin reads, unless the file loads that plugin.
func (k *settingsChecker) warnIfPluginIsOff(n *target.NodeSpec, key string, file map[string]string) {
	if plugin := k.javaSchema.PluginOf(n.Role, key); plugin != "" && !slices.Contains(javadist.Plugins(file), plugin) {
		k.check.Ignored(&target.SettingError{
			Source: k.sourceOf(n, key),
			Key:    key,
			Reason: i18n.Sprintf("%s is read only with %s=%s", key, javadist.PluginKey, plugin),
		})
	}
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

// sourceOf says where the user has set a key of a node.
func (k *settingsChecker) sourceOf(n *target.NodeSpec, key string) i18n.Message {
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
