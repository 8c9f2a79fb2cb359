package controller

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/auth"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

func fail(code protocol.ResponseCode, remark string) *protocol.Command {
	return &protocol.Command{Status: code, Remark: remark}
}

func systemError(err error) *protocol.Command { return fail(protocol.RespSystemError, err.Error()) }

// consensusError returns the response for a failed proposal or read.
func consensusError(err error) *protocol.Command {
	if errors.Is(err, errNotLeader) {
		return fail(protocol.RespControllerNotLeader, "this controller is not the leader; any controller's metadata names the leader")
	}
	return systemError(err)
}

// newResponse returns a response with a status. header and body may be nil.
func newResponse(v status, header protocol.Header, body any) *protocol.Command {
	cmd := &protocol.Command{Status: v.Code, Remark: v.Remark, Header: header}
	if body != nil {
		cmd.Body = protocol.Marshal(body)
	}
	return cmd
}

// heartbeat records that a broker is alive.
func (c *Controller) heartbeat(r *remoting.Request, h *protocol.BrokerHeartbeatRequestHeader) *protocol.Command {
	if h.BrokerID == 0 {
		return fail(protocol.RespControllerInvalidRequest, "a heartbeat needs the broker id that a controller assigned")
	}

	who := identity{h.ClusterName, h.BrokerName, h.BrokerID, h.BrokerAddr}
	if err := c.admitHeartbeat(who); err != nil {
		return fail(protocol.RespControllerInvalidRequest, err.Error())
	}
	if c.live.recordHeartbeat(h, r.Conn) {
		c.onBrokerAlive(who)
	}

	return r.Response()
}

// metadata lists the controllers and names the leader. Followers serve it too.
func (c *Controller) metadata(*remoting.Request) *protocol.Command {
	g := c.group()
	m := protocol.GetMetaDataResponseHeader{Group: g.name}
	for _, p := range g.peers {
		if p.raft == p.addr {
			m.Peers += p.id + ":"
		}
		m.Peers += p.addr + ";"
	}

	if cons := c.consensus.Load(); cons != nil {
		_, id := cons.raft.LeaderWithID()
		leader, _ := g.find(string(id))
		m.LeaderID = leader.id
		m.LeaderAddress = leader.addr
		m.IsLeader = leader.id == g.self.id
	}

	return newResponse(statusOK, &m, nil)
}

func (c *Controller) nextBrokerID(_ *remoting.Request, q *protocol.GetNextBrokerIDRequestHeader) *protocol.Command {
	cons, err := c.readableConsensus()
	if err != nil {
		return consensusError(err)
	}

	next := int64(firstID)
	if s := cons.fsm.get(q.BrokerName); s != nil {
		next = s.NextID
	}

	return newResponse(statusOK, &protocol.GetNextBrokerIDResponseHeader{
		ClusterName:  q.ClusterName,
		BrokerName:   q.BrokerName,
		NextBrokerID: next,
	}, nil)
}

// readableConsensus returns the Raft node, and an error if it must not serve reads.
func (c *Controller) readableConsensus() (*consensus, error) {
	cons := c.leading()
	if cons == nil {
		return nil, errNotLeader
	}
	return cons, cons.checkReadable(c.config.Get().VerifiedReads)
}

func (c *Controller) applyBrokerID(_ *remoting.Request, q *protocol.ApplyBrokerIDRequestHeader) *protocol.Command {
	if err := c.admitID(q); err != nil {
		return fail(protocol.RespControllerInvalidRequest, err.Error())
	}

	addr, _, _ := strings.Cut(q.CheckCode, ";")
	o, err := c.propose(&event{Broker: q.BrokerName, Apply: &applyIDEvent{q.ClusterName, q.BrokerID, replica{addr, q.CheckCode}}})
	if err != nil {
		return consensusError(err)
	}

	return newResponse(o.status, &protocol.ApplyBrokerIDResponseHeader{ClusterName: q.ClusterName, BrokerName: q.BrokerName}, nil)
}

func (c *Controller) registerBroker(_ *remoting.Request, q *protocol.RegisterBrokerToControllerRequestHeader) *protocol.Command {
	if len(q.BrokerAddress) > maxNameBytes {
		return fail(protocol.RespControllerInvalidRequest, errLongName.Error())
	}

	e := &registerEvent{ID: q.BrokerID, Addr: q.BrokerAddress}
	if s := c.leaderState(q.BrokerName); s != nil && c.live.isAlive(s.identity(q.BrokerName, q.BrokerID)) {
		e.LiveAddr = s.Replicas[q.BrokerID].Addr
	}

	o, err := c.propose(&event{Broker: q.BrokerName, Register: e})
	if err != nil {
		return consensusError(err)
	}

	result := protocol.RegisterBrokerToControllerResponseHeader{ClusterName: q.ClusterName, BrokerName: q.BrokerName}
	s := o.after
	if o.status != statusOK {
		return newResponse(o.status, &result, nil)
	}

	if s.Master != 0 && c.live.mayBeAlive(s.identity(q.BrokerName, s.Master)) {
		m := s.masterInfo()
		result.MasterBrokerID = m.MasterBrokerID
		result.MasterAddress = m.MasterAddress
		result.MasterEpoch = m.MasterEpoch
		result.SyncStateSetEpoch = m.SyncStateSetEpoch
	}

	return newResponse(statusOK, &result, s.syncState())
}

func (c *Controller) alterSyncStateSet(r *remoting.Request) *protocol.Command {
	var q protocol.AlterSyncStateSetRequestHeader
	var wanted protocol.SyncStateSet
	if err := errors.Join(protocol.DecodeHeader(r.Fields, &q), protocol.UnmarshalRequest(r.Body, &wanted)); err != nil {
		return systemError(err)
	}

	a := &alterEvent{
		Master:      q.MasterBrokerID,
		MasterEpoch: q.MasterEpoch,
		SetEpoch:    wanted.SyncStateSetEpoch,
		InSync:      wanted.SyncStateSet,
	}
	if s := c.leaderState(q.BrokerName); s != nil {
		// Remaining members need not be alive; otherwise one dead member would keep all others from leaving.
		a.Alive = append(c.aliveIDs(q.BrokerName), s.InSync...)
	}

	o, err := c.propose(&event{Broker: q.BrokerName, Alter: a})
	if err != nil {
		return consensusError(err)
	}
	if o.status != statusOK {
		return newResponse(o.status, &protocol.AlterSyncStateSetResponseHeader{}, nil)
	}

	c.log.Info("replicas in sync", "broker", q.BrokerName, "ids", o.after.InSync, "before", o.before.InSync, "epoch",
		o.after.SetEpoch)
	return newResponse(statusOK, &protocol.AlterSyncStateSetResponseHeader{NewSyncStateSetEpoch: o.after.SetEpoch},
		o.after.syncState())
}

func (c *Controller) aliveIDs(name string) []int64 {
	var ids []int64
	if s := c.leaderState(name); s != nil {
		for _, l := range c.live.alive(name, s, false) {
			ids = append(ids, l.ID)
		}
	}
	return ids
}

func (c *Controller) electMaster(_ *remoting.Request, q *protocol.ElectMasterRequestHeader) *protocol.Command {
	since := time.Now()
	defer c.lockElection(q.BrokerName)()

	e := &electEvent{ID: q.BrokerID, Designate: q.Designate, Unclean: c.config.Get().Unclean}
	if s := c.leaderState(q.BrokerName); s != nil {
		// A request that a partition has delayed must not depose a later master, whose lease is still valid.
		if q.HandoverEpoch != 0 && q.HandoverEpoch != s.MasterEpoch && s.Master != 0 && s.Master != q.BrokerID {
			return newResponse(rejected(protocol.RespControllerElectMasterFailed, "epoch %d has ended", q.HandoverEpoch), nil, nil)
		}
		e.Alive = c.live.alive(q.BrokerName, s, false)
		if !e.Designate && s.Master != 0 && !e.isAlive(s.Master) && c.live.mayBeAlive(s.identity(q.BrokerName, s.Master)) {
			e.Alive = append(e.Alive, candidate{ID: s.Master})
		}
	}

	o, err := c.propose(&event{Broker: q.BrokerName, Elect: e})
	if err != nil {
		return consensusError(err)
	}

	switch o.Code {
	case protocol.RespSuccess:
		c.announceElection(q.BrokerName, o, since)
		return newResponse(statusOK, new(o.after.masterInfo()), &protocol.ElectMasterBody{
			BrokerMemberGroup: o.after.members(q.BrokerName), SyncStateSet: o.after.InSync,
		})
	case protocol.RespControllerMasterStillExist:
		return newResponse(o.status, new(o.after.masterInfo()), &protocol.ElectMasterBody{SyncStateSet: o.after.InSync})
	}

	return newResponse(o.status, nil, nil)
}

func (c *Controller) replicaInfo(_ *remoting.Request, q *protocol.GetReplicaInfoRequestHeader) *protocol.Command {
	defer c.lockElection(q.BrokerName)() // a master that is being replaced must not renew its lease by this response

	cons, err := c.readableConsensus()
	if err != nil {
		return consensusError(err)
	}

	s := cons.fsm.get(q.BrokerName)
	if s == nil {
		return fail(protocol.RespControllerBrokerMetadataNotExist, "no broker of this name is known")
	}

	m := s.masterInfo()
	return newResponse(statusOK, &protocol.GetReplicaInfoResponseHeader{
		MasterBrokerID: m.MasterBrokerID,
		MasterAddress:  m.MasterAddress,
		MasterEpoch:    m.MasterEpoch,
	}, s.syncState())
}

func (c *Controller) syncStateData(r *remoting.Request) *protocol.Command {
	var names []string
	if len(r.Body) > 0 {
		if err := protocol.UnmarshalRequest(r.Body, &names); err != nil {
			return systemError(err)
		}
	}

	cons, err := c.readableConsensus()
	if err != nil {
		return consensusError(err)
	}

	info := protocol.BrokerReplicasInfo{ReplicasInfoTable: map[string]protocol.ReplicasInfo{}}
	for _, name := range names {
		if s := cons.fsm.get(name); s != nil {
			info.ReplicasInfoTable[name] = c.replicasInfo(name, s)
		}
	}

	return newResponse(statusOK, nil, &info)
}

func (c *Controller) cleanBrokerData(_ *remoting.Request, q *protocol.CleanControllerBrokerDataRequestHeader) *protocol.Command {
	e := &cleanEvent{EvenIfAlive: q.CleanLiving}
	for _, text := range strings.FieldsFunc(q.BrokerIDs, func(r rune) bool { return r == ';' || r == ' ' }) {
		id, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return fail(protocol.RespControllerInvalidCleanBrokerMetadata, `broker ids "`+q.BrokerIDs+`": want numbers separated by ";"`)
		}
		e.IDs = append(e.IDs, id)
	}

	e.Alive = c.aliveIDs(q.BrokerName)
	o, err := c.propose(&event{Broker: q.BrokerName, Clean: e})
	if err != nil {
		return consensusError(err)
	}

	return newResponse(o.status, nil, nil)
}

// replicasInfo describes a replica group for mqadmin.
func (c *Controller) replicasInfo(name string, s *syncStateInfo) protocol.ReplicasInfo {
	m := s.masterInfo()
	info := protocol.ReplicasInfo{MasterAddress: m.MasterAddress, MasterEpoch: m.MasterEpoch, SyncStateSetEpoch: m.SyncStateSetEpoch}
	if s.Master != 0 {
		info.MasterBrokerID = &m.MasterBrokerID
	}

	for _, id := range slices.Sorted(maps.Keys(s.Replicas)) {
		r := protocol.ReplicaIdentity{
			BrokerName:    name,
			BrokerID:      id,
			BrokerAddress: s.Replicas[id].Addr,
			Alive:         c.live.isAlive(s.identity(name, id)),
		}

		if slices.Contains(s.InSync, id) {
			info.InSyncReplicas = append(info.InSyncReplicas, r)
		} else {
			info.NotInSyncReplicas = append(info.NotInSyncReplicas, r)
		}
	}

	return info
}

// updateConfig changes settings at run time, and saves them to configStorePath. A later start uses them only if
// it is given that file.
func (c *Controller) updateConfig(r *remoting.Request) *protocol.Command {
	cfg := c.config.Get()
	blacklist := conf.BlackList(cfg.ConfigBlackList, "configBlackList", "configStorePath", "rocketmqHome")
	blacklist = append(blacklist, auth.NodeKeys()...)
	return c.config.ServeUpdate(c.log, r.Conn.Remote(), r.Body, cfg.ConfigStorePath, blacklist)
}

func (c *Controller) getConfig(*remoting.Request) *protocol.Command {
	return &protocol.Command{Body: []byte(c.config.Lines())}
}
