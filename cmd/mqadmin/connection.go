package main

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"rmqbench/refbroker/protocol"
)

// homes returns the brokers to ask about a topic: one address for each broker name that
// has it.
func (c *call) homes(topic string) ([]string, error) {
	route, err := c.namesrv().Route(c.ctx, topic)
	if group, ok := strings.CutPrefix(topic, protocol.PrefixRetry); ok && protocol.IsResponseError(err, protocol.RespTopicNotExist) {
		return nil, fmt.Errorf("the clients of group %s cannot be located, because it has no retry topic (groups that consume through gRPC have none; "+
			"`consumerConnection -b` asks a proxy or broker directly): %w", group, err)
	}
	if err != nil {
		return nil, fmt.Errorf("route of topic %s: %w", topic, err)
	}
	slices.SortFunc(route.BrokerDatas, func(a, b protocol.BrokerData) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
	var addrs []string
	for _, b := range route.BrokerDatas {
		if addr := addrOf(b); addr != "" {
			addrs = append(addrs, addr)
		}
	}
	if len(addrs) == 0 {
		return nil, fmt.Errorf("no broker has topic %s", topic)
	}
	return addrs, nil
}

// firstAnswer asks the brokers of a topic one after the other until one answers:
// clients need not be connected to all of them.
func firstAnswer[T any](c *call, topic string, ask func(addr string) (T, error)) (answer T, err error) {
	addrs, err := c.homes(topic)
	if err != nil {
		return answer, err
	}
	for _, addr := range addrs {
		if answer, err = ask(addr); err == nil {
			break
		}
	}
	return answer, err
}

// members returns the members of a consumer group by their ids. If there is
// none, the error is refused with RespConsumerNotOnline.
func (c *call) members(group string) (protocol.ConsumerConnection, error) {
	return firstAnswer(c, protocol.PrefixRetry+group, func(addr string) (protocol.ConsumerConnection, error) {
		return c.membersAt(addr, group)
	})
}

// membersOfFlags returns the members of the group -g, as the broker -b knows them if it is given.
func (c *call) membersOfFlags() (protocol.ConsumerConnection, error) {
	if c.has("b") {
		return c.membersAt(c.given["b"], c.given["g"])
	}
	return c.members(c.given["g"])
}

func (c *call) membersAt(addr, group string) (protocol.ConsumerConnection, error) {
	all, err := c.node(addr).ConsumerConnections(c.ctx, group)
	if err == nil && len(all.ConnectionSet) == 0 {
		err = fmt.Errorf("%s refuses with %w", addr, &protocol.ResponseError{Code: protocol.RespConsumerNotOnline, Remark: "the group has no connection"})
	}
	sortClients(all.ConnectionSet)
	return all, err
}

func sortClients(all []protocol.Connection) {
	slices.SortFunc(all, func(a, b protocol.Connection) int {
		return cmp.Or(cmp.Compare(a.ClientID, b.ClientID), cmp.Compare(a.ClientAddr, b.ClientAddr))
	})
}

func consumerConnection(c *call) error {
	all, err := c.membersOfFlags()
	if !c.has("b") && protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
		return fmt.Errorf("%w; brokers do not know the gRPC clients of a proxy, so ask the proxy with -b", err)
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

func producerConnection(c *call) error {
	all, err := firstAnswer(c, c.given["t"], func(addr string) (protocol.ProducerConnection, error) {
		return c.node(addr).ProducerConnections(c.ctx, c.given["g"])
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

func producers(c *call) error {
	table, err := c.node(c.given["b"]).Producers(c.ctx)
	if err != nil {
		return err
	}
	for _, group := range slices.Sorted(maps.Keys(table.Data)) {
		if len(table.Data[group]) == 0 {
			c.printf("producer group (%s) instances are empty\n", group)
		}
		for _, p := range slices.SortedFunc(slices.Values(table.Data[group]), func(a, b protocol.ProducerInfo) int { return cmp.Compare(a.ClientID, b.ClientID) }) {
			c.printf("producer group (%s) instance : clientId=%s,remoteIP=%s, language=%s, version=%d, lastUpdateTimestamp=%d\n",
				group, p.ClientID, p.RemoteIP, p.Language, p.Version, p.LastUpdateTimestamp)
		}
	}
	return nil
}
