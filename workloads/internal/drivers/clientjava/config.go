package clientjava

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/internal/strictyaml"
	"rmqbench/profiles/javadist"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// The client options that this package reads. All others are settings of the Java client, which the adapter applies.
const (
	versionOption      = "version"
	jarsOption         = "jars"
	pollIntervalOption = "pollNameServerInterval"
)

// The settings of the remoting client that limit a pull or a pop, and so a batch.
const (
	pullSizeSetting  = "pullBatchSize"
	pullBytesSetting = "pullBatchSizeInBytes"
	popSizeSetting   = "popBatchNums"
)

// defaultPollInterval is how often both clients refresh their routes.
const defaultPollInterval = 30 * time.Second

// suggestedKeys has the options that matter most in a failover. Only the client's classes know all of them.
var suggestedKeys = []string{
	versionOption, jarsOption, pollIntervalOption, "heartbeatBrokerInterval", "retryTimesWhenSendFailed",
	"retryAnotherBrokerWhenNotStoreOK", "sendLatencyFaultEnable", "sendMsgTimeout", "requestTimeout",
}

// reservedSettings has the settings that the ledger and the judge have to know, with what a user sets instead.
var reservedSettings = map[string]i18n.Message{
	"namesrvAddr":                option.Namesrv,
	"endpoints":                  option.Endpoint,
	"namespace":                  i18n.Sprintf("%s %s", option.Set, "namespace"),
	"useTLS":                     i18n.Sprintf("%s %s", option.Set, "tls"),
	"instanceName":               i18n.Plain("producers.NAME, consumers.NAME"),
	"producerGroup":              i18n.Plain("producers.NAME"),
	"consumerGroup":              i18n.Plain("consumers.NAME"),
	"messageModel":               i18n.Plain("consumers.NAME.broadcast"),
	"consumeFromWhere":           i18n.Plain("consumers.NAME.from"),
	"consumeThreadMin":           i18n.Plain("consumers.NAME.threads"),
	"consumeThreadMax":           i18n.Plain("consumers.NAME.threads"),
	"consumptionThreadCount":     i18n.Plain("consumers.NAME.threads"),
	"consumeMessageBatchMaxSize": i18n.Plain("consumers.NAME.batch"),
	"maxReconsumeTimes":          i18n.Plain("consumers.NAME.maxReconsume"),
	"popInvisibleTime":           i18n.Plain("consumers.NAME.invisible"),
	"clientRebalance":            i18n.Plain("consumers.NAME.mode"),
	"autoCommit":                 i18n.Plain("consumers.NAME.mode"),
	"decodeReadBody":             i18n.Plain("consumers.NAME"),
	"decodeDecompressBody":       i18n.Plain("consumers.NAME"),
}

// config is what the client options say.
type config struct {
	library           *library
	version           string // "" for the default
	jars              string // "" for those of the version
	settings          map[string]string
	routePollInterval time.Duration
}

var versionPattern = regexp.MustCompile(`^\d+\.\d+\.\d+[-.\w]*$`)

func parseConfig(o driver.Options) (config, error) {
	c := config{
		library:           &remotingLibrary,
		version:           o.Client[versionOption],
		jars:              o.Client[jarsOption],
		settings:          maps.Clone(o.Client),
		routePollInterval: defaultPollInterval,
	}
	if o.Protocol == driver.GRPC {
		c.library = &grpcLibrary
	}
	delete(c.settings, versionOption)
	delete(c.settings, jarsOption)

	for _, name := range slices.Sorted(maps.Keys(c.settings)) {
		if instead, isReserved := reservedSettings[name]; isReserved {
			return c, i18n.Errorf("client.%s: the run decides this setting; see %s", name, instead)
		}
	}

	if text, isSet := c.settings[pollIntervalOption]; isSet {
		millis, err := strconv.ParseInt(text, 10, 32)
		if err != nil || millis <= 0 {
			return c, i18n.Errorf("client.%s: want milliseconds, as in Java, such as 5000, not %q", pollIntervalOption, text)
		}
		c.routePollInterval = time.Duration(millis) * time.Millisecond
	}

	return c, c.checkVersion()
}

func (c *config) checkVersion() error {
	switch {
	case c.version == "":
		return nil
	case c.jars != "":
		return i18n.Errorf("client.version and client.jars both choose the client: leave one of them out")
	case !versionPattern.MatchString(c.version) || javadist.Before(c.version, c.library.oldestVersion):
		return i18n.Errorf("client.version: want a version of %s from %s on, such as %s, not %q",
			c.library.artifact, c.library.oldestVersion, c.library.defaultVersion, c.version)
	}
	return nil
}

// unknownSettingError returns the error for a name that is not among the settings that a client has.
func unknownSettingError(name, client string, known []string) error {
	known = slices.DeleteFunc(known, func(name string) bool { return !reservedSettings[name].IsZero() })
	known = append(known, versionOption, jarsOption)

	if nearest := strictyaml.Nearest(name, known); nearest != "" {
		return i18n.Errorf("client.%s: %s has no such setting; did you mean client.%s?", name, client, nearest)
	}
	return i18n.Errorf("client.%s: %s has no such setting; it has %s", name, client, strings.Join(known, ", "))
}

// describe implements driver.Spec.Describe.
func describe(o driver.Options) (driver.Capabilities, error) {
	c, err := parseConfig(o)
	capabilities := driver.Capabilities{
		Provider:             i18n.Sprintf("the driver %s", Name),
		Unsupported:          c.explainMissingFeature,
		CheckLimits:          c.checkLimits,
		HandlesBatches:       true,
		Crashes:              true,
		SkipsTLSVerification: c.library.isGRPC(), // rocketmq-client-java trusts every certificate
		SideEffects:          driver.SideEffects{TraceTopics: c.traceTopics(), SetsRequestMode: !c.library.isGRPC()},
	}
	return capabilities, err
}

// traceTopics returns the topics to which the client's settings make it send message traces.
func (c *config) traceTopics() (topics []string) {
	const defaultTopic = "RMQ_SYS_TRACE_TOPIC"

	// ClientConfig has the first pair of settings, and DefaultLitePullConsumer the second.
	for _, names := range []struct{ enable, topic string }{
		{"enableTrace", "traceTopic"},
		{"enableMsgTrace", "customizedTraceTopic"},
	} {
		if topic := c.settings[names.topic]; topic != "" || strings.EqualFold(c.settings[names.enable], "true") {
			topics = append(topics, cmp.Or(topic, defaultTopic))
		}
	}
	return slices.Compact(topics)
}

func (c *config) explainMissingFeature(f workloads.Feature) i18n.Message {
	if since, isNew := c.library.introduced[f]; isNew && c.version != "" && javadist.Before(c.version, since) {
		return i18n.Sprintf("%s has it from version %s on; choose another client.version", c.library.artifact, since)
	}
	if !c.library.isGRPC() {
		return i18n.None
	}

	switch f {
	case workloads.Batches:
		return i18n.Sprintf("Java's gRPC client sends messages one by one; use %s wire", option.Driver)
	case workloads.ZlibBodies, workloads.LZ4AndZstdBodies:
		return i18n.Sprintf("Java's gRPC client does not compress; use %s wire", option.Driver)
	}
	return grpcapi.Capabilities(Name).Unsupported(f)
}

// checkLimits returns an error if a plan combines features in a way for which the client has no method.
func (c *config) checkLimits(plan *workloads.Plan) error {
	for i := range plan.Consumers {
		group := &plan.Consumers[i]

		var err error
		if c.library.isGRPC() {
			err = checkGRPCConsumer(group)
		} else {
			err = cmp.Or(checkRemotingFailures(plan, group), c.checkPullSetting(group))
		}
		if err != nil {
			return err
		}
	}

	if c.library.isGRPC() {
		return checkBlankProperties(plan)
	}
	return nil
}

// checkBlankProperties returns an error for a property that proxies accept, but Java's gRPC client does not
// (Java: MessageBuilderImpl). It refuses the same tags and keys as a proxy, and those are checked for every driver.
func checkBlankProperties(plan *workloads.Plan) error {
	for i := range plan.Producers {
		for kind, text := range plan.Producers[i].Attributes() {
			isProperty := kind == workloads.AttributePropertyName || kind == workloads.AttributePropertyValue
			if isProperty && workloads.IsBlank(text) {
				return i18n.Errorf("producer group %s: Java's gRPC client refuses %s, because it has only spaces; "+
					"change it, or use %s wire", plan.Producers[i].Name, kind.Describe(text), option.Driver)
			}
		}
	}
	return nil
}

func checkGRPCConsumer(group *workloads.Consumer) error {
	isPush := group.Mode == workloads.Push || group.Mode == workloads.Orderly
	switch {
	case isPush && group.PullBatch > 0:
		return i18n.Errorf("consumer group %s: the proxy sets the batch size of Java's gRPC push consumer; "+
			"leave out `pullBatch`, or use %s wire", group.Name, option.Driver)
	case isPush && group.Batch > 1:
		return i18n.Errorf("consumer group %s: the listener of Java's gRPC push consumer takes one message at a time; "+
			"leave out `batch`, write `mode: pop` for a SimpleConsumer, or use %s wire", group.Name, option.Driver)
	}
	return nil
}

// checkRemotingFailures returns an error if the remoting client cannot treat the failures of a group as the plan says.
func checkRemotingFailures(plan *workloads.Plan, group *workloads.Consumer) error {
	exhaustsRetries := func(f workloads.Fail) bool {
		return f.Share > 0 && (f.Attempts < 0 || f.Attempts > group.MaxReconsume)
	}

	switch {
	case !plan.MayFail(group):
		return nil
	case group.Mode == workloads.Pull:
		return i18n.Errorf("consumer group %s: Java's pull consumer cannot send a failed message back; "+
			"leave out `fail`, or use `mode: push`", group.Name)
	case group.Mode == workloads.Pop && slices.ContainsFunc(plan.Failures(group), exhaustsRetries):
		return i18n.Errorf("consumer group %s: Java's remoting client never moves a message that it has popped to the dead "+
			"letter queue; set `fail.attempts` to at most `maxReconsume`, or use `mode: push`", group.Name)
	case group.Mode == workloads.Pop && group.Batch > 1:
		return i18n.Errorf("consumer group %s: any message can use up its retries in batches that fail, and Java's remoting client "+
			"never moves a message that it has popped to the dead letter queue; leave out `batch` or `fail`, or use `mode: push`",
			group.Name)
	}
	return nil
}

// checkPullSetting returns an error if a client setting, which takes precedence over `pullBatch`, makes the batches of a
// group smaller than they could be.
func (c *config) checkPullSetting(group *workloads.Consumer) error {
	name := pullSizeSetting
	if group.Mode == workloads.Pop {
		name = popSizeSetting
	}

	size, err := strconv.Atoi(c.settings[name])
	if err == nil && group.Batch > 1 && size < group.PullSizeForBatch(c.library.isGRPC()) {
		return i18n.Errorf("consumer group %s: client.%s=%d makes its batches smaller than `batch: %d`; "+
			"leave out that setting, or lower `batch`", group.Name, name, size, group.Batch)
	}
	return nil
}
