package conf

import (
	"fmt"
	"log/slog"
	"maps"
	"reflect"
	"rmqbench/internal/properties"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

// Problem is an entry that could not be applied. Java ignores such entries silently; nodes here ignore and log
// them.
type Problem struct {
	File   string
	Line   int // 0: not from a file
	Key    string
	Reason string
}

// Error returns where the entry is, and why it could not be used.
func (p Problem) Error() string {
	where := p.File
	if p.Line > 0 {
		where = fmt.Sprintf("%s:%d", p.File, p.Line)
	}
	return fmt.Sprintf("%s: %s: %s", where, p.Key, p.Reason)
}

// Warn logs the problems of one file. All unknown keys share one line, because a Java broker's file may have many.
func Warn(log *slog.Logger, problems []Problem) {
	var unknown []string
	for _, p := range problems {
		if p.Reason == unknownKey {
			unknown = append(unknown, p.Key)
			continue
		}
		log.Warn("configuration entry ignored", "file", p.File, "line", p.Line, "key", p.Key, "reason", p.Reason)
	}

	if len(unknown) > 0 {
		log.Warn("these settings have no effect in this version", "file", problems[0].File, "keys", strings.Join(unknown, " "))
	}
}

const unknownKey = "not a setting of this version"

// Apply sets the fields of targets, which are pointers to structs, from p. The tag `conf:"listenPort"` gives the
// key of a field. The tag `oneof:"A|B"` lists the allowed values, whose case does not matter. Embedded structs are
// included. Values are parsed as in Java: no blanks around numbers; a bool is true for "true" in any case, else
// false; text is trimmed. Apply returns the entries whose key is unknown or whose value cannot be parsed, and
// changes nothing for them.
func Apply(p *Properties, targets ...any) []Problem {
	if p == nil {
		return nil
	}

	known := indexFields(targets)
	var problems []Problem
	for _, e := range p.Entries {
		fields, ok := known[e.Key]
		if !ok {
			problems = append(problems, Problem{p.Name, e.Line, e.Key, unknownKey})
			continue
		}

		for _, f := range fields {
			if err := f.set(e.Value); err != nil {
				problems = append(problems, Problem{p.Name, e.Line, e.Key, err.Error()})
				break
			}
		}
	}

	return problems
}

// Format returns the settings of targets as sorted key=value lines, without passwords, as in the responses to
// GET_…_CONFIG. extra adds keys that no target has.
func Format(extra map[string]string, targets ...any) string {
	values := map[string]string{}
	maps.Copy(values, extra)
	maps.Copy(values, Values(targets...))
	return formatPublic(values)
}

// Values returns all settings of targets by key, including passwords.
func Values(targets ...any) map[string]string {
	values := map[string]string{}
	for key, fields := range indexFields(targets) {
		values[key] = fields[0].String()
	}
	return values
}

// Keys returns the sorted keys of targets.
func Keys(targets ...any) []string { return slices.Sorted(maps.Keys(indexFields(targets))) }

// Choices returns the values of a key that is a boolean or has the tag oneof, and otherwise nil. The tag
// choices lists them for a field that its owner validates.
func Choices(key string, targets ...any) []string {
	for _, f := range indexFields(targets)[key] {
		if words := f.tag.Get("oneof") + f.tag.Get("choices"); words != "" {
			return strings.Split(strings.TrimPrefix(words, "|"), "|")
		} else if f.value.Kind() == reflect.Bool {
			return []string{"true", "false"}
		}
	}
	return nil
}

// FormatOnly is Format for those of the given keys that a target has.
func FormatOnly(keys []string, targets ...any) string {
	values := Values(targets...)
	maps.DeleteFunc(values, func(key, _ string) bool { return !slices.Contains(keys, key) })
	return formatLines(values)
}

// formatPublic formats values without those that may hold a secret.
func formatPublic(values map[string]string) string {
	maps.DeleteFunc(values, isSecret)
	return formatLines(values)
}

func isSecret(key, value string) bool {
	name := strings.ToLower(key)
	if strings.HasPrefix(value, "{") { // credentials in JSON, perhaps under a misspelled key
		name += strings.ToLower(value)
	}
	return strings.Contains(name, "password") || strings.Contains(name, "secretkey") || slices.Contains(secretKeys, key)
}

// secretKeys are the settings that contain passwords, or may contain one.
var secretKeys = []string{"initAuthenticationUser", "innerClientAuthenticationCredentials", "metricsGrpcExporterHeader"}

func formatLines(values map[string]string) string {
	var b strings.Builder
	for _, k := range slices.Sorted(maps.Keys(values)) {
		b.WriteString(k + "=" + values[k] + "\n")
	}
	return b.String()
}

// formatEscaped formats values for a file. As in Java, the lines in responses are not escaped.
func formatEscaped(values map[string]string) string {
	escaped := make(map[string]string, len(values))
	for key, value := range values {
		escaped[properties.Escape(key, true)] = properties.Escape(value, false)
	}
	return formatLines(escaped)
}

// field is one setting of a target.
type field struct {
	value reflect.Value
	tag   reflect.StructTag
}

// indexFields finds the fields of a key in all targets.
func indexFields(targets []any) map[string][]field {
	known := map[string][]field{}
	for _, t := range targets {
		collectFields(reflect.ValueOf(t).Elem(), known)
	}
	return known
}

func collectFields(v reflect.Value, known map[string][]field) {
	t := v.Type()
	for i := range t.NumField() {
		f := t.Field(i)
		key, tagged := f.Tag.Lookup("conf")
		switch {
		case tagged:
			known[key] = append(known[key], field{v.Field(i), f.Tag})
		case f.Type.Kind() == reflect.Struct && f.IsExported():
			collectFields(v.Field(i), known)
		}
	}
}

func (f field) set(s string) error {
	switch f.value.Kind() {
	case reflect.Bool:
		return f.setBool(s)
	case reflect.String:
		return f.setString(protocol.Trim(s))
	case reflect.Int, reflect.Int32, reflect.Int64:
		bits, want := 32, "a whole number of 32 bits" // Java's int
		if f.value.Kind() == reflect.Int64 {
			bits, want = 64, "a whole number"
		}

		n, err := strconv.ParseInt(s, 10, bits)
		if err != nil {
			return fmt.Errorf("%q is not %s", s, want)
		}

		f.value.SetInt(n)
	case reflect.Float64, reflect.Float32:
		x, err := strconv.ParseFloat(protocol.Trim(s), 64)
		if err != nil {
			return fmt.Errorf("%q is not a number", s)
		}
		f.value.SetFloat(x)
	default:
		return fmt.Errorf("settings of type %s cannot be set", f.value.Type())
	}

	return nil
}

func (f field) setBool(s string) error {
	f.value.SetBool(strings.EqualFold(s, "true"))
	if !strings.EqualFold(s, "true") && !strings.EqualFold(protocol.Trim(s), "false") {
		return fmt.Errorf("%q is neither true nor false; in a file it counts as false", s)
	}
	return nil
}

func (f field) setString(s string) error {
	if oneof, ok := f.tag.Lookup("oneof"); ok {
		allowed := strings.Split(oneof, "|")
		i := slices.IndexFunc(allowed, func(word string) bool { return strings.EqualFold(word, s) })
		if i < 0 {
			return fmt.Errorf("%q is none of %s", s, strings.Join(allowed, ", "))
		}
		s = allowed[i]
	}

	f.value.SetString(s)
	return nil
}

// String returns the value as Java prints it.
func (f field) String() string {
	if f.value.Kind() == reflect.Float64 || f.value.Kind() == reflect.Float32 {
		s := strconv.FormatFloat(f.value.Float(), 'f', -1, 64)
		if !strings.Contains(s, ".") {
			s += ".0"
		}
		return s
	}
	return fmt.Sprint(f.value.Interface())
}

// DelayLevels reads the setting messageDelayLevel, such as "1s 5m 2h". It returns the delay
// of each level, from level 1 on.
func DelayLevels(s string) ([]time.Duration, error) {
	units := map[byte]time.Duration{'s': time.Second, 'm': time.Minute, 'h': time.Hour, 'd': 24 * time.Hour}
	var levels []time.Duration
	for _, word := range strings.Fields(s) {
		unit, ok := units[word[len(word)-1]]
		n, err := strconv.ParseInt(word[:len(word)-1], 10, 32)
		if !ok || err != nil || n < 0 {
			return nil, fmt.Errorf("messageDelayLevel has %q, want a number and one of s, m, h, d", word)
		}
		levels = append(levels, time.Duration(n)*unit)
	}

	return levels, nil
}
