package language

import (
	"cmp"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// Short names for the parts of strictyaml that this package uses everywhere.
type (
	node  = strictyaml.Node
	entry = strictyaml.Entry
	span  = strictyaml.Span
)

const (
	nullNode   = strictyaml.Null
	scalarNode = strictyaml.Scalar
	mapNode    = strictyaml.Mapping
	listNode   = strictyaml.List
)

var quote, printable = i18n.Quote, i18n.Printable

// decoder turns the YAML tree into a Plan and collects errors. It replaces each wrong value by a
// harmless one and continues, so that one error yields one message.
//
// Each section has a read method, in the file of its name. In all of them, n is a node of the tree, o is the object
// that is being read, form is an object nested in it, and path is where an error is reported: "phases.rush.duration".
type decoder struct {
	strictyaml.Reader
	plan *workloads.Plan

	// From Options.
	checkSQL func(expression string) error       // nil: only brokers check expressions
	suggest  func(path, own string) i18n.Message // may be nil
	portable bool
	defaults ProducerDefaults

	// What is known about the text.
	files []*source        // the workload and the files that it extends, indexed by span.File
	paths map[*node]string // the results of resolvePath
	omb   bool             // one of the files is a workload of the OpenMessaging Benchmark
	// rewritten is set if `extends` or variables make the effective text differ from the file's.
	rewritten bool
	// incomplete is set if part of the text could not be read. Errors about missing or unknown names are
	// suppressed then, because those may be in that part.
	incomplete bool

	// What earlier sections leave for later ones, and for checkPlan.
	sendsNothing        bool            // see describesNoSends
	topicsBroken        bool            // topics could not be read at all
	stepsBroken         bool            // a `publish` has an error, so that its topic lacks a producer group
	consumerEntries     []consumerEntry // parallel to plan.Consumers
	topicNames          []string        // declared names, including those of broken sections
	phaseAt             map[string]span
	hasArrivals         map[string]bool // producers with arrivals
	thresholdAt         []position      // parallel to plan.Thresholds
	phaseThresholdLists []thresholdList // read once all phases are known

	// The phase that is being read.
	scale         float64               // for its durations and times
	lengthDerived bool                  // its length follows from its messages
	messageSize   float64               // the mean, in bytes, of the group whose arrivals are being read
	traces        map[*node]parsedTrace // only in a trial, which may read the same arrivals repeatedly
}

// object is a mapping of the language with a fixed set of keys.
type object struct {
	d         *decoder
	path      string       // "phases.rush"
	label     i18n.Message // "phase `rush`"
	at        span
	fields    map[string]*node
	keySpans  map[string]span
	malformed bool // it is not a mapping, so missing keys are not reported
}

// readObject checks that n is a mapping, and that the schema has all of its keys. A
// misspelt key is reported, and then read as the right one.
func (d *decoder) readObject(n *node, path string, what i18n.Message, name string) *object {
	return d.readObjectWithKeys(n, path, what, keysOf(name))
}

// reportWrongKind reports that n, the value of what, is not of the kind that is expected.
func (d *decoder) reportWrongKind(n *node, path string, what, expected, hint i18n.Message) {
	d.Report(n.At, path, i18n.Sprintf("%s must be %s, found %s", what, expected, n.Describe()), hint)
}

// newObject returns an object without keys.
func (d *decoder) newObject(n *node, path string, what i18n.Message) *object {
	return &object{d: d, path: path, label: what, at: n.At, fields: map[string]*node{}, keySpans: map[string]span{}}
}

func (d *decoder) readObjectWithKeys(n *node, path string, what i18n.Message, allowed []string) *object {
	o := d.newObject(n, path, what)
	if n.Kind == nullNode {
		return o
	}

	if n.Kind != mapNode {
		o.malformed = true
		d.reportWrongKind(n, path, what, i18n.Sprintf("a mapping"),
			i18n.Sprintf("its keys are %s", strings.Join(quoteAll(allowed), ", ")))
		return o
	}

	for _, e := range n.Entries {
		key := e.Key
		if !slices.Contains(allowed, key) {
			key = o.reportUnknownKey(e, n, allowed)
		}
		if key != "" && o.fields[key] == nil {
			o.fields[key] = e.Value
			o.keySpans[key] = e.At
		}
	}

	return o
}

// reportUnknownKey reports a key that the language does not have, and returns the one that was
// meant.
func (o *object) reportUnknownKey(e entry, n *node, allowed []string) string {
	meant := nearest(e.Key, allowed)
	hint := didYouMeanKey(o.path, e.Key, allowed)
	if o.path == "" {
		hint = o.d.hintForSetting(e.At, cmp.Or(meant, nearestNestedPath(e.Key)), hint)
	}

	o.d.ReportUnknownKey(e.At, o.pathTo(e.Key), i18n.Sprintf("unknown key %s in %s", quote(e.Key), o.label), hint)
	if e.Value.Kind == scalarNode {
		o.d.Mute(e.Value) // further errors would quote it, and it may be a secret
	}
	if meant == "" || n.Index(meant) >= 0 {
		return ""
	}

	return meant
}

func (o *object) pathTo(key string) string {
	if o.path == "" {
		return key
	}
	return o.path + "." + key
}

// nested returns the object under key, whose definition in the schema has the given name. The key must have a value.
func (o *object) nested(key, name string) *object {
	return o.d.readObject(o.fields[key], o.pathTo(key), i18n.Plain(quote(key)), name)
}

// has reports whether the key was written, with or without a value.
func (o *object) has(key string) bool { return o.fields[key] != nil }

// value returns the value of key, or nil if the key is missing. A key without a value is an error.
func (o *object) value(key string) *node {
	n := o.fields[key]
	if n == nil || n.Kind != nullNode {
		return n
	}
	if !o.d.incomplete {
		o.d.Report(o.keySpans[key], o.pathTo(key), i18n.Sprintf("%s has no value", quote(key)),
			i18n.Sprintf("write one, or leave out the key"))
	}

	return nil
}

// required is like value, but a missing key is an error.
func (o *object) required(key string, hint i18n.Message) *node {
	if !o.has(key) {
		o.reportMissing(o.pathTo(key), i18n.Sprintf("%s has no %s", o.label, quote(key)), hint)
		return nil
	}
	return o.value(key)
}

// reportMissing reports an error at o about something that it lacks, unless that may be in text that could not be read.
func (o *object) reportMissing(path string, message, hint i18n.Message) {
	if !o.d.incomplete && !o.malformed {
		o.d.Report(o.at, path, message, hint)
	}
}

// eachNamed calls visit for each entry of a mapping whose keys are names.
func (o *object) eachNamed(key string, noun i18n.Message, visit func(name string, at span, n *node)) {
	n := o.fields[key]
	if n == nil || n.Kind == nullNode {
		return
	}

	if n.Kind != mapNode {
		o.d.Report(n.At, o.pathTo(key),
			i18n.Sprintf("%s must be a mapping from names to %s, found %s", quote(key), noun, n.Describe()),
			i18n.Sprintf("write each as `name:` with its keys below, indented"))
		return
	}

	if len(n.Entries) > maxEntries {
		o.d.Report(n.At, o.pathTo(key), i18n.Sprintf("more than %d %s", maxEntries, noun), i18n.None)
		return
	}

	for _, e := range n.Entries {
		// An error about the entry as a whole should point at its name.
		value := *e.Value
		if value.Kind == mapNode || value.Kind == nullNode {
			value.At = e.At
		}
		visit(e.Key, e.At, &value)
	}
}

// isEmptySection reports whether a section of named entries is missing, or has none.
func isEmptySection(n *node) bool {
	return n == nil || n.Kind == nullNode || (n.Kind == mapNode && len(n.Entries) == 0)
}

// maxEntries bounds the number of phases, of topics, of groups, of tags and of thresholds.
const maxEntries = 200

// requiredText is like text, but a missing key is an error.
func (o *object) requiredText(key string, hint i18n.Message) (string, *node) {
	if o.required(key, hint) == nil {
		return "", nil
	}
	return o.text(key)
}

// text returns the scalar under key.
func (o *object) text(key string) (string, *node) {
	n := o.value(key)
	if n == nil {
		return "", nil
	}
	if n.Kind != scalarNode {
		o.d.reportWrongKind(n, o.pathTo(key), i18n.Plain(quote(key)), i18n.Sprintf("a single value"), i18n.None)
		return "", nil
	}

	return n.Text, n
}

// word returns the scalar under key if it is one of the candidates, and otherwise def.
func (o *object) word(key, def string, candidates ...string) string {
	s, n := o.text(key)
	if n == nil {
		return def
	}
	if !slices.Contains(candidates, s) {
		o.d.Report(n.At, o.pathTo(key), i18n.Sprintf("%s cannot be %s", quote(key), quote(s)), didYouMean(s, candidates))
		return def
	}

	return s
}

// flag returns the true or false under key.
func (o *object) flag(key string, def bool) bool {
	return o.word(key, strconv.FormatBool(def), "true", "false") == "true"
}

// quantity returns the quantity under key, def if it is missing or wrong.
func (o *object) quantity(key string, m measure, def, minimum, maximum float64) float64 {
	if n := o.value(key); n != nil {
		return o.d.readQuantity(n, o.pathTo(key), key, m, def, minimum, maximum)
	}
	return def
}

// readQuantity reads a scalar as a quantity between minimum and maximum. After an error it returns def.
func (d *decoder) readQuantity(n *node, path, key string, m measure, def, minimum, maximum float64) float64 {
	if n.Kind != scalarNode {
		d.reportWrongKind(n, path, i18n.Plain(quote(key)), m.name, i18n.Sprintf("for example %s", m.example))
		return def
	}

	// "a number" would not tell the user which value is meant.
	named := m
	if m.name.Text == numbers.name.Text {
		named.name = i18n.Plain(quote(key))
	}

	v, err := named.parse(n.Text)
	if err != nil {
		d.Report(n.At, path, err.message, err.hint)
		return def
	}

	if v < minimum || v > maximum {
		message := i18n.Sprintf("%s must be at least %s, found %s", quote(key), m.format(minimum), quote(n.Text))
		if v > maximum {
			message = i18n.Sprintf("%s must be at most %s, found %s", quote(key), m.format(maximum), quote(n.Text))
		}
		d.Report(n.At, path, message, i18n.None)
		return def
	}

	return v
}

// integer is quantity for whole numbers without a unit.
func (o *object) integer(key string, def, minimum, maximum int) int {
	v := o.quantity(key, numbers, float64(def), float64(minimum), float64(maximum))
	if v != math.Trunc(v) {
		n := o.fields[key]
		o.d.Report(n.At, o.pathTo(key), i18n.Sprintf("%s must be a whole number, found %s", quote(key), quote(n.Text)),
			i18n.Sprintf("did you mean `%.0f`?", v))
		return def
	}
	return int(v)
}

func (o *object) duration(key string, def, minimum, maximum time.Duration) time.Duration {
	return asDuration(o.quantity(key, times, asMicros(def), asMicros(minimum), asMicros(maximum)))
}

// exclusiveKey returns which of the keys is present, or "". More than one is an error.
func (o *object) exclusiveKey(keys ...string) string {
	var found []string
	for _, key := range keys {
		if o.has(key) {
			found = append(found, key)
		}
	}

	if len(found) > 1 {
		o.d.Report(o.keySpans[found[1]], o.pathTo(found[1]),
			i18n.Sprintf("%s exclude each other", i18n.Join(i18n.Plains(quoteAll(found)), " and ")), i18n.Sprintf("keep one"))
	}
	if len(found) == 0 {
		return ""
	}
	return found[0]
}

// reject reports an error at a key.
func (o *object) reject(key string, message, hint i18n.Message) {
	o.d.Report(o.keySpans[key], o.pathTo(key), message, hint)
}

func quoteAll(words []string) (quoted []string) {
	for _, w := range words {
		quoted = append(quoted, "`"+w+"`")
	}
	return quoted
}

// synonyms are words that people write instead of the keys of the language.
var synonyms = strictyaml.Synonyms{
	"arrivals":     {"load", "traffic", "producerRate"},
	"closedLoop":   {"vus", "users"},
	"compressible": {"compressed", "text"},
	"constant":     {"fixed", "uniform"},
	"content":      {"payloadFile", "useRandomizedPayloads", "randomBytesRatio"},
	"count":        {"instances", "number", "connections", "clients", "workers", "producersPerTopic"},
	"distribution": {"type", "kind", "dist"},
	"duplicated":   {"duplicates", "duplicate"},
	"duration":     {"time", "for", "length", "seconds", "period", "testDurationMinutes", "warmupDurationMinutes"},
	"errorRate":    {"errors", "failures"},
	"exponent":     {"s", "skew", "theta", "alpha"},
	"from":         {"start", "min"},
	"keys":         {"keyDistributor"},
	"kind":         {"type"},
	"lognormal":    {"normal", "gaussian", "log-normal"},
	"lost":         {"loss", "missing"},
	"maxInFlight":  {"inflight", "window", "pending", "threads"},
	"members":      {"instances", "count", "consumers", "consumerPerSubscription"},
	"phases":       {"stages", "steps"},
	"poisson":      {"random"},
	"process":      {"distribution", "pattern"},
	"processing":   {"delay", "work", "latency", "sleep"},
	"publish":      {"forward", "next", "produce"},
	"queues":       {"partitions", "queueNums", "partitionsPerTopic"},
	"rate":         {"tps", "qps", "throughput", "mps"},
	"receive":      {"consume", "e2e", "endToEnd"},
	"send":         {"produce", "publish"},
	"size":         {"bytes", "messageSize", "recordSize", "body", "payload"},
	"tags":         {"filter", "subscription", "expression", "tag"},
	"threads":      {"concurrency", "parallelism"},
	"thresholds":   {"asserts", "checks", "slo"},
	"to":           {"end", "max"},
	"value":        {"fixed"},
}

func nearest(got string, candidates []string) string { return synonyms.Nearest(got, candidates) }

// didYouMean returns a suggestion for got, or the list of allowed words.
func didYouMean(got string, candidates []string) i18n.Message {
	if word := nearest(got, candidates); word != "" {
		return i18n.Sprintf("did you mean `%s`?", word)
	}
	return format.OneOf(candidates)
}

// nestedObjects are the objects that have most keys of the language, with their paths.
var nestedObjects = []struct{ name, path string }{
	{"producer", "producers.NAME."},
	{"consumer", "consumers.NAME."},
	{"topic", "topics.NAME."},
	{"phase", "phases.NAME."},
	{"demand", "phases.NAME.arrivals."},
}

// didYouMeanKey is didYouMean for a key of the object at path. For a top-level key it also suggests keys of
// nested objects.
func didYouMeanKey(path, got string, candidates []string) i18n.Message {
	if path == "" && nearest(got, candidates) == "" {
		if nested := nearestNestedPath(got); nested != "" {
			return i18n.Sprintf("did you mean `%s`?", nested)
		}
	}
	return didYouMean(got, candidates)
}

// nearestNestedPath returns the path of a key below the top level that the user most likely meant by got, or "".
func nearestNestedPath(got string) string {
	for _, p := range nestedObjects {
		if word := nearest(got, keysOf(p.name)); word != "" {
			return p.path + word
		}
	}
	return ""
}
