package overrides

import (
	"errors"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/workloads/internal/inforce"
)

// LoadRunnableProfile is like LoadProfile, but also requires an external target to have an address.
func (l *Loader) LoadRunnableProfile() (*profiles.Profile, error) {
	p, err := l.LoadProfile()
	if err != nil {
		return nil, err
	}
	if err := p.CheckLocation(); err != nil {
		return nil, err
	}
	return p, nil
}

// LoadProfile returns the profile with the settings applied. It reports all invalid settings, in their order.
func (l *Loader) LoadProfile() (*profiles.Profile, error) {
	if l.profileErr != nil {
		return nil, l.profileErr
	}

	p := l.profile
	user, setsUser := l.settings.Find(setting.Profile, "accessKey")
	if setsUser && p.Access.AccessKey != "" && user.Value != p.Access.AccessKey {
		p.Access.SecretKey = "" // the secret key belongs to the profile's user
	}

	var errs []error
	for i, s := range l.settings {
		isOverridden := slices.ContainsFunc(l.settings[i+1:], func(later setting.Setting) bool { return later.Is(s.Scope, s.Key()) })
		if isOverridden {
			continue
		}
		if err := l.applyToTarget(s); err != nil {
			errs = append(errs, i18n.Errorf("%s: %w", s.Label(), err))
		}
	}
	if len(errs) > 0 {
		return nil, errors.Join(errs...)
	}

	if l.changesExternal {
		first := l.settings.In(setting.Broker)[0]
		return nil, i18n.Errorf("the broker settings of an external cluster cannot be changed: omit %sbroker.…", first.Origin.Prefix())
	}
	if err := p.CheckOtherSystem(); err != nil {
		return nil, i18n.Errorf("profile %s: %w", p.Name, err)
	}

	if err := l.tuneForDurability(); err != nil {
		return nil, i18n.Errorf("%s: %w", l.durabilitySource(), err)
	}
	return p, nil
}

func (l *Loader) applyToTarget(s setting.Setting) error {
	switch s.Scope {
	case setting.Profile:
		return l.profile.Set(s.Key(), s.Value)
	case setting.Broker:
		return l.setBrokerKey(s.Key(), s.Value)
	case setting.Proxy:
		return l.profile.SetProxySetting(s.Key(), s.Value)
	case setting.Client:
		l.profile.SetClientOption(s.Key(), s.Value)
	case setting.Workload: // LoadPlan applies it
	}

	return nil
}

// setBrokerKey overrides a setting of the brokers that the run starts. Of an external cluster's settings, the user can
// only declare those on which the timing of messages depends.
func (l *Loader) setBrokerKey(key, value string) error {
	p := l.profile
	if err := p.CheckOverride(key); err != nil {
		return err
	}

	pattern := inforce.TimingPattern(key)
	switch {
	case p.StartsNodes():
		l.brokers.Overrides[key] = value
	case pattern == nil || !p.IsRocketMQ():
		l.changesExternal = true
	case !pattern.MatchString(value):
		return i18n.Errorf("%q is not valid; copy the value from the brokers' configuration", value)
	default:
		l.brokers.Declared[key] = value
	}

	return nil
}

// tuneForDurability adds the broker settings and client options for the durability that the profile requests, if it
// requests one. The user's own settings take precedence.
func (l *Loader) tuneForDurability() error {
	p := l.profile
	if p.Durability == "" {
		return nil
	}

	tuning, err := p.TuneForDurability()
	if err != nil {
		return err
	}

	for key, value := range tuning {
		if _, isSet := l.brokers.Overrides[key]; !isSet {
			l.brokers.Overrides[key] = value
		}
	}

	// The tuning depends on the user's client options, so they were applied before it. It may have replaced some of them.
	for _, s := range l.settings.In(setting.Client) {
		p.SetClientOption(s.Key(), s.Value)
	}

	if p.System.ReportsSettings() { // package inforce checks the settings that the running brokers report
		return nil
	}
	return inforce.CheckPromise(p.Promise(l.brokers.Overrides), p.Durability)
}

// durabilitySource says where the user has requested the durability.
func (l *Loader) durabilitySource() i18n.Message {
	if s, ok := l.settings.Find(setting.Profile, "durability"); ok {
		return i18n.Plain(s.Origin.Prefix() + s.String())
	}
	return i18n.Sprintf("%s: %s", i18n.Sprintf("profile %s", l.profile.Name), "durability")
}
