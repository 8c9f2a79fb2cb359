package language

import (
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads"
)

// A workload may come from an untrusted source, so its broker settings are limited to an allow list. No value can spell a path,
// a class or an address. The keys are limited too, because even a number or a boolean can open a port (listenPort),
// contact a host (fetchNamesrvAddrByAddressServer), run a script (filterServerNums) or turn off access control.
var (
	// numberSettings matches the families of settings that may be given a number or a boolean.
	numberSettings = regexp.MustCompile(`^(accessMessage|ack|allAck|asyncSend|autoCreate|brokerFastFailure|brokerHeartbeat|` +
		`brokerNotActive|brokerPermission|checkCRC|checkSync|clean|commit|consumer|default|delete|disk|fileReserved|` +
		`filterSupport|flush|haMax|haSend|haTransfer|inSync|longPolling|mappedFile|max|messageIndex|minInSync|osPageCache|` +
		`pop|priority|pull|putMessage|query|registerNameServerPeriod|reject|revive|send|shortPolling|slave|sync|timer|` +
		`totalReplicas|trace|transaction|transfer|transient|useReentrantLock|wait|warmMaped|enable(AutoInSync|CalcFilter|` +
		`ConsumeQueueExt|Lmq|Mixed|MultiDispatch|Pop|PropertyFilter|Retry|Schedule|SlaveActing))|ThreadPool(Nums|` +
		`QueueCapacity)$`)
	numberValue = regexp.MustCompile(`(?i)^(-?\d+(\.\d+)?|true|false)$`)

	// wordSettings may be given words.
	wordSettings = []string{"brokerRole", "defaultMessageRequestMode", "deleteWhen", "flushDiskType", "messageDelayLevel"}
	wordValue    = regexp.MustCompile(`^[\w ;]*$`)
)

// isTuning reports whether a broker setting is on the allow list.
func isTuning(key, value string) bool {
	return (numberSettings.MatchString(key) && numberValue.MatchString(value)) ||
		(slices.Contains(wordSettings, key) && wordValue.MatchString(value))
}

// readBrokerSettings reads the key `broker`, which has settings for brokers that the run starts. It returns nil without any.
func (d *decoder) readBrokerSettings(o *object) (settings map[string]string) {
	n := o.fields["broker"]
	if n == nil || n.Kind == nullNode {
		return nil
	}

	if n.Kind != mapNode {
		d.reportWrongKind(n, o.pathTo("broker"), i18n.Plain("`broker`"), i18n.Sprintf("a mapping from settings to values"),
			i18n.Sprintf("for example `broker: {flushDiskType: SYNC_FLUSH}`"))
		return nil
	}

	for _, e := range n.Entries {
		path := o.pathTo("broker") + "." + e.Key
		switch {
		case !brokerKey.MatchString(e.Key):
			d.Report(e.At, path, i18n.Sprintf("a setting of a broker cannot be called %s", quote(e.Key)),
				i18n.Sprintf("use the key of Java's configuration, for example `flushDiskType`"))
		case e.Value.Kind != scalarNode:
			d.Report(e.At, path, i18n.Sprintf("%s must be a single value, found %s", quote(e.Key), e.Value.Describe()), i18n.None)
		case strings.ContainsAny(e.Value.Text, "\n\r\x00"):
			d.Report(e.Value.At, path, i18n.Sprintf("the value of %s must be one line", quote(e.Key)), i18n.None)
		case e.At.Set == 0 && !e.Value.Broken && !isTuning(e.Key, e.Value.Text):
			problem := i18n.Sprintf("a workload cannot set %s to this value", quote(e.Key))
			hint := i18n.Sprintf("a workload may only tune brokers; if you trust this setting, use `%s %s=…` or a profile",
				option.Set, path)
			if near := nearest(e.Key, wordSettings); near != "" && near != e.Key {
				problem = i18n.Sprintf("a workload cannot set %s", quote(e.Key))
				hint = i18n.Sprintf("did you mean `%s`?", near)
			}
			d.Report(e.At, path, problem, hint)
		default:
			settings = withSetting(settings, e.Key, e.Value.Text)
		}
	}
	return settings
}

// withSetting adds a setting to a map that may be nil.
func withSetting(settings map[string]string, key, value string) map[string]string {
	if settings == nil {
		settings = map[string]string{}
	}
	settings[key] = value
	return settings
}

// enableSQLFilters enables SQL filters in brokers that the run starts: they are off by default.
func (d *decoder) enableSQLFilters() {
	const key = "enablePropertyFilter"
	if _, set := d.plan.Broker[key]; !set && d.plan.Uses(workloads.SQLFilters) {
		d.plan.Broker = withSetting(d.plan.Broker, key, "true")
	}
}
