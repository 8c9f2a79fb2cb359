package main

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/protocol"
)

var (
	msgIDFlag         = flag{"i", "msgId", "offset message id or unique key of the message", required}
	directGroupFlag   = flag{"g", "consumerGroup", "with -d: consumer group whose member is to consume the message now", 0}
	directClientFlag  = flag{"d", "clientId", "with -g: client id of that member", 0}
	searchClusterFlag = flag{"c", "cluster", "only the brokers of this cluster; for a light queue (%LMQ%…) its parent topic", 0}
	bodyFormatFlag    = flag{"f", "bodyFormat", "print the body too, as text in this character set", 0}
	beginMillisFlag   = flag{"b", "beginTimestamp", "only messages stored since, in ms since 1970", int64Value}
	endMillisFlag     = flag{"e", "endTimestamp", "only messages stored until, in ms since 1970", int64Value}
	beginTimeFlag     = flag{
		"b", "beginTimestamp", "only messages stored since: ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS", timeValue,
	}
	endTimeFlag = flag{"e", "endTimestamp", "only messages stored until: ms since 1970, or yyyy-MM-dd#HH:mm:ss:SSS", timeValue}
	tagsFlag    = flag{"s", "subExpression", "only messages with one of these tags: TagA || TagB", 0}
	charsetFlag = flag{"c", "charsetName", "character set of the bodies; default: UTF-8", 0}
)

var messageCommands = []command{
	{
		name:    "queryMsgById",
		summary: "show messages by their ids, have a consumer consume them, or send them again",
		flags: flags{
			topicFlag,
			msgIDFlag,
			directGroupFlag,
			directClientFlag,
			{"s", "sendMessage", "true: send the message again", boolValue},
			{"u", "unitName", "ignored; accepted for compatibility", 0},
			bodyFormatFlag,
			searchClusterFlag,
		},
		run: queryMsgByID,
	},
	{
		name:    "queryMsgByKey",
		summary: "list the messages with a key",
		flags: flags{
			topicFlag,
			{"k", "msgKey", "key", required},
			beginMillisFlag,
			endMillisFlag,
			{"m", "maxNum", "how many messages to get from a broker at most; default: 64", int32Value},
			searchClusterFlag,
		},
		run: queryMsgByKey,
	},
	{
		name:    "queryMsgByUniqueKey",
		summary: "show a message by its unique key, or have a consumer consume it",
		flags: flags{
			msgIDFlag,
			directGroupFlag,
			directClientFlag,
			topicFlag,
			{"a", "showAll", "show all messages with this key, if it was sent more than once", noValue},
			searchClusterFlag,
		},
		run: queryMsgByUniqueKey,
	},
	{
		name:    "queryMsgByOffset",
		summary: "show the message at an offset of a queue",
		flags: flags{
			topicFlag,
			brokerNameFlag,
			{"i", "queueId", "queue id", required | int64Value},
			{"o", "offset", "offset in the queue", required | int64Value},
			bodyFormatFlag,
		},
		run: queryMsgByOffset,
	},
	{
		name:    "queryMsgTraceById",
		summary: "show when a message was sent and consumed, according to its trace",
		flags: flags{
			{"i", "msgId", "unique key of the message", required},
			{"t", "traceTopic", "topic of the traces; default: " + protocol.TopicTrace, 0},
			beginMillisFlag,
			endMillisFlag,
			{"c", "maxNum", "how many traces to get from a broker at most; default: 64", int32Value},
		},
		run: queryMsgTrace,
	},
	{
		name:    "printMsg",
		summary: "print the messages of a topic",
		flags: flags{
			topicFlag,
			charsetFlag,
			tagsFlag,
			beginTimeFlag,
			endTimeFlag,
			{"d", "printBody", "false: without the text of the bodies", boolValue},
			{"l", "lmqParentTopic", "for a light queue (%LMQ%…): its parent topic", 0},
		},
		run: printMsg,
	},
	{
		name:    "printMsgByQueue",
		summary: "print or count the messages of one queue",
		flags: flags{
			topicFlag,
			{"a", "brokerName", "name of the broker", required},
			{"i", "queueId", "queue id", required | int64Value},
			charsetFlag,
			tagsFlag,
			beginTimeFlag,
			endTimeFlag,
			{"p", "printMsg", "true: print the messages", boolValue},
			{"d", "printBody", "true: with the text of the bodies", boolValue},
			{"f", "calculate", "true: count the messages of each tag", boolValue},
		},
		run: printMsgByQueue,
	},
	{
		name:    "dumpCompactionLog",
		summary: "print the messages in a file of a compacted topic",
		flags: flags{
			{"f", "file", "the file, in compaction/compactionLog/TOPIC/QUEUE of a broker's store", required},
		},
		run: dumpCompactionLog,
	},
	{
		name:    "checkMsgSendRT",
		summary: "send messages to a topic and show how long each takes",
		flags: flags{
			topicFlag,
			{"a", "amount", "how many messages; default: 100", int64Value},
			{"s", "size", "bytes of a message; default: 128", int64Value},
		},
		run: checkMsgSendRT,
	},
	{
		name:    "sendMessage",
		summary: "send a message",
		flags: flags{
			topicFlag,
			{"p", "body", "the message", required},
			{"k", "key", "its keys, separated by spaces", 0},
			{"c", "tags", "its tag", 0},
			{"b", "broker", "name of the broker to send it to", 0},
			{"i", "qid", "with -b: queue id", int64Value},
			{"m", "msgTraceEnable", "true: also send a trace, which queryMsgTraceById shows", boolValue},
		},
		run: sendMessage,
	},
	{
		name:    "consumeMessage",
		summary: "print messages, without moving the offsets of a group",
		flags: flags{
			topicFlag,
			{"b", "brokerName", "only the queues of this broker", 0},
			{"i", "queueId", "with -b: only this queue", int64Value},
			{"o", "offset", "with -i: begin at this offset", int64Value},
			{"g", "consumerGroup", "consumer group that pulls; default: " + protocol.ToolsGroup, 0},
			{"s", "beginTimestamp", beginTimeFlag.usage, timeValue},
			{"e", "endTimestamp", endTimeFlag.usage, timeValue},
			{"c", "MessageNumber", "how many messages at most; default: 128", int64Value},
		},
		run: consumeMessage,
	},
}

func queryMsgByID(c *invocation) error {
	text, err := charsetDecoder(c.options["f"])
	if err != nil {
		return err
	}

	return forEach(split(c.options["i"], ", "), func(id string) error {
		m, err := c.messageByID(id)
		switch {
		case err != nil:
			return err
		case c.has("g") && c.has("d"):
			return c.consumeDirectly(m, "this %s client is not push consumer ,not support direct push \n")
		case c.bool("s", false):
			c.printf("prepare resend msg. originalMsgId=%s", id)
			queues, err := c.queues(queueFilter{topic: m.Topic, perm: protocol.PermWrite})
			if err != nil {
				return err
			}
			s, err := c.sendToAny(queues, "ReSendMsgById", m)
			return c.confirm(err, "%s", s)
		}

		return c.showMessage(m, text)
	})
}

// messageByID finds a message of the topic -t by its offset message id or its UNIQ_KEY.
func (c *invocation) messageByID(id string) (*message, error) {
	found, err := c.viewMessage(id)
	if err != nil {
		var none error
		found, none = c.queryByUniqueKey(id)
		if errors.Is(err, protocol.ErrBadMsgID) {
			err = none
		}
	}

	if len(found) == 0 {
		return nil, err
	}
	return &found[0], nil
}

// viewMessage fetches a message by its offset message id, which contains the broker's address.
func (c *invocation) viewMessage(id string) ([]message, error) {
	host, offset, err := protocol.ParseOffsetMsgID(id)
	if err != nil {
		return nil, err
	}

	resp, err := c.node(host.String()).Do(c.ctx, protocol.NewRequest(protocol.CodeViewMessageByID,
		&protocol.ViewMessageRequestHeader{Topic: c.options["t"], Offset: offset}))
	if err != nil {
		return nil, err
	}

	found, err := decodeMessages(resp.Body)
	if err == nil && len(found) == 0 {
		err = fmt.Errorf("%s returned no message for %s", host, id)
	}
	return found, err
}

// keyQuery is a search in the key index.
type keyQuery struct {
	topic, key string
	cluster    string // "": all brokers of the topic
	limit      int32  // for each broker
	begin, end int64  // ms since 1970
	unique     bool   // key is a UNIQ_KEY
}

// queryByKey returns the messages that the brokers of the topic find. The error names the brokers that failed,
// or says that nothing was found.
func (c *invocation) queryByKey(s *keyQuery) ([]message, error) {
	route, err := c.namesrv().Route(c.ctx, c.routeTopic(s.topic))
	if err != nil {
		return nil, err
	}

	indexTopic := s.topic
	light := strings.HasPrefix(s.topic, protocol.PrefixLMQ)
	if light {
		indexTopic = c.routeTopic(s.topic)
	}

	request := protocol.NewRequest(protocol.CodeQueryMessage, &protocol.QueryMessageRequestHeader{
		Topic:          indexTopic,
		Key:            s.key,
		MaxNum:         s.limit,
		BeginTimestamp: s.begin,
		EndTimestamp:   s.end,
		UniqueKeyQuery: strconv.FormatBool(s.unique),
	})

	var all []message
	err = forEach(sortedBrokers(route.BrokerDatas), func(b protocol.BrokerData) error {
		if !light && s.cluster != "" && s.cluster != b.Cluster {
			return nil
		}

		resp, err := c.slowNode(preferredAddr(b), 3*requestTimeout).Do(c.ctx, request)
		if protocol.IsResponseError(err, protocol.RespQueryNotFound) {
			return nil
		}
		if err != nil {
			return err
		}

		found, err := decodeMessages(resp.Body)
		all = append(all, slices.DeleteFunc(found, func(m message) bool { return !s.matches(&m, light) })...)
		return err
	})
	if err == nil && len(all) == 0 {
		err = fmt.Errorf("no broker finds a message %s of topic %s", s.key, s.topic)
	}

	return all, err
}

// queryByUniqueKey returns the messages of the topic -t that have a UNIQ_KEY.
func (c *invocation) queryByUniqueKey(key string) ([]message, error) {
	return c.queryByKey(&keyQuery{
		topic:   c.options["t"],
		cluster: c.options["c"],
		key:     key,
		limit:   32,
		end:     math.MaxInt64,
		unique:  true,
	})
}

// matches reports whether a message really has the key. Brokers also return hash collisions.
func (s *keyQuery) matches(m *message, light bool) bool {
	if s.unique {
		return m.id() == s.key
	}
	return slices.Contains(strings.Split(m.property(protocol.PropKeys), " "), s.key) && (light || m.Topic == s.topic)
}

func queryMsgByKey(c *invocation) error {
	all, err := c.queryByKey(&keyQuery{
		topic:   c.options["t"],
		cluster: c.options["c"],
		key:     c.options["k"],
		limit:   c.int32("m", 64),
		begin:   c.int64("b", 0),
		end:     c.int64("e", math.MaxInt64),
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

func queryMsgByUniqueKey(c *invocation) error {
	all, err := c.queryByUniqueKey(c.options["i"])
	if len(all) == 0 {
		return err
	}

	slices.SortStableFunc(all, func(a, b message) int { return cmp.Compare(a.StoreTimestamp, b.StoreTimestamp) })
	if c.has("g") && c.has("d") {
		return c.consumeDirectly(&all[0], "get consumer info failed or this %s client is not push consumer, not support direct push \n")
	}
	if !c.has("a") {
		all = all[:1]
	}

	for i := range all {
		suffix := ""
		if i > 0 {
			suffix = "_" + strconv.Itoa(i)
		}
		err = errors.Join(err, c.printAttributes(&all[i], suffix), c.printTracks(&all[i], ""))
	}

	return err
}

func queryMsgByOffset(c *invocation) error {
	text, err := charsetDecoder(c.options["f"])
	if err != nil {
		return err
	}

	queues, err := c.queues(queueFilter{topic: c.options["t"], broker: c.options["b"], id: c.options["i"], perm: protocol.PermRead})
	if err != nil {
		return err
	}

	result, err := c.pull(queues[0], protocol.ToolsGroup, "*", c.int64("o", 0), 1)
	if err != nil {
		return err
	}
	if len(result.messages) == 0 {
		return fmt.Errorf("no message at offset %s of %s: %s", c.options["o"], queues[0], result.status)
	}

	return c.showMessage(&result.messages[0], text)
}

// printTracks prints the consumption state of a message for each group, each followed by end.
func (c *invocation) printTracks(m *message, end string) error {
	groups, err := c.consumersOf(m.Topic)
	if err != nil {
		return fmt.Errorf("looking for the consumers of topic %s: %w", m.Topic, err)
	}
	if len(groups) == 0 {
		c.printf("\n\nWARN: No Consumer")
		return nil
	}

	c.printf("\n\n")
	brokerAddr := c.storingBroker(m)
	for _, group := range groups {
		state, reason := c.track(m, group, brokerAddr)
		c.printf("MessageTrack [consumerGroup=%s, trackType=%s, exceptionDesc=%s]%s", group, state, cmp.Or(reason, "null"), end)
	}

	return c.ctx.Err()
}

// storingBroker returns the preferred address of the broker name that stored a message, or "" if it is not in
// the route.
func (c *invocation) storingBroker(m *message) string {
	route, _ := c.namesrv().Route(c.ctx, m.Topic) // on error the route is empty
	for _, b := range route.BrokerDatas {
		for _, addr := range b.BrokerAddrs {
			if c.resolvesTo(addr, m.StoreHost) {
				return preferredAddr(b)
			}
		}
	}

	return ""
}

// resolvesTo reports whether addr, which may contain a host name, refers to host.
func (c *invocation) resolvesTo(addr string, host netip.AddrPort) bool {
	name, port, err := net.SplitHostPort(addr)
	if err != nil || port != strconv.Itoa(int(host.Port())) {
		return false
	}
	ips, _ := net.DefaultResolver.LookupNetIP(c.ctx, "ip", name) // an unknown name matches nothing
	return slices.ContainsFunc(ips, func(ip netip.Addr) bool { return ip.Unmap() == host.Addr() })
}

// track returns Java's TrackType for a message and a group, and the reason if it could not be determined.
func (c *invocation) track(m *message, group, brokerAddr string) (state, reason string) {
	members, err := c.consumerConnections(group)
	switch {
	case err != nil:
		return trackError(err)
	case members.ConsumeType == "CONSUME_ACTIVELY":
		return "PULL", ""
	case members.ConsumeType != "CONSUME_PASSIVELY":
		return "UNKNOWN", ""
	case members.MessageModel == "BROADCASTING":
		return "CONSUME_BROADCASTING", ""
	case brokerAddr == "":
		return "UNKNOWN", "no broker of the topic is at " + m.StoreHost.String()
	}

	progress, err := c.consumeStatsAt(brokerAddr, group, m.Topic)
	if err != nil {
		return trackError(err)
	}

	for q, at := range progress.OffsetTable {
		if q.QueueID == m.QueueID && at.ConsumerOffset > m.QueueOffset {
			return consumedState(m, members.SubscriptionTable[m.Topic].TagsSet), ""
		}
	}

	return "NOT_CONSUME_YET", ""
}

func trackError(err error) (state, reason string) {
	state = "UNKNOWN"
	if protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
		state = "NOT_ONLINE"
	}
	if no, ok := errors.AsType[*protocol.ResponseError](err); ok {
		return state, fmt.Sprintf("CODE:%d DESC:%s", no.Code, no.Remark)
	}
	return state, err.Error()
}

// consumedState returns the TrackType of a message below the group's offset: consumed, or filtered out by tag.
func consumedState(m *message, tags []string) string {
	if len(tags) == 0 || slices.Contains(tags, "*") || slices.Contains(tags, m.property(protocol.PropTags)) {
		return "CONSUMED"
	}
	return "CONSUMED_BUT_FILTERED"
}

// consumeDirectly makes a member of a group consume a message, and prints the result. If the member is not a
// push consumer, it prints the format otherwise with the client id.
func (c *invocation) consumeDirectly(m *message, otherwise string) error {
	group := c.options["g"]
	client := c.options["d"]
	info, err := c.runningInfo(group, client, false)
	if err != nil {
		return err
	}
	if !isPushConsumer(info) {
		c.printf(otherwise, client)
		return nil
	}

	result, err := c.slowNode(m.StoreHost.String(), 3*requestTimeout).ConsumeDirectly(c.ctx,
		&protocol.ConsumeMessageDirectlyResultRequestHeader{
			ConsumerGroup: group,
			ClientID:      client,
			MsgID:         m.offsetMsgID(),
			Topic:         m.Topic,
		})

	return c.confirm(err, "ConsumeMessageDirectlyResult [order=%t, autoCommit=%t, consumeResult=%s, remark=%s, spentTimeMills=%d]",
		result.Order, result.AutoCommit, cmp.Or(result.ConsumeResult, "null"), cmp.Or(result.Remark, "null"), result.SpentTimeMills)
}

// The body of a trace message is a sequence of events, each ending with 0x02. 0x01 separates the fields of an
// event. The first field is its kind (Java: TraceDataEncoder).
const (
	traceFieldSeparator = "\x01"
	traceEnd            = "\x02"
)

// traceKind has the field positions for one kind of event.
type traceKind struct{ id, time, group, cost, success int }

var traceKinds = map[string]traceKind{
	"Pub":      {id: 5, time: 1, group: 3, cost: 10, success: 13},
	"SubAfter": {id: 2, time: 7, group: 8, cost: 3, success: 4},
}

// traceEvent is one send or consumption of a message.
type traceEvent struct {
	kind, group, host string
	time, cost        int64 // ms since 1970, ms
	success           bool
}

// parseTraceEvents returns the events in the trace message m that concern the message id.
func parseTraceEvents(m *message, id string) []traceEvent {
	var all []traceEvent
	for line := range strings.SplitSeq(string(m.Body), traceEnd) {
		parts := strings.Split(line, traceFieldSeparator)
		at, ok := traceKinds[parts[0]]
		if !ok {
			continue
		}
		if len(parts) == at.success { // old clients leave out the offset message id
			at.success--
		}

		part := func(i int) string {
			if i < len(parts) {
				return parts[i]
			}
			return ""
		}
		if part(at.id) != id {
			continue
		}

		when, _ := strconv.ParseInt(part(at.time), 10, 64) // some clients leave it out
		cost, _ := strconv.ParseInt(part(at.cost), 10, 64)
		all = append(all, traceEvent{parts[0], part(at.group), m.BornHost.Addr().String(), when, cost, part(at.success) == "true"})
	}

	return all
}

func queryMsgTrace(c *invocation) error {
	id := c.options["i"]
	found, err := c.queryByKey(&keyQuery{
		topic: c.valueOr("t", protocol.TopicTrace),
		key:   id,
		limit: c.int32("c", 64),
		begin: c.int64("b", 0),
		end:   c.int64("e", math.MaxInt64),
	})

	groups := map[string][]traceEvent{}
	for i := range found {
		for _, e := range parseTraceEvents(&found[i], id) {
			if e.kind == "Pub" {
				c.printEvents("Pub", "Producer", "Send", []traceEvent{e})
			} else {
				groups[e.group] = append(groups[e.group], e)
			}
		}
	}

	for _, group := range slices.Sorted(maps.Keys(groups)) {
		c.printEvents("Sub", "Consumer", "Consumer", groups[group])
	}

	return err
}

func (c *invocation) printEvents(kind, who, what string, all []traceEvent) {
	const row = "%-10s %-20s %-20s %-20s %-10s %-10s\n"
	c.printf(row, "#Type", "#"+who+"Group", "#ClientHost", "#"+what+"Time", "#CostTimes", "#Status")

	for _, e := range all {
		status := "failed"
		if e.success {
			status = "success"
		}
		c.printf(row, kind, e.group, e.host, time.UnixMilli(e.time).Format(time.DateTime), fmt.Sprintf("%dms", e.cost), status)
	}

	c.printf("\n")
}

// sendTrace sends the trace event for a message that was sent at begin, unless its broker has traceOn=false.
func (c *invocation) sendTrace(s *sendResult, begin time.Time) error {
	if !s.TraceOn {
		return nil
	}

	const normal = "0" // Java's MessageType.Normal_Msg
	line := strings.Join([]string{
		"Pub", strconv.FormatInt(begin.UnixMilli(), 10), s.Region, producerGroup, s.to.Topic, s.id, c.options["c"],
		c.options["k"], s.to.addr,
		strconv.Itoa(len(c.options["p"])), strconv.FormatInt(time.Since(begin).Milliseconds(), 10), normal, s.MsgID, "true",
	}, traceFieldSeparator) + traceEnd

	queues, err := c.writableQueues(queueFilter{topic: protocol.TopicTrace})
	if err == nil {
		keys := protocol.AppendProperty(nil, protocol.PropKeys, protocol.Trim(s.id+" "+c.options["k"]))
		_, err = c.send(queues[0], producerGroup, newMessage(keys, []byte(line)))
	}
	if err != nil {
		return fmt.Errorf("the message is stored, its trace is not: %w", err)
	}

	return nil
}
