package runner

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"rmqbench/profiles"
	"rmqbench/results"
)

// overrides are the entries of Options.Set, split by what they change.
type overrides struct {
	workload []string          // path=value of the workload
	broker   map[string]string // settings of the brokers that are started
	target   map[string]string // keys of the profile, see applyTargetSetting
}

func isExternal(profile string) bool {
	p, err := profiles.Load(profile)
	return err == nil && p.Kind == profiles.External
}

// parseOverrides splits path=value entries. external says whether the keys of external targets apply.
func parseOverrides(all []string, external bool) (overrides, error) {
	out := overrides{broker: map[string]string{}, target: map[string]string{}}
	for _, s := range all {
		path, value, found := strings.Cut(s, "=")
		key, ofBroker := strings.CutPrefix(path, "broker.")
		ofTarget := results.IsTargetKey(path, external)
		switch {
		case (ofBroker || ofTarget) && (!found || value == ""):
			return out, fmt.Errorf("--set %s: want path=value", s)
		case ofBroker:
			if err := profiles.CheckSetting(key); err != nil {
				return out, fmt.Errorf("--set %s: %w", s, err)
			}
			out.broker[key] = value
		case ofTarget:
			out.target[path] = value
		default:
			out.workload = append(out.workload, s)
		}
	}
	return out, nil
}

// runnableProfile is loadProfile, and also requires the address of an external target.
func (s overrides) runnableProfile(name string) (*profiles.Profile, error) {
	p, err := s.loadProfile(name)
	if err != nil {
		return nil, err
	}
	if p.Kind == profiles.External && len(p.NameServers) == 0 {
		return nil, fmt.Errorf("profile %s needs the address of a name server: add --set namesrv=HOST:PORT", p.Name)
	}
	return p, nil
}

// loadProfile loads a profile and applies the overrides.
func (s overrides) loadProfile(name string) (*profiles.Profile, error) {
	p, err := profiles.Load(name)
	if err != nil {
		return nil, err
	}
	for key, value := range s.target {
		if err := applyTargetSetting(p, key, value); err != nil {
			return nil, fmt.Errorf("--set %s: %w", results.ConcealSet(key+"="+value), err)
		}
	}
	if p.Kind == profiles.External && len(s.broker) > 0 {
		return nil, fmt.Errorf("the broker settings of an external cluster cannot be changed: omit --set broker.…")
	}
	return p, nil
}

// targetKind is a class of targets to which a key applies.
type targetKind struct {
	name    string
	matches func(*profiles.Profile) bool
}

var (
	anyTarget      = targetKind{"", func(*profiles.Profile) bool { return true }}
	externalTarget = targetKind{"external targets (--profile external)", func(p *profiles.Profile) bool { return p.Kind == profiles.External }}
	startedTarget  = targetKind{"targets that rmqbench starts", func(p *profiles.Profile) bool { return p.Kind != profiles.External }}
	javaTarget     = targetKind{"profiles with Java nodes", hasJavaNodes}
)

// targetSettings are the keys of --set that change the profile.
var targetSettings = []struct {
	key string
	of  targetKind
	set func(p *profiles.Profile, value string) error
}{
	{"namesrv", externalTarget, setNameServers},
	{"cluster", externalTarget, func(p *profiles.Profile, value string) error { p.Cluster = value; return nil }},
	{"maxDisk", externalTarget, (*profiles.Profile).SetMaxDisk},
	{"accessKey", anyTarget, func(p *profiles.Profile, value string) error { p.Access.AccessKey = value; return nil }},
	{"secretKey", anyTarget, func(p *profiles.Profile, value string) error { p.Access.SecretKey = value; return nil }},
	{"tls", anyTarget, func(p *profiles.Profile, value string) (err error) { p.Access.TLS, err = parseBool(value); return err }},
	{"tlsCA", anyTarget, func(p *profiles.Profile, value string) error { p.Access.CA = value; return nil }},
	{"maxProcs", startedTarget, func(p *profiles.Profile, value string) error {
		n, err := strconv.Atoi(value)
		if err != nil || n < 0 {
			return errors.New("want a whole number, 0 or more")
		}
		p.MaxProcs = n
		return nil
	}},
	{"replicas", startedTarget, func(p *profiles.Profile, value string) error {
		n, err := strconv.Atoi(value)
		if err != nil {
			return errors.New("want a whole number")
		}
		return p.SetReplicas(n)
	}},
	{"java.heap", javaTarget, func(p *profiles.Profile, value string) error {
		if !p.UsesHeap() {
			return fmt.Errorf("every Java node of profile %s sets its own heap: change it in a copy of the profile", p.Name)
		}
		return p.Java.SetHeap(value)
	}},
	{"java.version", javaTarget, func(p *profiles.Profile, value string) error { return p.Java.SetVersion(value) }},
	{"java.warmUp", javaTarget, func(p *profiles.Profile, value string) error {
		warm, err := parseBool(value)
		p.Java.Cold = !warm
		return err
	}},
}

func applyTargetSetting(p *profiles.Profile, key, value string) error {
	var others []string
	for _, s := range targetSettings {
		switch {
		case s.key != key:
			others = append(others, s.key)
		case !s.of.matches(p):
			return fmt.Errorf("%s applies only to %s, not to profile %s", key, s.of.name, p.Name)
		default:
			return s.set(p, value)
		}
	}
	return fmt.Errorf("unknown key %s; the settings of a target are %s and broker.KEY", key, strings.Join(others, ", "))
}

func parseBool(value string) (bool, error) {
	if value != "true" && value != "false" {
		return false, errors.New("want true or false")
	}
	return value == "true", nil
}

// setNameServers accepts addresses separated by semicolons, as RocketMQ's tools do, or by commas.
func setNameServers(p *profiles.Profile, value string) error {
	p.NameServers = strings.FieldsFunc(value, func(r rune) bool { return r == ';' || r == ',' })
	for _, address := range p.NameServers {
		if err := profiles.CheckAddress(address); err != nil {
			return err
		}
	}
	return nil
}
