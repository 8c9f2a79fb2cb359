package workloads

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// decoder turns the tree into a Plan and collects mistakes. It reports each wrong
// value, and goes on with a harmless one in its place, so that one mistake gives one
// message.
type decoder struct {
	plan  *Plan
	files []*source // the workload, and what it extends
	file  int       // the one being read
	sets  []string
	errs  Errors

	checkSQL func(expression string) error // nil: only brokers check expressions
	muted    map[span]bool                 // values with a mistake that has been reported
	// rewritten says that the text of the run is not that of one file, because of
	// extends or variables.
	rewritten bool
	// torn says that part of the text could not be read: things that seem to be missing
	// may be there.
	torn bool

	scale        float64 // for lengths and times in the current phase
	intensity    float64
	stretch      float64             // scale for all phases but warm-ups
	topicsBroken bool                // topics could not be read at all
	topics       []string            // declared names, including those of broken sections
	tags         map[string][]string // topic → tags that producers set; nil value: some set none
	phaseAt      map[string]span
	producer     map[string]span
	used         map[string]bool // producers with arrivals
	wrote        map[string]bool // topics with a producer
	replied      map[string]bool // topics with a producer of requests
	cues         []cue           // where each threshold stands
	later        []asked         // thresholds of phases
}

// report adds a mistake.
func (d *decoder) report(at span, path, message, suggestion string) {
	if d.muted[at] {
		return
	}
	e := &Error{File: d.files[at.File].name, Line: at.Line, Column: at.Column, Width: at.Width, Path: path,
		Message: printable(unmasked(message)), Suggestion: printable(unmasked(suggestion)), order: at.File, from: at.File}
	if at.Set > 0 {
		e.Line, e.Set, e.File, e.order = 0, d.sets[at.Set-1], d.errs.File, maxChain+1+at.Set
	} else {
		e.Column -= d.files[at.File].shift[at.Line]
	}
	d.errs.List = append(d.errs.List, e)
}

// found returns the mistakes in the order of the text, with their excerpts.
func (d *decoder) found() *Errors {
	all := d.errs.sorted()
	for _, e := range all.List {
		switch {
		case e.Set != "":
			e.Excerpt, e.caret = excerpt(setPrefix+e.Set, e.Column, e.Width)
		case e.Line > 0 && e.Line <= len(d.files[e.from].lines):
			e.Excerpt, e.caret = excerpt(d.files[e.from].lines[e.Line-1], e.Column, e.Width)
		}
	}
	return all
}

// object is a mapping of the language with a fixed set of keys.
type object struct {
	d      *decoder
	path   string // "phases.rush"
	what   string // "phase `rush`"
	at     span
	fields map[string]*node
	places map[string]span
	doubt  bool // an unknown key was found in it: that may be the key that seems to be missing
}

// object checks that n is a mapping, and that the schema has all of its keys. A
// misspelt key is reported, and then read as the right one.
func (d *decoder) object(n *node, path, what, name string) *object {
	return d.objectOf(n, path, what, keysOf(name))
}

func (d *decoder) objectOf(n *node, path, what string, allowed []string) *object {
	o := &object{d: d, path: path, what: what, at: n.At, fields: map[string]*node{}, places: map[string]span{}}
	if n.Kind == nullNode {
		return o
	}
	if n.Kind != mapNode {
		o.doubt = true
		d.report(n.At, path, fmt.Sprintf("%s must be a mapping, found %s", what, shown(n)), "its keys are "+strings.Join(backquoted(allowed), ", "))
		return o
	}
	for _, e := range n.Entries {
		key := e.Key
		if !slices.Contains(allowed, key) {
			key = o.unknown(e, n, allowed)
		}
		if key != "" && o.fields[key] == nil {
			o.fields[key], o.places[key] = e.Value, e.At
		}
	}
	return o
}

// unknown reports a key that the language does not have, and returns the one that was
// meant.
func (o *object) unknown(e entry, n *node, allowed []string) string {
	meant := nearest(e.Key, allowed)
	o.d.report(e.At, o.sub(e.Key), fmt.Sprintf("unknown key %s in %s", quoted(e.Key), o.what), didYouMeanKey(o.path, e.Key, allowed))
	if meant == "" || n.Index(meant) >= 0 {
		return ""
	}
	return meant
}

func (o *object) sub(key string) string {
	if o.path == "" {
		return key
	}
	return o.path + "." + key
}

// has reports whether the key was written, with or without a value.
func (o *object) has(key string) bool { return o.fields[key] != nil }

// value returns the value of key, nil if the key is missing. A key without a value is a
// mistake.
func (o *object) value(key string) *node {
	n := o.fields[key]
	if n == nil || n.Kind != nullNode {
		return n
	}
	if !o.d.torn {
		o.d.report(o.places[key], o.sub(key), fmt.Sprintf("%s has no value", quoted(key)), "write one, or leave out the key")
	}
	return nil
}

// required is like value, but a missing key is a mistake.
func (o *object) required(key, hint string) *node {
	if !o.has(key) {
		if !o.d.torn && !o.doubt {
			o.d.report(o.at, o.sub(key), fmt.Sprintf("%s has no %s", o.what, quoted(key)), hint)
		}
		return nil
	}
	return o.value(key)
}

// named calls f for each entry of a mapping whose keys are names.
func (o *object) named(key, noun string, f func(name string, at span, n *node)) {
	n := o.fields[key]
	if n == nil || n.Kind == nullNode {
		return
	}
	if n.Kind != mapNode {
		o.d.report(n.At, o.sub(key), fmt.Sprintf("%s must be a mapping from names to %s, found %s", quoted(key), noun, shown(n)),
			"write each as `name:` with its keys below, indented")
		return
	}
	if len(n.Entries) > maxThings {
		o.d.report(n.At, o.sub(key), fmt.Sprintf("more than %d %s", maxThings, noun), "")
		return
	}
	for _, e := range n.Entries {
		value := *e.Value
		if value.Kind == mapNode || value.Kind == nullNode {
			value.At = e.At
		}
		f(e.Key, e.At, &value)
	}
}

// maxThings bounds the number of phases, of topics, of groups, of tags and of thresholds.
const maxThings = 200

// text returns the scalar under key.
func (o *object) text(key string) (string, *node) {
	n := o.value(key)
	if n == nil {
		return "", nil
	}
	if n.Kind != scalarNode {
		o.d.report(n.At, o.sub(key), fmt.Sprintf("%s must be %s, found %s", quoted(key), scalarNode, shown(n)), "")
		return "", nil
	}
	return n.Text, n
}

// word returns the scalar under key when it is one of among, else def.
func (o *object) word(key, def string, among ...string) string {
	s, n := o.text(key)
	if n == nil {
		return def
	}
	if !slices.Contains(among, s) {
		o.d.report(n.At, o.sub(key), fmt.Sprintf("%s cannot be %s", quoted(key), quoted(s)), didYouMean(s, among))
		return def
	}
	return s
}

// flag returns the true or false under key.
func (o *object) flag(key string, def bool) bool {
	return o.word(key, strconv.FormatBool(def), "true", "false") == "true"
}

// quantity returns the quantity under key, def if it is missing or wrong.
func (o *object) quantity(key string, m measure, def, least, most float64) float64 {
	if n := o.value(key); n != nil {
		return o.d.quantity(n, o.sub(key), key, m, def, least, most)
	}
	return def
}

// quantity reads a scalar as a quantity between least and most.
func (d *decoder) quantity(n *node, path, key string, m measure, def, least, most float64) float64 {
	if n.Kind != scalarNode {
		d.report(n.At, path, fmt.Sprintf("%s must be %s, found %s", quoted(key), m.name, shown(n)), "for example "+m.example)
		return def
	}
	called := m
	if m.name == numbers.name {
		called.name = quoted(key)
	}
	v, err := called.parse(n.Text)
	if err != nil {
		q := err.(*quantityError)
		d.report(n.At, path, q.message, q.hint)
		return def
	}
	if v < least || v > most {
		side, bound := "least", least
		if v > most {
			side, bound = "most", most
		}
		d.report(n.At, path, fmt.Sprintf("%s must be at %s %s, found %s", quoted(key), side, m.format(bound), quoted(n.Text)), "")
		return def
	}
	return v
}

// format writes a bound of a measure for people.
func (m measure) format(v float64) string {
	switch m.name {
	case sizes.name:
		return formatSize(v)
	case times.name:
		return formatMicros(v)
	case rates.name:
		return formatRate(v)
	case shares.name:
		return fmt.Sprintf("%g%%", v*100)
	}
	if v == math.Trunc(v) {
		return formatCount(v)
	}
	return fmt.Sprintf("%g", v)
}

// integer is quantity for whole numbers without a unit.
func (o *object) integer(key string, def, least, most int) int {
	v := o.quantity(key, numbers, float64(def), float64(least), float64(most))
	if v != math.Trunc(v) {
		n := o.fields[key]
		o.d.report(n.At, o.sub(key), fmt.Sprintf("%s must be a whole number, found %s", quoted(key), quoted(n.Text)), fmt.Sprintf("did you mean `%.0f`?", v))
		return def
	}
	return int(v)
}

func (o *object) duration(key string, def, least, most time.Duration) time.Duration {
	return asDuration(o.quantity(key, times, micros(def), micros(least), micros(most)))
}

// only returns which of the keys was written, "" if none was. More than one is a mistake.
func (o *object) only(keys ...string) string {
	var found []string
	for _, key := range keys {
		if o.has(key) {
			found = append(found, key)
		}
	}
	if len(found) > 1 {
		o.d.report(o.places[found[1]], o.sub(found[1]), fmt.Sprintf("%s exclude each other", strings.Join(backquoted(found), " and ")), "keep one")
	}
	if len(found) == 0 {
		return ""
	}
	return found[0]
}

// refuse reports a key that is not allowed because of another one.
func (o *object) refuse(key, message, hint string) {
	o.d.report(o.places[key], o.sub(key), message, hint)
}

// shown describes the value at n, for "found …" in a message.
func shown(n *node) string {
	if n.Kind == scalarNode {
		return quoted(n.Text)
	}
	if n.Kind == listNode && len(n.Items) == 0 {
		return "an empty list"
	}
	return n.Kind.String()
}

func backquoted(words []string) []string {
	all := make([]string, len(words))
	for i, w := range words {
		all[i] = "`" + w + "`"
	}
	return all
}
