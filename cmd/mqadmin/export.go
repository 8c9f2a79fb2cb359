package main

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

var (
	clusterFlag   = flag{"c", "clusterName", "cluster", required}
	exportDirFlag = flag{"f", "filePath", "output directory; default: /tmp/rocketmq/export", 0}
)

var exportCommands = []command{
	{
		name:    "exportMetadata",
		summary: "write the topics and consumer groups of users into a file",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			exportDirFlag,
			{"t", "topic", "only the topics; -b needs this or -g", noValue},
			{"g", "subscriptionGroup", "only the consumer groups", noValue},
			{"s", "specialTopic", "the topics for retries and dead letters too", noValue},
		}),
		run: exportMetadata,
	},
	{
		name:    "exportConfigs",
		summary: "write the size of a cluster and the settings of its brokers into a file",
		flags:   flags{clusterFlag, exportDirFlag},
		run:     exportConfigs,
	},
	{
		name:    "exportMetrics",
		summary: "write the traffic of the brokers of a cluster into a file",
		flags:   flags{clusterFlag, exportDirFlag},
		run:     exportMetrics,
	},
	{
		name:    "exportPopRecord",
		summary: "roll POP records back to the format of older versions",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			{"d", "dryRun", "true: only list the brokers that would do it", boolValue},
		}),
		run: exportPopRecord,
	},
}

// writeExport writes content to a file in the directory of -f, and prints its path. JSON members called
// clientInfo stay on one line.
func (c *invocation) writeExport(name string, content any, end string) error {
	path := c.valueOr("f", "/tmp/rocketmq/export") + "/" + name
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return fmt.Errorf("exporting: %w", err)
	}
	if err := os.WriteFile(path, []byte(indentJSON(protocol.Marshal(content), "clientInfo")), 0o644); err != nil {
		return fmt.Errorf("exporting: %w", err)
	}

	c.printf("export %s success%s", path, end)
	return nil
}

func exportMetadata(c *invocation) error {
	if c.has("b") {
		return c.exportBroker(c.options["b"])
	}

	masters, err := c.targetBrokers(false)
	if err != nil {
		return err
	}

	topics := map[string]protocol.TopicConfig{}
	groups := map[string]protocol.SubscriptionGroupConfig{}
	for _, addr := range masters { // queue counts are summed; for other settings the last broker wins
		moreTopics, err := c.userTopics(addr)
		if err != nil {
			return err
		}

		for name, t := range moreTopics.TopicConfigTable {
			t.ReadQueueNums += topics[name].ReadQueueNums
			t.WriteQueueNums += topics[name].WriteQueueNums
			topics[name] = t
		}

		moreGroups, err := c.userGroups(addr)
		if err != nil {
			return err
		}

		for name, g := range moreGroups.SubscriptionGroupTable {
			g.RetryQueueNums += groups[name].RetryQueueNums
			groups[name] = g
		}
	}

	file := "metadata.json"
	content := map[string]any{"exportTime": time.Now().UnixMilli(), "topicConfigTable": topics, "subscriptionGroupTable": groups}
	switch {
	case c.has("t"):
		file = "topic.json"
		delete(content, "subscriptionGroupTable")
	case c.has("g"):
		file = "subscriptionGroup.json"
		delete(content, "topicConfigTable")
	}

	return c.writeExport(file, content, "\n")
}

// exportBroker writes one table of one broker, with its version.
func (c *invocation) exportBroker(addr string) error {
	switch {
	case c.has("t"):
		topics, err := c.userTopics(addr)
		if err != nil {
			return err
		}
		return c.writeExport("topic.json",
			map[string]any{"dataVersion": topics.DataVersion, "topicConfigTable": topics.TopicConfigTable}, "")
	case c.has("g"):
		groups, err := c.userGroups(addr)
		if err != nil {
			return err
		}
		return c.writeExport("subscriptionGroup.json",
			map[string]any{"dataVersion": groups.DataVersion, "subscriptionGroupTable": groups.SubscriptionGroupTable}, "")
	}

	return usagef("-b needs -t or -g, for one table")
}

// userTopics returns the topics of a broker without system topics. Retry and dead-letter topics are included
// only with -s.
func (c *invocation) userTopics(addr string) (*protocol.TopicConfigTable, error) {
	all, err := c.node(addr).TopicConfigs(c.ctx)
	if err != nil {
		return nil, err
	}

	system, err := c.node(addr).SystemTopics(c.ctx)
	maps.DeleteFunc(all.TopicConfigTable, func(name string, t protocol.TopicConfig) bool {
		isSystem := slices.Contains(system, name) || protocol.IsSystemTopic(name)
		isUnwantedRetry := isRetryOrDLQ(name) && !c.has("s")
		hasInvalidPerm := t.Perm < 0 || t.Perm >= protocol.PermPriority
		return isSystem || isUnwantedRetry || hasInvalidPerm
	})
	return &all, err
}

// systemGroups are groups that RocketMQ's own programs use.
var systemGroups = []string{
	"DEFAULT_CONSUMER", "DEFAULT_PRODUCER", protocol.ToolsGroup, "SCHEDULE_CONSUMER", "FILTERSRV_CONSUMER", "__MONITOR_CONSUMER",
	"CLIENT_INNER_PRODUCER", "SELF_TEST_P_GROUP", "SELF_TEST_C_GROUP", "CID_ONS-HTTP-PROXY",
	"CID_ONSAPI_PERMISSION", "CID_ONSAPI_OWNER", "CID_ONSAPI_PULL",
}

func (c *invocation) userGroups(addr string) (*protocol.SubscriptionGroupTable, error) {
	all, err := c.node(addr).GroupConfigs(c.ctx)
	maps.DeleteFunc(all.SubscriptionGroupTable, func(name string, _ protocol.SubscriptionGroupConfig) bool {
		return strings.HasPrefix(name, protocol.PrefixSystemGroup) || slices.Contains(systemGroups, name)
	})
	return &all, err
}

// pickKeys returns the entries of a table that have one of the keys.
func pickKeys(table map[string]string, keys ...string) map[string]string {
	part := map[string]string{}
	for _, key := range keys {
		if value, ok := table[key]; ok {
			part[key] = value
		}
	}
	return part
}

func exportConfigs(c *invocation) error {
	all, err := c.replicas(c.options["c"])
	if err != nil {
		return err
	}

	configs := map[string]map[string]string{}
	for _, r := range all {
		if r.id != 0 {
			continue
		}

		config, err := c.node(r.addr).Config(c.ctx, admin.Broker)
		if err != nil {
			return err
		}

		configs[r.name] = pickKeys(config, "brokerClusterName", "brokerId", "brokerName", "brokerRole", "fileReservedTime",
			"filterServerNums", "flushDiskType", "maxMessageSize", "messageDelayLevel", "msgTraceTopicName", "slaveReadEnable",
			"traceOn", "traceTopicEnable", "useTLS", "autoCreateTopicEnable", "autoCreateSubscriptionGroup")
	}

	return c.writeExport("configs.json", map[string]any{"brokerConfigs": configs, "clusterScale": map[string]int{
		"namesrvSize": len(c.nameServers), "masterBrokerSize": len(configs), "slaveBrokerSize": len(all) - len(configs),
	}}, "")
}

func exportPopRecord(c *invocation) error {
	if !c.has("b") {
		all, err := c.replicas(c.options["c"])
		return errors.Join(err, forEach(all, c.exportPopRecordOf))
	}

	config, err := c.node(c.options["b"]).Config(c.ctx, admin.Broker)
	if err != nil {
		return err
	}
	return c.exportPopRecordOf(replica{name: config["brokerName"], addr: c.options["b"]})
}

func (c *invocation) exportPopRecordOf(r replica) (err error) {
	dry := c.bool("d", false)
	outcome := ""
	if !dry {
		err = c.exec(c.slowNode(r.addr, 30*time.Second), protocol.NewRequest(protocol.CodePopRollback, nil))
	}
	if err != nil {
		outcome = " error"
	}

	c.printf("Export broker records%s, brokerName=%s, brokerAddr=%s, dryRun=%t\n", outcome, r.name, r.addr, dry)
	return err
}

// throughput is the traffic of a broker, by the keys of metrics.json.
type throughput struct {
	tps    map[string]float64
	oneDay map[string]int64 // messages
}

func exportMetrics(c *invocation) error {
	all, err := c.masters()
	if err != nil {
		return err
	}

	report := map[string]any{}
	totalTPS := map[string]float64{}
	totalOneDay := map[string]int64{}
	for _, r := range all {
		one, traffic, err := c.brokerMetrics(r.addr)
		if err != nil {
			return err
		}

		report[r.name] = one

		for name, tps := range traffic.tps {
			totalTPS["total"+strings.ToUpper(name[:1])+name[1:]] += tps
		}

		for name, count := range traffic.oneDay {
			totalOneDay[name] += count
		}
	}

	return c.writeExport("metrics.json", map[string]any{
		"evaluateReport": report, "totalData": map[string]any{"totalTps": totalTPS, "totalOneDayNum": totalOneDay},
	}, "")
}

// brokerMetrics returns one broker's section of metrics.json.
func (c *invocation) brokerMetrics(addr string) (map[string]any, *throughput, error) {
	info, err := c.node(addr).RuntimeInfo(c.ctx)
	if err != nil {
		return nil, nil, err
	}

	config, err := c.node(addr).Config(c.ctx, admin.Broker)
	if err != nil {
		return nil, nil, err
	}

	groups, err := c.userGroups(addr)
	if err != nil {
		return nil, nil, err
	}

	topics, err := c.userTopics(addr)
	if err != nil {
		return nil, nil, err
	}

	traffic, err := c.readThroughput(addr, info)
	if err != nil {
		return nil, nil, err
	}

	env := pickKeys(info, "totalMemKBytes")
	if threads, ok := config["clientCallbackExecutorThreads"]; ok { // defaults to the number of CPUs
		env["cpuNum"] = threads
	}

	return map[string]any{
		"runtimeEnv": env,
		"runtimeQuota": map[string]any{
			"diskRatio": pickKeys(info, "commitLogDiskRatio", "consumeQueueDiskRatio"), "tps": traffic.tps, "oneDayNum": traffic.oneDay,
			"messageAverageSize": info["putMessageAverageSize"], "topicSize": len(topics.TopicConfigTable),
			"groupSize": len(groups.SubscriptionGroupTable),
		},
		"runtimeVersion": map[string]any{"rocketmqVersion": protocol.VersionDesc, "clientInfo": c.clientVersions(groups)},
	}, traffic, nil
}

// readThroughput reads the traffic that a broker reports. Missing values are 0.
func (c *invocation) readThroughput(addr string, info runtimeInfo) (*throughput, error) {
	half, err := c.sumTraffic([]string{addr}, "TOPIC_PUT_NUMS", protocol.TopicHalf)
	if err != nil {
		return nil, err
	}

	delayed, err := c.sumTraffic([]string{addr}, "TOPIC_PUT_NUMS", protocol.TopicSchedule)
	if err != nil {
		return nil, err
	}

	return &throughput{
		tps: map[string]float64{
			"normalInTps": info.float("putTps"), "normalOutTps": info.float("getTransferredTps"),
			"transInTps": half.perSecond, "scheduleInTps": delayed.perSecond,
		},
		oneDay: map[string]int64{
			"normalOneDayInNum": info.yesterday("msgPutTotal"), "normalOneDayOutNum": info.yesterday("msgGetTotal"),
			"transOneDayInNum": half.today, "scheduleOneDayInNum": delayed.today,
		},
	}, nil
}

// clientVersions returns the languages and versions of the consumers that are online.
func (c *invocation) clientVersions(groups *protocol.SubscriptionGroupTable) []string {
	kinds := map[string]bool{}
	for group := range groups.SubscriptionGroupTable {
		members, _ := c.consumerConnections(group) // most groups are offline, which is not an error
		for _, m := range members.ConnectionSet {
			kinds[m.Language.String()+"%"+protocol.VersionName(m.Version)] = true
		}
	}
	return slices.Sorted(maps.Keys(kinds))
}
