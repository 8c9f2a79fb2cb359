package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"rmqbench/refbroker/protocol"
)

var (
	byIDs      = flag{"i", "msgId", "id of the message, the broker's or the producer's", required}
	handGroup  = flag{"g", "consumerGroup", "with -d: consumer group whose member is to consume the message now", 0}
	handClient = flag{"d", "clientId", "with -g: client id of that member", 0}
	whichWay   = flag{"c", "cluster", "only the brokers of this cluster; for a light queue (%LMQ%…) the topic whose messages it has", 0}
	asText     = flag{"f", "bodyFormat", "print the body too, as text in this character set", 0}
	sinceMs    = flag{"b", "beginTimestamp", "only messages stored since, in ms since 1970", number}
	untilMs    = flag{"e", "endTimestamp", "only messages stored until, in ms since 1970", number}
	sinceTime  = flag{"b", "beginTimestamp", "only messages stored since: ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS", moment}
	untilTime  = flag{"e", "endTimestamp", "only messages stored until: ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS", moment}
	withTags   = flag{"s", "subExpression", "only messages with one of these tags: TagA || TagB", 0}
	charsetOf  = flag{"c", "charsetName", "character set of the bodies; default: UTF-8", 0}
)

var messageCommands = []command{
	{name: "queryMsgById", about: "show messages by their ids, hand them to a consumer, or send them again", flags: flags{
		ofTopic, byIDs, handGroup, handClient,
		{"s", "sendMessage", "true: send the message again", yesNo},
		{"u", "unitName", "for scripts: it changes nothing", 0},
		asText, whichWay,
	}, run: queryMsgByID},
	{name: "queryMsgByKey", about: "list the messages with a key", flags: flags{
		ofTopic, {"k", "msgKey", "key", required}, sinceMs, untilMs,
		{"m", "maxNum", "how many messages to get from a broker at most; default: 64", count},
		whichWay,
	}, run: queryMsgByKey},
	{name: "queryMsgByUniqueKey", about: "show a message by its producer's id, or hand it to a consumer", flags: flags{
		byIDs, handGroup, handClient, ofTopic,
		{"a", "showAll", "all messages with this id: it was sent more than once", toggle},
		whichWay,
	}, run: queryMsgByUniqueKey},
	{name: "queryMsgByOffset", about: "show the message at an offset of a queue", flags: flags{
		ofTopic,
		{"b", "brokerName", "name of the broker", required},
		{"i", "queueId", "number of the queue", required | number},
		{"o", "offset", "offset in the queue", required | number},
		asText,
	}, run: queryMsgByOffset},
	{name: "queryMsgTraceById", about: "show when a message was sent and consumed, as far as clients left traces", flags: flags{
		{"i", "msgId", "the producer's id of the message", required},
		{"t", "traceTopic", "topic of the traces; default: " + protocol.TopicTrace, 0},
		sinceMs, untilMs,
		{"c", "maxNum", "how many traces to get from a broker at most; default: 64", count},
	}, run: queryMsgTrace},
	{name: "printMsg", about: "print the messages of a topic", flags: flags{
		ofTopic, charsetOf, withTags, sinceTime, untilTime,
		{"d", "printBody", "false: without the text of the bodies", yesNo},
		{"l", "lmqParentTopic", "for a light queue (%LMQ%…): the topic whose messages it has", 0},
	}, run: printMsg},
	{name: "printMsgByQueue", about: "print or count the messages of one queue", flags: flags{
		ofTopic,
		{"a", "brokerName", "name of the broker", required},
		{"i", "queueId", "number of the queue", required | number},
		charsetOf, withTags, sinceTime, untilTime,
		{"p", "printMsg", "true: print the messages", yesNo},
		{"d", "printBody", "true: with the text of the bodies", yesNo},
		{"f", "calculate", "true: count the messages of each tag", yesNo},
	}, run: printMsgByQueue},
	{name: "dumpCompactionLog", about: "print what a file of a compacted topic holds", flags: flags{
		{"f", "file", "the file, in compaction/compactionLog/TOPIC/QUEUE of a broker's store", required},
	}, run: dumpCompactionLog},
	{name: "checkMsgSendRT", about: "send messages to a topic and show how long each takes", flags: flags{
		ofTopic,
		{"a", "amount", "how many messages; default: 100", number},
		{"s", "size", "bytes of a message; default: 128", number},
	}, run: checkMsgSendRT},
	{name: "sendMessage", about: "send a message", flags: flags{
		ofTopic,
		{"p", "body", "the message", required},
		{"k", "key", "its keys, with blanks between them", 0},
		{"c", "tags", "its tag", 0},
		{"b", "broker", "name of the broker to send it to", 0},
		{"i", "qid", "with -b: number of the queue", number},
		{"m", "msgTraceEnable", "true: leave a trace of it, which queryMsgTraceById shows", yesNo},
	}, run: sendMessage},
	{name: "consumeMessage", about: "print messages, without moving the offsets of a group", flags: flags{
		ofTopic,
		{"b", "brokerName", "only the queues of this broker", 0},
		{"i", "queueId", "with -b: only this queue", number},
		{"o", "offset", "with -i: begin at this offset", number},
		{"g", "consumerGroup", "consumer group that pulls; default: " + toolsGroup, 0},
		{"s", "beginTimestamp", sinceTime.about, moment},
		{"e", "endTimestamp", untilTime.about, moment},
		{"c", "MessageNumber", "how many messages at most; default: 128", number},
	}, run: consumeMessage},
}

func queryMsgByID(c *call) error {
	text, err := charset(c.given["f"])
	if err != nil {
		return err
	}
	return each(split(c.given["i"], ", "), func(id string) error {
		m, err := c.messageByID(id)
		switch {
		case err != nil:
			return err
		case c.has("g") && c.has("d"):
			return c.hand(m, "this %s client is not push consumer ,not support direct push \n")
		case c.yes("s", false):
			c.printf("prepare resend msg. originalMsgId=%s", id)
			queues, err := c.queues(wanted{topic: m.Topic, perm: protocol.PermWrite})
			if err != nil {
				return err
			}
			s, err := c.sendToAny(queues, "ReSendMsgById", m)
			return c.confirm(err, "%s", s)
		}
		return c.show(m, text)
	})
}

// messageByID finds a message of the topic -t by the broker's id, or by the producer's.
func (c *call) messageByID(id string) (*message, error) {
	found, err := c.viewMessage(id)
	if err != nil {
		var none error
		found, none = c.search(&search{topic: c.given["t"], cluster: c.given["c"], key: id, limit: 32, end: math.MaxInt64, unique: true})
		if errors.Is(err, protocol.ErrBadMsgID) {
			err = none
		}
	}
	if len(found) == 0 {
		return nil, err
	}
	return &found[0], nil
}

// viewMessage asks for a message by the broker's id, which says where it is.
func (c *call) viewMessage(id string) ([]message, error) {
	host, offset, err := protocol.ParseOffsetMsgID(id)
	if err != nil {
		return nil, err
	}
	resp, err := c.node(host.String()).Do(c.ctx, protocol.NewRequest(protocol.CodeViewMessageByID,
		&protocol.ViewMessageRequestHeader{Topic: c.given["t"], Offset: offset}))
	if err != nil {
		return nil, err
	}
	found, err := messages(resp.Body)
	if err == nil && len(found) == 0 {
		err = fmt.Errorf("%s answers without the message %s", host, id)
	}
	return found, err
}

// search asks for the messages with a key.
type search struct {
	topic, key string
	cluster    string // "": all brokers of the topic
	limit      int32  // for each broker
	begin, end int64  // ms since 1970
	unique     bool   // the key is the producer's id
}

// search returns the messages that the brokers of the topic find, and as an error
// which brokers did not answer, or that there is none.
func (c *call) search(s *search) ([]message, error) {
	route, err := c.namesrv().Route(c.ctx, c.wayTo(s.topic))
	if err != nil {
		return nil, err
	}
	asked, light := s.topic, strings.HasPrefix(s.topic, protocol.PrefixLMQ)
	if light {
		asked = c.wayTo(s.topic)
	}
	request := protocol.NewRequest(protocol.CodeQueryMessage, &protocol.QueryMessageRequestHeader{
		Topic: asked, Key: s.key, MaxNum: s.limit, BeginTimestamp: s.begin, EndTimestamp: s.end, UniqueKeyQuery: strconv.FormatBool(s.unique),
	})
	var all []message
	slices.SortFunc(route.BrokerDatas, func(a, b protocol.BrokerData) int { return cmp.Compare(a.BrokerName, b.BrokerName) })
	err = each(route.BrokerDatas, func(b protocol.BrokerData) error {
		if !light && s.cluster != "" && s.cluster != b.Cluster {
			return nil
		}
		resp, err := c.slowNode(addrOf(b), 3*askTimeout).Do(c.ctx, request)
		if protocol.IsResponseError(err, protocol.RespQueryNotFound) {
			return nil
		}
		if err != nil {
			return err
		}
		found, err := messages(resp.Body)
		all = append(all, slices.DeleteFunc(found, func(m message) bool { return !s.matches(&m, light) })...)
		return err
	})
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("no broker finds a message %s of topic %s", s.key, s.topic)
	}
	return all, err
}

// matches reports whether a message really has the key: brokers also find those whose
// key has the same hash.
func (s *search) matches(m *message, light bool) bool {
	if s.unique {
		return m.id() == s.key
	}
	return slices.Contains(strings.Split(m.property(protocol.PropKeys), " "), s.key) && (light || m.Topic == s.topic)
}

func queryMsgByKey(c *call) error {
	all, err := c.search(&search{
		topic: c.given["t"], cluster: c.given["c"], key: c.given["k"], limit: c.int32("m", 64), begin: c.number("b", 0), end: c.number("e", math.MaxInt64),
	})
	if len(all) == 0 {
		return err
	}
	c.printf("%-50s %4s %40s\n", "#Message ID", "#QID", "#Offset")
	for _, m := range all {
		c.printf("%-50s %4d %40d\n", m.id(), m.QueueID, m.QueueOffset)
	}
	return err
}

func queryMsgByUniqueKey(c *call) error {
	all, err := c.search(&search{topic: c.given["t"], cluster: c.given["c"], key: c.given["i"], limit: 32, end: math.MaxInt64, unique: true})
	if len(all) == 0 {
		return err
	}
	slices.SortStableFunc(all, func(a, b message) int { return cmp.Compare(a.StoreTimestamp, b.StoreTimestamp) })
	if c.has("g") && c.has("d") {
		return c.hand(&all[0], "get consumer info failed or this %s client is not push consumer, not support direct push \n")
	}
	if !c.has("a") {
		all = all[:1]
	}
	for i := range all {
		suffix := ""
		if i > 0 {
			suffix = "_" + strconv.Itoa(i)
		}
		err = errors.Join(err, c.describe(&all[i], suffix), c.printTracks(&all[i], ""))
	}
	return err
}

func queryMsgByOffset(c *call) error {
	text, err := charset(c.given["f"])
	if err != nil {
		return err
	}
	queues, err := c.queues(wanted{topic: c.given["t"], broker: c.given["b"], id: c.given["i"], perm: protocol.PermRead})
	if err != nil {
		return err
	}
	answer, err := c.pull(queues[0], toolsGroup, "*", c.number("o", 0), 1)
	if err != nil {
		return err
	}
	if len(answer.messages) == 0 {
		return fmt.Errorf("no message at offset %s of %s: %s", c.given["o"], queues[0], answer.status)
	}
	return c.show(&answer.messages[0], text)
}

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
