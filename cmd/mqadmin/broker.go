package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"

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

// each runs f for all items, even if it fails for some.
func each[T any](all []T, f func(T) error) error {
	var failed error
	for _, one := range all {
		failed = errors.Join(failed, f(one))
	}
	return failed
}

// tell sends a request to the chosen brokers. It prints done, with %s for the address,
// for each broker that succeeds.
func (c *call) tell(slaves bool, done string, request *protocol.Command) error {
	return c.forChosen(slaves, func(addr string) error { return c.confirm(c.exec(c.node(addr), request), done, addr) })
}

// exec sends a request for which package admin has no method.
func (c *call) exec(node admin.Client, request *protocol.Command) error {
	_, err := node.Do(c.ctx, request)
	return err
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

// everywhere returns the brokers of -b or -c, or all brokers without these flags.
func (c *call) everywhere() ([]string, error) {
	if c.has("b") || c.has("c") {
		return c.chosen(true)
	}
	info, err := c.namesrv().ClusterInfo(c.ctx)
	var addrs []string
	for _, r := range replicasOf(&info, slices.Collect(maps.Keys(info.BrokerAddrTable))...) {
		addrs = append(addrs, r.addr)
	}
	if err == nil && len(addrs) == 0 {
		err = errors.New("the name servers know no broker")
	}
	return addrs, err
}

func resetMasterFlushOffset(c *call) error {
	request := protocol.NewRequest(protocol.CodeResetMasterFlushOffset, &protocol.ResetMasterFlushOffsetHeader{MasterFlushOffset: c.number("o", 0)})
	return c.confirm(c.exec(c.node(c.given["b"]), request), "reset master flush offset to %s success\n", c.given["o"])
}

// named returns the brokers of a name.
func (c *call) named(name string) ([]replica, error) {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	all := replicasOf(&info, name)
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("the name servers know no broker %s; `mqadmin clusterList` shows them", name)
	}
	return all, err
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
