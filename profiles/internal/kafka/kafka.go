// Package kafka is the target.Adapter for Apache Kafka. Each node is one JVM that is both broker and controller
// (KRaft), and its settings are the keys of server.properties. The master is the node that leads the most partitions.
package kafka

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"maps"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
)

const (
	stopTimeout = 10 * time.Second // nodes that stop together wait in vain for a quorum of controllers

	clusterID = "cm1xYmVuY2gtY2x1c3Rlcg" // any 16 bytes in base64

	flushKey, minInSyncKey, replicasKey = "log.flush.interval.messages", "min.insync.replicas", "default.replication.factor"
)

// jvmFlags are the options for performance that Kafka's start script sets.
var jvmFlags = []string{"-XX:MaxGCPauseMillis=20", "-XX:InitiatingHeapOccupancyPercent=35", "-XX:+ExplicitGCInvokesConcurrent"}

// managedKeys are set by this package.
var managedKeys = []string{
	"process.roles", "node.id", "log.dirs", "listeners", "controller.listener.names", "inter.broker.listener.name",
	"controller.quorum.voters",
}

// unlistedKeys are valid, but missing from the log: the overrides for one listener, and the keys of the authorizer.
var unlistedKeys = regexp.MustCompile(`^(listener\.name\..+|super\.users|allow\.everyone\.if\.no\.acl\.found)$`)

type adapter struct{ javadist.Server }

// New returns the adapter for a profile. It does no I/O.
func New(spec *target.Spec, opt target.Options) target.Adapter {
	version := cmp.Or(spec.Java.Version, "4.4.0")
	product := javadist.Product{
		Name:    "Kafka",
		Version: version,
		MinJava: 17,
		Artifacts: []string{
			"org.slf4j:slf4j-simple:1.7.36", "org.apache.kafka:kafka_2.13:" + version,
		},
	}
	return &adapter{javadist.Server{Base: target.Base{Spec: spec, Options: opt, Managed: managedKeys}, Product: product}}
}

func (a *adapter) Tune(level target.Durability) (target.Tuning, error) {
	switch level {
	case target.Fsync:
		return target.Tuning{Broker: map[string]string{flushKey: "1"}, Client: map[string]string{"acks": "1"}}, nil
	case target.Replicated:
		return target.Tuning{Broker: map[string]string{minInSyncKey: "2"}, Client: map[string]string{"acks": "all"}}, nil
	}

	return target.Tuning{Client: map[string]string{"acks": "1"}}, nil
}

func (a *adapter) TuneClients(level target.Durability) (map[string]string, error) {
	if level == target.Fsync { // the brokers are not told to sync, so acks=1 would only weaken the promise
		return nil, nil
	}
	tuning, err := a.Tune(level)
	return tuning.Client, err
}

// clientSettings returns the options of the clients on which a promise depends.
func (a *adapter) clientSettings() map[string]string {
	return map[string]string{"acks": cmp.Or(a.Spec.Client["acks"], "all")}
}

func (a *adapter) ObservedPromise(map[string]string) target.Promise {
	return target.Promise{Settings: a.clientSettings(), Note: i18n.Sprintf("it depends on the settings of the brokers and topics")}
}

func (a *adapter) Promise(broker map[string]string) target.Promise {
	settings := a.clientSettings()
	number := func(key string, byDefault int64) int64 {
		settings[key] = cmp.Or(broker[key], strconv.FormatInt(byDefault, 10))
		n, _ := strconv.ParseInt(settings[key], 10, 64) // a broker does not start with another value
		return n
	}

	level := target.Memory
	if number(flushKey, 1<<63-1) == 1 {
		level = target.Fsync
	}
	if min(number(minInSyncKey, 1), number(replicasKey, 1)) > 1 && settings["acks"] == "all" {
		level = target.Replicated
	}

	return target.Promise{Level: level, Settings: settings}
}

func (a *adapter) Launcher(ctx context.Context) (target.Launcher, error) { return a, a.Install(ctx) }

func (*adapter) PortOffsets(int) []int { return []int{0, 1} } // the second is the controller's

// StartOrder starts all nodes together, because none is ready before a majority has elected a controller.
func (a *adapter) StartOrder() [][]int { return [][]int{a.Spec.WithRole(target.RoleBroker)} }

func (a *adapter) Configure(node int, all []target.Placement) target.Launch {
	var voters []string
	for id, at := range all {
		voters = append(voters, fmt.Sprintf("%d@%s:%d", id, target.Loopback, at.Port+1))
	}

	at := all[node]
	settings := a.Spec.BrokerSettings(node, a.Options.Overrides)
	maps.Copy(settings, map[string]string{
		"process.roles": "broker,controller", "node.id": strconv.Itoa(node), "log.dirs": filepath.Join(at.Dir, "data"),
		"listeners":                 fmt.Sprintf("BROKER://%s,CONTROLLER://%s:%d", at.Address(), target.Loopback, at.Port+1),
		"controller.listener.names": "CONTROLLER", "inter.broker.listener.name": "BROKER",
		"controller.quorum.voters":       strings.Join(voters, ","),
		"listener.security.protocol.map": cmp.Or(settings["listener.security.protocol.map"], "BROKER:PLAINTEXT,CONTROLLER:PLAINTEXT"),
	})

	launch := a.Launch(node, at, jvmFlags...)
	launch.Init = slices.Concat(launch.Argv,
		[]string{"kafka.tools.StorageTool", "format", "--ignore-formatted", "-t", clusterID, "-c", at.ConfigFile})
	launch.Argv = append(launch.Argv, "kafka.Kafka", at.ConfigFile)
	launch.Files = map[string][]byte{at.ConfigFile: bytes.ReplaceAll(target.FormatSettings(settings), []byte(`\`), []byte(`\\`))}
	launch.ReadyLine = "Kafka Server started"
	launch.StopTimeout = stopTimeout
	launch.CheckLog = func(log string) error { return checkKeys(settings, log) }
	return launch
}

// checkKeys refuses the keys that Kafka would ignore silently. It prints those that it knows when it starts.
func checkKeys(settings map[string]string, log string) error {
	unknown := slices.DeleteFunc(slices.Sorted(maps.Keys(settings)), func(key string) bool {
		return strings.Contains(log, "\t"+key+" = ") || unlistedKeys.MatchString(key)
	})
	if len(unknown) > 0 {
		return target.UsageError(i18n.Errorf("unknown settings of Kafka: %s; its log lists the known ones after \"KafkaConfig values\"",
			strings.Join(unknown, ", ")))
	}
	return nil
}
