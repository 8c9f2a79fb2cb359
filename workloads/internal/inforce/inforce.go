// Package inforce compares the settings that a run requested with those that its running nodes report, and derives from
// the reports what the run needs and records: the brokers' timing, the settings and the durability.
//
// The comparison finds the values that a Java node overrides, and is the only possible check for an external cluster.
// The package sends no requests and modifies none of its inputs, so it is safe for concurrent use.
package inforce

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/internal/properties"
	"rmqbench/internal/secret"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/usage"
)

// ErrNotEffective means that a running node reports a different value than was requested.
var ErrNotEffective = i18n.Errorf("a setting is not in force")

// Cluster is a running target: what was requested of it, and what it reports.
type Cluster struct {
	Profile   *profiles.Profile
	Written   map[string]string // the configuration files of started nodes, as NODE.KEY
	Overrides map[string]string // the user's settings for started brokers
	Declared  map[string]string // the user's values for the brokers of an external cluster; see TimingPattern
	Nodes     []results.Node    // with the settings that they report
}

// Target is a Cluster of one of the two kinds, Started or External, whose settings are requested in different ways.
type Target interface {
	// Verify returns the requested settings that a node does not use, and an error for each. It also fails if the nodes'
	// limits are too low for plan.
	Verify(plan *workloads.Plan) ([]results.IgnoredSetting, error)
	// RecordedSettings returns the settings for the run's record.
	RecordedSettings() map[string]string
}

type (
	// Started is a Cluster whose configuration files the run has written.
	Started struct{ Cluster }
	// External is a Cluster that the run may not change.
	External struct{ Cluster }
)

// Verify implements Target. It compares each node with its configuration file.
func (c Started) Verify(plan *workloads.Plan) (ignored []results.IgnoredSetting, _ error) {
	if err := c.checkLimits(plan, adviseOverride); err != nil {
		return nil, err
	}

	for _, n := range c.Nodes {
		ignored = append(ignored, findIgnored(n, c.userSettings(n))...)
	}
	return ignored, errors.Join(ignoredErrors(ignored)...)
}

// Verify implements Target. It compares each broker with what the workload needs and what the user has declared.
func (c External) Verify(plan *workloads.Plan) (ignored []results.IgnoredSetting, _ error) {
	advice := i18n.Sprintf("rmqbench does not change an external cluster: "+
		"change its brokers, or run without the workload's settings (%s 'broker={}')", option.Set)
	required := RequiredOfExternal(plan)
	if len(required) > 0 && BrokerSettings(c.Nodes) == nil {
		return nil, i18n.Errorf("the workload has broker settings, and no broker reports its own to compare them with\n%s", advice)
	}
	if err := c.checkLimits(plan, adviseOperator); err != nil {
		return nil, err
	}

	for _, n := range c.Nodes {
		if isReportingBroker(n) {
			ignored = slices.Concat(ignored, findIgnored(n, required), findIgnored(n, c.Declared))
		}
	}
	if len(ignored) == 0 {
		return nil, nil
	}
	return ignored, errors.Join(append(ignoredErrors(ignored), advice.Err())...)
}

// checkLimits returns a usage error if a node refuses the largest sends or pulls of plan.
func (c Cluster) checkLimits(plan *workloads.Plan, advise sizeAdvice) error {
	for _, n := range c.Nodes {
		tooLarge := checkMessageSize(plan, i18n.Plain(n.Name), n.Settings["maxMessageSize"], advise)
		if err := cmp.Or(tooLarge, checkPullBatch(plan, n)); err != nil {
			return err
		}
	}
	return nil
}

func ignoredErrors(ignored []results.IgnoredSetting) (errs []error) {
	for _, s := range ignored {
		errs = append(errs, ignoredError(s))
	}
	return errs
}

func ignoredError(s results.IgnoredSetting) error {
	if s.Unknown {
		return i18n.Errorf("%w: %s reports no setting %s", ErrNotEffective, s.Node, s.Key)
	}
	return i18n.Errorf("%w: %s uses %s=%q instead of %q", ErrNotEffective, s.Node, s.Key, s.Effective, s.Requested)
}

// userSettings returns the entries of a started node's configuration file that the node reports back,
// without the addresses and paths that rmqbench chose.
func (c Started) userSettings(n results.Node) map[string]string {
	all := map[string]string{}
	for key := range n.Settings {
		value, isWritten := c.Written[n.Name+"."+key]
		if isWritten && profiles.CheckSetting(key) == nil && !isLeftToNode(value) {
			all[key] = value
		}
	}
	return all
}

// isLeftToNode reports whether a written value has blanks after it. Whatever the node makes of it is right: if that is not
// what the value seems to say, the check before the start has warned about it or refused it.
func isLeftToNode(value string) bool { return value != properties.Trim(value) }

// findIgnored returns the requested settings that a node does not use.
func findIgnored(n results.Node, requested map[string]string) (ignored []results.IgnoredSetting) {
	for _, key := range slices.Sorted(maps.Keys(requested)) {
		reported, isKnown := n.Settings[key]
		mayDiffer := secret.IsName(key) || dependsOnRole(key, n.Settings) // a node may conceal its secrets
		if isKnown && (mayDiffer || profiles.SameValue(requested[key], reported)) {
			continue
		}

		ignored = append(ignored, results.IgnoredSetting{
			Node:      n.Name,
			Key:       key,
			Unknown:   !isKnown,
			Requested: secret.ConcealValue(key, requested[key]),
			Effective: secret.ConcealValue(key, reported),
		})
	}

	return ignored
}

// dependsOnRole reports whether a broker with these settings derives the value of key from its
// role. Java lowers accessMessageInMemoryMaxRatio by 10 in a broker that starts as a slave.
func dependsOnRole(key string, settings map[string]string) bool {
	isElected := settings["enableControllerMode"] == "true" || settings["enableDLegerCommitLog"] == "true"
	isSlave := settings["brokerRole"] == "SLAVE"
	return (isElected || isSlave) && (slices.Contains(results.Elected, key) || key == "accessMessageInMemoryMaxRatio")
}

// RequiredOfExternal returns the settings that the brokers of an external cluster must have. enablePropertyFilter is left
// out for a plan with SQL filters: if that setting is off, consumers fail with the broker's own remark.
func RequiredOfExternal(plan *workloads.Plan) map[string]string {
	required := maps.Clone(plan.Broker)
	if slices.ContainsFunc(plan.Consumers, func(c workloads.Consumer) bool { return c.SQL != "" }) {
		delete(required, "enablePropertyFilter")
	}
	return required
}

// BrokerSettings returns the effective settings of each broker that responded.
func BrokerSettings(nodes []results.Node) (all []map[string]string) {
	for _, n := range nodes {
		if isReportingBroker(n) {
			all = append(all, n.Settings)
		}
	}
	return all
}

func isReportingBroker(n results.Node) bool {
	return n.Role == profiles.RoleBroker && n.Settings != nil
}

// sizeAdvice says how the user can raise maxMessageSize so that it allows a send of this size.
type sizeAdvice func(bytes int) i18n.Message

func adviseOverride(bytes int) i18n.Message {
	return i18n.Sprintf("add %s broker.maxMessageSize=%d", option.Set, 2*bytes)
}

func adviseOperator(int) i18n.Message { return i18n.Sprintf("raise it there") }

// CheckMessageSize returns a usage error if a single send of plan is larger than limit, which is the maxMessageSize of a
// node that the run will start. A limit that is no number, because the node has none, allows any size.
func CheckMessageSize(plan *workloads.Plan, node i18n.Message, limit string) error {
	return checkMessageSize(plan, node, limit, adviseOverride)
}

// CheckSizeAfterRestart is CheckMessageSize for the limit that a rolling restart sets.
func CheckSizeAfterRestart(plan *workloads.Plan, limit string) error {
	return checkMessageSize(plan, i18n.Plain("rollingRestart"), limit, adviseOperator)
}

func checkMessageSize(plan *workloads.Plan, node i18n.Message, limit string, advise sizeAdvice) error {
	maxBytes, err := strconv.Atoi(limit)
	hasLimit := err == nil
	for _, producer := range plan.Producers {
		bytes := producer.LargestSend()
		if !hasLimit || bytes <= maxBytes {
			continue
		}

		return usage.Errorf("producer group %s sends %d {byte|bytes} at once, and maxMessageSize of %s is %d: %s, "+
			"or lower size or batch",
			producer.Name, bytes, node, maxBytes, advise(bytes))
	}

	return nil
}

// checkPullBatch returns a usage error if plan asks for more messages per pull than a node returns.
func checkPullBatch(plan *workloads.Plan, n results.Node) error {
	key := pullCountLimit.key
	limit, err := strconv.Atoi(n.Settings[key])
	hasLimit := err == nil
	for _, c := range plan.Consumers {
		if hasLimit && c.PullBatch > limit {
			return usage.Errorf("consumer group %s pulls %d {message|messages} at once, and %s of %s is %d: raise that, "+
				"or lower `pullBatch`",
				c.Name, c.PullBatch, key, n.Name, limit)
		}
	}

	return nil
}
