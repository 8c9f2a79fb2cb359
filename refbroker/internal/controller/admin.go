package controller

import (
	"maps"
	"slices"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// replicasInfo describes a set for mqadmin.
func (c *Controller) replicasInfo(name string, s *set) protocol.ReplicasInfo {
	m := s.masterInfo()
	info := protocol.ReplicasInfo{MasterAddress: m.MasterAddress, MasterEpoch: m.MasterEpoch, SyncStateSetEpoch: m.SyncStateSetEpoch}
	if s.Master != 0 {
		info.MasterBrokerID = &m.MasterBrokerID
	}
	for _, id := range slices.Sorted(maps.Keys(s.Replicas)) {
		r := protocol.ReplicaIdentity{
			BrokerName: name, BrokerID: id, BrokerAddress: s.Replicas[id].Addr, Alive: c.live.lives(s.identity(name, id)),
		}
		if slices.Contains(s.InSync, id) {
			info.InSyncReplicas = append(info.InSyncReplicas, r)
		} else {
			info.NotInSyncReplicas = append(info.NotInSyncReplicas, r)
		}
	}
	return info
}

// updateConfig changes settings in the running process, and saves them to the file
// configStorePath. A later start uses them only if it is given that file.
func (c *Controller) updateConfig(r *remoting.Request) *protocol.Command {
	cfg := c.config.Get()
	black := conf.BlackList(cfg.ConfigBlackList, "configBlackList", "configStorePath", "rocketmqHome")
	return c.config.ServeUpdate(c.log, r.Conn.Remote(), r.Body, cfg.ConfigStorePath, black)
}

func (c *Controller) getConfig(*remoting.Request) *protocol.Command {
	return &protocol.Command{Body: []byte(c.config.Lines())}
}
