package runner

import (
	"cmp"
	"errors"
	"path/filepath"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/profiles"
	"rmqbench/workloads/language"
)

// Matrix lists the variants of a comparison: every combination of a profile, a driver and one value of each varied
// setting. If some profiles have Java nodes, the java.* settings apply only to these profiles. Likewise, if some of
// these profiles run RocketMQ, java.version applies only to them.
type Matrix struct {
	Profiles, Drivers []string
	Vary              []string // KEY=VALUE,VALUE…; KEY is a path of Options.Set, or the plain name of a broker setting
}

// Prepare returns a job for each variant of base. Each job's Options.Out is a relative directory that is named after
// the variant. Use Job.WithOut to choose the final location.
func (m Matrix) Prepare(base Options) (jobs []*Job, err error) {
	vary, err := parseAxes(base.Workload, base.Set, m.Vary)
	if err != nil {
		return nil, UsageError(err)
	}

	for _, profile := range m.Profiles {
		forOthers := func(set string) bool { return isForOthers(set, profile, m.Profiles) }
		common := slices.DeleteFunc(slices.Clone(base.Set), forOthers)
		own := slices.DeleteFunc(slices.Clone(vary), func(a axis) bool { return forOthers(a.key) })
		for _, driver := range m.Drivers {
			for _, sets := range combinations(own) {
				if err := checkDriver(driver); err != nil || profile == "" { // an empty list element does not mean the default
					return nil, cmp.Or(err, usagef("--profile lists an empty name"))
				}

				o := base
				o.Profile = profile
				o.Driver = driver
				o.Set = slices.Concat(common, sets)
				j, err := Prepare(o)
				if err != nil {
					return nil, explainUnknown(vary, err)
				}

				jobs = append(jobs, j.WithOut(variantDir(profile, j.Options.Driver, sets)))
			}
		}
	}

	return jobs, checkDistinct(jobs)
}

// isForOthers reports whether set is a java.* override that does not apply to profile, but applies to another profile
// in all.
func isForOthers(set, profile string, all []string) bool {
	key, _, _ := strings.Cut(set, "=")
	applies := func(name string) bool {
		p, err := profiles.Load(name) // Prepare reports the error
		return err != nil || (p.HasJavaNodes() && (key != "java.heap" || p.UsesHeap()) && (key != "java.version" || p.IsRocketMQ()))
	}
	return strings.HasPrefix(key, "java.") && !applies(profile) && slices.ContainsFunc(all, applies)
}

// variantDir returns the directory name of a variant, such as go-single-wire-flushDiskType=SYNC_FLUSH.
func variantDir(profile, driver string, sets []string) string {
	parts := []string{strings.TrimSuffix(filepath.Base(profile), ".yaml"), driver}
	for _, set := range RedactSets(sets) {
		parts = append(parts, strings.TrimPrefix(set, "broker."))
	}

	return strings.Map(func(r rune) rune {
		if r < ' ' || strings.ContainsRune(`/\:*?"<>| `, r) {
			return '_'
		}
		return r
	}, strings.Join(parts, "-"))
}

// checkDistinct rejects variants whose runs could not be distinguished afterwards.
func checkDistinct(jobs []*Job) error {
	byName := map[string]string{}
	byDir := map[string]bool{}
	for _, j := range jobs {
		o := &j.Options
		name := strings.Join(append([]string{j.Profile.Name, o.Driver}, o.Set...), "\x00")
		switch other, known := byName[name]; {
		case known && other == o.Profile:
			return usagef("%s is named twice; to compare it with itself, name it once and add --aa to `rmqbench compare`", o.Profile)
		case known:
			return usagef("the targets %s and %s are both called %s: give one of them another `name`", other, o.Profile, j.Profile.Name)
		case byDir[o.Out]:
			return usagef("two variants would be saved in one directory, %s: rename one of the files", o.Out)
		}

		byName[name] = o.Profile
		byDir[o.Out] = true
	}

	return nil
}

// axis is one --vary: a setting, and the values that it takes.
type axis struct {
	key    string // a path of Options.Set
	values []string
	// notInWorkload is set if a plain name is treated as a broker setting because the workload has no such key. It
	// holds the workload's error, which may suggest another name.
	notInWorkload error
}

// maxVariants bounds a matrix, so that a typo does not start a week of runs.
const maxVariants = 200

// combinations returns the overrides for every combination of values. Without axes there is one empty
// combination.
func combinations(all []axis) [][]string {
	out := [][]string{nil}
	for _, a := range all {
		var next [][]string
		for _, sets := range out {
			for _, v := range a.values {
				next = append(next, append(slices.Clone(sets), a.key+"="+v))
			}
		}
		out = next
	}

	return out
}

func parseAxes(workload string, set, vary []string) ([]axis, error) {
	var all []axis
	variants := 1
	for _, text := range vary {
		key, list, found := strings.Cut(text, "=")
		values := splitValues(list)
		if !found || key == "" || len(values) < 2 || slices.Contains(values, "") {
			return nil, i18n.Errorf("--vary %s: want KEY=VALUE,VALUE, for example flushDiskType=ASYNC_FLUSH,SYNC_FLUSH", key)
		}

		for i, v := range values {
			if slices.Contains(values[:i], v) {
				return nil, i18n.Errorf("--vary %s: %s is listed twice", key, secret.ConcealValue(key, v))
			}
		}

		next, err := newAxis(workload, set, key, values)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(a axis) bool { return a.key == next.key }) {
			return nil, i18n.Errorf("--vary %s is given twice: put all its values into one", next.key)
		}

		variants *= len(values)
		if variants > maxVariants {
			return nil, i18n.Errorf("--vary gives more than %d combinations: vary fewer values at once", maxVariants)
		}

		all = append(all, next)
	}

	return all, nil
}

// splitValues splits at commas outside brackets and quotes.
func splitValues(list string) []string {
	var out []string
	depth := 0
	quote := rune(0)
	from := 0
	for i, r := range list {
		switch {
		case quote != 0:
			if r == quote {
				quote = 0
			}
		case r == '"' || r == '\'':
			quote = r
		case r == '{' || r == '[':
			depth++
		case r == '}' || r == ']':
			depth--
		case r == ',' && depth == 0:
			out = append(out, strings.TrimSpace(list[from:i]))
			from = i + 1
		}
	}

	return append(out, strings.TrimSpace(list[from:]))
}

// newAxis resolves the key of a --vary as a key of the workload, as a setting of the target, or else as the plain name
// of a broker setting. Each variant validates a broker setting against its own brokers.
func newAxis(workload string, set []string, key string, values []string) (axis, error) {
	own, err := parseOverrides([]string{key + "=" + values[0]}, true) // some variants may be external
	if err != nil {
		return axis{}, i18n.MessageOf(err).Map(func(s string) string { return strings.Replace(s, "--set", "--vary", 1) }).Err()
	}
	if len(own.workload) == 0 {
		return axis{key: key, values: values}, nil
	}

	fixed, err := parseOverrides(set, true)
	if err != nil {
		return axis{}, err
	}
	if _, err := language.Load(workload, language.Options{Set: fixed.workload, CheckSQL: checkSQL}); err != nil {
		return axis{}, err
	}

	_, unknown := language.Load(workload, language.Options{Set: append(fixed.workload, own.workload...), CheckSQL: checkSQL})
	if unknown == nil || strings.Contains(key, ".") || !strings.Contains(unknown.Error(), "unknown key") {
		return axis{key: key, values: values}, unknown
	}

	a, err := newAxis(workload, set, "broker."+key, values)
	a.notInWorkload = unknown
	return a, err
}

// explainUnknown adds the workload's suggestion to the error for a plain name that is neither a broker setting nor
// similar to any broker setting.
func explainUnknown(all []axis, err error) error {
	var setting *profiles.SettingError
	if !errors.As(err, &setting) || !setting.Unknown || setting.Similar != "" {
		return err
	}

	for _, a := range all {
		if a.key == "broker."+setting.Key && a.notInWorkload != nil {
			return UsageError(i18n.Errorf("%w\nThe workload does not have it either: %w", err, a.notInWorkload))
		}
	}

	return err
}
