package main

import (
	"cmp"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

// optionalTargetFlags are the flags of commands that go to all brokers if no cluster is given.
var optionalTargetFlags = flags{
	{"b", "brokerAddr", "`HOST:PORT` of one broker", 0},
	{"c", "cluster", "the brokers of this cluster; default: all that the name servers know", 0},
}

var intervalFlag = flag{"i", "interval", "repeat at this interval in seconds, until interrupted", int32Value}

var brokerCommands = []command{
	{
		name:    "updateBrokerConfig",
		summary: "change a setting of brokers",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			{"a", "updateAllBroker", "with any value: the slaves of the cluster too", 0},
		}, settingFlags),
		run: updateBrokerConfig,
	},
	{
		name:    "getBrokerConfig",
		summary: "show the settings of brokers",
		flags:   brokerOrClusterFlags,
		run:     getBrokerConfig,
	},
	{
		name:    "brokerStatus",
		summary: "show the runtime information of brokers",
		flags:   brokerOrAllFlags,
		run:     brokerStatus,
	},
	{
		name:    "brokerConsumeStats",
		summary: "show the offsets and lag of all consumer groups on a broker, by queue",
		flags: flags{
			{"b", "brokerAddr", "`HOST:PORT` of the broker", required},
			{"t", "timeoutMillis", "timeout in ms; default: 50000", int32Value},
			{"l", "level", "leave out queues with a smaller backlog; default: 0", int64Value},
			{"o", "order", "true: only ordered topics", boolValue},
		},
		run: brokerConsumeStats,
	},
	{
		name:    "sendMsgStatus",
		summary: "send messages to a broker and show how long each takes",
		flags: flags{
			{"b", "brokerName", "name of the broker, and of the topic that the messages go to", required},
			{"s", "messageSize", "bytes of a message; default: 128", int64Value},
			{"c", "count", "how many messages; default: 50", int64Value},
		},
		run: sendMsgStatus,
	},
	{
		name:    "cleanExpiredCQ",
		summary: "delete consume queues whose messages are all gone",
		flags:   optionalTargetFlags,
		run:     cleanCommand(protocol.CodeCleanExpiredConsumeQueue),
	},
	{
		name:    "deleteExpiredCommitLog",
		summary: "delete expired files of the commit log now",
		flags:   optionalTargetFlags,
		run:     cleanCommand(protocol.CodeDeleteExpiredCommitLog),
	},
	{
		name:    "cleanUnusedTopic",
		summary: "delete the queues of topics that do not exist any more",
		flags:   optionalTargetFlags,
		run:     cleanCommand(protocol.CodeCleanUnusedTopic),
	},
	{
		name:    "resetMasterFlushOffset",
		summary: "set the offset up to which a slave considers its master flushed",
		flags: flags{
			{"b", "brokerAddr", "`HOST:PORT` of the slave", required},
			{"o", "offset", "offset in the commit log", required | int64Value},
		},
		run: resetMasterFlushOffset,
	},
	{
		name:    "getBrokerEpoch",
		summary: "show the master epochs in the commit logs of replicas",
		flags: flags{
			{"c", "clusterName", "the brokers of this cluster, if -b is not given", anyOf},
			{"b", "brokerName", "the brokers of this name", anyOf},
			intervalFlag,
		},
		run: getBrokerEpoch,
	},
	{
		name:    "getColdDataFlowCtrInfo",
		summary: "show the cold data reads of groups, and their limits",
		flags:   brokerOrClusterFlags,
		run:     getColdReads,
	},
	{
		name:    "updateColdDataFlowCtrGroupConfig",
		summary: "limit the cold data reads of a group",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			consumerGroupFlag,
			{"v", "threshold", "bytes per flow control interval", required | int64Value},
		}),
		run: limitColdReads,
	},
	{
		name:    "removeColdDataFlowCtrGroupConfig",
		summary: "remove the limit on the cold data reads of a group",
		flags:   slices.Concat(brokerOrClusterFlags, flags{consumerGroupFlag}),
		run:     unlimitColdReads,
	},
	{
		name:    "setCommitLogReadAheadMode",
		summary: "set the read-ahead mode of the commit log",
		flags: slices.Concat(brokerOrClusterFlags, flags{
			{"m", "commitLogReadAheadMode", "0: read ahead, 1: random access", required},
		}),
		run: setReadAhead,
	},
	{
		name:    "queryCq",
		summary: "show entries of a consume queue",
		flags: flags{
			{"t", "topic", "topic", required},
			{"q", "queue", "queue id", required | int32Value},
			{"i", "index", "offset of the first entry", required | int64Value},
			{"c", "count", "how many; default: 10", int32Value},
			{"b", "broker", "`HOST:PORT` of the broker; default: the first master with the topic", 0},
			{"g", "consumer", "show whether they pass the filter of this group", 0},
		},
		run: queryConsumeQueue,
	},
	{
		name:    "checkRocksdbCqWriteProgress",
		summary: "compare the consume queue files of brokers with their copies in RocksDB",
		flags: flags{
			{"c", "cluster", "cluster", required},
			{"t", "topic", "only this topic", 0},
			{"cf", "checkFrom", "only messages since this time, in ms since 1970; default: 30 days ago", int64Value},
		},
		run: checkRocksDB,
	},
}

func updateBrokerConfig(c *invocation) error {
	key := c.options["k"]
	value := c.options["v"]

	perm, err := strconv.Atoi(value)
	isPermission := err == nil && perm >= 0 && perm <= 7
	if key == "brokerPermission" && !isPermission {
		return usagef("brokerPermission is the sum of 4 (read), 2 (write) and 1 (inherit), not %s", value)
	}

	return c.forTargets(c.has("a"), func(addr string) error {
		return c.confirm(c.updateSetting(addr, admin.Broker), "update broker config success, %s\n", addr)
	})
}

// showPerBroker calls show for the broker of -b, or for each broker of a cluster with slaves after their
// master. It prints a heading for each.
func (c *invocation) showPerBroker(indent string, show func(addr string) error) error {
	if addr, ok := c.options["b"]; ok {
		c.printf("%s============%s============\n", indent, addr)
		return show(addr)
	}

	all, err := c.replicas(c.options["c"])
	var failed error
	master := ""
	for i, r := range all {
		if i == 0 || r.name != all[i-1].name {
			master = "NO_MASTER"
			if r.id == 0 {
				master = r.addr
			}
			c.printf("%s============Master: %s============\n", indent, master)
		}

		if r.id != 0 {
			c.printf("%s============My Master: %s=====Slave: %s============\n", indent, master, r.addr)
		}

		failed = errors.Join(failed, show(r.addr))
	}

	return errors.Join(err, failed)
}

func getBrokerConfig(c *invocation) error {
	return c.showPerBroker("", func(addr string) error {
		all, err := c.node(addr).Config(c.ctx, admin.Broker)
		if err == nil {
			c.printSettings(all)
			c.printf("\n")
		}
		return err
	})
}

// cleanCommand returns a command that sends a request without a header to the target brokers.
func cleanCommand(code protocol.RequestCode) func(*invocation) error {
	return func(c *invocation) error {
		addrs, err := c.targetOrAllBrokers()
		if err != nil {
			return err
		}
		err = forEach(addrs, func(addr string) error { return c.exec(c.node(addr), protocol.NewRequest(code, nil)) })
		return c.confirm(err, "success\n")
	}
}

func resetMasterFlushOffset(c *invocation) error {
	request := protocol.NewRequest(protocol.CodeResetMasterFlushOffset,
		&protocol.ResetMasterFlushOffsetHeader{MasterFlushOffset: c.int64("o", 0)})
	return c.confirm(c.exec(c.node(c.options["b"]), request), "reset master flush offset to %s success\n", c.options["o"])
}

func getBrokerEpoch(c *invocation) error {
	return c.repeatAtInterval(func() error {
		find, name := c.replicas, c.options["c"]
		if c.has("b") {
			find = c.replicasNamed
			name = c.options["b"]
		}

		all, err := find(name)
		if err != nil {
			return err
		}
		return forEach(all, c.printEpochs)
	})
}

func (c *invocation) printEpochs(r replica) error {
	log, err := c.node(r.addr).Epochs(c.ctx)
	if err != nil {
		return err
	}

	c.printf("\n#clusterName\t%s\n#brokerName\t%s\n#brokerAddr\t%s\n#brokerId\t%d", log.ClusterName, log.BrokerName,
		r.addr, log.BrokerID)

	for i, e := range log.EpochList {
		if i == len(log.EpochList)-1 {
			e.EndOffset = log.MaxOffset
		}
		c.printf("\n#Epoch: EpochEntry{epoch=%d, startOffset=%d, endOffset=%d}", e.Epoch, e.StartOffset, e.EndOffset)
	}

	c.printf("\n")
	return nil
}

// runtimeInfo is the result of GET_BROKER_RUNTIME_INFO. It is nil if the broker did not respond.
type runtimeInfo map[string]string

// valueOr returns a value, or missing if the broker responded without it.
func (i runtimeInfo) valueOr(key, missing string) string {
	if v, ok := i[key]; ok || i == nil {
		return v
	}
	return missing
}

// float returns the first number of a value, 0 if there is none.
func (i runtimeInfo) float(key string) float64 {
	first, _, _ := strings.Cut(i[key], " ")
	n, _ := strconv.ParseFloat(first, 64)
	return n
}

// yesterday and today return how much a message counter grew on that day.
func (i runtimeInfo) yesterday(key string) int64 {
	return int64(i.float(key+"TodayMorning") - i.float(key+"YesterdayMorning"))
}

func (i runtimeInfo) today(key string) int64 {
	return int64(i.float(key+"TodayNow") - i.float(key+"TodayMorning"))
}

func brokerStatus(c *invocation) error {
	return c.forTargets(true, func(addr string) error {
		info, err := c.node(addr).RuntimeInfo(c.ctx)
		for _, key := range slices.Sorted(maps.Keys(info)) {
			if c.has("c") {
				c.printf("%-24s ", addr)
			}
			c.printf("%-32s: %s\n", key, info[key])
		}
		return err
	})
}

func brokerConsumeStats(c *invocation) error {
	limit := time.Duration(c.int64("t", 50_000)) * time.Millisecond // the response covers every group and topic
	all, err := c.slowNode(c.options["b"], limit).BrokerConsumeStats(c.ctx, c.bool("o", false))
	if err != nil {
		return err
	}

	c.printf("%-64s  %-64s  %-32s  %-4s  %-20s  %-20s  %-20s  %s\n",
		"#Topic", "#Group", "#Broker Name", "#QID", "#Broker Offset", "#Consumer Offset", "#Diff", "#LastTime")

	for _, groups := range all.ConsumeStatsList {
		for _, group := range slices.Sorted(maps.Keys(groups)) {
			for _, stats := range groups[group] {
				c.printConsumeStats(group, stats.OffsetTable)
			}
		}
	}

	c.printf("\nDiff Total: %d\n", all.TotalDiff)
	return nil
}

// printConsumeStats leaves out queues of which the group has consumed nothing.
func (c *invocation) printConsumeStats(group string, queues map[protocol.MessageQueue]protocol.OffsetWrapper) {
	minLag := c.int64("l", 0)
	for _, q := range sortedQueues(queues) {
		o := queues[q]
		diff := o.BrokerOffset - o.ConsumerOffset
		if diff < minLag || o.LastTimestamp <= 0 {
			continue
		}
		c.printf("%-64.64s  %-64s  %-32.32s  %-4d  %-20d  %-20d  %-20d  %s\n",
			q.Topic, group, q.BrokerName, q.QueueID, o.BrokerOffset, o.ConsumerOffset, diff,
			time.UnixMilli(o.LastTimestamp).Format(time.DateTime))
	}
}

func sendMsgStatus(c *invocation) error {
	send, err := c.brokerSender(c.options["b"], "PID_SMSC")
	if err != nil {
		return err
	}
	if _, err := send(); err != nil { // not timed: it opens the connection
		return err
	}

	for range c.int64("c", 50) {
		begin := time.Now()
		result, err := send()
		if err != nil {
			return err
		}
		c.printf("rt=%dms, SendResult=%s\n", time.Since(begin).Milliseconds(), result)
	}

	return nil
}

func getColdReads(c *invocation) error {
	return c.showPerBroker(" ", func(addr string) error {
		info, err := c.node(addr).ColdReads(c.ctx)
		if info == nil {
			return c.confirm(err, "Broker[%s] has no cold ctr table !\n", addr)
		}

		groups := map[string]any{}
		for group, r := range info.RuntimeTable {
			groups[group] = map[string]any{
				"coldAcc":                r.ColdAcc,
				"createTimeFormat":       time.UnixMilli(r.CreateTimeMills).Format(time.DateTime),
				"lastColdReadTimeFormat": time.UnixMilli(r.LastColdReadTimeMills).Format(time.DateTime),
			}
		}

		c.printf("%s\n", indentJSON(protocol.Marshal(map[string]any{
			"runtimeTable": groups, "configTable": info.ConfigTable, "globalAcc": info.GlobalAcc,
			"cgColdReadThreshold": info.CgColdReadThreshold, "globalColdReadThreshold": info.GlobalColdReadThreshold,
		})))
		return nil
	})
}

func limitColdReads(c *invocation) error {
	limit := c.options["g"] + "=" + c.options["v"] + "\n"
	return c.sendToTargets(false, "updateColdDataFlowCtrGroupConfig success, %s\n",
		&protocol.Command{Code: protocol.CodeUpdateColdDataFlowCtrConfig, Body: []byte(limit)})
}

func unlimitColdReads(c *invocation) error {
	return c.sendToTargets(false, "remove broker cold read threshold success, %s\n",
		&protocol.Command{Code: protocol.CodeRemoveColdDataFlowCtrConfig, Body: []byte(c.options["g"])})
}

func setReadAhead(c *invocation) error {
	mode := c.options["m"]
	if mode != "0" && mode != "1" {
		return usagef("-m %s: want 0 or 1", mode)
	}

	return c.showPerBroker(" ", func(addr string) error {
		resp, err := c.node(addr).Do(c.ctx, protocol.NewRequest(protocol.CodeSetCommitLogReadMode,
			&protocol.SetCommitLogReadModeRequestHeader{Mode: mode}))
		if err == nil {
			c.printf("commitLog set readAhead mode rstStr%s\n", cmp.Or(resp.Remark, "null"))
		}
		return err
	})
}

const separatorLine = "======================================\n"

func queryConsumeQueue(c *invocation) error {
	topic := c.options["t"]
	index := c.int64("i", 0)
	addr, err := c.brokerOf(topic)
	if err != nil {
		return err
	}

	queue, err := c.node(addr).ConsumeQueue(c.ctx, &protocol.QueryConsumeQueueRequestHeader{
		Topic:         topic,
		QueueID:       c.int32("q", 0),
		Index:         index,
		Count:         c.int32("c", 10),
		ConsumerGroup: c.options["g"],
	})
	if err != nil {
		return err
	}
	if s := queue.SubscriptionData; s != nil {
		c.printf("Subscription data: \n%s\n"+separatorLine, indentJSON(protocol.Marshal(s), "tagsSet", "codeSet"))
	}
	if queue.FilterData != "" {
		c.printf("Filter data: \n%s\n"+separatorLine, queue.FilterData)
	}

	c.printf("Queue data: \nmax: %d, min: %d\n"+separatorLine, queue.MaxQueueIndex, queue.MinQueueIndex)

	for i, d := range queue.QueueData {
		c.printf("idx: %d\nConsumeQueueData{physicOffset=%d, physicSize=%d, tagsCode=%d, "+
			"extendDataJson='%s', bitMap='%s', eval=%t, msg='%s'}\n"+separatorLine,
			index+int64(i), d.PhysicOffset, d.PhysicSize, d.TagsCode, cmp.Or(d.ExtendDataJSON, "null"),
			cmp.Or(d.BitMap, "null"), d.Eval, cmp.Or(d.Msg, "null"))
	}

	return nil
}

func checkRocksDB(c *invocation) error {
	all, err := c.masters()
	if err != nil {
		return err
	}

	since := c.int64("cf", time.Now().AddDate(0, 0, -30).UnixMilli())
	return forEach(all, func(r replica) error {
		result, err := c.node(r.addr).CheckRocksDB(c.ctx,
			&protocol.CheckRocksDBCQWriteProgressRequestHeader{Topic: c.options["t"], CheckStoreTime: since})
		const failed = 3
		switch {
		case err != nil:
			return err
		case result.CheckStatus == failed:
			c.printf("%s check error, please check log... errInfo: %s\n", r.name, result.CheckResult)
			return errors.New(r.name + " could not compare the queues")
		}

		c.printf("%s check doing, please wait and get the result from log... \n", r.name)
		return nil
	})
}
