package language

import (
	"cmp"
	"regexp"
	"strings"
	"time"
	"unicode/utf8"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
)

// Bounds of the language. They prevent a typing error from overloading the machine.
const (
	maxName       = 64
	maxInstances  = 1000
	maxInFlight   = 1 << 16
	maxThreads    = 1000
	maxKeys       = 1_000_000_000
	maxProcessing = 10 * time.Minute
	maxTimeout    = 10 * time.Minute
	maxPullBatch  = 1024
	maxBatch      = 1000
	maxTimer      = 3 * 24 * time.Hour // timerMaxDelaySec of a broker
	minRatio      = 0.05               // of compressible content
	maxLevel      = 1000               // the brokers' messageDelayLevel sets the real limit
	maxReplyBytes = workloads.DefaultMaxMessageSize
)

// Defaults of the language.
const (
	defaultMinSize   = 64      // of a distribution without `min`
	maxInFlightBytes = 1 << 30 // lowers the default of maxInFlight for large messages
	defaultSeed      = 1
	defaultQueues    = 8
	defaultSize      = 1 << 10
	defaultInFlight  = 1024
	defaultTimeout   = 3 * time.Second
	defaultThreads   = 20
	defaultKeys      = 10_000
	defaultExponent  = 1.0
	defaultPrefix    = "key-"
	defaultRatio     = 0.5
	defaultSigma     = 0.5
	defaultTemplate  = `{"key":"{{key}}","producer":{{producer}},"sequence":{{sequence}}}`
	defaultTopic     = "rmqbench"
	defaultProducer  = "producer"
	defaultInterval  = time.Second
	defaultLateness  = 10 * time.Millisecond
	defaultDropShare = 0.001

	defaultOpen = 1000
	defaultSlow = 10.0
)

var (
	plainName  = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9_-]*$`)
	notInName  = regexp.MustCompile(`[^A-Za-z0-9_-]`)
	phaseName  = regexp.MustCompile(`^[\pL\pN][\pL\pN_-]*$`)
	brokerKey  = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_.]{0,127}$`)
	systemName = regexp.MustCompile(`(?i)^(TBW102|SCHEDULE_TOPIC_XXXX|BenchmarkTest|SELF_TEST_TOPIC|OFFSET_MOVED_EVENT|` +
		`DefaultCluster|DefaultHeartBeatSyncerTopic|TRANS_CHECK_MAX_TIME_TOPIC|RMQ_SYS_.*|CID_.*|DEFAULT_CONSUMER|` +
		`DEFAULT_PRODUCER|TOOLS_CONSUMER|FILTERSRV_CONSUMER|SELF_TEST_C_GROUP|SELF_TEST_P_GROUP|CLIENT_INNER_PRODUCER)$`)
)

// readWorkload reads the whole tree into d.plan.
func (d *decoder) readWorkload(root *node) {
	o := d.readObject(root, "", i18n.Sprintf("the workload"), "")
	if root.Kind != mapNode && root.Kind != nullNode {
		return
	}
	if n := o.fields["extends"]; n != nil && n.At.Set > 0 {
		d.Report(o.keySpans["extends"], "extends", i18n.Sprintf("`extends` cannot be set"), i18n.Sprintf("write it into the file"))
	}

	if name, n := o.text("name"); n != nil {
		d.checkName(name, n.At, "name", i18n.Sprintf("a workload's name"), plainName)
		d.plan.Name = name
	}
	if text, n := o.text("description"); n != nil {
		d.plan.Description = printable(strings.Join(strings.Fields(text), " "))
	}

	d.plan.Seed = uint64(o.integer("seed", defaultSeed, 0, 1<<53))
	d.plan.Scale = o.quantity("scale", numbers, 1, 1e-6, 1e6)
	d.plan.Intensity = o.quantity("intensity", numbers, 1, 1e-6, 1e6)
	d.plan.Drill = o.flag("drill", false)
	d.plan.SkipUnsupported = o.flag("skipUnsupported", false)
	d.plan.SkipFaultProbes = !o.flag("faultProbes", true)

	// The order matters: each section may name what those before it have declared.
	d.plan.Broker = d.readBrokerSettings(o)
	d.readTopics(o)
	d.readProducers(o)
	d.readConsumers(o)
	d.readWatched(o)
	d.startGroupsAtEnd(root)
	d.enableSQLFilters()
	d.readPhases(o)
	d.checkSlowMembers()
	d.completeSteps()
	d.readLimits(o)
	d.readThresholds(o)
}

// ReduceName reduces a text to the characters and the length that the names of topics and groups may have. The
// result may be empty.
func ReduceName(text string) string {
	name := strings.Trim(notInName.ReplaceAllString(text, "-"), "-_")
	return name[:min(len(name), maxName)]
}

// IsSystemName reports whether RocketMQ reserves the name of a topic or group.
func IsSystemName(name string) bool { return systemName.MatchString(name) }

// checkName reports a name that is not allowed in brokers, in file names or in thresholds.
func (d *decoder) checkName(name string, at span, path string, what i18n.Message, form *regexp.Regexp) {
	// The patterns do not bound the length, because \pL{64} takes 3 MB when compiled.
	if utf8.RuneCountInString(name) > maxName || !form.MatchString(name) {
		d.Report(at, path, i18n.Sprintf("%s cannot be %s", what, quote(name)),
			i18n.Sprintf("use letters, digits, `-` and `_`, at most 64"))
	} else if form == plainName && systemName.MatchString(name) {
		d.Report(at, path, i18n.Sprintf("the name %s is reserved by RocketMQ", quote(name)), i18n.Sprintf("choose another"))
	}
}

func (d *decoder) readLimits(o *object) {
	n := cmp.Or(o.fields["limits"], &node{Kind: nullNode})
	if n.Kind == mapNode {
		n.At = o.keySpans["limits"]
	}

	l := d.readObject(n, "limits", i18n.Plain("`limits`"), "limits")
	d.plan.Limits = workloads.Limits{
		LatenessP99: l.duration("lateness", defaultLateness, time.Microsecond, time.Hour),
		DropShare:   l.quantity("drops", shares, defaultDropShare, 0, 1),
		Interval:    l.duration("interval", defaultInterval, workloads.MinInterval, time.Minute),
	}
	if l.has("abortAfter") {
		d.plan.Limits.AbortAfter = new(l.duration("abortAfter", 0, 0, workloads.MaxDuration))
	}
}
