package controller

import (
	"cmp"
	"fmt"
	"slices"

	"rmqbench/refbroker/protocol"
)

// event is an entry of the replicated log. It is one request about one broker name, with everything that the result
// depends on, such as which brokers were alive. Exactly one of the pointers is set. The log stores it as JSON, so
// members may be added later, but must not change their meaning.
type event struct {
	Broker   string         `json:"broker"` // name
	Apply    *applyIDEvent  `json:"applyId,omitempty"`
	Register *registerEvent `json:"register,omitempty"`
	Alter    *alterEvent    `json:"alter,omitempty"`
	Elect    *electEvent    `json:"elect,omitempty"`
	Clean    *cleanEvent    `json:"clean,omitempty"`
}

// apply returns the state after the event, and the status for the response. It is a pure function, so all
// controllers get the same result. A nil state means that the broker name is unknown. If nothing changes, apply
// returns s itself.
func (e *event) apply(s *syncStateInfo) (*syncStateInfo, status) {
	switch {
	case e.Apply != nil:
		return e.Apply.apply(s)
	case e.Register != nil:
		return e.Register.apply(s)
	case e.Alter != nil:
		return e.Alter.apply(s)
	case e.Elect != nil:
		return e.Elect.apply(s)
	case e.Clean != nil:
		return e.Clean.apply(s)
	}

	return s, rejected(protocol.RespRequestCodeNotSupported, "unknown event, probably from a newer version")
}

func rejected(code protocol.ResponseCode, format string, args ...any) status {
	return status{code, fmt.Sprintf(format, args...)}
}

// applyIDEvent gives a broker its permanent id.
type applyIDEvent struct {
	Cluster string `json:"cluster"`
	ID      int64  `json:"id"`
	replica
}

func (a *applyIDEvent) apply(s *syncStateInfo) (*syncStateInfo, status) {
	switch {
	case a.ID < firstID:
		return s, rejected(protocol.RespControllerBrokerIDInvalid, "broker id %d: ids begin at %d", a.ID, firstID)
	case s == nil && a.ID != firstID:
		return nil, rejected(protocol.RespControllerBrokerIDInvalid,
			"broker id %d: no broker of this name is known, so the id has to be %d",
			a.ID, firstID)
	case s == nil:
		s = &syncStateInfo{Cluster: a.Cluster, NextID: firstID}
	case s.Cluster != a.Cluster:
		return s, rejected(protocol.RespControllerBrokerIDInvalid,
			"brokers of this name are of cluster %s, not %s; fix brokerClusterName or brokerName", s.Cluster, a.Cluster)
	}

	if has, taken := s.Replicas[a.ID]; taken {
		if has.CheckCode == a.CheckCode {
			return s, statusOK
		}
		return s, rejected(protocol.RespControllerBrokerIDInvalid, "broker id %d belongs to %s", a.ID, has.Addr)
	}

	next := s.clone()
	if next.Replicas == nil {
		next.Replicas = map[int64]replica{}
	}

	for id, r := range s.Replicas {
		if r.Addr == a.Addr {
			next.setReplaced(id, true)
		}
	}

	next.Replicas[a.ID] = a.replica
	next.NextID = max(next.NextID, a.ID+1)
	return next, statusOK
}

// registerEvent sets the address of a broker. It fails while a broker with the same id is alive at another
// address, because one of the two has a copy of the other's store.
type registerEvent struct {
	ID       int64  `json:"id"`
	Addr     string `json:"addr"`
	LiveAddr string `json:"lives,omitempty"` // address at which a broker with the id is alive, if any
}

func (r *registerEvent) apply(s *syncStateInfo) (*syncStateInfo, status) {
	if v := checkRegistered(s, r.ID); v != statusOK {
		return s, v
	}

	switch was := s.Replicas[r.ID].Addr; {
	case was == r.Addr && !slices.Contains(s.Replaced, r.ID):
		return s, statusOK
	case was != r.Addr && r.LiveAddr != "" && was == r.LiveAddr:
		return s, rejected(protocol.RespControllerBrokerIDInvalid, "broker id %d is alive at %s", r.ID, r.LiveAddr)
	}

	next := s.clone()
	next.Replicas[r.ID] = replica{r.Addr, s.Replicas[r.ID].CheckCode}
	next.setReplaced(r.ID, false)
	return next, statusOK
}

// checkRegistered checks that a broker has applied for its id.
func checkRegistered(s *syncStateInfo, id int64) status {
	if s == nil {
		return rejected(protocol.RespControllerBrokerNeedToBeRegistered, "no broker of this name has applied for an id")
	}
	if _, ok := s.Replicas[id]; !ok {
		return rejected(protocol.RespControllerBrokerNeedToBeRegistered, "broker id %d was not applied for", id)
	}
	return statusOK
}

// alterEvent is a master's request to change the SyncStateSet.
type alterEvent struct {
	Master      int64   `json:"master"`
	MasterEpoch int32   `json:"masterEpoch"`
	SetEpoch    int32   `json:"setEpoch"` // of the set to be replaced
	InSync      []int64 `json:"inSync"`
	Alive       []int64 `json:"alive"`
}

func (a *alterEvent) apply(s *syncStateInfo) (*syncStateInfo, status) {
	ids := slices.Compact(slices.Sorted(slices.Values(a.InSync)))
	if v := a.check(s, ids); v != statusOK {
		return s, v
	}
	next := s.clone()
	next.setInSync(ids)
	return next, statusOK
}

// check checks the request in the same order as Java, because the first error decides the response code.
func (a *alterEvent) check(s *syncStateInfo, ids []int64) status {
	switch {
	case s == nil:
		return rejected(protocol.RespControllerAlterSyncStateSetFailed, "no broker of this name is known")
	case slices.Equal(ids, s.InSync):
		return rejected(protocol.RespControllerAlterSyncStateSetFailed, "the set is %v already", ids)
	case s.Master == 0 || s.Master != a.Master:
		return rejected(protocol.RespControllerInvalidMaster, "the master is %d, not %d", s.Master, a.Master)
	case s.MasterEpoch != a.MasterEpoch:
		return rejected(protocol.RespControllerFencedMasterEpoch, "the master's epoch is %d, not %d", s.MasterEpoch, a.MasterEpoch)
	case s.SetEpoch != a.SetEpoch:
		return rejected(protocol.RespControllerFencedSyncStateSetEpoch, "the set's epoch is %d, not %d", s.SetEpoch, a.SetEpoch)
	}

	for _, id := range ids {
		if _, ok := s.Replicas[id]; !ok {
			return rejected(protocol.RespControllerInvalidReplicas, "broker id %d is not known", id)
		}
		if !slices.Contains(a.Alive, id) {
			return rejected(protocol.RespControllerBrokerNotAlive, "broker id %d is not alive", id)
		}
	}

	if !slices.Contains(ids, s.Master) {
		return rejected(protocol.RespControllerAlterSyncStateSetFailed, "the set %v lacks the master %d", ids, s.Master)
	}
	return statusOK
}

// cleanEvent removes replicas that will not come back.
type cleanEvent struct {
	IDs         []int64 `json:"ids"` // none: all
	EvenIfAlive bool    `json:"living"`
	Alive       []int64 `json:"alive"`
}

func (c *cleanEvent) apply(s *syncStateInfo) (*syncStateInfo, status) {
	if s == nil {
		return nil, rejected(protocol.RespControllerInvalidCleanBrokerMetadata, "no broker of this name is known")
	}

	if len(c.IDs) == 0 {
		if s.Master != 0 && !c.EvenIfAlive {
			return s, rejected(protocol.RespControllerInvalidCleanBrokerMetadata, "broker id %d is still the master", s.Master)
		}
		return nil, statusOK
	}

	if !slices.ContainsFunc(c.IDs, func(id int64) bool {
		_, known := s.Replicas[id]
		return known
	}) {
		return s, rejected(protocol.RespControllerInvalidCleanBrokerMetadata, "no replica has broker id %d", c.IDs[0])
	}

	for _, id := range c.IDs {
		if slices.Contains(c.Alive, id) && !c.EvenIfAlive {
			return s, rejected(protocol.RespControllerInvalidCleanBrokerMetadata, "broker id %d is still alive", id)
		}
	}

	return c.removeReplicas(s), statusOK
}

// removeReplicas returns s without the replicas in c.IDs, or nil if none is left.
func (c *cleanEvent) removeReplicas(s *syncStateInfo) *syncStateInfo {
	next := s.clone()
	for _, id := range c.IDs {
		delete(next.Replicas, id)
		next.setReplaced(id, false)
	}

	if len(next.Replicas) == 0 {
		return nil
	}
	if slices.Contains(c.IDs, s.Master) {
		next.dropMaster()
	}

	gone := func(id int64) bool { return slices.Contains(c.IDs, id) }
	if slices.ContainsFunc(s.InSync, gone) {
		next.setInSync(slices.DeleteFunc(next.InSync, gone))
	}
	return next
}

// electEvent elects a master for a broker name, unless the current one is alive.
type electEvent struct {
	// ID is the requesting broker or, with Designate, the one that is to be master. It is protocol.AnyBroker if
	// the controller itself starts the election.
	ID        int64       `json:"id"`
	Designate bool        `json:"designate,omitempty"`
	Unclean   bool        `json:"unclean,omitempty"` // if no in-sync replica is alive, elect another one, which may lose messages
	Alive     []candidate `json:"alive"`
}

// candidate is a live replica, with the values of its last heartbeat.
type candidate struct {
	ID        int64 `json:"id"`
	Epoch     int32 `json:"epoch"` // the last one in its log
	MaxOffset int64 `json:"maxOffset"`
	Priority  int32 `json:"priority"` // lower is better
}

func (e *electEvent) apply(s *syncStateInfo) (*syncStateInfo, status) {
	if s == nil {
		return nil, checkRegistered(nil, e.ID)
	}

	master := e.choose(s)
	switch {
	case master != 0 && master == s.Master:
		return s, rejected(protocol.RespControllerMasterStillExist, "the master %d is alive", master)
	case master != 0:
		next := s.clone()
		next.setMaster(master)
		return next, statusOK
	case e.ID != protocol.AnyBroker:
		return s, rejected(protocol.RespControllerElectMasterFailed, "no live broker can be master; the SyncStateSet is %v", s.InSync)
	}

	if s.Master != 0 {
		s = s.clone()
		s.dropMaster()
	}

	return s, rejected(protocol.RespControllerMasterNotAvailable,
		"the master is gone and no live broker can replace it; the SyncStateSet is %v", s.InSync)
}

// choose returns the id of the best master, or 0 if there is none. The very first master is the requesting
// broker, because no replica has messages yet.
func (e *electEvent) choose(s *syncStateInfo) int64 {
	_, known := s.Replicas[e.ID]
	isDesignatedButDead := e.Designate && !e.isAlive(e.ID)
	if known && s.MasterEpoch == 0 && !isDesignatedButDead {
		return e.ID
	}

	complete := e.chooseAmong(s, func(id int64) bool { return slices.Contains(s.InSync, id) })
	if complete != 0 || !e.Unclean {
		return complete
	}
	return e.chooseAmong(s, func(int64) bool { return true })
}

func (e *electEvent) isAlive(id int64) bool {
	return slices.ContainsFunc(e.Alive, func(c candidate) bool { return c.ID == id })
}

// chooseAmong chooses among the live replicas that are eligible. With Designate it is the designated one or
// none. Otherwise it is the current master, or else the replica with the longest log.
func (e *electEvent) chooseAmong(s *syncStateInfo, eligible func(id int64) bool) int64 {
	var fit []candidate
	for _, c := range e.Alive {
		_, known := s.Replicas[c.ID]
		isReplaced := c.ID != s.Master && slices.Contains(s.Replaced, c.ID)
		if known && eligible(c.ID) && !isReplaced {
			fit = append(fit, c)
		}
	}

	wanted := s.Master
	if e.Designate {
		wanted = e.ID
	}
	if slices.ContainsFunc(fit, func(c candidate) bool { return c.ID == wanted }) {
		return wanted
	}
	if e.Designate || len(fit) == 0 {
		return 0
	}

	return slices.MinFunc(fit, candidate.compare).ID
}

// compare sorts the better candidate first.
func (c candidate) compare(o candidate) int {
	return cmp.Or(cmp.Compare(o.Epoch, c.Epoch), cmp.Compare(o.MaxOffset, c.MaxOffset),
		cmp.Compare(c.Priority, o.Priority), cmp.Compare(c.ID, o.ID))
}
