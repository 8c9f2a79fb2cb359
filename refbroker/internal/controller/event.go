package controller

import (
	"cmp"
	"fmt"
	"slices"

	"rmqbench/refbroker/protocol"
)

// event is an entry of the replicated log. It is one request about one broker name, with
// everything that the result depends on, such as which brokers were alive. Exactly one of the
// pointers is set. The log stores it as JSON, so members may be added later, but must not
// change their meaning.
type event struct {
	Broker   string    `json:"broker"` // name
	Apply    *applyID  `json:"applyId,omitempty"`
	Register *register `json:"register,omitempty"`
	Alter    *alter    `json:"alter,omitempty"`
	Elect    *elect    `json:"elect,omitempty"`
	Clean    *clean    `json:"clean,omitempty"`
}

// on applies the event to a set, and returns the new set and the reply. It is a pure
// function, so all controllers get the same result. A nil set means that the broker name is
// unknown. If nothing changes, on returns s itself.
func (e *event) on(s *set) (*set, verdict) {
	switch {
	case e.Apply != nil:
		return e.Apply.on(s)
	case e.Register != nil:
		return e.Register.on(s)
	case e.Alter != nil:
		return e.Alter.on(s)
	case e.Elect != nil:
		return e.Elect.on(s)
	case e.Clean != nil:
		return e.Clean.on(s)
	}
	return s, refused(protocol.RespRequestCodeNotSupported, "an event that this version does not know")
}

func refused(code protocol.ResponseCode, format string, args ...any) verdict {
	return verdict{code, fmt.Sprintf(format, args...)}
}

// applyID gives a broker its permanent id.
type applyID struct {
	Cluster string `json:"cluster"`
	ID      int64  `json:"id"`
	replica
}

func (a *applyID) on(s *set) (*set, verdict) {
	switch {
	case a.ID < firstID:
		return s, refused(protocol.RespControllerBrokerIDInvalid, "broker id %d: ids begin at %d", a.ID, firstID)
	case s == nil && a.ID != firstID:
		return nil, refused(protocol.RespControllerBrokerIDInvalid, "broker id %d: no broker of this name is known, so the id has to be %d", a.ID, firstID)
	case s == nil:
		s = &set{Cluster: a.Cluster, NextID: firstID}
	case s.Cluster != a.Cluster:
		return s, refused(protocol.RespControllerBrokerIDInvalid, "brokers of this name are of cluster %s, not %s; mend brokerClusterName or brokerName", s.Cluster, a.Cluster)
	}
	if has, taken := s.Replicas[a.ID]; taken {
		if has.CheckCode == a.CheckCode {
			return s, fine
		}
		return s, refused(protocol.RespControllerBrokerIDInvalid, "broker id %d belongs to %s", a.ID, has.Addr)
	}
	next := s.clone()
	if next.Replicas == nil {
		next.Replicas = map[int64]replica{}
	}
	next.Replicas[a.ID] = a.replica
	next.NextID = max(next.NextID, a.ID+1)
	return next, fine
}

// register sets the address of a broker. It fails while a broker with the same id is alive at
// another address, because one of the two has a copy of the other's folder.
type register struct {
	ID    int64  `json:"id"`
	Addr  string `json:"addr"`
	Lives string `json:"lives,omitempty"` // address at which a broker with the id is alive, if any
}

func (r *register) on(s *set) (*set, verdict) {
	if v := known(s, r.ID); v != fine {
		return s, v
	}
	switch was := s.Replicas[r.ID].Addr; {
	case was == r.Addr:
		return s, fine
	case r.Lives != "" && was == r.Lives:
		return s, refused(protocol.RespControllerBrokerIDInvalid, "broker id %d lives at %s", r.ID, r.Lives)
	}
	next := s.clone()
	next.Replicas[r.ID] = replica{r.Addr, s.Replicas[r.ID].CheckCode}
	return next, fine
}

// known checks that a broker has applied for its id.
func known(s *set, id int64) verdict {
	if s == nil {
		return refused(protocol.RespControllerBrokerNeedToBeRegistered, "no broker of this name has applied for an id")
	}
	if _, ok := s.Replicas[id]; !ok {
		return refused(protocol.RespControllerBrokerNeedToBeRegistered, "broker id %d was not applied for", id)
	}
	return fine
}

// alter is a master's request to change the set of replicas that are in sync.
type alter struct {
	Master      int64   `json:"master"`
	MasterEpoch int32   `json:"masterEpoch"`
	SetEpoch    int32   `json:"setEpoch"` // of the set to be replaced
	InSync      []int64 `json:"inSync"`
	Alive       []int64 `json:"alive"`
}

func (a *alter) on(s *set) (*set, verdict) {
	ids := slices.Compact(slices.Sorted(slices.Values(a.InSync)))
	if v := a.check(s, ids); v != fine {
		return s, v
	}
	next := s.clone()
	next.setInSync(ids)
	return next, fine
}

// check checks the request in the same order as Java, because the first error decides the
// response code.
func (a *alter) check(s *set, ids []int64) verdict {
	switch {
	case s == nil:
		return refused(protocol.RespControllerAlterSyncStateSetFailed, "no broker of this name is known")
	case slices.Equal(ids, s.InSync):
		return refused(protocol.RespControllerAlterSyncStateSetFailed, "the set is %v already", ids)
	case s.Master == 0 || s.Master != a.Master:
		return refused(protocol.RespControllerInvalidMaster, "the master is %d, not %d", s.Master, a.Master)
	case s.MasterEpoch != a.MasterEpoch:
		return refused(protocol.RespControllerFencedMasterEpoch, "the master's epoch is %d, not %d", s.MasterEpoch, a.MasterEpoch)
	case s.SetEpoch != a.SetEpoch:
		return refused(protocol.RespControllerFencedSyncStateSetEpoch, "the set's epoch is %d, not %d", s.SetEpoch, a.SetEpoch)
	}
	for _, id := range ids {
		if _, ok := s.Replicas[id]; !ok {
			return refused(protocol.RespControllerInvalidReplicas, "broker id %d is not known", id)
		}
		if !slices.Contains(a.Alive, id) {
			return refused(protocol.RespControllerBrokerNotAlive, "broker id %d is not alive", id)
		}
	}
	if !slices.Contains(ids, s.Master) {
		return refused(protocol.RespControllerAlterSyncStateSetFailed, "the set %v lacks the master %d", ids, s.Master)
	}
	return fine
}

// clean removes replicas that will not come back.
type clean struct {
	IDs    []int64 `json:"ids"`    // none: all
	Living bool    `json:"living"` // even if they are alive
	Alive  []int64 `json:"alive"`
}

func (c *clean) on(s *set) (*set, verdict) {
	if s == nil {
		return nil, refused(protocol.RespControllerInvalidCleanBrokerMetadata, "no broker of this name is known")
	}
	if len(c.IDs) == 0 {
		if s.Master != 0 && !c.Living {
			return s, refused(protocol.RespControllerInvalidCleanBrokerMetadata, "broker id %d is still the master", s.Master)
		}
		return nil, fine
	}
	if !slices.ContainsFunc(c.IDs, func(id int64) bool { _, known := s.Replicas[id]; return known }) {
		return s, refused(protocol.RespControllerInvalidCleanBrokerMetadata, "no replica has broker id %d", c.IDs[0])
	}
	for _, id := range c.IDs {
		if slices.Contains(c.Alive, id) && !c.Living {
			return s, refused(protocol.RespControllerInvalidCleanBrokerMetadata, "broker id %d is still alive", id)
		}
	}
	return c.without(s), fine
}

// without returns s without the replicas in c.IDs, or nil if none is left.
func (c *clean) without(s *set) *set {
	next := s.clone()
	for _, id := range c.IDs {
		delete(next.Replicas, id)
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

// elect elects a master for a broker name, unless the current one is alive.
type elect struct {
	// ID is the broker that asks or, with Designate, the one that is to be master. It is
	// protocol.AnyBroker if the controller itself starts the election.
	ID        int64       `json:"id"`
	Designate bool        `json:"designate,omitempty"`
	Unclean   bool        `json:"unclean,omitempty"` // if no replica in sync is alive, elect another one, which may lose messages
	Alive     []candidate `json:"alive"`
}

// candidate is a living replica, with the values of its last heartbeat.
type candidate struct {
	ID        int64 `json:"id"`
	Epoch     int32 `json:"epoch"` // the last one in its log
	MaxOffset int64 `json:"maxOffset"`
	Priority  int32 `json:"priority"` // lower is better
}

func (e *elect) on(s *set) (*set, verdict) {
	if s == nil {
		return nil, known(nil, e.ID)
	}
	master := e.choose(s)
	switch {
	case master != 0 && master == s.Master:
		return s, refused(protocol.RespControllerMasterStillExist, "the master %d is alive", master)
	case master != 0:
		next := s.clone()
		next.setMaster(master)
		return next, fine
	case e.ID != protocol.AnyBroker:
		return s, refused(protocol.RespControllerElectMasterFailed, "no living broker can be master: in sync are %v", s.InSync)
	}
	if s.Master != 0 {
		s = s.clone()
		s.dropMaster()
	}
	return s, refused(protocol.RespControllerMasterNotAvailable, "the master is gone and no living broker can follow: in sync are %v", s.InSync)
}

// choose returns the id of the best master, or 0 if there is none. If the set never had a
// master, it is the broker that asks, because no replica has messages yet.
func (e *elect) choose(s *set) int64 {
	if _, known := s.Replicas[e.ID]; known && s.MasterEpoch == 0 && (!e.Designate || e.lives(e.ID)) {
		return e.ID
	}
	complete := e.among(s, func(id int64) bool { return slices.Contains(s.InSync, id) })
	if complete != 0 || !e.Unclean {
		return complete
	}
	return e.among(s, func(int64) bool { return true })
}

func (e *elect) lives(id int64) bool {
	return slices.ContainsFunc(e.Alive, func(c candidate) bool { return c.ID == id })
}

// among chooses among the living replicas for which may is true. With Designate it is the
// designated one or none. Otherwise it is the current master, or else the replica with the
// longest log.
func (e *elect) among(s *set, may func(id int64) bool) int64 {
	var fit []candidate
	for _, c := range e.Alive {
		if _, known := s.Replicas[c.ID]; known && may(c.ID) {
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
