package broker

import (
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// membership handles the requests with which clients join and leave groups, and tells consumers
// when their group changes.
type membership struct {
	*core
	changed sync.Map // names of groups whose consumers still have to be told of a change
}

// heartbeat handles HEART_BEAT, which adds a client to its groups. A heartbeat with a
// fingerprint may leave out the subscriptions. The answer says whether the broker last saw
// another fingerprint. If the heartbeat has created retry topics, the answer waits until
// the name servers know them. Other heartbeats do not wait for that.
func (m *membership) heartbeat(r *remoting.Request) {
	var data protocol.HeartbeatData
	if err := protocol.UnmarshalRequest(r.Body, &data); err != nil {
		r.Error(protocol.RespSystemError, err.Error())
		return
	}
	if max(len(data.ConsumerDataSet)+len(data.ProducerDataSet), m.clients.groupCount(r.Conn)) > maxGroups {
		r.Error(protocol.RespSystemError, "a connection may be in at most "+strconv.Itoa(maxGroups)+" groups")
		return
	}
	user, _ := r.Fields.Get(protocol.FieldAccessKey)
	member := client{id: data.ClientID, user: strings.Clone(user), conn: r.Conn, language: r.Language, version: r.Version, seen: m.now()}
	changed, created := data.HeartbeatFingerprint == 0, false
	refusal := "" // reported at the end, so that the client stays in its other groups
	for i := range data.ConsumerDataSet {
		other, isNew, err := m.joinConsumers(member, &data, &data.ConsumerDataSet[i])
		if err != nil {
			refusal = "group " + data.ConsumerDataSet[i].GroupName + ": " + err.Error()
		}
		changed, created = changed || other, created || isNew
	}
	for _, p := range data.ProducerDataSet {
		m.clients.registerProducer(p.GroupName, member)
	}
	resp := r.Response()
	if refusal != "" {
		resp.Status, resp.Remark = protocol.RespSystemError, refusal
	}
	resp.Fields = protocol.Fields{
		{Key: "IS_SUPPORT_HEART_BEAT_V2", Value: "true"},
		{Key: "IS_SUB_CHANGE", Value: strconv.FormatBool(changed)},
	}
	if !created {
		r.Reply(resp)
		return
	}
	go func() {
		m.names.await(routeWait)
		r.Reply(resp)
	}()
}

// joinConsumers adds a client to a consumer group, and creates the group's retry topic.
// changed says whether the group's last heartbeat had another fingerprint, created whether
// the topic is new. err names the limit that has kept out the group or one of its filters.
func (m *membership) joinConsumers(member client, data *protocol.HeartbeatData, c *protocol.ConsumerData) (changed, created bool, err error) {
	if m.config().RejectPullConsumerEnable && c.ConsumeType == consumeActively {
		return false, false, nil
	}
	last, known := m.clients.fingerprintOf(c.GroupName)
	keep := data.HeartbeatFingerprint != 0 && data.WithoutSub
	// A restarted broker does not know the group's subscriptions. A client that has left them
	// out then has to send them again.
	changed = known && last != data.HeartbeatFingerprint || !known && keep
	g := m.groups.find(c.GroupName)
	if g == nil {
		return changed, false, m.groups.limitError(c.GroupName)
	}
	ordered := false
	for i := range c.SubscriptionDataSet {
		t := m.topics.get(c.SubscriptionDataSet[i].Topic)
		ordered = ordered || t != nil && t.Order
	}
	_, created = m.topics.retry(g, ordered, unitFlag(false, c.UnitMode))
	notify := g.NotifyConsumerIDsChangedEnable
	if !keep { // before the subscriptions, because pulls with a subscription look for its filter
		err = m.filters.register(c.GroupName, c.SubscriptionDataSet)
	}
	if m.clients.register(member, c, data.HeartbeatFingerprint, keep, notify) {
		m.log.Debug("consumer group changed", "group", c.GroupName, "client", member.id, "remote", member.conn.Remote())
	}
	return changed, created, err
}

// unregisterClient handles UNREGISTER_CLIENT.
func (m *membership) unregisterClient(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	if group := f.StringOr("producerGroup", ""); group != "" {
		m.clients.unregisterProducer(group, r.Conn)
	}
	if group := f.StringOr("consumerGroup", ""); group != "" {
		notify := true
		if g := m.groups.find(group); g != nil {
			notify = g.NotifyConsumerIDsChangedEnable
		}
		m.clients.unregister(group, r.Conn, notify)
	}
	r.Reply(r.Response())
}

// checkClientConfig handles CHECK_CLIENT_CONFIG.
func (m *membership) checkClientConfig(r *remoting.Request) {
	var body protocol.CheckClientBody
	if len(r.Body) > 0 {
		if err := protocol.UnmarshalRequest(r.Body, &body); err != nil {
			r.Error(protocol.RespSystemError, err.Error())
			return
		}
	}
	s := body.SubscriptionData
	switch {
	case s == nil || isTagType(s.ExpressionType):
	case !m.config().EnablePropertyFilter:
		r.Error(protocol.RespSystemError, noFilterRemark(s.ExpressionType))
		return
	default:
		if _, err := compileFilter(s.ExpressionType, s.SubString); err != nil {
			r.Error(protocol.RespSubscriptionParseFailed, err.Error())
			return
		}
	}
	r.Reply(r.Response())
}

func noFilterRemark(kind string) string {
	return "The broker does not support consumer to filter message by " + kind
}

// notifyMembers tells the consumers of a group that its members have changed, so that they
// share the queues again. With realTimeNotifyConsumerChange=false it tells them once for
// all changes within noticePeriod.
func (m *membership) notifyMembers(group string, conns []*remoting.Conn) {
	switch cfg := m.config(); {
	case !cfg.NotifyConsumerIDsChanged:
	case cfg.RealTimeNotifyChange:
		m.tellMembers(group, conns)
	default:
		m.changed.Store(group, nil)
	}
}

const noticePeriod = 15 * time.Second

// tellChanged tells consumers about the changes that notifyMembers has gathered.
func (m *membership) tellChanged() {
	m.changed.Range(func(group, _ any) bool {
		m.changed.Delete(group)
		var conns []*remoting.Conn
		for _, c := range m.clients.members(group.(string)) {
			conns = append(conns, c.conn)
		}
		m.tellMembers(group.(string), conns)
		return true
	})
}

func (m *membership) tellMembers(group string, conns []*remoting.Conn) {
	cmd := &protocol.Command{
		Code:   protocol.CodeNotifyConsumerIDsChanged,
		Fields: protocol.Fields{{Key: "consumerGroup", Value: group}},
	}
	for _, conn := range conns {
		if err := conn.Oneway(cmd); err != nil {
			m.log.Debug("consumer not told about its group", "group", group, "err", err)
		}
	}
}

// consumerList handles GET_CONSUMER_LIST_BY_GROUP.
func (m *membership) consumerList(r *remoting.Request) {
	f := protocol.FieldReader{Fields: r.Fields}
	group := f.String("consumerGroup")
	ids := m.clients.ids(group)
	if len(ids) == 0 {
		r.Error(protocol.RespSystemError, "no consumer for this group, "+group)
		return
	}
	replyJSON(r, &protocol.ConsumerList{ConsumerIDList: ids})
}

// replyJSON answers with a body.
func replyJSON(r *remoting.Request, v any) {
	resp := r.Response()
	resp.Body = protocol.Marshal(v)
	r.Reply(resp)
}
