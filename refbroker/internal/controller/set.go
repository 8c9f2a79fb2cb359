package controller

import (
	"maps"
	"slices"

	"rmqbench/refbroker/protocol"
)

// set is what controllers know about the replicas of one broker name. A set never changes: an
// event makes a new one. So any goroutine may read it.
//
// Master is always 0 or in InSync. All ids in InSync are in Replicas. MasterEpoch grows with
// each change of Master, SetEpoch with each change of InSync.
type set struct {
	Cluster     string            `json:"cluster"`
	NextID      int64             `json:"nextId"` // larger than all assigned ids
	Replicas    map[int64]replica `json:"replicas"`
	Master      int64             `json:"master"` // 0: there is none
	MasterEpoch int32             `json:"masterEpoch"`
	InSync      []int64           `json:"inSync"` // sorted
	SetEpoch    int32             `json:"setEpoch"`
}

// replica is a broker with its permanent id.
type replica struct {
	Addr      string `json:"addr"`
	CheckCode string `json:"checkCode"` // a broker that repeats its application sends the same one
}

// firstID is the id of the first replica of a broker name.
const firstID = 1

// verdict is the answer to an event: a response code, and a reason unless it is success.
type verdict struct {
	Code   protocol.ResponseCode
	Remark string
}

var fine = verdict{}

// identity returns the identity of the broker with an id.
func (s *set) identity(name string, id int64) identity {
	return identity{s.Cluster, name, id, s.Replicas[id].Addr}
}

// clone returns a copy to be changed.
func (s *set) clone() *set {
	c := *s
	c.Replicas, c.InSync = maps.Clone(s.Replicas), slices.Clone(s.InSync)
	return &c
}

// setMaster begins the term of a new master. Only the master is in sync, until others have
// caught up.
func (s *set) setMaster(id int64) {
	s.Master = id
	s.MasterEpoch++
	s.setInSync([]int64{id})
}

// dropMaster ends a term without a new master. InSync stays, because only its members may
// become the next master.
func (s *set) dropMaster() {
	s.Master = 0
	s.MasterEpoch++
}

func (s *set) setInSync(ids []int64) {
	s.InSync = ids
	s.SetEpoch++
}

// masterInfo returns what brokers are told about the master.
func (s *set) masterInfo() protocol.MasterInfo {
	return protocol.MasterInfo{
		MasterBrokerID: s.Master, MasterAddress: s.Replicas[s.Master].Addr,
		MasterEpoch: s.MasterEpoch, SyncStateSetEpoch: s.SetEpoch,
	}
}

func (s *set) syncState() *protocol.SyncStateSet {
	return &protocol.SyncStateSet{SyncStateSet: s.InSync, SyncStateSetEpoch: s.SetEpoch}
}

// members returns the addresses of all replicas by id.
func (s *set) members(name string) *protocol.BrokerMemberGroup {
	g := &protocol.BrokerMemberGroup{Cluster: s.Cluster, BrokerName: name, BrokerAddrs: map[int64]string{}}
	for id, r := range s.Replicas {
		g.BrokerAddrs[id] = r.Addr
	}
	return g
}
