package runner

import (
	"cmp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/results"
)

// applyDurability tunes p and s.broker for the durability of p. The user's own overrides take precedence.
func (s overrides) applyDurability(p *profiles.Profile) error {
	broker, err := p.SetDurability(p.Durability)
	for key, value := range broker {
		if _, set := s.broker[key]; !set {
			s.broker[key] = value
		}
	}

	for path, value := range s.target {
		if key, ofClient := strings.CutPrefix(path, "client."); ofClient {
			p.SetClientOption(key, value)
		}
	}

	if err != nil || p.System.ReportsSettings() { // recordDurability checks the settings that the running brokers report
		return err
	}
	return checkPromise(p.Promise(s.broker), p.Durability)
}

// recordDurability records the durability that the weakest master of the running target promises. A promise weaker than
// the requested durability is an error, and any other difference is a warning.
func (r *run) recordDurability() error {
	settings := []map[string]string{r.overrides.broker}
	if r.Profile.System.ReportsSettings() { // a slave's brokerRole says nothing about its master's
		isSlave := func(n results.Node) bool {
			return n.Settings["brokerRole"] == "SLAVE" && n.Settings["enableControllerMode"] != "true"
		}
		masters := slices.DeleteFunc(slices.Clone(r.result.Nodes), isSlave)
		settings = brokerSettings(masters)
		if settings == nil {
			settings = brokerSettings(r.result.Nodes) // DLedger's brokers may all report SLAVE
		}
	}

	promise := r.Profile.Promise(nil)
	want := r.Profile.Durability
	for i, s := range settings {
		p := r.Profile.Promise(s)
		if i == 0 || p.Level == target.Memory || checkPromise(p, cmp.Or(want, promise.Level)) != nil {
			promise = p
		}
	}

	given := &results.Durability{
		Level:    string(promise.Level),
		Settings: secret.ConcealSettings(promise.Settings),
		Note:     promise.Note,
	}

	r.result.Profile.Durability = given
	if err := checkPromise(promise, want); err != nil {
		return err
	}

	switch {
	case want == "" || want == promise.Level:
	case promise.Level == "":
		r.warn(i18n.Coded("durability.unknown", "it is not known whether the target gives durability=%s: %s", string(want),
			promise.Note))
	default:
		r.warn(i18n.Coded("durability.differs", "the target gives durability=%s (%s) instead of %s",
			given.Level, given.SettingsText(), string(want)))
	}

	return nil
}

// checkPromise returns a usage error if a promise is known to be weaker than the requested durability.
func checkPromise(promise target.Promise, want profiles.Durability) error {
	weaker := promise.Level == target.Memory || want == target.Replicated ||
		(want == target.Fsync && promise.Settings["flushDiskType"] == "ASYNC_FLUSH")
	if !weaker || want == "" || promise.Level == "" || promise.Level == want {
		return nil
	}
	given := results.Durability{Settings: secret.ConcealSettings(promise.Settings)}
	return usagef("the target gives durability=%s (%s), which is less than %s: change these settings, or omit --set durability",
		string(promise.Level), given.SettingsText(), string(want))
}
