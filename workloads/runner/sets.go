package runner

import (
	"errors"
	"fmt"
	"strconv"
	"strings"

	"rmqbench/profiles"
	"rmqbench/results"
)

// sets are the --set flags, by what they change.
type sets struct {
	workload []string          // path=value of the workload
	broker   map[string]string // settings of the brokers that are started
	target   map[string]string // keys of the profile, see changeProfile
}

// isExternal reports whether a profile is of a cluster that runs already.
func isExternal(profile string) bool {
	p, err := profiles.Load(profile)
	return err == nil && p.Kind == profiles.External
}

// splitSets tells the settings of the target, which may be external, from those of the
// workload.
func splitSets(all []string, external bool) (sets, error) {
	out := sets{broker: map[string]string{}, target: map[string]string{}}
	for _, s := range all {
		path, value, found := strings.Cut(s, "=")
		key, ofBroker := strings.CutPrefix(path, "broker.")
		ofTarget := results.OfTarget(path, external)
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

// profile loads a profile that is to be run, with the user's changes in it.
func (s sets) profile(name string) (*profiles.Profile, error) {
	p, err := s.named(name)
	if err != nil {
		return nil, err
	}
	if p.Kind == profiles.External && len(p.NameServers) == 0 {
		return nil, fmt.Errorf("profile %s needs the address of a name server: add --set namesrv=HOST:PORT", p.Name)
	}
	return p, nil
}

// named loads a profile and puts the user's changes into it.
func (s sets) named(name string) (*profiles.Profile, error) {
	p, err := profiles.Load(name)
	if err != nil {
		return nil, err
	}
	for key, value := range s.target {
		if err := changeProfile(p, key, value); err != nil {
			return nil, fmt.Errorf("--set %s: %w", results.ConcealSet(key+"="+value), err)
		}
	}
	if p.Kind == profiles.External && len(s.broker) > 0 {
		return nil, fmt.Errorf("the settings of a broker in an external cluster cannot be changed: leave out --set broker.…")
	}
	return p, nil
}

// targetKind is a kind of target that has settings which others lack.
type targetKind struct {
	name string
	is   func(*profiles.Profile) bool
}

var (
	ofAny      = targetKind{"", func(*profiles.Profile) bool { return true }}
	ofExternal = targetKind{"an external target (--profile external)", func(p *profiles.Profile) bool { return p.Kind == profiles.External }}
	ofStarted  = targetKind{"a target that is started", func(p *profiles.Profile) bool { return p.Kind != profiles.External }}
	ofJava     = targetKind{"a target with Java nodes", hasJavaNodes}
)

// targetSettings are the keys of --set that change the profile.
var targetSettings = []struct {
	key string
	of  targetKind
	set func(p *profiles.Profile, value string) error
}{
	{"namesrv", ofExternal, setNameServers},
	{"cluster", ofExternal, func(p *profiles.Profile, value string) error { p.Cluster = value; return nil }},
	{"maxDisk", ofExternal, (*profiles.Profile).SetMaxDisk},
	{"accessKey", ofAny, func(p *profiles.Profile, value string) error { p.Access.AccessKey = value; return nil }},
	{"secretKey", ofAny, func(p *profiles.Profile, value string) error { p.Access.SecretKey = value; return nil }},
	{"tls", ofAny, func(p *profiles.Profile, value string) (err error) { p.Access.TLS, err = truth(value); return err }},
	{"tlsCA", ofAny, func(p *profiles.Profile, value string) error { p.Access.CA = value; return nil }},
	{"maxProcs", ofStarted, func(p *profiles.Profile, value string) error {
		n, err := strconv.Atoi(value)
		if err != nil || n < 0 {
			return errors.New("want a whole number, 0 or more")
		}
		p.MaxProcs = n
		return nil
	}},
	{"replicas", ofStarted, func(p *profiles.Profile, value string) error {
		n, err := strconv.Atoi(value)
		if err != nil {
			return errors.New("want a whole number")
		}
		return p.SetReplicas(n)
	}},
	{"java.heap", ofJava, func(p *profiles.Profile, value string) error {
		if !p.UsesHeap() {
			return fmt.Errorf("every Java node of profile %s has a heap of its own: change it in a copy of the profile", p.Name)
		}
		return p.Java.SetHeap(value)
	}},
	{"java.version", ofJava, func(p *profiles.Profile, value string) error { return p.Java.SetVersion(value) }},
	{"java.warmUp", ofJava, func(p *profiles.Profile, value string) error {
		warm, err := truth(value)
		p.Java.Cold = !warm
		return err
	}},
}

func changeProfile(p *profiles.Profile, key, value string) error {
	var others []string
	for _, s := range targetSettings {
		switch {
		case s.key != key:
			others = append(others, s.key)
		case !s.of.is(p):
			return fmt.Errorf("%s belongs to %s, and profile %s is none", key, s.of.name, p.Name)
		default:
			return s.set(p, value)
		}
	}
	return fmt.Errorf("there is no %s; the settings of a target are %s and broker.KEY", key, strings.Join(others, ", "))
}

func truth(value string) (bool, error) {
	if value != "true" && value != "false" {
		return false, errors.New("want true or false")
	}
	return value == "true", nil
}

// setNameServers takes addresses joined by ; as RocketMQ's own tools do, or by commas.
func setNameServers(p *profiles.Profile, value string) error {
	p.NameServers = strings.FieldsFunc(value, func(r rune) bool { return r == ';' || r == ',' })
	for _, address := range p.NameServers {
		if err := profiles.CheckAddress(address); err != nil {
			return err
		}
	}
	return nil
}
