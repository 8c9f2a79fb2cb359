package main

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"rmqbench/profiles"
	"rmqbench/workloads"
)

// axis is one --vary: a setting, and the values that it takes.
type axis struct {
	key    string // as --set takes it
	values []string
	// notInWorkload is set for a plain name that is taken for a broker setting because the
	// workload does not have it. It is the workload's error, which may suggest another name.
	notInWorkload error
}

// maxSides bounds a matrix: a slip of the pen is not to run for a week.
const maxSides = 200

// combined returns the --set flags of every combination of values; one without
// any where nothing varies.
func combined(all []axis) [][]string {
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

// axes reads the --vary flags. A key is what --set takes, or the plain name of a
// broker's setting.
func axes(workload string, set, vary []string) ([]axis, error) {
	var all []axis
	sides := 1
	for _, text := range vary {
		key, list, found := strings.Cut(text, "=")
		values := splitValues(list)
		if !found || key == "" || len(values) < 2 || slices.Contains(values, "") {
			return nil, fmt.Errorf("--vary %s: want KEY=VALUE,VALUE, for example flushDiskType=ASYNC_FLUSH,SYNC_FLUSH", text)
		}
		for i, v := range values {
			if slices.Contains(values[:i], v) {
				return nil, fmt.Errorf("--vary %s: %s is there twice", text, v)
			}
		}
		next, err := newAxis(workload, set, key, values)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(all, func(a axis) bool { return a.key == next.key }) {
			return nil, fmt.Errorf("--vary %s is given twice: put all its values into one", next.key)
		}
		if sides *= len(values); sides > maxSides {
			return nil, fmt.Errorf("--vary asks for more than %d combinations: vary less at once", maxSides)
		}
		all = append(all, next)
	}
	return all, nil
}

// splitValues splits at the commas that are in no brackets and no quotes.
func splitValues(list string) []string {
	var out []string
	depth, quote, from := 0, rune(0), 0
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
			out, from = append(out, strings.TrimSpace(list[from:i])), i+1
		}
	}
	return append(out, strings.TrimSpace(list[from:]))
}

// newAxis resolves the key of a --vary: a value of the workload, a setting of the target, or else
// a broker setting by its plain name. Each side checks the latter against its own brokers.
func newAxis(workload string, set []string, key string, values []string) (axis, error) {
	own, err := splitSets([]string{key + "=" + values[0]}, true) // which of the sides are, is not known yet
	if err != nil {
		return axis{}, errors.New(strings.Replace(err.Error(), "--set", "--vary", 1))
	}
	if len(own.workload) == 0 {
		return axis{key: key, values: values}, nil
	}
	rest, err := splitSets(set, true)
	if err != nil {
		return axis{}, err
	}
	if _, err := workloads.Load(workload, workloads.Options{Set: rest.workload, CheckSQL: checkSQL}); err != nil {
		return axis{}, err
	}
	_, unknown := workloads.Load(workload, workloads.Options{Set: append(rest.workload, own.workload...), CheckSQL: checkSQL})
	if unknown == nil || strings.Contains(key, ".") || !strings.Contains(unknown.Error(), "unknown key") {
		return axis{key: key, values: values}, unknown
	}
	a, err := newAxis(workload, set, "broker."+key, values)
	a.notInWorkload = unknown
	return a, err
}

// explainUnknown adds the workload's suggestion to the error for a plain name that is neither a
// broker setting nor similar to one.
func explainUnknown(all []axis, err error) error {
	var setting *profiles.SettingError
	if !errors.As(err, &setting) || !setting.Unknown || setting.Similar != "" {
		return err
	}
	for _, a := range all {
		if a.key == "broker."+setting.Key && a.notInWorkload != nil {
			return wrong(fmt.Errorf("%w\nThe workload does not have it either: %w", err, a.notInWorkload))
		}
	}
	return err
}
