package overrides

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/inforce"
)

// Check validates the settings of the profile, of the workload and of the user against the nodes that will use them. An
// invalid setting wraps target.ErrUsage. The error wraps javadist.ErrNoJava if the jars for Java nodes are not available.
//
// The warnings say which of the settings will not be in force.
func (l *Loader) Check(ctx context.Context, plan *workloads.Plan) (warnings []i18n.Message, err error) {
	p := l.profile
	warn := func(m i18n.Message) {
		if !slices.ContainsFunc(warnings, func(w i18n.Message) bool { return w.Text == m.Text }) { // replicas share a file
			warnings = append(warnings, m)
		}
	}

	if len(l.unused) > 0 {
		warn(i18n.Coded("otherSystem.unusedSettings", "the workload's broker settings are RocketMQ's, so %s runs without them: %s",
			p.Name, strings.Join(slices.Sorted(maps.Keys(l.unused)), ", ")))
	}
	for _, n := range p.Nodes {
		if len(n.Replaced) > 0 {
			warn(i18n.Coded("conf.replaced", "the nodes get local addresses, ports and directories, so these keys of %s are not used: %s",
				n.Conf, strings.Join(n.Replaced, ", ")))
		}
	}

	err = checkDeployments(ctx, plan, p, profiles.CheckOptions{
		Overrides: []profiles.Overrides{
			{Source: i18n.Sprintf("workload %s", plan.Name), Values: plan.Broker},
			{Source: l.overridesSource(), Values: l.brokers.Overrides},
		},
		Go:       l.config.GoSchema,
		Download: l.config.Download,
		Notice:   l.config.Notice,
		Warn:     warn,
		Ignored:  func(e *profiles.SettingError) { warn(i18n.Coded("conf.unknownKey", "a key has no effect: %s", e)) },
	})
	if errors.As(err, new(*profiles.SettingError)) {
		l.suggestOtherScopes(ctx, err)
		return nil, target.UsageError(err)
	}
	if err != nil {
		return warnings, i18n.Errorf("the settings of the Java nodes cannot be checked: %w", err)
	}

	if err := checkSizeAfterRestarts(plan); err != nil {
		return nil, err
	}
	if !p.TakesRocketMQSettings() || p.File != "" { // such targets report their limit once they run
		return warnings, nil
	}
	limit := cmp.Or(l.brokers.With(plan)["maxMessageSize"], strconv.Itoa(workloads.DefaultMaxMessageSize))
	return warnings, inforce.CheckMessageSize(plan, i18n.Sprintf("the brokers"), limit)
}

// checkSizeAfterRestarts returns a usage error if a rolling restart makes maxMessageSize too small for the load, which goes on.
func checkSizeAfterRestarts(plan *workloads.Plan) (err error) {
	for _, restart := range plan.RollingRestarts() {
		err = cmp.Or(err, inforce.CheckSizeAfterRestart(plan, restart.Broker["maxMessageSize"]))
	}
	return err
}

// checkDeployments checks the settings with which the nodes start, and those that they have after each rolling restart.
func checkDeployments(ctx context.Context, plan *workloads.Plan, p *profiles.Profile, opt profiles.CheckOptions) error {
	deployments, err := p.Deployments(plan.RollingRestarts())
	if err != nil {
		deployments = nil // package compat refuses the plan
	}

	err = p.CheckSettings(ctx, opt)
	for _, d := range deployments {
		if errors.As(err, new(*profiles.SettingError)) {
			break
		}

		ofRestart := profiles.Overrides{Source: i18n.Plain("rollingRestart"), Values: d.Broker}
		changed := opt
		changed.Overrides = append(slices.Clone(opt.Overrides), ofRestart)
		if problem := d.Profile.CheckSettings(ctx, changed); problem != nil {
			err = i18n.Errorf("after a rolling restart: %w", problem)
		}
	}
	return err
}

// overridesSource says where the overrides of broker settings come from. The settings of a program have no origin.
func (l *Loader) overridesSource() i18n.Message {
	if slices.ContainsFunc(l.settings, func(s setting.Setting) bool { return s.Origin == "" && s.Scope == setting.Broker }) {
		return i18n.Plain("Options.Set")
	}
	return i18n.Sprintf("command line")
}

// suggestOtherScopes improves the errors in err that are about an unknown key which the user has put into the wrong
// scope, as in broker.replicas.
func (l *Loader) suggestOtherScopes(ctx context.Context, err error) {
	if joined, ok := err.(interface{ Unwrap() []error }); ok {
		for _, one := range joined.Unwrap() {
			l.suggestOtherScopes(ctx, one)
		}
		return
	}

	problem, ok := errors.AsType[*profiles.SettingError](err)
	if !ok || !problem.Unknown {
		return
	}

	for _, s := range l.settings.In(setting.Broker, setting.Proxy) {
		if s.Key() == problem.Key {
			problem.Similar = cmp.Or(l.findInOtherScope(ctx, s.Key(), s.Scope), problem.Similar)
		}
	}
}
