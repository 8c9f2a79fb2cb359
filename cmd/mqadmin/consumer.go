package main

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

// consumerConnections returns the members of a group, sorted by client id. An offline group yields
// RespConsumerNotOnline.
func (c *invocation) consumerConnections(group string) (protocol.ConsumerConnection, error) {
	return queryFirstBroker(c, protocol.PrefixRetry+group, func(addr string) (protocol.ConsumerConnection, error) {
		return c.consumerConnectionsAt(addr, group)
	})
}

// connectionsOfFlags returns the members of the group -g, from the broker -b if that is given.
func (c *invocation) connectionsOfFlags() (protocol.ConsumerConnection, error) {
	if c.has("b") {
		return c.consumerConnectionsAt(c.options["b"], c.options["g"])
	}
	return c.consumerConnections(c.options["g"])
}

func (c *invocation) consumerConnectionsAt(addr, group string) (protocol.ConsumerConnection, error) {
	all, err := c.node(addr).ConsumerConnections(c.ctx, group)
	if err == nil && len(all.ConnectionSet) == 0 {
		err = fmt.Errorf("%s responded with %w", addr,
			&protocol.ResponseError{Code: protocol.RespConsumerNotOnline, Remark: "the group has no connection"})
	}
	sortClients(all.ConnectionSet)
	return all, err
}

func sortClients(all []protocol.Connection) {
	slices.SortFunc(all, func(a, b protocol.Connection) int {
		return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.ClientAddr, b.ClientAddr))
	})
}

func consumerConnection(c *invocation) error {
	all, err := c.connectionsOfFlags()
	if !c.has("b") && protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
		return fmt.Errorf("%w; brokers do not know the gRPC clients of a proxy, so query the proxy with -b", err)
	}
	if err != nil {
		return err
	}

	c.printf("%-36s %-22s %-10s %s\n", "#ClientId", "#ClientAddr", "#Language", "#Version")

	for _, m := range all.ConnectionSet {
		c.printf("%-36s %-22s %-10s %s\n", m.ClientID, m.ClientAddr, m.Language, protocol.VersionName(m.Version))
	}

	c.printf("\nBelow is subscription:\n%-20s %s\n", "#Topic", "#SubExpression")

	for _, topic := range slices.Sorted(maps.Keys(all.SubscriptionTable)) {
		s := all.SubscriptionTable[topic]
		c.printf("%-20s %s\n", s.Topic, s.SubString)
	}

	c.printf("\nConsumeType: %s\nMessageModel: %s\nConsumeFromWhere: %s\n",
		cmp.Or(all.ConsumeType, "null"), cmp.Or(all.MessageModel, "null"), cmp.Or(all.ConsumeFromWhere, "null"))
	return nil
}

func producerConnection(c *invocation) error {
	all, err := queryFirstBroker(c, c.options["t"], func(addr string) (protocol.ProducerConnection, error) {
		return c.node(addr).ProducerConnections(c.ctx, c.options["g"])
	})
	if err != nil {
		return err
	}

	sortClients(all.ConnectionSet)

	for i, m := range all.ConnectionSet {
		c.printf("%04d  %-32s %-22s %-8s %s\n", i+1, m.ClientID, m.ClientAddr, m.Language, protocol.VersionName(m.Version))
	}

	return nil
}

func listProducers(c *invocation) error {
	table, err := c.node(c.options["b"]).Producers(c.ctx)
	if err != nil {
		return err
	}

	for _, group := range slices.Sorted(maps.Keys(table.Data)) {
		if len(table.Data[group]) == 0 {
			c.printf("producer group (%s) instances are empty\n", group)
		}
		slices.SortFunc(table.Data[group], func(a, b protocol.ProducerInfo) int { return cmp.Compare(a.ClientID, b.ClientID) })
		for _, p := range table.Data[group] {
			c.printf("producer group (%s) instance : clientId=%s,remoteIP=%s, language=%s, version=%d, lastUpdateTimestamp=%d\n",
				group, p.ClientID, p.RemoteIP, p.Language, p.Version, p.LastUpdateTimestamp)
		}
	}

	return nil
}

// runningInfo requests the state of one member of a group, optionally with its thread stacks.
func (c *invocation) runningInfo(group, client string, stacks bool) (*protocol.ConsumerRunningInfo, error) {
	request := &protocol.GetConsumerRunningInfoRequestHeader{ConsumerGroup: group, ClientID: client, JstackEnable: stacks}
	info, err := queryFirstBroker(c, protocol.PrefixRetry+group, func(addr string) (protocol.ConsumerRunningInfo, error) {
		return c.slowNode(addr, 3*requestTimeout).ConsumerRunningInfo(c.ctx, request)
	})
	return &info, err
}

// consumerStatus writes the state of each member to a file below the working directory, as Java's tool does.
func consumerStatus(c *invocation) error {
	group := c.options["g"]
	stacks := c.has("s")
	if c.has("i") {
		info, err := c.runningInfo(group, c.options["i"], stacks)
		return c.confirm(err, "%s", formatRunningInfo(info))
	}

	members, err := c.connectionsOfFlags()
	if err != nil {
		return err
	}

	dir := strconv.FormatInt(time.Now().UnixMilli(), 10)
	if err := os.Mkdir(dir, 0o755); err != nil {
		return fmt.Errorf("creating the directory for the members' state: %w", err)
	}

	c.printf("%-10s %-40s %-20s %s\n", "#Index", "#ClientId", "#Version", "#ConsumerRunningInfoFile")
	infos := map[string]*protocol.ConsumerRunningInfo{}
	err = forEach(members.ConnectionSet, func(m protocol.Connection) error {
		info, err := c.runningInfo(group, m.ClientID, stacks)
		if err != nil {
			return err
		}

		path := filepath.Join(dir, strings.ReplaceAll(m.ClientID, "/", "_")) // clients choose their ids
		if err := os.WriteFile(path, []byte(formatRunningInfo(info)), 0o644); err != nil {
			return fmt.Errorf("writing the state of a member: %w", err)
		}

		infos[m.ClientID] = info
		c.printf("%-10d %-40s %-20s %s\n", len(infos), m.ClientID, protocol.VersionName(m.Version), path)
		return nil
	})

	switch {
	case len(infos) == 0:
	case sameSubscriptions(infos):
		c.printf("\n\nSame subscription in the same group of consumer\n\nRebalance OK\n")
		for _, id := range slices.Sorted(maps.Keys(infos)) {
			c.printf("%s", formatStalledQueues(id, infos[id]))
		}
	default:
		c.printf("\n\nWARN: Different subscription in the same group of consumer!!!\n")
	}

	return err
}

// formatRunningInfo is Java's ConsumerRunningInfo.formatString.
func formatRunningInfo(info *protocol.ConsumerRunningInfo) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("#Consumer Properties#")

	for _, key := range slices.Sorted(maps.Keys(info.Properties)) {
		line("%-40s: %s", key, info.Properties[key])
	}

	line("\n\n#Consumer Subscription#")

	for i, s := range sortedSubscriptions(info) {
		line("%03d Topic: %-40s ClassFilter: %-8t SubExpression: %s", i+1, s.Topic, s.ClassFilterMode, s.SubString)
	}

	line("\n\n#Consumer Offset#\n%-64s  %-32s  %-4s  %-20s", "#Topic", "#Broker Name", "#QID", "#Consumer Offset")

	for _, q := range sortedQueues(info.MQTable) {
		line("%-32s  %-32s  %-4d  %-20d", q.Topic, q.BrokerName, q.QueueID, info.MQTable[q].CommitOffset)
	}

	line("\n\n#Consumer MQ Detail#\n%-64s  %-32s  %-4s  %-20s", "#Topic", "#Broker Name", "#QID", "#ProcessQueueInfo")

	for _, q := range sortedQueues(info.MQTable) {
		line("%-64s  %-32s  %-4d  %s", q.Topic, q.BrokerName, q.QueueID, formatProcessQueue(info.MQTable[q]))
	}

	line("\n\n#Consumer Pop Detail#\n%-32s  %-32s  %-4s  %-20s", "#Topic", "#Broker Name", "#QID", "#ProcessQueueInfo")

	for _, q := range sortedQueues(info.MQPopTable) {
		p := info.MQPopTable[q]
		line("%-32s  %-32s  %-4d  PopProcessQueueInfo [waitAckCount:%d, droped:%t, lastPopTimestamp:%d]",
			q.Topic, q.BrokerName, q.QueueID, p.WaitAckCount, p.Dropped, p.LastPopTimestamp)
	}

	line("\n\n#Consumer RT&TPS#\n%-64s  %14s %14s %14s %14s %18s %25s",
		"#Topic", "#Pull RT", "#Pull TPS", "#Consume RT", "#ConsumeOK TPS", "#ConsumeFailed TPS", "#ConsumeFailedMsgsInHour")

	for _, topic := range slices.Sorted(maps.Keys(info.StatusTable)) {
		s := info.StatusTable[topic]
		line("%-32s  %14.2f %14.2f %14.2f %14.2f %18.2f %25d",
			topic, s.PullRT, s.PullTPS, s.ConsumeRT, s.ConsumeOKTPS, s.ConsumeFailedTPS, s.ConsumeFailedMsgs)
	}

	line("\n\n#User Consume Info#")

	for _, key := range slices.Sorted(maps.Keys(info.UserConsumerInfo)) {
		line("%-40s: %s", key, info.UserConsumerInfo[key])
	}

	if info.Jstack != "" {
		b.WriteString("\n\n#Consumer jstack#\n" + info.Jstack)
	}
	return b.String()
}

func formatProcessQueue(p protocol.ProcessQueueInfo) string {
	at := func(ms int64) string {
		t := time.UnixMilli(ms)
		return fmt.Sprintf("%s%03d", t.Format("20060102150405"), t.Nanosecond()/int(time.Millisecond))
	}

	return fmt.Sprintf(
		"ProcessQueueInfo [commitOffset=%d, cachedMsgMinOffset=%d, cachedMsgMaxOffset=%d, cachedMsgCount=%d, cachedMsgSizeInMiB=%d, "+
			"transactionMsgMinOffset=%d, transactionMsgMaxOffset=%d, transactionMsgCount=%d, locked=%t, tryUnlockTimes=%d, "+
			"lastLockTimestamp=%s, "+
			"droped=%t, lastPullTimestamp=%s, lastConsumeTimestamp=%s]",
		p.CommitOffset, p.CachedMsgMinOffset, p.CachedMsgMaxOffset, p.CachedMsgCount, p.CachedMsgSizeInMiB,
		p.TransactionMsgMinOffset, p.TransactionMsgMaxOffset, p.TransactionMsgCount, p.Locked, p.TryUnlockTimes,
		at(p.LastLockTimestamp),
		p.Dropped, at(p.LastPullTimestamp), at(p.LastConsumeTimestamp))
}

// sortedSubscriptions returns a member's subscriptions in Java's order.
func sortedSubscriptions(info *protocol.ConsumerRunningInfo) []protocol.SubscriptionData {
	return slices.SortedFunc(slices.Values(info.SubscriptionSet), func(a, b protocol.SubscriptionData) int {
		return strings.Compare(a.Topic+"@"+a.SubString, b.Topic+"@"+b.SubString)
	})
}

func isPushConsumer(info *protocol.ConsumerRunningInfo) bool {
	return info.Properties["PROP_CONSUME_TYPE"] == "CONSUME_PASSIVELY"
}

// sameSubscriptions reports whether all members have the same subscriptions (Java: analyzeSubscription). It
// does not check if the first member is a pull consumer or started less than two minutes ago.
func sameSubscriptions(infos map[string]*protocol.ConsumerRunningInfo) bool {
	ids := slices.Sorted(maps.Keys(infos))
	first := infos[ids[0]]
	started, _ := strconv.ParseInt(first.Properties["PROP_CONSUMER_START_TIMESTAMP"], 10, 64) // if absent: long ago
	if !isPushConsumer(first) || time.Since(time.UnixMilli(started)) <= 2*time.Minute {
		return true
	}

	return !slices.ContainsFunc(ids, func(id string) bool {
		return !slices.EqualFunc(sortedSubscriptions(first), sortedSubscriptions(infos[id]), func(a, b protocol.SubscriptionData) bool {
			return a.Topic == b.Topic && a.SubString == b.SubString
		})
	})
}

// formatStalledQueues returns a line for each queue in which a member makes no progress (Java:
// analyzeProcessQueue).
func formatStalledQueues(client string, info *protocol.ConsumerRunningInfo) string {
	var b strings.Builder
	ordered, _ := strconv.ParseBool(info.Properties["PROP_CONSUMEORDERLY"])
	for _, q := range sortedQueues(info.MQTable) {
		p := info.MQTable[q]
		where := client + " " + queue{MessageQueue: q}.String()
		idle := time.Since(time.UnixMilli(p.LastConsumeTimestamp))
		switch {
		case !isPushConsumer(info):
		case ordered && !p.Locked:
			fmt.Fprintf(&b, "%s can't lock for a while, %dms\n", where, time.Since(time.UnixMilli(p.LastLockTimestamp)).Milliseconds())
		case ordered && p.Dropped && p.TryUnlockTimes > 0:
			fmt.Fprintf(&b, "%s unlock %d times, still failed\n", where, p.TryUnlockTimes)
		case !ordered && idle > time.Minute && p.CachedMsgCount > 0:
			fmt.Fprintf(&b, "%s can't consume for a while, maybe blocked, %dms\n", where, idle.Milliseconds())
		}
	}

	return b.String()
}
