package namesrv

import (
	"fmt"
	"hash/crc32"
	"slices"
	"strings"
	"time"
	"unicode/utf16"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const faq = "\nSee https://rocketmq.apache.org/docs/bestPractice/06FAQ for further details."

func success(body []byte) *protocol.Command { return &protocol.Command{Body: body} }

func fail(code protocol.ResponseCode, remark string) *protocol.Command {
	return &protocol.Command{Status: code, Remark: remark}
}

// refuse answers a request whose fields cannot be read.
func refuse(err error) *protocol.Command { return fail(protocol.RespSystemError, err.Error()) }

func (n *NameServer) getRoute(r *remoting.Request) *protocol.Command {
	cfg := n.config.Get()
	if cfg.NeedWaitForService && time.Since(n.started) < time.Duration(cfg.WaitSecondsForService)*time.Second {
		return fail(protocol.RespSystemError, "name server not ready")
	}
	var h protocol.GetRouteInfoRequestHeader
	_ = h.Decode(r.Fields) // no field is required, and a malformed one counts as absent
	topic := h.Topic
	d := n.table.route(topic)
	if d == nil && n.outside != nil {
		d = n.outside.route(topic)
	}
	if d == nil {
		return fail(protocol.RespTopicNotExist, "No topic route info in name server for the topic: "+topic+faq)
	}
	if cfg.SupportActingMaster {
		showActing(topic, d)
	}
	if zone := h.ZoneName.Value; strings.EqualFold(h.ZoneMode.Value, "true") && !protocol.IsBlank(zone) {
		keepNear(zone, d)
	}
	if cfg.OrderMessageEnable || n.outside != nil {
		if order, ok := n.kv.get(orderTopics, topic); ok {
			d.OrderTopicConf = order
		}
	}
	if r.Version >= protocol.VersionStandardJSON || h.AcceptStandardJSONOnly {
		return success(escapeNonASCII(d.Marshal(true)))
	}
	return success(d.Marshal(false))
}

// keepNear removes the brokers of other zones from a route. It keeps broker names without a
// master, because anybody may read from their slaves.
func keepNear(zone string, d *protocol.TopicRouteData) {
	far := map[string]bool{}
	d.BrokerDatas = slices.DeleteFunc(d.BrokerDatas, func(b protocol.BrokerData) bool {
		_, led := b.BrokerAddrs[masterID]
		far[b.BrokerName] = led && !protocol.EqualsIgnoreCase(b.ZoneName, zone)
		return far[b.BrokerName]
	})
	d.QueueDatas = slices.DeleteFunc(d.QueueDatas, func(q protocol.QueueData) bool { return far[q.BrokerName] })
}

// escapeNonASCII makes JSON plain ASCII, as fastjson's BrowserCompatible does.
func escapeNonASCII(json []byte) []byte {
	if !slices.ContainsFunc(json, func(b byte) bool { return b >= 0x80 }) {
		return json
	}
	var out []byte
	for _, r := range string(json) {
		if r < 0x80 {
			out = append(out, byte(r))
			continue
		}
		for _, unit := range utf16.AppendRune(nil, r) {
			out = fmt.Appendf(out, `\u%04X`, unit)
		}
	}
	return out
}

func (n *NameServer) registerBroker(r *remoting.Request, h *protocol.RegisterBrokerRequestHeader) *protocol.Command {
	reg := registration{
		key: brokerKey{h.ClusterName, h.BrokerAddr}, name: h.BrokerName, id: h.BrokerID, haAddr: h.HAServerAddr, zone: h.ZoneName,
		timeout: protocol.Millis(h.HeartbeatTimeoutMillis.Value), newKind: h.EnableActingMaster.Set, acting: h.EnableActingMaster.Value,
		conn: r.Conn, dropTopic: n.config.Get().DeleteTopicWithBroker,
	}
	if max(len(reg.key.cluster), len(reg.key.addr), len(reg.name), len(reg.haAddr), len(reg.zone)) > maxNameBytes {
		return refuse(errLongName)
	}
	if h.BodyCRC32 != 0 && int32(crc32.ChecksumIEEE(r.Body)&0x7FFFFFFF) != h.BodyCRC32 {
		n.log.Warn("registration damaged", "broker", reg.name, "remote", r.Conn.Remote())
		return fail(protocol.RespSystemError, "crc32 not match")
	}
	body, err := protocol.DecodeRegisterBrokerBody(r.Body, r.Version)
	if err != nil {
		return refuse(err)
	}
	reg.topics, reg.filters = body.TopicConfigs, body.FilterServerList
	master, change, err := n.table.register(&reg)
	if err != nil {
		return refuse(err)
	}
	if r.Conn.Closed() { // the connection may have ended before the broker was in the table
		n.lost(r.Conn)
	}
	if master.isNew { // measurements of a failover read it
		n.log.Info("broker registered", "cluster", reg.key.cluster, "broker", reg.name, "id", reg.id, "addr", reg.key.addr)
	}
	n.tellMin(change)
	answer := &protocol.Command{}
	if master.masterAddr != "" {
		answer.Header = &protocol.RegisterBrokerResponseHeader{HAServerAddr: master.haAddr, MasterAddr: master.masterAddr}
	}
	if table := n.kv.namespace(orderTopics); table != nil && n.config.Get().ReturnOrderConfig {
		answer.Body = protocol.Marshal(&protocol.KVTable{Table: table})
	}
	return answer
}

func (n *NameServer) unregisterBroker(_ *remoting.Request, h *protocol.UnregisterBrokerRequestHeader) *protocol.Command {
	if !n.submit(unregistration{key: brokerKey{h.ClusterName, h.BrokerAddr}, name: h.BrokerName, id: h.BrokerID}) {
		return fail(protocol.RespSystemError, "")
	}
	return success(nil)
}

// queryDataVersion tells a broker whether the name server lacks its latest changes. The
// request also counts as a heartbeat.
func (n *NameServer) queryDataVersion(r *remoting.Request, h *protocol.QueryDataVersionRequestHeader) *protocol.Command {
	key := brokerKey{h.ClusterName, h.BrokerAddr}
	var theirs protocol.DataVersion
	if err := protocol.UnmarshalRequest(r.Body, &theirs); err != nil {
		return refuse(err)
	}
	ours := n.table.version(key)
	n.table.refresh(key)
	answer := protocol.NewResponse(&protocol.QueryDataVersionResponseHeader{Changed: ours == nil || *ours != theirs})
	if ours != nil {
		answer.Body = protocol.Marshal(ours)
	}
	return answer
}

func (n *NameServer) heartbeat(_ *remoting.Request, h *protocol.NamesrvHeartbeatRequestHeader) *protocol.Command {
	n.table.refresh(brokerKey{h.ClusterName, h.BrokerAddr})
	return success(nil)
}

func (n *NameServer) memberGroup(_ *remoting.Request, h *protocol.GetBrokerMemberGroupRequestHeader) *protocol.Command {
	group := n.table.members(h.ClusterName, h.BrokerName)
	return success(protocol.MarshalUnquoted(&protocol.BrokerMemberGroupBody{BrokerMemberGroup: group}))
}

func (n *NameServer) clusterInfo(*remoting.Request) *protocol.Command {
	return success(protocol.MarshalUnquoted(n.table.clusterInfo()))
}

func (n *NameServer) wipeWritePerm(r *remoting.Request, h *protocol.WipeWritePermOfBrokerRequestHeader) *protocol.Command {
	count := n.table.setPerm(h.BrokerName, func(perm int32) int32 { return perm &^ protocol.PermWrite })
	n.log.Info("write permission changed", "broker", h.BrokerName, "wipeTopicCount", count, "remote", r.Conn.Remote())
	return protocol.NewResponse(&protocol.WipeWritePermOfBrokerResponseHeader{WipeTopicCount: int32(count)})
}

func (n *NameServer) addWritePerm(r *remoting.Request, h *protocol.AddWritePermOfBrokerRequestHeader) *protocol.Command {
	count := n.table.setPerm(h.BrokerName, func(int32) int32 { return protocol.PermRead | protocol.PermWrite })
	n.log.Info("write permission changed", "broker", h.BrokerName, "addTopicCount", count, "remote", r.Conn.Remote())
	return protocol.NewResponse(&protocol.AddWritePermOfBrokerResponseHeader{AddTopicCount: int32(count)})
}
