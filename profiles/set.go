package profiles

import (
	"errors"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
)

// HasJavaNodes reports whether p starts a node on a JVM.
func (p *Profile) HasJavaNodes() bool { return p.Java.Version != "" }

// targetKind is a class of targets to which a key applies.
type targetKind struct {
	name    i18n.Message
	matches func(*Profile) bool
}

var (
	anyTarget      = targetKind{i18n.None, func(*Profile) bool { return true }}
	externalTarget = targetKind{i18n.Sprintf("external targets (--profile external)"),
		func(p *Profile) bool { return !p.StartsNodes() }}
	startedTarget = targetKind{i18n.Sprintf("targets that rmqbench starts"),
		func(p *Profile) bool { return p.StartsNodes() }}
	javaTarget = targetKind{i18n.Sprintf("profiles with Java nodes"), (*Profile).HasJavaNodes}
)

type targetSetting struct {
	key string
	of  targetKind
	set func(p *Profile, value string) error
}

// targetSettings are the keys of --set that change the profile.
var targetSettings = []targetSetting{
	{"namesrv", externalTarget, func(p *Profile, value string) error { return setAddresses(&p.NameServers, value) }},
	{"endpoint", externalTarget, func(p *Profile, value string) error { return setAddresses(&p.Endpoints, value) }},
	{"cluster", externalTarget, func(p *Profile, value string) error {
		p.Cluster = value
		return nil
	}},
	{"maxDisk", externalTarget, (*Profile).SetMaxDisk},
	{"pods.selector", externalTarget, (*Profile).SetPodSelector},
	{"pods.namespace", externalTarget, func(p *Profile, value string) error {
		p.Pods.Namespace = value
		return nil
	}},
	{"provision", externalTarget, func(p *Profile, value string) error {
		provision, err := parseBool(value)
		p.Provision = &provision
		return err
	}},
	{"allowSharedGroups", externalTarget, (*Profile).SetSharedGroups},
	{"durability", anyTarget, func(p *Profile, value string) error {
		p.Durability = Durability(value)
		return nil
	}},
	{"namespace", anyTarget, (*Profile).SetNamespace},
	{"accessKey", anyTarget, func(p *Profile, value string) error {
		p.Access.AccessKey = value
		return nil
	}},
	{"secretKey", anyTarget, func(p *Profile, value string) error {
		p.Access.SecretKey = value
		return nil
	}},
	{"tls", anyTarget, func(p *Profile, value string) (err error) {
		p.Access.TLS, err = parseBool(value)
		return err
	}},
	{"tlsCA", anyTarget, func(p *Profile, value string) error {
		p.Access.CA = value
		return nil
	}},
	{"tlsCert", anyTarget, func(p *Profile, value string) error {
		p.Access.Cert = value
		return nil
	}},
	{"tlsKey", anyTarget, func(p *Profile, value string) error {
		p.Access.Key = value
		return nil
	}},
	{"maxProcs", startedTarget, func(p *Profile, value string) error {
		n, err := strconv.Atoi(value)
		if err != nil || n < 0 {
			return i18n.Errorf("want a whole number, 0 or more")
		}
		p.MaxProcs = n
		return nil
	}},
	{"replicas", startedTarget, func(p *Profile, value string) error {
		n, err := strconv.Atoi(value)
		if err != nil {
			return i18n.Errorf("want a whole number")
		}
		return p.SetReplicas(n)
	}},
	{"java.heap", javaTarget, func(p *Profile, value string) error {
		if !p.UsesHeap() {
			return i18n.Errorf("every Java node of profile %s sets its own heap: change it in a copy of the profile", p.Name)
		}
		return p.Java.SetHeap(value)
	}},
	{"java.version", javaTarget, func(p *Profile, value string) error { return p.Java.SetVersion(value) }},
	{"java.warmUp", javaTarget, func(p *Profile, value string) error {
		warm, err := parseBool(value)
		p.Java.Cold = !warm
		return err
	}},
}

// IsKey reports whether a path of --set belongs to Profile.Set, rather than to the workload or the brokers. Some keys
// are reserved only if the target is external: elsewhere the workload may have a variable of that name.
func IsKey(path string, external bool) bool {
	if path == "cluster" || path == "maxDisk" || path == "pods.selector" || path == "pods.namespace" {
		return external
	}
	return strings.HasPrefix(path, "java.") || strings.HasPrefix(path, "proxy.") || strings.HasPrefix(path, "client.") ||
		slices.ContainsFunc(targetSettings, func(s targetSetting) bool { return s.key == path })
}

// locatorKeys are the keys that do not affect what is measured.
var locatorKeys = []string{
	"namesrv", "endpoint", "cluster", "tlsCA", "tlsCert", "tlsKey", "maxDisk", "namespace", "pods.selector", "pods.namespace",
}

// KeysIn returns the keys of p among path=value entries, and those of them that do not affect what is measured.
func (p *Profile) KeysIn(sets []string) (keys, locators []string) {
	for _, set := range sets {
		if path, _, _ := strings.Cut(set, "="); IsKey(path, !p.StartsNodes()) {
			keys = append(keys, path)
			if slices.Contains(locatorKeys, path) {
				locators = append(locators, path)
			}
		}
	}

	return keys, locators
}

// SetCompletions returns the beginnings of the overrides that apply to a profile, for completion: "broker.", "tls=" and
// "tls=true", for example. It returns nil if the profile cannot be loaded.
func SetCompletions(profile string) (all []string) {
	p, err := Load(profile)
	if err != nil {
		return nil
	}

	if p.TakesRocketMQSettings() {
		all = append(all, "broker.")
		if p.UsesProxy() {
			all = append(all, "proxy.")
		}
	}

	for _, s := range targetSettings {
		if !s.of.matches(p) {
			continue
		}
		all = append(all, s.key+"=")
		if errors.Is(s.set(p, "x"), errNotBool) {
			all = append(all, s.key+"=true", s.key+"=false")
		}
	}

	return all
}

// Set applies --set key=value to p. The error says that the key is unknown or does not apply to p, or that the value is
// invalid. The settings of brokers are not set here, but in Options.Overrides.
func (p *Profile) Set(key, value string) error {
	if key, ofProxy := strings.CutPrefix(key, "proxy."); ofProxy {
		return p.SetProxySetting(key, value)
	}
	if key, ofClient := strings.CutPrefix(key, "client."); ofClient {
		p.SetClientOption(key, value)
		return nil
	}

	var others []string
	for _, s := range targetSettings {
		switch {
		case s.key != key:
			others = append(others, s.key)
		case !s.of.matches(p):
			return i18n.Errorf("%s applies only to %s, not to profile %s", key, s.of.name, p.Name)
		default:
			return s.set(p, value)
		}
	}

	return i18n.Errorf("unknown key %s; the settings of a target are %s, broker.KEY and proxy.KEY", key, strings.Join(others, ", "))
}

var errNotBool = i18n.Errorf("want true or false")

func parseBool(value string) (bool, error) {
	if value != "true" && value != "false" {
		return false, errNotBool
	}
	return value == "true", nil
}

// setAddresses accepts addresses separated by semicolons, as RocketMQ's tools do, or by commas.
func setAddresses(list *[]string, value string) (err error) {
	*list, err = SplitAddresses(value)
	return err
}
