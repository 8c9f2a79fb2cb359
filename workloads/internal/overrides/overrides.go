// Package overrides applies a user's settings to a workload and a profile, and checks the result before anything starts.
//
// It is the only place that decides what a path means: see resolveScope. A setting is applied to exactly one thing or is
// refused, and a path that could mean two things is an error. What running nodes make of the settings is checked later,
// by package inforce.
//
// A Loader is not safe for concurrent use.
package overrides

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"strings"

	"rmqbench/internal/filter"
	"rmqbench/internal/i18n"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/language"
)

// Config says what a Loader loads.
type Config struct {
	Profile  string // a file or a built-in profile; default profiles.DefaultName
	Settings setting.List

	// ClientKeys returns the options of the drivers for a profile, as candidates for a suggestion. It may be nil.
	ClientKeys func(*profiles.Profile) []string

	GoSchema target.Schema      // the settings of Go nodes
	Download bool               // Check may download the jars that have the settings of Java nodes
	Notice   func(i18n.Message) // is told of such a download; may be nil
}

// Brokers are the broker settings that a run requests.
type Brokers struct {
	// Overrides are given to the brokers that the run starts, and take precedence over the workload's settings.
	Overrides map[string]string
	// Declared are the values that the user says an external cluster has; see inforce.TimingPattern.
	Declared map[string]string
}

// With returns the broker settings of a workload, overridden by b.Overrides.
func (b Brokers) With(plan *workloads.Plan) map[string]string {
	all := map[string]string{}
	maps.Copy(all, plan.Broker)
	maps.Copy(all, b.Overrides)
	return all
}

// Loader loads one workload and one profile with their settings. Its methods are called in this order: LoadPlan if there
// is a workload, LoadProfile or LoadRunnableProfile, and Check.
type Loader struct {
	config     Config
	settings   setting.List // config.Settings, with their scopes
	profile    *profiles.Profile
	profileErr error // is held back until the errors of the workload have been reported
	brokers    Brokers
	unused     map[string]string // the workload's broker settings, if the target is not RocketMQ

	// changesExternal says that a setting would change the brokers of an external cluster, which LoadProfile refuses.
	changesExternal bool
}

// NewLoader reads the profile and resolves the scopes of the settings.
func NewLoader(c Config) (*Loader, error) {
	l := &Loader{config: c, brokers: Brokers{Overrides: map[string]string{}, Declared: map[string]string{}}}
	l.profile, l.profileErr = profiles.Load(cmp.Or(c.Profile, profiles.DefaultName))
	if l.profileErr != nil {
		l.profile = new(profiles.Profile)
	}

	var err error
	l.settings, err = resolve(c.Settings, l.profile)
	return l, err
}

// Settings returns the settings with their scopes.
func (l *Loader) Settings() setting.List { return l.settings }

// Brokers returns the broker settings. They are complete once the profile is loaded.
func (l *Loader) Brokers() Brokers { return l.brokers }

// LoadPlan compiles a workload with the settings that belong to it.
func (l *Loader) LoadPlan(ctx context.Context, workload string) (*workloads.Plan, error) {
	plan, err := l.compile(ctx, workload)
	if err != nil {
		return nil, err
	}

	if err := l.checkUnambiguous(plan.Variables); err != nil {
		return nil, err
	}

	if !l.profile.IsRocketMQ() { // the workload's broker settings apply only to RocketMQ
		l.unused = inforce.RequiredOfExternal(plan)
		plan.Broker = nil
	}
	return plan, nil
}

func (l *Loader) compile(ctx context.Context, workload string) (*workloads.Plan, error) {
	return language.Load(workload, language.Options{
		Set:       l.settings.In(setting.Workload),
		CheckSQL:  checkSQL,
		Producers: language.ProducerDefaults(l.profile.Producers),
		Suggest:   func(path, own string) i18n.Message { return l.suggestOutsideWorkload(ctx, path, own) },
	})
}

// RejectWorkloadSettings returns an error if a setting belongs to the workload or to its clients. It replaces LoadPlan for a
// cluster that runs without one.
func (l *Loader) RejectWorkloadSettings(ctx context.Context) error {
	var errs []error
	for _, s := range l.settings.In(setting.Workload) {
		err := i18n.Errorf("%s: a cluster accepts only broker.KEY, proxy.KEY, replicas, maxProcs, java.heap, java.version, "+
			"durability, accessKey and tls", s.Concealed().Label())
		if hint := l.suggestOutsideWorkload(ctx, s.Key(), ""); !hint.IsZero() {
			err = i18n.Errorf("%w; %s", err, hint)
		}
		errs = append(errs, err)
	}

	for _, s := range l.settings {
		if s.Scope == setting.Client || s.Is(setting.Profile, "protocol") {
			errs = append(errs, i18n.Errorf("%s: this is a setting of the clients; give it to each run instead", s.Concealed().Label()))
		}
	}

	return errors.Join(errs...)
}

// checkSQL returns the reason why brokers would reject a filter expression, or nil. The reason is the first line of the
// broker's remark, without the name of the Java exception.
func checkSQL(expression string) error {
	_, err := filter.Compile(expression)
	if err == nil {
		return nil
	}

	line, _, _ := strings.Cut(err.Error(), "\n")
	if class, why, ok := strings.Cut(line, ": "); ok && !strings.Contains(class, " ") {
		line = why
	}
	return errors.New(strings.TrimSpace(line))
}
