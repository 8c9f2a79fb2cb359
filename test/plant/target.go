package main

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const (
	clusterName = "plant-cluster"
	brokerName  = "broker-a"
)

// target is an in-memory name server and broker on a real socket, with one planted fault. It implements what
// the scenarios need: single sends, unfiltered pulls and pops, group membership and offsets.
type target struct {
	addr   string
	server *remoting.Server
	fault  fault

	mu      sync.Mutex
	topics  map[string][]*queue
	members map[string]map[string]*remoting.Conn // group → client → connection
	groups  map[string]protocol.SubscriptionGroupConfig
	offsets map[string]int64 // group|topic|queue

	polls []func() (responded bool) // the held pulls and pops

	stopProxy func() // nil without a proxy

	isClosed func(topic string, queue int32) bool // whether a queue rejects sends now; may be nil

	firstSend time.Time // time of the first send
	heldSends []*pendingSend
	truth     groundTruth
	arrived   map[message]int         // attempts of each message
	swaps     map[string]*pendingSwap // by key
}

var host = netip.MustParseAddrPort("127.0.0.1:10911")

// startTarget starts a target that plants f.
func startTarget(f fault) (*target, error) {
	t := &target{
		fault:   f,
		topics:  map[string][]*queue{},
		members: map[string]map[string]*remoting.Conn{},
		groups:  map[string]protocol.SubscriptionGroupConfig{},
		offsets: map[string]int64{},
		swaps:   map[string]*pendingSwap{},
		arrived: map[message]int{},
	}

	t.server = remoting.NewServer(remoting.ServerOptions{Log: quiet})
	for _, code := range []protocol.RequestCode{protocol.CodeSendMessage, protocol.CodeSendMessageV2} {
		t.server.Handle(code, t.send, remoting.Inline()) // inline, to keep their order
	}

	for code, handle := range t.handlers() {
		t.server.Handle(code, t.locked(handle))
	}

	addr, err := t.server.Listen("127.0.0.1:0")
	if err != nil {
		return nil, fmt.Errorf("target: %w", err)
	}

	t.addr = addr.String()
	return t, nil
}

func (t *target) Close() {
	if t.stopProxy != nil {
		t.stopProxy()
	}
	t.server.Close() //nolint:errcheck // it says that it did not wait
}

func (t *target) handlers() map[protocol.RequestCode]remoting.Handler {
	return map[protocol.RequestCode]remoting.Handler{
		protocol.CodeGetRouteInfoByTopic:              remoting.HeaderHandler(t.route),
		protocol.CodeGetBrokerClusterInfo:             t.cluster,
		protocol.CodeGetBrokerRuntimeInfo:             t.runtimeInfo,
		protocol.CodePullMessage:                      remoting.HeaderHandler(t.pull),
		protocol.CodeLitePullMessage:                  remoting.HeaderHandler(t.pull),
		protocol.CodePopMessage:                       remoting.HeaderHandler(t.pop),
		protocol.CodeAckMessage:                       replyOK,
		protocol.CodeGetTopicConfig:                   t.topicConfig,
		protocol.CodeGetSubscriptionGroupConfig:       t.groupConfig,
		protocol.CodeHeartBeat:                        remoting.BodyHandler(t.heartbeat),
		protocol.CodeUnregisterClient:                 remoting.HeaderHandler(t.unregister),
		protocol.CodeGetConsumerListByGroup:           remoting.HeaderHandler(t.consumerList),
		protocol.CodeQueryConsumerOffset:              remoting.HeaderHandler(t.queryOffset),
		protocol.CodeUpdateConsumerOffset:             remoting.HeaderHandler(t.updateOffset),
		protocol.CodeGetMinOffset:                     t.minOffset,
		protocol.CodeGetMaxOffset:                     remoting.HeaderHandler(t.maxOffset),
		protocol.CodeGetConsumeStats:                  remoting.HeaderHandler(t.consumeStats),
		protocol.CodeGetTopicStatsInfo:                remoting.HeaderHandler(t.topicStats),
		protocol.CodeUpdateAndCreateTopic:             remoting.HeaderHandler(t.createTopic),
		protocol.CodeUpdateAndCreateSubscriptionGroup: remoting.BodyHandler(t.createGroup),
		protocol.CodeGetAllSubscriptionGroupConfig:    t.allGroups,
	}
}

func (t *target) locked(h remoting.Handler) remoting.Handler {
	return func(r *remoting.Request) {
		t.mu.Lock()
		defer t.mu.Unlock()
		h(r)
	}
}

func replyOK(r *remoting.Request) { r.Reply(&protocol.Command{}) }

func (t *target) broker() protocol.BrokerData {
	return protocol.BrokerData{Cluster: clusterName, BrokerName: brokerName, BrokerAddrs: map[int64]string{0: t.addr}}
}

func (t *target) route(r *remoting.Request, h *protocol.GetRouteInfoRequestHeader) {
	n := int32(len(t.topics[h.Topic]))
	if h.Topic == clusterName || h.Topic == brokerName { // the proxy finds the broker by these
		n = 1
	}
	if n == 0 {
		r.Error(protocol.RespTopicNotExist, "no route")
		return
	}

	data := protocol.TopicRouteData{
		QueueDatas:  []protocol.QueueData{{BrokerName: brokerName, ReadQueueNums: n, WriteQueueNums: n, Perm: 6}},
		BrokerDatas: []protocol.BrokerData{t.broker()},
	}
	r.Reply(&protocol.Command{Body: data.Marshal(false)})
}

func (t *target) cluster(r *remoting.Request) {
	r.ReplyJSON(&protocol.ClusterInfo{
		BrokerAddrTable:  map[string]protocol.BrokerData{brokerName: t.broker()},
		ClusterAddrTable: map[string][]string{clusterName: {brokerName}},
	})
}

func (t *target) runtimeInfo(r *remoting.Request) {
	r.ReplyJSON(&protocol.KVTable{Table: map[string]string{
		"brokerVersionDesc": protocol.VersionDesc, "brokerVersion": strconv.Itoa(int(protocol.Version)),
		"commitLogMaxOffset": "0", "dispatchBehindBytes": "0", // a message is readable as soon as it is stored
	}})
}

func (t *target) topicStats(r *remoting.Request, h *protocol.TopicRequestHeader) {
	table := map[protocol.MessageQueue]protocol.TopicOffset{}
	for _, q := range t.topics[h.Topic] {
		table[q.id()] = protocol.TopicOffset{MaxOffset: int64(len(q.slots))}
	}
	r.ReplyJSON(&protocol.TopicStatsTable{OffsetTable: table})
}

func (t *target) createTopic(r *remoting.Request, h *protocol.CreateTopicRequestHeader) {
	n := h.WriteQueueNums
	if n < 1 || n > 1024 {
		r.Error(protocol.RespSystemError, "writeQueueNums is not 1 to 1024")
		return
	}
	if name := h.Topic; t.topics[name] == nil {
		t.topics[name] = newQueues(name, int(n))
	}

	replyOK(r)
}

func (t *target) createGroup(r *remoting.Request, c *protocol.SubscriptionGroupConfig) {
	t.groups[c.GroupName] = *c
	replyOK(r)
}

func (t *target) allGroups(r *remoting.Request) {
	r.ReplyJSON(&protocol.SubscriptionGroupTable{SubscriptionGroupTable: t.groups})
}

// longPoll calls respond now, and again whenever messages may have been stored, until it reports that it has responded.
// It must respond once the timeout has expired.
func (t *target) longPoll(timeout time.Duration, respond func(expired bool) bool) {
	expired := timeout <= 0
	if !respond(expired) {
		t.polls = append(t.polls, func() bool { return respond(expired) })
		t.after(timeout, func() { expired = true })
	}
}

func (t *target) servePolls() {
	t.polls = slices.DeleteFunc(t.polls, func(respond func() bool) bool { return respond() })
}

func (t *target) GroundTruth() groundTruth {
	t.mu.Lock()
	defer t.mu.Unlock()

	b := t.truth
	b.Planted = sorted(b.Planted)

	b.Anomalies = map[string][]position{}
	for _, queues := range t.topics {
		for _, q := range queues {
			b.Reordered = append(b.Reordered, q.reordered()...)
			q.findAnomalies(b.Anomalies)
		}
	}

	b.Reordered = sorted(b.Reordered)
	return b
}

func (t *target) heartbeat(r *remoting.Request, d *protocol.HeartbeatData) {
	replyOK(r)
	for _, c := range d.ConsumerDataSet {
		t.join(c.GroupName, d.ClientID, r.Conn)
	}
}

// join adds a client to a group and notifies the members.
func (t *target) join(group, client string, conn *remoting.Conn) {
	if t.members[group] == nil {
		t.members[group] = map[string]*remoting.Conn{}
	}
	if retry := protocol.PrefixRetry + group; t.topics[retry] == nil {
		t.topics[retry] = newQueues(retry, 1)
	}
	if t.members[group][client] == nil {
		t.members[group][client] = conn
		t.notify(group)
	}
}

func (t *target) notify(group string) {
	for _, conn := range t.members[group] {
		header := &protocol.NotifyConsumerIDsChangedRequestHeader{ConsumerGroup: group}
		_ = conn.Oneway(protocol.NewRequest(protocol.CodeNotifyConsumerIDsChanged, header)) // the member may be gone
	}
}

func (t *target) unregister(r *remoting.Request, h *protocol.UnregisterClientRequestHeader) {
	group := h.ConsumerGroup
	client := h.ClientID
	replyOK(r)
	if t.members[group][client] != nil {
		delete(t.members[group], client)
		t.notify(group)
	}
}

func (t *target) consumerList(r *remoting.Request, h *protocol.GetConsumerListByGroupRequestHeader) {
	ids := slices.Collect(maps.Keys(t.members[h.ConsumerGroup]))
	if len(ids) == 0 {
		r.Error(protocol.RespSystemError, "no consumer for this group")
		return
	}
	r.ReplyJSON(&protocol.ConsumerList{ConsumerIDList: ids})
}

func offsetKey(group, topic string, queue int32) string {
	return fmt.Sprintf("%s|%s|%d", group, topic, queue)
}

func (t *target) queryOffset(r *remoting.Request, h *protocol.QueryConsumerOffsetRequestHeader) {
	offset, found := t.offsets[offsetKey(h.ConsumerGroup, h.Topic, h.QueueID)]
	if !found {
		r.Error(protocol.RespQueryNotFound, "no offset")
		return
	}
	replyOffset(r, offset)
}

func replyOffset(r *remoting.Request, offset int64) {
	r.Reply(protocol.NewResponse(&protocol.OffsetResponseHeader{Offset: offset}))
}

func (t *target) updateOffset(r *remoting.Request, h *protocol.UpdateConsumerOffsetRequestHeader) {
	t.offsets[offsetKey(h.ConsumerGroup, h.Topic, h.QueueID)] = h.CommitOffset
	replyOK(r)
}

func (t *target) minOffset(r *remoting.Request) { replyOffset(r, 0) }

func (t *target) maxOffset(r *remoting.Request, h *protocol.TopicQueueRequestHeader) {
	q := t.queue(h.Topic, h.QueueID)
	if q == nil {
		r.Error(protocol.RespTopicNotExist, "no such queue")
		return
	}
	replyOffset(r, int64(len(q.slots)))
}

func (t *target) consumeStats(r *remoting.Request, h *protocol.GetConsumeStatsRequestHeader) {
	table := map[protocol.MessageQueue]protocol.OffsetWrapper{}
	for _, q := range t.topics[h.Topic] {
		committed := t.offsets[offsetKey(h.ConsumerGroup, h.Topic, q.number)]
		table[q.id()] = protocol.OffsetWrapper{BrokerOffset: int64(len(q.slots)), ConsumerOffset: committed}
	}
	r.ReplyJSON(&protocol.ConsumeStats{OffsetTable: table})
}

func (q *queue) id() protocol.MessageQueue {
	return protocol.MessageQueue{Topic: q.topic, BrokerName: brokerName, QueueID: q.number}
}
