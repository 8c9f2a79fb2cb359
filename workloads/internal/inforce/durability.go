package inforce

import (
	"cmp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/internal/secret"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/results"
	"rmqbench/workloads/internal/usage"
)

// Durability returns what the weakest master promises. A promise weaker than the requested durability is an error, which
// is returned together with the promise. Any other difference is a warning.
func (c Cluster) Durability() (given *results.Durability, warning i18n.Message, err error) {
	promise := c.weakestPromise()
	want := c.Profile.Durability
	given = &results.Durability{
		Level:    string(promise.Level),
		Settings: secret.ConcealSettings(promise.Settings),
		Note:     promise.Note,
	}

	if err := CheckPromise(promise, want); err != nil {
		return given, i18n.None, err
	}

	switch {
	case want == "" || want == promise.Level:
	case promise.Level == "":
		warning = i18n.Coded("durability.unknown", "it is not known whether the cluster gives durability=%s: %s",
			string(want), promise.Note)
	default:
		warning = i18n.Coded("durability.differs", "the cluster gives durability=%s (%s) instead of %s",
			given.Level, given.SettingsText(), string(want))
	}
	return given, warning, nil
}

func (c Cluster) weakestPromise() target.Promise {
	weakest := c.Profile.Promise(nil)
	for i, settings := range c.masterSettings() {
		promise := c.Profile.Promise(settings)
		isWeaker := promise.Level == target.Memory || CheckPromise(promise, cmp.Or(c.Profile.Durability, weakest.Level)) != nil
		if i == 0 || isWeaker {
			weakest = promise
		}
	}

	return weakest
}

// masterSettings returns the settings of each master, as far as they are known.
func (c Cluster) masterSettings() []map[string]string {
	if !c.Profile.System.ReportsSettings() {
		return []map[string]string{c.Overrides}
	}

	// A slave's brokerRole says nothing about its master's.
	masters := slices.DeleteFunc(slices.Clone(c.Nodes), func(n results.Node) bool {
		return n.Settings["brokerRole"] == "SLAVE" && n.Settings["enableControllerMode"] != "true"
	})
	if settings := BrokerSettings(masters); settings != nil {
		return settings
	}
	return BrokerSettings(c.Nodes) // DLedger's brokers may all report SLAVE
}

// CheckPromise returns a usage error if a promise is known to be weaker than the requested durability.
func CheckPromise(promise target.Promise, want profiles.Durability) error {
	if want == "" || promise.Level == "" || promise.Level == want {
		return nil
	}

	lacksFlush := want == target.Fsync && promise.Settings["flushDiskType"] == "ASYNC_FLUSH"
	isWeaker := promise.Level == target.Memory || want == target.Replicated || lacksFlush
	if !isWeaker {
		return nil
	}

	given := results.Durability{Settings: secret.ConcealSettings(promise.Settings)}
	return usage.Errorf(
		"the cluster gives durability=%s (%s), which is less than %s: change these settings, or omit %s durability",
		string(promise.Level), given.SettingsText(), string(want), option.Set)
}
