package profiles

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
)

// Schema describes the settings of one implementation of RocketMQ. Nodes cannot be asked for it,
// because they list every key of their configuration file, whether they use it or not.
type Schema interface {
	// Keys returns the keys that nodes of a role use.
	Keys(role string) []string
	// CheckValue returns an error if a node cannot parse the value of one of its keys.
	CheckValue(role, key, value string) error
	// Effective returns the values that a node uses if its configuration file has settings, or
	// the error with which it refuses to start.
	Effective(role string, settings map[string]string) (map[string]string, error)
}

// Overrides are settings for all brokers, which take precedence over those of a profile.
type Overrides struct {
	Source string // where the user wrote them, for error messages
	Values map[string]string
}

// CheckOptions are the arguments of CheckSettings.
type CheckOptions struct {
	Overrides []Overrides  // later ones take precedence
	Go        Schema       // of nodes in Go
	Download  bool         // download the jars of a Java version that is not in the cache
	Notice    func(string) // is told of a download
}

// SettingError says that a setting would not be in force.
type SettingError struct {
	Source  string // where the user wrote it
	Key     string // empty if the settings of a node are invalid as a whole
	Reason  string
	Unknown bool   // the node has no such key
	Similar string // a key that it has and that may have been meant; may be empty
}

func (e *SettingError) Error() string {
	if e.Similar != "" {
		return fmt.Sprintf("%s: %s; did you mean %s?", e.Source, e.Reason, e.Similar)
	}
	return e.Source + ": " + e.Reason
}

// CheckSettings checks the settings of every node against the implementation that will run it,
// without starting anything. It returns a *SettingError, joined with the others, for each unknown
// key and each value that a node cannot parse, refuses or overrides. Any other error means that
// Java nodes could not be checked; it wraps ErrNoJava if their jars are not available.
func (p *Profile) CheckSettings(ctx context.Context, opt CheckOptions) error {
	if p.Kind == External {
		return nil
	}
	merged := map[string]string{}
	for _, o := range opt.Overrides {
		maps.Copy(merged, o.Values)
	}
	c := p.dryCluster(merged)
	checkers := map[Kind]*settingsChecker{Go: {c, "refbroker", opt.Go, opt.Overrides}}
	var unchecked error
	// The settings of the library exist in every version, so that it needs no jars by itself.
	if p.runs(Java) && (p.File != "" || len(merged) > 0 || p.Java.VersionRequired) {
		checkers[Java], unchecked = c.javaChecker(ctx, opt)
	}
	var problems []error
	for _, s := range c.seats {
		checker := checkers[p.kindOf(&s.spec)]
		if checker == nil {
			continue
		}
		for _, problem := range checker.check(s) {
			if !slices.ContainsFunc(problems, func(e error) bool { return e.Error() == problem.Error() }) {
				problems = append(problems, problem)
			}
		}
	}
	return cmp.Or(errors.Join(problems...), unchecked)
}

// dryCluster returns a cluster that is good for computing configuration files. Ports, folders
// and the secret key are placeholders.
func (p *Profile) dryCluster(overrides map[string]string) *cluster {
	own := *p
	own.Access.SecretKey = "placeholder"
	c := &cluster{profile: &own, opt: Options{Overrides: overrides}}
	for i, spec := range p.Nodes {
		c.seats = append(c.seats, &seat{spec: spec, at: place{port: 10000 + 4*i, home: "/" + spec.Name}})
	}
	return c
}

func (c *cluster) javaChecker(ctx context.Context, opt CheckOptions) (*settingsChecker, error) {
	java := c.profile.Java
	peer := &Peer{Version: java.Version}
	if err := peer.findJars(ctx, opt.Download, opt.Notice); err != nil {
		return nil, err
	}
	if java.VersionRequired && peer.Version != java.Version {
		return nil, &SettingError{Source: "java.version=" + java.Version, Key: "java.version",
			Reason: fmt.Sprintf("ROCKETMQ_HOME has Apache RocketMQ %s, which would run instead; unset ROCKETMQ_HOME or leave java.version out", peer.Version)}
	}
	if err := peer.canRun(c.profile); err != nil {
		return nil, &SettingError{Source: "profile " + c.profile.Name, Key: "java.version", Reason: err.Error()}
	}
	schema, err := peer.readSchema()
	for _, s := range c.seats {
		if err == nil && c.profile.kindOf(&s.spec) == Java && len(schema[s.spec.Role]) == 0 {
			err = fmt.Errorf("found no configuration classes of %s", mains[s.spec.Role])
		}
	}
	if err != nil {
		return nil, fmt.Errorf("reading the settings of Apache RocketMQ %s from %s: %w", peer.Version, peer.Home, err)
	}
	return &settingsChecker{c, "Apache RocketMQ " + peer.Version, schema, opt.Overrides}, nil
}

// settingsChecker checks the nodes of one implementation.
type settingsChecker struct {
	cluster   *cluster
	name      string // of the implementation
	schema    Schema
	overrides []Overrides
}

// check returns the problems of the settings that the user has given one node.
func (k *settingsChecker) check(s *seat) (problems []*SettingError) {
	role, requested := s.spec.Role, k.cluster.settingsOf(&s.spec)
	keys, file := k.schema.Keys(role), k.cluster.config(s)
	if port, fixed := requested["listenPort"]; fixed && role == RoleController {
		delete(requested, "listenPort") // it becomes part of controllerDLegerPeers
	} else if fixed {
		file["listenPort"] = port
	}
	for _, key := range slices.Sorted(maps.Keys(requested)) {
		problem := &SettingError{Source: k.source(s, key), Key: key}
		if err := k.checkKey(s, key); err != nil {
			problem.Reason = err.Error()
		} else if !slices.Contains(keys, key) {
			problem.Reason = fmt.Sprintf("%s has no %s setting %s", k.name, role, key)
			problem.Unknown, problem.Similar = true, similarKey(key, keys)
		} else if err := cmp.Or(k.schema.CheckValue(role, key, requested[key]), checkRange(key, requested[key])); err != nil {
			problem.Reason = fmt.Sprintf("%s: %v", key, err)
		} else {
			continue
		}
		problems = append(problems, problem)
	}
	if len(problems) > 0 {
		return problems
	}
	effective, err := k.schema.Effective(role, file)
	if err == nil && role == RoleBroker && k.cluster.profile.Controllers() == 0 && (file["brokerRole"] == roleSlave) == (file["brokerId"] == "0") {
		err = errors.New("a slave has brokerRole SLAVE and a brokerId above 0, a master neither")
	}
	if err != nil {
		return []*SettingError{{Source: k.name + " would not start as " + role, Reason: err.Error()}}
	}
	for _, key := range slices.Sorted(maps.Keys(requested)) {
		if !SameValue(requested[key], effective[key]) {
			problems = append(problems, &SettingError{Source: k.source(s, key), Key: key,
				Reason: fmt.Sprintf("%s: %s would use %q instead of %q", key, k.name, effective[key], requested[key])})
		}
	}
	return problems
}

// override returns the last of the overrides that sets a key of a node, or nil.
func (k *settingsChecker) override(s *seat, key string) *Overrides {
	for i, o := range slices.Backward(k.overrides) {
		if _, set := o.Values[key]; set && s.spec.Role == RoleBroker {
			return &k.overrides[i]
		}
	}
	return nil
}

// checkKey refuses overrides of what this package decides. The keys of the profile were checked
// when it was parsed.
func (k *settingsChecker) checkKey(s *seat, key string) error {
	if k.override(s, key) == nil {
		return nil
	}
	return checkOverride(k.cluster.profile, key)
}

// source says where the user has set a key of a node.
func (k *settingsChecker) source(s *seat, key string) string {
	if o := k.override(s, key); o != nil {
		return o.Source
	}
	profile := "profile " + cmp.Or(k.cluster.profile.File, k.cluster.profile.Name)
	if _, set := s.spec.Settings[key]; set {
		return profile + ", node " + cmp.Or(s.spec.Of, s.spec.Name)
	}
	return profile
}

// similarKey is Nearest with a stricter limit: among hundreds of long keys, some key is always near.
func similarKey(key string, keys []string) string {
	if i := slices.IndexFunc(keys, func(k string) bool { return strings.EqualFold(k, key) }); i >= 0 {
		return keys[i]
	}
	if near := Nearest(key, keys); distance(key, near) <= min(len(key)/3+1, 6) {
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
		return fmt.Errorf("brokers use only values from %d to %d, not %s", limits.min, limits.max, value)
	}
	return nil
}

// SameValue reports whether a node that reports the value got has the requested one. Nodes print
// what they have parsed, so that the case of words and the notation of numbers may differ.
func SameValue(requested, got string) bool {
	requested, got = strings.TrimSpace(requested), strings.TrimSpace(got)
	a, errA := strconv.ParseFloat(requested, 64)
	b, errB := strconv.ParseFloat(got, 64)
	return strings.EqualFold(requested, got) || errA == nil && errB == nil && a == b
}
