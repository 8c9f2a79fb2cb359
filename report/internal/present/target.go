package present

import (
	"cmp"
	"slices"
	"strings"

	"rmqbench/report/locale"
	"rmqbench/results"
)

var systemNames = map[string]string{
	"": "RocketMQ", "kafka": "Kafka", "rabbitmq": "RabbitMQ", "activemq": "ActiveMQ Classic", "artemis": "Artemis",
}

// System names the messaging system of a run, with the version of its first broker: "Kafka 4.4.0".
func System(run *results.Run) string {
	name := cmp.Or(systemNames[run.Profile.System], run.Profile.System)
	if i := slices.IndexFunc(run.Nodes, func(n results.Node) bool { return n.Role == "broker" }); i >= 0 {
		name = strings.Replace(name+" "+run.Nodes[i].Version, "RocketMQ refbroker", "refbroker", 1)
	}
	return locale.Clean(strings.TrimSpace(name))
}

// DurabilityLevel returns the promise as --set durability names it.
func DurabilityLevel(l locale.Language, d *results.Durability) string {
	return cmp.Or(locale.Clean(d.Level), l.Sprintf("not known"))
}

// DurabilityReason returns the settings from which a promise follows, and its limits.
func DurabilityReason(l locale.Language, d *results.Durability) string {
	settings := locale.Clean(d.SettingsText())
	note := l.Message(d.Note)
	if settings == "" || note == "" {
		return settings + note
	}
	return settings + "; " + note
}
