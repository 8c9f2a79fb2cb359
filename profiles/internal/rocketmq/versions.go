package rocketmq

import (
	"maps"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
)

// The features that a profile needs. Those that a workload needs have their names from the workload language.
const (
	featureControllers = "controllers"
	featureProxies     = "proxies"
	featureACL1        = "ACL 1.0 (aclEnable)"
	featureACL2        = "ACL 2.0 (authenticationEnabled, authorizationEnabled)"
)

// features has the first version of Apache RocketMQ with a feature, or the first without it, and the alternative.
// Other versions rarely reject the feature: 4.x delivers a timer message at once, and 5.3.3 accepts every client
// despite aclEnable.
var features = map[string]struct {
	added, removed string
	instead        i18n.Message
}{
	"batches":          {added: "4.1.0", instead: i18n.Sprintf("remove batch from the workload")},
	"SQL filters":      {added: "4.1.0", instead: i18n.Sprintf("filter by tags")},
	"transactions":     {added: "4.3.0", instead: i18n.Sprintf("remove transaction from the workload")},
	"request-reply":    {added: "4.6.0", instead: i18n.Sprintf("remove request from the workload")},
	"timer messages":   {added: "5.0.0", instead: i18n.Sprintf("use a delay level")},
	"pop consumers":    {added: "5.0.0", instead: i18n.Sprintf("use push consumers")},
	"priorities":       {added: "5.4.0", instead: i18n.Sprintf("remove priority from the workload")},
	featureControllers: {added: "5.0.0", instead: i18n.Sprintf("use the profile java-dledger for automatic failover")},
	featureProxies:     {added: "5.0.0", instead: i18n.Sprintf("use a profile without a proxy")},
	featureACL1:        {removed: "5.3.3", instead: i18n.Sprintf("set authenticationEnabled and authorizationEnabled (ACL 2.0)")},
	featureACL2:        {added: "5.3.0", instead: i18n.Sprintf("set aclEnable (ACL 1.0), as the profile java4-acl does")},
}

// VersionLacks returns why a version of Apache RocketMQ does not have a feature and what to change, or "" if it has.
func VersionLacks(version, feature string) i18n.Message {
	switch f := features[feature]; {
	case f.added != "" && javadist.Before(version, f.added):
		return i18n.Sprintf("Apache RocketMQ %s has no %s; use version %s or later, or %s", version, i18n.Phrase(feature),
			f.added, f.instead)
	case f.removed != "" && !javadist.Before(version, f.removed):
		return i18n.Sprintf("Apache RocketMQ %s has no %s; use a version before %s, or %s", version, i18n.Phrase(feature),
			f.removed, f.instead)
	}

	return i18n.None
}

func (a *adapter) Unsupported(feature string) i18n.Message {
	for _, i := range a.spec.WithRole(target.RoleBroker) {
		if a.spec.KindOf(&a.spec.Nodes[i]) == target.Java {
			return VersionLacks(javadist.VersionToRun(a.spec.Java.Version), feature)
		}
	}
	return i18n.None
}

// checkVersion returns a *target.SettingError if the Java nodes would run a version that lacks what they need.
func (a *adapter) checkVersion() error {
	version := javadist.VersionToRun(a.spec.Java.Version)
	for i, n := range a.spec.Nodes {
		if a.spec.KindOf(&n) != target.Java {
			continue
		}

		settings := a.userSettings(i)
		needs := map[string]bool{
			featureControllers: n.Role != target.RoleNameServer && a.spec.Controllers() > 0,
			featureProxies:     n.IsProxy(),
			featureACL1:        isTrue(settings, "aclEnable"),
			featureACL2:        Authenticates(settings) || isTrue(settings, "authorizationEnabled"),
		}

		for _, feature := range slices.Sorted(maps.Keys(needs)) {
			if why := VersionLacks(version, feature); needs[feature] && !why.IsZero() {
				return &target.SettingError{Source: i18n.Sprintf("profile %s", a.spec.Name), Key: "java.version", Reason: why}
			}
		}
	}

	return nil
}
