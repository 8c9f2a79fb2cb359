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

// orAll are the flags of commands that go to all brokers if no cluster is given.
var orAll = flags{
	{"b", "brokerAddr", "`HOST:PORT` of one broker", 0},
	{"c", "cluster", "the brokers of this cluster; default: all that the name servers know", 0},
}

var (
	coldGroup   = flag{"g", "consumerGroup", "consumer group", required}
	everySecond = flag{"i", "interval", "repeat every so many seconds, until interrupted", count}
)

var brokerCommands = []command{
	{name: "updateBrokerConfig", about: "change a setting of brokers", flags: slices.Concat(oneOrCluster, flags{
		{"a", "updateAllBroker", "with any value: the slaves of the cluster too", 0},
	}, setting), run: updateBrokerConfig},
	{name: "getBrokerConfig", about: "show the settings of brokers", flags: oneOrCluster, run: getBrokerConfig},
	{name: "brokerStatus", about: "show what brokers tell of their state", flags: oneOrAll, run: brokerStatus},
	{name: "brokerConsumeStats", about: "show how far the consumer groups of a broker are, queue by queue", flags: flags{
		{"b", "brokerAddr", "`HOST:PORT` of the broker", required},
		{"t", "timeoutMillis", "how long the broker may take; default: 50000", count},
		{"l", "level", "leave out queues with a smaller backlog; default: 0", number},
		{"o", "order", "true: only topics in order", yesNo},
	}, run: brokerConsumeStats},
	{name: "sendMsgStatus", about: "send messages to a broker and show how long each takes", flags: flags{
		{"b", "brokerName", "name of the broker, and of the topic that the messages go to", required},
		{"s", "messageSize", "bytes of a message; default: 128", number},
		{"c", "count", "how many messages; default: 50", number},
	}, run: sendMsgStatus},
	{name: "cleanExpiredCQ", about: "delete consume queues whose messages are all gone", flags: orAll, run: clean(protocol.CodeCleanExpiredConsumeQueue)},
	{name: "deleteExpiredCommitLog", about: "delete expired files of the commit log now", flags: orAll, run: clean(protocol.CodeDeleteExpiredCommitLog)},
	{name: "cleanUnusedTopic", about: "delete the queues of topics that do not exist any more", flags: orAll, run: clean(protocol.CodeCleanUnusedTopic)},
	{name: "resetMasterFlushOffset", about: "tell a slave up to which offset its master has flushed", flags: flags{
		{"b", "brokerAddr", "`HOST:PORT` of the slave", required},
		{"o", "offset", "offset in the commit log", required | number},
	}, run: resetMasterFlushOffset},
	{name: "getBrokerEpoch", about: "show which masters wrote the commit logs of replicas", flags: flags{
		{"c", "clusterName", "the brokers of this cluster, if -b is not given", some},
		{"b", "brokerName", "the brokers of this name", some},
		everySecond,
	}, run: getBrokerEpoch},
	{name: "getColdDataFlowCtrInfo", about: "show how much old data groups read, and their limits", flags: oneOrCluster, run: getColdReads},
	{name: "updateColdDataFlowCtrGroupConfig", about: "limit how much old data a group may read", flags: slices.Concat(oneOrCluster, flags{
		coldGroup, {"v", "threshold", "bytes in a while", required | number},
	}), run: limitColdReads},
	{name: "removeColdDataFlowCtrGroupConfig", about: "remove the limit on how much old data a group may read", flags: slices.Concat(oneOrCluster, flags{coldGroup}), run: unlimitColdReads},
	{name: "setCommitLogReadAheadMode", about: "set how the system reads the files of the commit log", flags: slices.Concat(oneOrCluster, flags{
		{"m", "commitLogReadAheadMode", "0: read ahead, 1: read only what is asked for", required},
	}), run: setReadAhead},
	{name: "queryCq", about: "show entries of a consume queue", flags: flags{
		{"t", "topic", "topic", required},
		{"q", "queue", "number of the queue", required | count},
		{"i", "index", "offset of the first entry", required | number},
		{"c", "count", "how many; default: 10", count},
		{"b", "broker", "`HOST:PORT` of the broker; default: the first master with the topic", 0},
		{"g", "consumer", "show whether they pass the filter of this group", 0},
	}, run: queryQueue},
	{name: "checkRocksdbCqWriteProgress", about: "have brokers compare consume queues in files with those in RocksDB", flags: flags{
		{"c", "cluster", "cluster", required},
		{"t", "topic", "only this topic", 0},
		{"cf", "checkFrom", "only messages since this time, in ms since 1970; default: 30 days ago", number},
	}, run: checkRocksDB},
}

func updateBrokerConfig(c *call) error {
	key, value := c.given["k"], c.given["v"]
	if perm, err := strconv.Atoi(value); key == "brokerPermission" && (err != nil || perm < 0 || perm > 7) {
		return usagef("brokerPermission is the sum of 4 (read), 2 (write) and 1 (inherit), not %s", value)
	}
	return c.forChosen(c.has("a"), func(addr string) error {
		return c.confirm(c.set(addr, admin.Broker), "update broker config success, %s\n", addr)
	})
}

// headed runs show for the broker of -b, or for each broker of a cluster, slaves after
// their master. A line above each output says which broker it is.
func (c *call) headed(indent string, show func(addr string) error) error {
	if addr, ok := c.given["b"]; ok {
		c.printf("%s============%s============\n", indent, addr)
		return show(addr)
	}
	all, err := c.replicas(c.given["c"])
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

func getBrokerConfig(c *call) error {
	return c.headed("", func(addr string) error {
		all, err := c.node(addr).Config(c.ctx, admin.Broker)
		if err == nil {
			c.printSettings(all)
			c.printf("\n")
		}
		return err
	})
}

// clean returns a command that sends a request without fields to all chosen brokers.
func clean(code protocol.RequestCode) func(*call) error {
	return func(c *call) error {
		addrs, err := c.everywhere()
		if err != nil {
			return err
		}
		err = each(addrs, func(addr string) error { return c.exec(c.node(addr), protocol.NewRequest(code, nil)) })
		return c.confirm(err, "success\n")
	}
}

func resetMasterFlushOffset(c *call) error {
	request := protocol.NewRequest(protocol.CodeResetMasterFlushOffset, &protocol.ResetMasterFlushOffsetHeader{MasterFlushOffset: c.number("o", 0)})
	return c.confirm(c.exec(c.node(c.given["b"]), request), "reset master flush offset to %s success\n", c.given["o"])
}

func getBrokerEpoch(c *call) error {
	return c.repeat(func() error {
		find, name := c.replicas, c.given["c"]
		if c.has("b") {
			find, name = c.named, c.given["b"]
		}
		all, err := find(name)
		if err != nil {
			return err
		}
		return each(all, c.printEpochs)
	})
}

func (c *call) printEpochs(r replica) error {
	log, err := c.node(r.addr).Epochs(c.ctx)
	if err != nil {
		return err
	}
	c.printf("\n#clusterName\t%s\n#brokerName\t%s\n#brokerAddr\t%s\n#brokerId\t%d", log.ClusterName, log.BrokerName, r.addr, log.BrokerID)
	for i, e := range log.EpochList {
		if i == len(log.EpochList)-1 {
			e.EndOffset = log.MaxOffset
		}
		c.printf("\n#Epoch: EpochEntry{epoch=%d, startOffset=%d, endOffset=%d}", e.Epoch, e.StartOffset, e.EndOffset)
	}
	c.printf("\n")
	return nil
}

// brokerInfo is the state that a broker reports. It is empty if the broker does not answer.
type brokerInfo map[string]string

// or returns a value, or a default if only this value is missing.
func (i brokerInfo) or(key, missing string) string {
	if v, ok := i[key]; ok || i == nil {
		return v
	}
	return missing
}

// number returns the first number of a value, 0 if there is none.
func (i brokerInfo) number(key string) float64 {
	first, _, _ := strings.Cut(i[key], " ")
	n, _ := strconv.ParseFloat(first, 64)
	return n
}

// yesterday and today return how much a count of messages grew.
func (i brokerInfo) yesterday(key string) int64 {
	return int64(i.number(key+"TodayMorning") - i.number(key+"YesterdayMorning"))
}

func (i brokerInfo) today(key string) int64 {
	return int64(i.number(key+"TodayNow") - i.number(key+"TodayMorning"))
}

func brokerStatus(c *call) error {
	return c.forChosen(true, func(addr string) error {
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

func brokerConsumeStats(c *call) error {
	limit := time.Duration(c.number("t", 50_000)) * time.Millisecond // the answer has every group on every topic
	all, err := c.slowNode(c.given["b"], limit).BrokerConsumeStats(c.ctx, c.yes("o", false))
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
func (c *call) printConsumeStats(group string, queues map[protocol.MessageQueue]protocol.OffsetWrapper) {
	least := c.number("l", 0)
	for _, q := range inOrder(queues) {
		o := queues[q]
		diff := o.BrokerOffset - o.ConsumerOffset
		if diff < least || o.LastTimestamp <= 0 {
			continue
		}
		c.printf("%-64.64s  %-64s  %-32.32s  %-4d  %-20d  %-20d  %-20d  %s\n",
			q.Topic, group, q.BrokerName, q.QueueID, o.BrokerOffset, o.ConsumerOffset, diff, time.UnixMilli(o.LastTimestamp).Format(time.DateTime))
	}
}

func sendMsgStatus(c *call) error {
	send, err := c.sender(c.given["b"], "PID_SMSC")
	if err != nil {
		return err
	}
	if _, err := send(); err != nil { // the first one makes the connection
		return err
	}
	for range c.number("c", 50) {
		begin := time.Now()
		result, err := send()
		if err != nil {
			return err
		}
		c.printf("rt=%dms, SendResult=%s\n", time.Since(begin).Milliseconds(), result)
	}
	return nil
}

func getColdReads(c *call) error {
	return c.headed(" ", func(addr string) error {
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
		c.printf("%s\n", pretty(protocol.Marshal(map[string]any{
			"runtimeTable": groups, "configTable": info.ConfigTable, "globalAcc": info.GlobalAcc,
			"cgColdReadThreshold": info.CgColdReadThreshold, "globalColdReadThreshold": info.GlobalColdReadThreshold,
		})))
		return nil
	})
}

func limitColdReads(c *call) error {
	limit := c.given["g"] + "=" + c.given["v"] + "\n"
	return c.tell(false, "updateColdDataFlowCtrGroupConfig success, %s\n",
		&protocol.Command{Code: protocol.CodeUpdateColdDataFlowCtrConfig, Body: []byte(limit)})
}

func unlimitColdReads(c *call) error {
	return c.tell(false, "remove broker cold read threshold success, %s\n",
		&protocol.Command{Code: protocol.CodeRemoveColdDataFlowCtrConfig, Body: []byte(c.given["g"])})
}

func setReadAhead(c *call) error {
	mode := c.given["m"]
	if mode != "0" && mode != "1" {
		return usagef("-m %s: want 0 or 1", mode)
	}
	return c.headed(" ", func(addr string) error {
		resp, err := c.node(addr).Do(c.ctx, protocol.NewRequest(protocol.CodeSetCommitLogReadMode, &protocol.SetCommitLogReadModeRequestHeader{Mode: mode}))
		if err == nil {
			c.printf("commitLog set readAhead mode rstStr%s\n", cmp.Or(resp.Remark, "null"))
		}
		return err
	})
}

const ruler = "======================================\n"

func queryQueue(c *call) error {
	topic, index := c.given["t"], c.number("i", 0)
	addr, err := c.brokerOf(topic)
	if err != nil {
		return err
	}
	queue, err := c.node(addr).ConsumeQueue(c.ctx, &protocol.QueryConsumeQueueRequestHeader{
		Topic: topic, QueueID: c.int32("q", 0), Index: index, Count: c.int32("c", 10), ConsumerGroup: c.given["g"],
	})
	if err != nil {
		return err
	}
	if s := queue.SubscriptionData; s != nil {
		c.printf("Subscription data: \n%s\n"+ruler, pretty(protocol.Marshal(s), "tagsSet", "codeSet"))
	}
	if queue.FilterData != "" {
		c.printf("Filter data: \n%s\n"+ruler, queue.FilterData)
	}
	c.printf("Queue data: \nmax: %d, min: %d\n"+ruler, queue.MaxQueueIndex, queue.MinQueueIndex)
	for i, d := range queue.QueueData {
		c.printf("idx: %d\nConsumeQueueData{physicOffset=%d, physicSize=%d, tagsCode=%d, extendDataJson='%s', bitMap='%s', eval=%t, msg='%s'}\n"+ruler,
			index+int64(i), d.PhysicOffset, d.PhysicSize, d.TagsCode, cmp.Or(d.ExtendDataJSON, "null"), cmp.Or(d.BitMap, "null"), d.Eval, cmp.Or(d.Msg, "null"))
	}
	return nil
}

func checkRocksDB(c *call) error {
	all, err := c.masters()
	if err != nil {
		return err
	}
	since := c.number("cf", time.Now().AddDate(0, 0, -30).UnixMilli())
	return each(all, func(r replica) error {
		result, err := c.node(r.addr).CheckRocksDB(c.ctx, &protocol.CheckRocksDBCQWriteProgressRequestHeader{Topic: c.given["t"], CheckStoreTime: since})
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
