package runner

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/payload"
)

// reportedSettings are the settings of an external broker that a report shows.
var reportedSettings = []string{
	"brokerClusterName", "brokerName", "brokerRole", "flushDiskType", "mappedFileSizeCommitLog",
	"autoCreateTopicEnable", "defaultTopicQueueNums", "transientStorePoolEnable", "sendMessageThreadPoolNums",
	"pullMessageThreadPoolNums", "diskMaxUsedSpaceRatio", "maxMessageSize", "inSyncReplicas", "allAckInSyncStateSet",
}

// brokerOverrides returns the broker settings of the workload, overridden by the settings of --set.
func brokerOverrides(plan *workloads.Plan, sets overrides) map[string]string {
	all := map[string]string{}
	maps.Copy(all, plan.Broker)
	maps.Copy(all, sets.broker)
	return all
}

// checkSettings validates the settings of the profile, the workload and the overrides against the nodes that
// will use them. An invalid setting wraps ErrUsage. The error wraps javadist.ErrNoJava if the jars for Java
// nodes are not available.
//
// The warnings say which keys of the user's own configuration files will not be in force.
func (o *Options) checkSettings(p *profiles.Profile, plan *workloads.Plan, sets overrides) (warnings []i18n.Message, err error) {
	if o.NodeSchema == nil && p.Kind != profiles.External {
		return nil, usagef("profile %s starts nodes: set Options.NodeSchema and Options.NodeCommand", p.Name)
	}

	warn := func(m i18n.Message) {
		if !slices.ContainsFunc(warnings, func(w i18n.Message) bool { return w.Text == m.Text }) { // replicas share a file
			warnings = append(warnings, m)
		}
	}
	if len(sets.unused) > 0 {
		warn(i18n.Coded("otherSystem.unusedSettings", "the workload's broker settings are RocketMQ's, so %s runs without them: %s",
			p.Name, strings.Join(slices.Sorted(maps.Keys(sets.unused)), ", ")))
	}

	for _, n := range p.Nodes {
		if len(n.Replaced) > 0 {
			warn(i18n.Coded("conf.replaced", "the nodes get local addresses, ports and directories, so these keys of %s are not used: %s",
				n.Conf, strings.Join(n.Replaced, ", ")))
		}
	}

	err = p.CheckSettings(context.Background(), profiles.CheckOptions{
		Overrides: []profiles.Overrides{{Source: i18n.Sprintf("workload %s", plan.Name), Values: plan.Broker},
			{Source: i18n.Sprintf("command line"), Values: sets.broker}},
		Go:       o.NodeSchema,
		Download: o.Download,
		Notice:   o.notice,
		Ignored: func(e *profiles.SettingError) {
			warn(i18n.Coded("conf.unknownKey", "a key has no effect: %s", e))
		},
	})
	switch {
	case err == nil && p.TakesRocketMQSettings() && p.File == "": // other targets report their limit once they run
		return warnings, checkMessageSize(plan, i18n.Sprintf("the brokers"), cmp.Or(brokerOverrides(plan, sets)["maxMessageSize"],
			strconv.Itoa(workloads.DefaultMaxMessageSize)), false)
	case err == nil:
		return warnings, nil
	case errors.As(err, new(*profiles.SettingError)):
		return nil, UsageError(err)
	}

	return warnings, i18n.Errorf("the settings of the Java nodes cannot be checked: %w", err)
}

// checkMessageSize returns a usage error if a single send of plan is larger than limit, which is the node's maxMessageSize.
func checkMessageSize(plan *workloads.Plan, node i18n.Message, limit string, external bool) error {
	bytes, err := strconv.Atoi(limit)
	for _, p := range plan.Producers {
		if n := p.LargestSend(); err == nil && n > bytes {
			advice := i18n.Sprintf("add --set broker.maxMessageSize=%d", 2*n)
			if external {
				advice = i18n.Sprintf("raise it there")
			}
			return usagef("producer group %s sends %d bytes at once, and maxMessageSize of %s is %d: %s, or lower size or batch",
				p.Name, n, node, bytes, advice)
		}
	}

	return nil
}

// checkPullBatch returns a usage error if plan asks for more messages per pull than a node returns.
func checkPullBatch(plan *workloads.Plan, n results.Node) error {
	const key = "maxTransferCountOnMessageInMemory"
	limit, err := strconv.Atoi(n.Settings[key])
	for _, c := range plan.Consumers {
		if err == nil && c.PullBatch > limit {
			return usagef("consumer group %s pulls %d messages at once, and %s of %s is %d: raise that, or lower `pullBatch`",
				c.Name, c.PullBatch, key, n.Name, limit)
		}
	}

	return nil
}

// errNotEffective means that a running node reports a different value than was requested.
var errNotEffective = i18n.Errorf("a setting is not in force")

// verifySettings compares the requested settings with the settings that the running nodes report, and records the
// differences. The comparison finds the values that a Java node overrides, and is the only possible check for an external
// cluster. written holds the configuration files of started nodes, as NODE.KEY.
func (r *run) verifySettings(written map[string]string, nodes []results.Node) error {
	advice := i18n.Sprintf(
		"rmqbench does not change an external cluster: change its brokers, or run without the workload's settings (--set 'broker={}')")
	external := r.Profile.Kind == profiles.External
	required := requiredOfExternal(r.Plan)
	if external && len(required) > 0 && brokerSettings(nodes) == nil {
		return i18n.Errorf("the workload has broker settings, and no broker reports its own to compare them with\n%s", advice)
	}

	var ignored []results.IgnoredSetting
	for _, n := range nodes {
		if err := cmp.Or(checkMessageSize(r.Plan, i18n.Plain(n.Name), n.Settings["maxMessageSize"], external),
			checkPullBatch(r.Plan, n)); err != nil {
			return err
		}

		if !external {
			ignored = append(ignored, ignoredSettings(n, userSettings(n, written))...)
		} else if n.Role == profiles.RoleBroker && n.Settings != nil {
			ignored = slices.Concat(ignored, ignoredSettings(n, required), ignoredSettings(n, r.overrides.declared))
		}
	}

	r.result.Profile.Ignored = ignored
	var problems []error
	for _, s := range ignored {
		if s.Unknown {
			problems = append(problems, i18n.Errorf("%w: %s reports no setting %s", errNotEffective, s.Node, s.Key))
		} else {
			problems = append(problems,
				i18n.Errorf("%w: %s uses %s=%q instead of %q", errNotEffective, s.Node, s.Key, s.Effective, s.Requested))
		}
	}

	if external && len(problems) > 0 {
		problems = append(problems, advice.Err())
	}
	return errors.Join(problems...)
}

// userSettings returns the entries of a started node's configuration file that the node reports back,
// without the addresses and paths that rmqbench chose.
func userSettings(n results.Node, written map[string]string) map[string]string {
	all := map[string]string{}
	for key := range n.Settings {
		if value, ok := written[n.Name+"."+key]; ok && profiles.CheckSetting(key) == nil {
			all[key] = value
		}
	}
	return all
}

// ignoredSettings returns the requested settings that a node does not use. Secrets are not compared,
// because a node may conceal them.
func ignoredSettings(n results.Node, requested map[string]string) (ignored []results.IgnoredSetting) {
	effective := n.Settings
	for _, key := range slices.Sorted(maps.Keys(requested)) {
		got, known := effective[key]
		if !known || (!secret.IsName(key) && !dependsOnRole(key, effective) && !profiles.SameValue(requested[key], got)) {
			ignored = append(ignored, results.IgnoredSetting{
				Node:      n.Name,
				Key:       key,
				Unknown:   !known,
				Requested: secret.ConcealValue(key, requested[key]),
				Effective: secret.ConcealValue(key, got),
			})
		}
	}

	return ignored
}

// dependsOnRole reports whether a broker with these settings derives the value of key from its
// role. Java lowers accessMessageInMemoryMaxRatio by 10 in a broker that starts as a slave.
func dependsOnRole(key string, settings map[string]string) bool {
	elected := settings["enableControllerMode"] == "true" || settings["enableDLegerCommitLog"] == "true"
	slave := settings["brokerRole"] == "SLAVE"
	return (elected || slave) && (slices.Contains(results.Elected, key) || key == "accessMessageInMemoryMaxRatio")
}

// requiredOfExternal returns the settings that the brokers of an external cluster must have. enablePropertyFilter is left
// out for a plan with SQL filters: if that setting is off, consumers fail with the broker's own remark.
func requiredOfExternal(plan *workloads.Plan) map[string]string {
	required := maps.Clone(plan.Broker)
	if slices.ContainsFunc(plan.Consumers, func(c workloads.Consumer) bool { return c.SQL != "" }) {
		delete(required, "enablePropertyFilter")
	}
	return required
}

// recordedSettings returns the settings for the run's record. For nodes that the run started, these are the configured
// settings, with the roles that the election assigned. For an external cluster, they are the keys in reportedSettings.
func (r *run) recordedSettings(written map[string]string, nodes []results.Node) map[string]string {
	all := secret.ConcealSettings(written)
	var brokers []string
	for _, n := range nodes {
		name, keys := n.Name, results.Elected
		if r.Profile.Kind == profiles.External {
			name, _, _ = strings.Cut(name, "/")
			keys = reportedSettings
		}
		if n.Role != profiles.RoleBroker || slices.Contains(brokers, name) {
			continue
		}

		brokers = append(brokers, name)

		for _, key := range keys {
			_, set := all[name+"."+key]
			if value, ok := n.Settings[key]; ok && (set || r.Profile.Kind == profiles.External) {
				all[name+"."+key] = value
			}
		}
	}

	slices.Sort(brokers)
	all = foldCommonSettings(all, brokers)
	recordProducerDefaults(all, r.Profile)

	for key, value := range r.Profile.Client {
		all["client."+key] = value
	}

	recordAccess(all, &r.Profile.Access)

	// so that runs with and without the proxy count as runs on different targets
	if r.Profile.UsesProxy() && r.Profile.Kind == profiles.External {
		all["throughProxy"] = "true"
	}
	return all
}

// brokerSettings returns the effective settings of each broker that responded.
func brokerSettings(nodes []results.Node) (all []map[string]string) {
	for _, n := range nodes {
		if n.Role == profiles.RoleBroker && n.Settings != nil {
			all = append(all, n.Settings)
		}
	}
	return all
}

const delayTable = "messageDelayLevel"

// timingForms maps the broker settings that determine when a message is due to the pattern of their values. The user may
// declare these settings for an external cluster.
var timingForms = map[string]*regexp.Regexp{
	delayTable:           regexp.MustCompile(`^(\d{1,5}[smhd]( |$))+$`),
	"transactionTimeOut": regexp.MustCompile(`^\d{1,9}$`), "transactionCheckInterval": regexp.MustCompile(`^\d{1,9}$`),
}

// timingSettings returns load.Config.Broker. Each key of timingForms has the value that all brokers report, or else the
// value that the user declared, or else "". It returns a usage error if the plan uses a delay level that messageDelayLevel
// lacks.
func (r *run) timingSettings() (map[string]string, error) {
	all := map[string]string{}
	brokers := brokerSettings(r.result.Nodes)
	for key := range timingForms {
		differs := func(b map[string]string) bool { return b[key] != brokers[0][key] }
		all[key] = r.overrides.declared[key]
		if len(brokers) > 0 && !slices.ContainsFunc(brokers, differs) {
			all[key] = brokers[0][key]
		}
	}

	if all[delayTable] == "" {
		if r.protocol() == profiles.Remoting {
			return all, nil
		}
		delete(all, delayTable) // the driver converts delay levels into delivery times with the default table
	}

	levels := len(payload.DelayLevels(all[delayTable])) - 1
	for _, p := range r.Plan.Producers {
		if p.Delay.Level > levels {
			return nil, usagef("producer group %s uses delay level %d, and messageDelayLevel has only %d levels", p.Name,
				p.Delay.Level, levels)
		}
	}

	return all, nil
}

// locationSettings are the settings that say where a node is, not how it behaves.
var locationSettings = []string{
	"listenPort", "haListenPort", "bindAddress", "brokerIP1", "brokerIP2", "namesrvAddr", "storePathRootDir",
	"brokerName", "brokerId",
}

// foldCommonSettings replaces BROKER.KEY with KEY where all brokers agree, so that targets with different
// broker names can be compared.
func foldCommonSettings(all map[string]string, brokers []string) map[string]string {
	out := maps.Clone(all)
	if len(brokers) == 0 {
		return out
	}

	for name, value := range all {
		key, first := strings.CutPrefix(name, brokers[0]+".")
		differs := func(broker string) bool {
			v, ok := all[broker+"."+key]
			return !ok || v != value
		}
		if !first || slices.Contains(locationSettings, key) || slices.ContainsFunc(brokers, differs) {
			continue
		}

		out[key] = value

		for _, broker := range brokers {
			delete(out, broker+"."+key)
		}
	}

	return out
}

// overrides are the entries of Options.Set, split by what they change.
type overrides struct {
	workload []string          // path=value of the workload
	broker   map[string]string // settings of the brokers that are started
	declared map[string]string // see timingForms; loadProfile moves these keys here from broker
	target   map[string]string // keys of the profile, see profiles.Profile.Set
	unused   map[string]string // the workload's broker settings, if the target is not RocketMQ
}

// parseOverrides splits path=value entries. external says whether the keys of external targets apply.
func parseOverrides(all []string, external bool) (overrides, error) {
	out := overrides{broker: map[string]string{}, declared: map[string]string{}, target: map[string]string{}}
	for _, s := range all {
		path, value, found := strings.Cut(s, "=")
		key, ofBroker := strings.CutPrefix(path, "broker.")
		ofTarget := profiles.IsKey(path, external)
		switch {
		case (ofBroker || ofTarget) && (!found || value == ""):
			return out, i18n.Errorf("%s: want path=value", i18n.Sprintf("--set %s", s))
		case ofBroker:
			out.broker[key] = value
		case ofTarget:
			out.target[path] = value
		default:
			out.workload = append(out.workload, s)
		}
	}

	return out, nil
}

// runnableProfile is like loadProfile, but also requires an external target to have an address.
func (s overrides) runnableProfile(name string) (*profiles.Profile, error) {
	p, err := s.loadProfile(name)
	if err != nil {
		return nil, err
	}
	if p.Kind == profiles.External && !p.System.HasNameServers() && len(p.Endpoints) == 0 {
		return nil, i18n.Errorf("profile %s needs the address of a broker: add --endpoint HOST:PORT", p.Name)
	}
	if p.Kind == profiles.External && len(p.NameServers)+len(p.Endpoints) == 0 {
		return nil, i18n.Errorf("profile %s needs the address of a name server or a proxy: "+
			"add --namesrv HOST:PORT or --endpoint HOST:PORT", p.Name)
	}

	return p, nil
}

// loadProfile loads a profile and applies the overrides. It adds the settings for a requested durability to s.broker.
func (s overrides) loadProfile(name string) (*profiles.Profile, error) {
	p, err := profiles.Load(name)
	if err != nil {
		return nil, err
	}

	for key, value := range s.broker {
		if err := p.CheckOverride(key); err != nil {
			return nil, i18n.Errorf("%s: %w", i18n.Sprintf("--set %s", "broker."+key), err)
		}

		if form := timingForms[key]; form != nil && p.Kind == profiles.External && p.IsRocketMQ() {
			if !form.MatchString(value) {
				return nil, i18n.Errorf("--set broker.%s: %q is not valid; copy the value from the brokers' configuration", key, value)
			}
			s.declared[key] = value
			delete(s.broker, key)
		}
	}

	if user, set := s.target["accessKey"]; set && p.Access.AccessKey != "" && user != p.Access.AccessKey {
		p.Access.SecretKey = "" // the secret key belongs to the profile's user
	}

	for key, value := range s.target {
		if err := p.Set(key, value); err != nil {
			return nil, i18n.Errorf("%s: %w", i18n.Sprintf("--set %s", key), err)
		}
	}

	if p.Kind == profiles.External && len(s.broker) > 0 {
		return nil, i18n.Errorf("the broker settings of an external cluster cannot be changed: omit --set broker.…")
	}
	if err := p.CheckOtherSystem(); err != nil {
		return nil, i18n.Errorf("profile %s: %w", p.Name, err)
	}

	if p.Durability != "" {
		if err := s.applyDurability(p); err != nil {
			return nil, i18n.Errorf("%s: %w", i18n.Sprintf("--set %s", "durability="+string(p.Durability)), err)
		}
	}

	return p, nil
}
