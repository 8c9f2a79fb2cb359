package main

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"rmqbench/refbroker/protocol"
)

// printTracks prints how far each group is with a message. It writes end after each line.
func (c *call) printTracks(m *message, end string) error {
	groups, err := c.consumersOf(m.Topic)
	if err != nil {
		return fmt.Errorf("looking for the consumers of topic %s: %w", m.Topic, err)
	}
	if len(groups) == 0 {
		c.printf("\n\nWARN: No Consumer")
		return nil
	}
	c.printf("\n\n")
	home := c.homeOf(m)
	for _, group := range groups {
		state, reason := c.track(m, group, home)
		c.printf("MessageTrack [consumerGroup=%s, trackType=%s, exceptionDesc=%s]%s", group, state, cmp.Or(reason, "null"), end)
	}
	return c.ctx.Err()
}

// homeOf returns the address to ask about the queue that a message is in: of the
// broker name one of whose replicas stored it, "" if none did.
func (c *call) homeOf(m *message) string {
	route, _ := c.namesrv().Route(c.ctx, m.Topic) // without it no broker did
	for _, b := range route.BrokerDatas {
		for _, addr := range b.BrokerAddrs {
			if c.isAt(addr, m.StoreHost) {
				return addrOf(b)
			}
		}
	}
	return ""
}

// isAt reports whether an address, which may have a name, is that of a host.
func (c *call) isAt(addr string, host netip.AddrPort) bool {
	name, port, err := net.SplitHostPort(addr)
	if err != nil || port != strconv.Itoa(int(host.Port())) {
		return false
	}
	ips, _ := net.DefaultResolver.LookupNetIP(c.ctx, "ip", name) // a name that nobody knows is no host's
	return slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap() == host.Addr() })
}

// track returns the state of a message in a group, in the words of Java's tool, and the
// error if it is unknown.
func (c *call) track(m *message, group, home string) (state, reason string) {
	members, err := c.members(group)
	switch {
	case err != nil:
		return unknown(err)
	case members.ConsumeType == "CONSUME_ACTIVELY":
		return "PULL", ""
	case members.ConsumeType != "CONSUME_PASSIVELY":
		return "UNKNOWN", ""
	case members.MessageModel == "BROADCASTING":
		return "CONSUME_BROADCASTING", ""
	case home == "":
		return "UNKNOWN", "no broker of the topic is at " + m.StoreHost.String()
	}
	progress, err := c.progressAt(home, group, m.Topic)
	if err != nil {
		return unknown(err)
	}
	for q, at := range progress.OffsetTable {
		if q.QueueID == m.QueueID && at.ConsumerOffset > m.QueueOffset {
			return consumed(m, members.SubscriptionTable[m.Topic].TagsSet), ""
		}
	}
	return "NOT_CONSUME_YET", ""
}

func unknown(err error) (state, reason string) {
	state = "UNKNOWN"
	if protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
		state = "NOT_ONLINE"
	}
	if no := (*protocol.ResponseError)(nil); errors.As(err, &no) {
		return state, fmt.Sprintf("CODE:%d DESC:%s", no.Code, no.Remark)
	}
	return state, err.Error()
}

// consumed returns the state of a message that the group has passed: consumed, or filtered
// out by its tags.
func consumed(m *message, tags []string) string {
	if len(tags) == 0 || slices.Contains(tags, "*") || slices.Contains(tags, m.property(protocol.PropTags)) {
		return "CONSUMED"
	}
	return "CONSUMED_BUT_FILTERED"
}

// hand lets a member of a group consume a message, and prints the result. Only push
// consumers can do this; for other members it prints otherwise.
func (c *call) hand(m *message, otherwise string) error {
	group, client := c.given["g"], c.given["d"]
	info, err := c.memberInfo(group, client, false)
	if err != nil {
		return err
	}
	if !pushes(info) {
		c.printf(otherwise, client)
		return nil
	}
	result, err := c.slowNode(m.StoreHost.String(), 3*askTimeout).ConsumeDirectly(c.ctx,
		&protocol.ConsumeMessageDirectlyResultRequestHeader{ConsumerGroup: group, ClientID: client, MsgID: m.brokerID(), Topic: m.Topic})
	return c.confirm(err, "ConsumeMessageDirectlyResult [order=%t, autoCommit=%t, consumeResult=%s, remark=%s, spentTimeMills=%d]",
		result.Order, result.AutoCommit, cmp.Or(result.ConsumeResult, "null"), cmp.Or(result.Remark, "null"), result.SpentTimeMills)
}
