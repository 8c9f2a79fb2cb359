package overrides

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads/language"
)

// maxVariants bounds a matrix, so that a typo does not start a week of runs.
const maxVariants = 200

// Axes are the settings that a comparison varies.
type Axes []axis

// axis is one varied setting.
type axis struct {
	choices setting.List // one for each value; they have the same path
	// notInWorkload is set if a plain name is treated as a broker setting because the workload has no such key. It
	// holds the workload's error, which may suggest another name.
	notInWorkload error
}

func (a axis) path() string { return a.choices[0].Path }

// ParseAxes returns an axis for each of varied, whose values list alternatives with commas between them. A path may also
// be the plain name of a broker setting. common has the settings of all variants.
func ParseAxes(ctx context.Context, workload string, common Config, varied setting.List) (Axes, error) {
	var all Axes
	variants := 1
	for _, s := range varied {
		values, err := parseAlternatives(s)
		if err != nil {
			return nil, err
		}

		next, err := newAxis(ctx, workload, common, s, values)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(a axis) bool { return a.path() == next.path() }) {
			return nil, i18n.Errorf("%s is given twice: put all its values into one", next.choices[0].Label())
		}

		variants *= len(values)
		if variants > maxVariants {
			return nil, i18n.Errorf("%sgives more than %d combinations: vary fewer values at once", s.Origin.Prefix(), maxVariants)
		}

		all = append(all, next)
	}

	return all, nil
}

func parseAlternatives(s setting.Setting) ([]string, error) {
	values := splitValues(s.Value)
	if s.Path == "" || len(values) < 2 || slices.Contains(values, "") {
		return nil, i18n.Errorf("%s: want KEY=VALUE,VALUE, for example flushDiskType=ASYNC_FLUSH,SYNC_FLUSH", s.Label())
	}

	for i, value := range values {
		if slices.Contains(values[:i], value) {
			return nil, i18n.Errorf("%s: %s is listed twice", s.Label(), secret.ConcealValue(s.Path, value))
		}
	}
	return values, nil
}

// splitValues splits at commas outside brackets and quotes.
func splitValues(list string) []string {
	var values []string
	var openQuote rune
	depth, start := 0, 0
	for i, r := range list {
		switch {
		case openQuote != 0:
			if r == openQuote {
				openQuote = 0
			}
		case r == '"' || r == '\'':
			openQuote = r
		case r == '{' || r == '[':
			depth++
		case r == '}' || r == ']':
			depth--
		case r == ',' && depth == 0:
			values = append(values, strings.TrimSpace(list[start:i]))
			start = i + 1
		}
	}

	return append(values, strings.TrimSpace(list[start:]))
}

// newAxis treats a plain name that neither the workload nor a profile has as a broker setting. Each variant validates
// that setting against its own brokers.
func newAxis(ctx context.Context, workload string, common Config, s setting.Setting, values []string) (axis, error) {
	var a axis
	s.Value = values[0]
	if err := tryOnWorkload(ctx, workload, common, s); err != nil {
		if strings.Contains(s.Path, ".") || !isUnknownKey(err, s) {
			return a, err
		}
		a.notInWorkload = err
		s.Path = setting.Broker.Qualify(s.Path)
	}

	for _, value := range values {
		s.Value = value
		a.choices = append(a.choices, s)
	}
	return a, nil
}

// tryOnWorkload returns the error that the workload has with a setting, or nil if the setting belongs to the target.
func tryOnWorkload(ctx context.Context, workload string, common Config, s setting.Setting) error {
	common.Profile = profiles.ExternalName // it reserves the most keys, and some variants may be external
	without, err := NewLoader(common)
	if err != nil || resolveScope(s.Path, without.profile) != setting.Workload {
		return err
	}

	// The errors that the workload has anyway must not be attributed to the setting.
	plan, err := without.compile(ctx, workload)
	if err != nil {
		return err
	}

	isVariable := slices.Contains(plan.Variables, s.Path)
	if isVariable && slices.Contains(without.configKeys(ctx, setting.Broker), s.Path) {
		return ambiguityError(s, setting.Broker, i18n.Sprintf("a broker setting"))
	}

	common.Settings = append(slices.Clone(common.Settings), s)
	with, err := NewLoader(common)
	if err != nil {
		return err
	}
	_, err = with.compile(ctx, workload)
	return err
}

// isUnknownKey reports whether err says that the workload has no key with the path of s.
func isUnknownKey(err error, s setting.Setting) bool {
	all, ok := errors.AsType[*language.Errors](err)
	return ok && slices.ContainsFunc(all.List, func(e *language.Error) bool { return e.IsUnknownKey && e.Path == s.Path })
}

// Combinations returns the settings for every combination of values on one of the profiles. Without axes there is one
// empty combination.
func (all Axes) Combinations(profile string, allProfiles []string) []setting.List {
	combinations := []setting.List{nil}
	for _, a := range all {
		if isForOthers(a.choices[0], profile, allProfiles) {
			continue
		}

		var longer []setting.List
		for _, combination := range combinations {
			for _, choice := range a.choices {
				longer = append(longer, append(slices.Clone(combination), choice))
			}
		}
		combinations = longer
	}

	return combinations
}

// Explain adds the workload's suggestion to the error for a plain name that is neither a broker setting nor similar to
// any broker setting.
func (all Axes) Explain(err error) error {
	problem, ok := errors.AsType[*profiles.SettingError](err)
	if !ok || !problem.Unknown || problem.Similar != "" {
		return err
	}

	for _, a := range all {
		if a.path() == setting.Broker.Qualify(problem.Key) && a.notInWorkload != nil {
			return target.UsageError(i18n.Errorf("%w\nThe workload does not have it either: %w", err, a.notInWorkload))
		}
	}
	return err
}

// ForProfile returns the settings that apply to one of several profiles.
func ForProfile(settings setting.List, profile string, allProfiles []string) setting.List {
	return settings.Filter(func(s setting.Setting) bool { return !isForOthers(s, profile, allProfiles) })
}

// isForOthers reports whether s is a java.* setting that does not apply to profile, but applies to another of allProfiles.
func isForOthers(s setting.Setting, profile string, allProfiles []string) bool {
	key := strings.TrimPrefix(s.Path, setting.Profile.Qualify(""))
	appliesTo := func(name string) bool {
		p, err := profiles.Load(name)
		switch {
		case err != nil: // the setting is kept, and the variant's Loader reports the error
			return true
		case key == "java.heap":
			return p.HasJavaNodes() && p.UsesHeap()
		case key == "java.version":
			return p.HasJavaNodes() && p.IsRocketMQ()
		}
		return p.HasJavaNodes()
	}

	return strings.HasPrefix(key, javaSection) && !appliesTo(profile) && slices.ContainsFunc(allProfiles, appliesTo)
}

// VariantDir returns the directory name of a variant, such as go-single-wire-flushDiskType=SYNC_FLUSH. The scopes of
// varied must be resolved.
func VariantDir(profile, driver string, varied setting.List) string {
	parts := []string{strings.TrimSuffix(filepath.Base(profile), ".yaml"), driver}
	for _, s := range varied.Redacted() {
		parts = append(parts, s.Short())
	}

	return strings.Map(func(r rune) rune {
		if r < ' ' || strings.ContainsRune(`/\:*?"<>| `, r) {
			return '_'
		}
		return r
	}, strings.Join(parts, "-"))
}
