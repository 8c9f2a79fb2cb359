package namesrv

import (
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// Bits of a topic's topicSysFlag.
const (
	flagUnit    = 1
	flagUnitSub = 2
)

func (n *NameServer) putKV(r *remoting.Request, h *protocol.KVConfigRequestHeader) *protocol.Command {
	if !h.Namespace.Set || !h.Key.Set {
		return fail(protocol.RespSystemError, "namespace or key is null")
	}
	if !h.Value.Set {
		return fail(protocol.RespSystemError, "value is null")
	}
	namespace, key, value := h.Namespace.Value, h.Key.Value, h.Value.Value
	if err := n.kv.put(namespace, key, value); err != nil {
		return refuse(err)
	}
	n.log.Info("key-value put", "namespace", namespace, "key", key, "value", value, "remote", r.Conn.Remote())
	return success(nil)
}

func (n *NameServer) getKV(_ *remoting.Request, h *protocol.KVConfigRequestHeader) *protocol.Command {
	namespace, key := h.Namespace.Or("null"), h.Key.Or("null")
	value, ok := n.kv.get(namespace, key)
	if !ok {
		return fail(protocol.RespQueryNotFound, "No config item, Namespace: "+namespace+" Key: "+key)
	}
	return protocol.NewResponse(&protocol.GetKVConfigResponseHeader{Value: value})
}

func (n *NameServer) deleteKV(_ *remoting.Request, h *protocol.KVConfigRequestHeader) *protocol.Command {
	n.kv.delete(h.Namespace.Value, h.Key.Value)
	return success(nil)
}

func (n *NameServer) listKV(_ *remoting.Request, h *protocol.KVConfigRequestHeader) *protocol.Command {
	namespace := h.Namespace.Or("null")
	table := n.kv.namespace(namespace)
	if table == nil {
		return fail(protocol.RespQueryNotFound, "No config item, Namespace: "+namespace)
	}
	return success(protocol.Marshal(&protocol.KVTable{Table: table}))
}

func (n *NameServer) registerTopic(r *remoting.Request, h *protocol.TopicRequestHeader) *protocol.Command {
	var route protocol.TopicRouteData
	if len(r.Body) > 0 {
		if err := protocol.UnmarshalRequest(r.Body, &route); err != nil {
			return refuse(err)
		}
	}
	if err := n.table.addTopic(h.Topic, route.QueueDatas); err != nil {
		return refuse(err)
	}
	return success(nil)
}

func (n *NameServer) deleteTopic(_ *remoting.Request, h *protocol.DeleteTopicFromNamesrvRequestHeader) *protocol.Command {
	n.table.deleteTopic(h.Topic, h.ClusterName)
	return success(nil)
}

func (n *NameServer) allTopics(*remoting.Request) *protocol.Command {
	return n.list(n.config.Get().EnableAllTopicList, func(map[string]*protocol.QueueData) bool { return true })
}

func (n *NameServer) topicsByCluster(_ *remoting.Request, h *protocol.GetTopicsByClusterRequestHeader) *protocol.Command {
	if !n.config.Get().EnableTopicList {
		return disabled()
	}
	return topicList(n.table.ofCluster(h.Cluster))
}

func (n *NameServer) systemTopics(*remoting.Request) *protocol.Command {
	return topicList(n.table.systemTopics())
}

func (n *NameServer) unitTopics(*remoting.Request) *protocol.Command {
	return n.listByFlag(func(flag int32) bool { return flag&flagUnit != 0 })
}

func (n *NameServer) unitSubTopics(*remoting.Request) *protocol.Command {
	return n.listByFlag(func(flag int32) bool { return flag&flagUnitSub != 0 })
}

func (n *NameServer) unitSubPlainTopics(*remoting.Request) *protocol.Command {
	return n.listByFlag(func(flag int32) bool { return flag&(flagUnit|flagUnitSub) == flagUnitSub })
}

// listByFlag lists the topics by the flag of any one of their brokers, as Java does.
func (n *NameServer) listByFlag(match func(flag int32) bool) *protocol.Command {
	return n.list(n.config.Get().EnableTopicList, func(queues map[string]*protocol.QueueData) bool {
		for _, q := range queues {
			return match(q.TopicSysFlag)
		}
		return false
	})
}

func (n *NameServer) list(enabled bool, keep func(map[string]*protocol.QueueData) bool) *protocol.Command {
	if !enabled {
		return disabled()
	}
	return topicList(n.table.topicList(keep))
}

func topicList(list *protocol.TopicList) *protocol.Command { return success(protocol.Marshal(list)) }

func disabled() *protocol.Command { return fail(protocol.RespSystemError, "disable") }

// updateConfig changes settings in the running process, and saves them to the file
// configStorePath for the next start.
func (n *NameServer) updateConfig(r *remoting.Request) *protocol.Command {
	cfg := n.config.Get()
	black := conf.BlackList(cfg.ConfigBlackList, "configBlackList", "configStorePath", "kvConfigPath", "rocketmqHome")
	return n.config.ServeUpdate(n.log, r.Conn.Remote(), r.Body, cfg.ConfigStorePath, black)
}

func (n *NameServer) getConfig(*remoting.Request) *protocol.Command {
	return success([]byte(n.config.Lines()))
}
