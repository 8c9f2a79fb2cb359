package language

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/internal/setting"
	"rmqbench/internal/strictyaml"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/format"
)

// ombKeys are the keys of a workload of the OpenMessaging Benchmark (OMB; Java: Workload), except the two that our
// language has too, name and topics. docs/start/other-benchmarks.md says what each becomes.
var ombKeys = []string{
	"partitionsPerTopic", "keyDistributor", "messageSize", "useRandomizedPayloads", "randomBytesRatio",
	"randomizedPayloadPoolSize", "payloadFile", "subscriptionsPerTopic", "producersPerTopic", "consumerPerSubscription",
	"producerRate", "consumerBacklogSizeGB", "backlogDrainRatio", "testDurationMinutes", "warmupDurationMinutes",
}

const (
	ombMaxRate   = 10_000_000 // the producerRate by which OMB's workloads mean "as fast as possible"
	ombKeyCount  = 10_000     // Java: KeyDistributor.UNIQUE_COUNT
	ombFirstRate = "10000"    // the producerRate where OMB begins its search for the sustainable rate
	ombTopic     = "topics.benchmark."
	ombProducer  = "producers.producer."
)

// ombPayload matches the payload files that come with OMB. They hold random hexadecimal digits.
var ombPayload = regexp.MustCompile(`(^|/)payload/payload-\d+K?b\.data$`)

// isOMB reports whether a file with these keys is a workload in OMB's format.
func isOMB(keys []string) bool {
	return !slices.Contains(keys, "phases") && !slices.Contains(keys, "extends") &&
		slices.ContainsFunc(keys, func(key string) bool { return slices.Contains(ombKeys, key) })
}

// isOMBSet reports whether a --set is meant for a key of OMB, even if it is misspelt.
func isOMBSet(set setting.Setting) bool {
	path := set.Key()
	if path == "topics" {
		return !strings.Contains(set.Value, "{")
	}
	return slices.ContainsFunc(ombKeys, func(key string) bool { return strictyaml.Distance(path, key) <= 2 })
}

// ombTranslator builds the tree of our language from that of an OMB workload. Each new node has the position of the
// value that it comes from, so that the decoder's errors point into the user's file.
type ombTranslator struct {
	*decoder
	src     *source
	in, out *node
	whole   span // the file as a whole
}

// readOMB parses an OMB workload, applies the --set values that name its keys, and translates it. It returns nil
// after an error.
func (d *decoder) readOMB(src *source, text []byte) *node {
	t := &ombTranslator{decoder: d, src: src, in: d.ParseLenient(src.name, text), whole: span{File: len(d.files) - 1}}
	t.out = &node{Kind: mapNode, At: t.whole}
	d.omb = true
	d.applySets(t.in, true)
	t.checkKeys()
	if len(d.files) == 1 {
		t.setPath("name", "name", d.plan.Name)
	}
	if name := t.LenientText(t.in, "name"); name != "" {
		t.setPath("name", "description", strings.ReplaceAll(strings.Join(strings.Fields(name), " "), "${", "$ {"))
	}

	t.setPath("topics", ombTopic+"count", t.readPositive("topics"))

	// OMB gives each broker at least one queue, whatever the number is.
	t.setPath("partitionsPerTopic", ombTopic+"queues", max(1, t.readInteger("partitionsPerTopic", 1)))
	t.setPath("partitionsPerTopic", ombTopic+"perBroker", false)
	size := t.readPositive("messageSize")
	t.setPath("producersPerTopic", ombProducer+"count", t.readPositive("producersPerTopic"))
	t.setPath("messageSize", ombProducer+"size", exactSize(size))
	t.translatePayload(size)
	t.translateKeys()
	t.translatePhases(size, t.translateSubscriptions())
	if d.ErrorCount() > 0 {
		d.incomplete = true
		return nil
	}

	return t.out
}

// checkKeys notes the keys that OMB ignores. In a --set, they are errors.
func (t *ombTranslator) checkKeys() {
	known := append([]string{"name", "topics"}, ombKeys...)
	for _, e := range t.in.Entries {
		switch near := nearest(e.Key, known); {
		case slices.Contains(known, e.Key):
		case e.At.Set > 0:
			t.ReportUnknownKey(e.At, e.Key, i18n.Sprintf("unknown key %s", quote(e.Key)), didYouMean(e.Key, known))
		case near != "":
			t.notef("the unknown key %s is ignored, as by OMB; did you mean `%s`?", quote(e.Key), near)
		default:
			t.notef("the unknown key %s is ignored, as by OMB", quote(e.Key))
		}
	}
}

func (t *ombTranslator) notef(format string, args ...any) {
	t.plan.Notes = append(t.plan.Notes, i18n.Sprintf(format, args...))
}

// spanOf returns the position of a key's value, or that of the file if the key is missing.
func (t *ombTranslator) spanOf(key string) span {
	if n := t.in.Get(key); n != nil {
		return n.At
	}
	return t.whole
}

// setPath sets a path of the new tree to a value that follows from an OMB key.
func (t *ombTranslator) setPath(key, path string, value any) {
	n := t.out
	at := t.spanOf(key)
	for part := range strings.SplitSeq(path, ".") {
		if n.Index(part) < 0 {
			n.Entries = append(n.Entries, entry{Key: part, At: at, Value: &node{Kind: mapNode, At: at}})
		}
		n = n.Get(part)
	}

	n.Kind = scalarNode
	n.Text = fmt.Sprint(value)
}

// readInteger returns the value of a key. Like Jackson, it truncates a fraction.
func (t *ombTranslator) readInteger(key string, def float64) int64 {
	v := t.LenientNumber(t.in, key, def)
	if v != math.Trunc(v) {
		t.notef("`%s: %v` counts as %.0f, as in OMB", key, v, math.Trunc(v))
	}
	return int64(v)
}

// readPositive is readInteger for a key whose default in OMB, 0, gives no load or no end.
func (t *ombTranslator) readPositive(key string) int64 {
	v := t.readInteger(key, 0)
	if v > 0 {
		return v
	}

	message := i18n.Sprintf("this OpenMessaging Benchmark workload has no %s", quote(key))
	hint := i18n.Sprintf("write it into the file, or add `%s %s=N`", option.Set, key)
	if n := t.in.Get(key); n != nil {
		message = i18n.Sprintf("%s must be at least 1, found %s", quote(key), n.Describe())
		hint = i18n.None
		if key == "testDurationMinutes" {
			hint = i18n.Sprintf("OMB would run without end; for less than a minute, use 1 and `%s scale=0.5`", option.Set)
		}
	}

	t.Report(t.spanOf(key), key, message, hint)
	return 1
}

// exactSize formats a number of bytes without rounding.
func exactSize(bytes int64) string {
	if bytes%1024 == 0 {
		return fmt.Sprintf("%dKiB", bytes/1024)
	}
	return fmt.Sprintf("%dB", bytes)
}

// translatePayload chooses the content. OMB's randomized payload is a share of random bytes followed by zeros, and so
// compresses to that share. Its pool only saves CPU time: here no two bodies are the same.
func (t *ombTranslator) translatePayload(size int64) {
	file := t.LenientText(t.in, "payloadFile")
	ratio := t.LenientNumber(t.in, "randomBytesRatio", 0)
	key := "randomBytesRatio"
	switch path, info := t.findPayload(file); {
	case t.LenientBool(t.in, "useRandomizedPayloads"):
		if ratio < 0 || ratio > 1 {
			t.Report(t.spanOf(key), key, i18n.Sprintf("`randomBytesRatio` must be between 0 and 1"), i18n.None)
		}
	case file == "":
		t.notef("there is neither `payloadFile` nor `useRandomizedPayloads`, so bodies are random")
		ratio = 1
	case info == nil && ombPayload.MatchString(file):
		t.notef("%s was not found, so bodies are generated; like OMB's file, they compress to about half", quote(file))
		ratio = 0.5
	case info == nil:
		t.Report(t.spanOf("payloadFile"), "payloadFile", i18n.Sprintf("there is no file %s", quote(file)),
			i18n.Sprintf("it is looked up in the working directory, and from the workload's directory upwards"))
	case info.Size() != size:
		t.Report(t.spanOf("payloadFile"), "payloadFile",
			i18n.Sprintf("%s has %d {byte|bytes}, but `messageSize` is %d", quote(file), info.Size(), size),
			i18n.Sprintf("OMB needs them to be equal; for generated bodies, set `useRandomizedPayloads=true` and `randomBytesRatio`"))
	default:
		t.setPath("payloadFile", ombProducer+"content.kind", workloads.ContentFile)
		t.setPath("payloadFile", ombProducer+"content.path", path)
		return
	}

	switch {
	case ratio < minRatio:
		t.setPath(key, ombProducer+"content", workloads.ContentZero)
	case ratio == 1:
		t.setPath(key, ombProducer+"content", workloads.ContentRandom)
	default:
		t.setPath(key, ombProducer+"content.kind", workloads.ContentCompressible)
		t.setPath(key, ombProducer+"content.ratio", format.Percent(ratio))
	}
}

// findPayload looks for a payload file in the working directory, as OMB does, and then in the workload's directory
// and those above it, one of which is OMB's own. The path that it returns is relative to the workload, so that its
// hash does not depend on the machine, or absolute for Import. info is nil if there is no such file.
func (t *ombTranslator) findPayload(file string) (path string, info os.FileInfo) {
	home := filepath.Dir(t.src.id)
	candidates := []string{file}
	for dir, last := home, ""; dir != last && !filepath.IsAbs(file); dir, last = filepath.Dir(dir), dir {
		candidates = append(candidates, filepath.Join(dir, file))
	}

	for _, candidate := range candidates {
		info, err := os.Stat(candidate)
		if err != nil || info.IsDir() {
			continue
		}
		if path, err = filepath.Abs(candidate); err != nil {
			continue
		}
		if relative, err := filepath.Rel(home, path); err == nil && !t.portable && !filepath.IsAbs(file) {
			path = relative
		}

		return path, info
	}

	return "", nil
}

// translateKeys chooses the keys. RocketMQ only indexes them, so their order makes no difference.
func (t *ombTranslator) translateKeys() {
	const key = "keyDistributor"
	switch kind := t.LenientText(t.in, key); kind {
	case "KEY_ROUND_ROBIN", "RANDOM_NANO":
		t.setPath(key, ombProducer+"keys.kind", workloads.KeyUniform)
		t.setPath(key, ombProducer+"keys.count", ombKeyCount)
	case "", "NO_KEY":
	default:
		t.notef("`keyDistributor` %s counts as NO_KEY, as in OMB; the others are KEY_ROUND_ROBIN and RANDOM_NANO", quote(kind))
	}
}

// translateSubscriptions adds a consumer group for each subscription, and returns their names.
func (t *ombTranslator) translateSubscriptions() (groups []string) {
	const key = "subscriptionsPerTopic"
	count := t.readInteger(key, 0)
	members := t.readInteger("consumerPerSubscription", 0)
	if count > maxEntries {
		t.Report(t.spanOf(key), key, i18n.Sprintf("%s must be at most %d", quote(key), maxEntries), i18n.None)
		return nil
	}
	if count < 1 || members < 1 {
		t.notef("there are no consumers, so lost messages cannot be detected")
		return nil
	}

	for i := range int(count) {
		groups = append(groups, "sub-"+strconv.Itoa(i+1))
		t.setPath("consumerPerSubscription", "consumers."+groups[i]+".members", members)
	}

	return groups
}

// translatePhases follows WorkloadGenerator.run: the warm-up, the backlog if there is one, and the test.
func (t *ombTranslator) translatePhases(size int64, groups []string) {
	rate := t.readInteger("producerRate", 0)
	arrivals := "max"
	if rate > 0 && rate < ombMaxRate {
		arrivals = fmt.Sprintf("%d/s", rate)
	} else {
		t.plan.SearchFrom = setting.List{{Scope: setting.Workload, Path: "producerRate", Value: ombFirstRate}}
	}

	phase := func(name, key, limit string, value any) {
		t.setPath(key, "phases."+name+"."+limit, value)
		t.setPath("producerRate", "phases."+name+".arrivals", arrivals)
	}
	if minutes := t.readInteger("warmupDurationMinutes", 1); minutes > 0 {
		phase("warm-up", "warmupDurationMinutes", "duration", fmt.Sprintf("%dm", minutes))
	}

	const key = "consumerBacklogSizeGB"
	switch gib := t.readInteger(key, 0); {
	case gib > 0 && rate <= 0:
		t.Report(t.spanOf(key), key, i18n.Sprintf("a backlog needs a `producerRate` above 0, as in OMB"), i18n.None)
	case gib > 0 && len(groups) == 0:
		t.Report(t.spanOf(key), key, i18n.Sprintf("a backlog needs consumers"),
			i18n.Sprintf("set `subscriptionsPerTopic` and `consumerPerSubscription`"))
	case gib > 0: // OMB counts a message once for each subscription
		messages := fmt.Sprintf("%.0f", math.Ceil(float64(gib)*(1<<30)/float64(size)/float64(len(groups))))
		phase("backlog", key, "messages", messages)
		phase("catch-up", key, "messages", messages)
		t.notef("the phase `catch-up` is as long as `backlog`; OMB would end it when the backlog is down to `backlogDrainRatio`")
		for _, g := range groups {
			t.setPath(key, "phases.backlog.members."+g, 0)
			t.setPath(key, "phases.catch-up.members."+g, t.out.Get("consumers").Get(g).Get("members").Text)
		}
	case rate <= 0:
		t.notef("`producerRate: 0` sends as fast as the brokers acknowledge; for the highest rate at which consumers keep up, " +
			"use `rmqbench capacity` with `--threshold 'lag bounded'`")
	}

	phase("load", "testDurationMinutes", "duration", fmt.Sprintf("%dm", t.readPositive("testDurationMinutes")))
}

// ombHeader returns the comment at the top of a translated workload.
func (d *decoder) ombHeader() string {
	header := "# Translated from a workload of the OpenMessaging Benchmark (OMB).\n"
	for _, note := range d.plan.Notes {
		header += "# Note: " + note.Text + "\n"
	}
	return header
}

// Import returns an OMB workload in our language, with Options.Set applied. The text runs from any directory.
// Errors are those of Load.
func Import(name string, opt Options) (string, error) {
	src, text, err := findWorkload(name, opt.Dir)
	if err != nil {
		return "", err
	}

	opt.portable = true
	p, err := compileSource(src, text, opt)
	if err != nil {
		return "", err
	}
	if !isOMB(strictyaml.TopKeys(text)) {
		return "", i18n.Errorf("%s is not a workload of the OpenMessaging Benchmark: it is in rmqbench's language already", quote(name))
	}

	return p.Text, nil
}
