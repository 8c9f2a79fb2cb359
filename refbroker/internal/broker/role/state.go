package role

import (
	"cmp"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
)

// State is the broker's role. Only the root package and package replica change it.
type State struct {
	cfg     *conf.Live[config.Config]
	elected bool // controller mode
	lease   *Lease
	master  MasterInfo
	ha      *ha.Node
	haAddr  string

	addr      atomic.Pointer[string]
	tenure    atomic.Pointer[Tenure]
	promoting atomic.Bool
	handover  atomic.Bool
	group     atomic.Pointer[memberGroup] // nil without enableSlaveActingMaster
}

// New returns the state of a broker that has no role yet, which counts as a slave.
func New(live *conf.Live[config.Config]) *State {
	cfg := live.Get()
	s := &State{
		cfg:     live,
		elected: cfg.EnableControllerMode,
		lease:   newLease(cfg),
		master:  MasterInfo{wakeup: make(chan struct{}, 1)},
	}

	s.tenure.Store(NewTenure(false, cfg.BrokerID))
	s.SetAddr("")
	return s
}

// Addr returns the address that the broker advertises to clients, host:port.
func (s *State) Addr() string { return *s.addr.Load() }

// SetAddr changes the advertised address.
func (s *State) SetAddr(addr string) { s.addr.Store(&addr) }

// SetReplication supplies the replication node and the address that slaves connect to. Call it once,
// before the broker registers or gets its first role.
func (s *State) SetReplication(node *ha.Node, haAddr string) {
	s.ha = node
	s.haAddr = haAddr
}

// HAAddr returns the address that slaves connect to.
func (s *State) HAAddr() string { return s.haAddr }

// ControllerMode reports whether controllers elect the master.
func (s *State) ControllerMode() bool { return s.elected }

// Lease returns the master's lease. It is always valid without controllers.
func (s *State) Lease() *Lease { return s.lease }

// Master returns what the broker, as a slave, knows about its master.
func (s *State) Master() *MasterInfo { return &s.master }

// Tenure returns the current tenure.
func (s *State) Tenure() *Tenure { return s.tenure.Load() }

// SetTenure changes the role that requests see. The caller ends the previous tenure.
func (s *State) SetTenure(t *Tenure) { s.tenure.Store(t) }

// IsMaster reports whether the broker is the master of its group.
func (s *State) IsMaster() bool { return s.tenure.Load().master }

// BrokerID returns the broker id in routes: 0 for a master.
func (s *State) BrokerID() int64 { return s.tenure.Load().id }

// SetPromoting marks the time in which the master's services start but clients still see a slave.
// Clear it only after SetTenure.
func (s *State) SetPromoting(on bool) { s.promoting.Store(on) }

// StoresLocally reports whether the broker's own services append to its store, which they do
// from the start of a promotion on.
func (s *State) StoresLocally() bool { return s.promoting.Load() || s.IsMaster() }

// BeginHandover fences the master permanently, so that it can hand over to a replica.
func (s *State) BeginHandover() { s.handover.Store(true) }

// InHandover reports whether BeginHandover was called.
func (s *State) InHandover() bool { return s.handover.Load() }

// SetMemberGroup records the lowest id and the number of the group's live brokers.
func (s *State) SetMemberGroup(minID int64, alive int) { s.group.Store(&memberGroup{minID, alive}) }

// ActingMaster reports whether the broker is the live slave with the lowest id in a group without
// a master, and so runs the master's services.
func (s *State) ActingMaster() bool {
	v := s.group.Load()
	t := s.tenure.Load()
	return v != nil && !t.master && v.minID == t.id
}

// MasterReachable reports whether this slave can redirect consumers to a master. A master that is
// alive but unknown to the name servers does not count, because consumers cannot find it.
func (s *State) MasterReachable() bool { return s.master.connected.Load() && !s.ActingMaster() }

// AwaitAcks calls w when acks replicas have the log up to end, or on timeout.
func (s *State) AwaitAcks(end int64, acks int, w store.Waiter) { s.ha.AwaitAcks(end, acks, w) }

// RequiredAcks returns how many replicas must store a message that waits for them. enough is false if too few
// are in sync.
func (s *State) RequiredAcks() (acks int, enough bool) {
	if !s.elected && s.cfg.Get().BrokerRole != config.RoleSyncMaster { // with controllers all masters are synchronous
		return 1, true
	}
	_, alive := s.MemberGroup()
	return s.ha.RequiredAcks(alive)
}

// IsUnderReplicated reports whether the SyncStateSet has fewer members than minInSyncReplicas. The set may have shrunk while a
// message waited for the replicas (Kafka: NOT_ENOUGH_REPLICAS_AFTER_APPEND).
func (s *State) IsUnderReplicated() bool {
	_, enough := s.ha.RequiredAcks(0)
	return !enough
}

// EffectiveAcks returns how many replicas, including the master, must have a message before it is acknowledged, given the result
// of RequiredAcks. During a handover, or while the controllers may be electing, all members of the SyncStateSet must have the
// message, because each member may be the next master.
func (s *State) EffectiveAcks(acks int) int {
	if s.handover.Load() || s.lease.needsAllAcks.Load() {
		return ha.AllAcks
	}
	return cmp.Or(acks, 1)
}

// MayAck reports whether the broker is still master and the controllers cannot have elected another master. If MayAck is false,
// stored messages get FLUSH_SLAVE_TIMEOUT, because they may be lost. MayAck is always true without controllers.
func (s *State) MayAck() bool {
	return !s.elected || (s.lease.Valid() && s.IsMaster())
}

// CanAck reports whether a stored message may be acknowledged, given the status of its replication. After a replication timeout,
// the message may be acknowledged only without controllers, because controllers could elect a member of the SyncStateSet that
// lacks the message.
func (s *State) CanAck(status store.Status) bool {
	return s.MayAck() && (status == store.PutOK || !s.elected)
}

// FenceReason returns why the broker rejects writes although it is, or acts as, master. Otherwise it returns
// "".
func (s *State) FenceReason() string {
	switch {
	case !s.IsMaster() && s.cfg.Get().EnableSlaveActingMaster:
		return "this broker is a slave, which accepts no messages even while it acts as master"
	case !s.elected || !s.IsMaster():
		return ""
	case s.handover.Load():
		return "this master is shutting down and handing over to a replica"
	case !s.lease.Valid():
		return "this master has lost its controllers, which may have elected another; it serves again when they respond"
	}

	return ""
}

// memberGroup is what the name servers know about the live brokers of the group.
type memberGroup struct {
	minID int64
	alive int
}

// MemberGroup returns the values of SetMemberGroup, or -1 and 0 if there are none.
func (s *State) MemberGroup() (minID int64, alive int) {
	if v := s.group.Load(); v != nil {
		return v.minID, v.alive
	}
	return -1, 0
}

// Tenure is one continuous period in one role. Its goroutines run until End is called. A broker
// that is still waiting for the controllers is a slave without a master.
type Tenure struct {
	master bool
	id     int64 // broker id in routes

	stop chan struct{}
	wg   sync.WaitGroup
}

// End stops the tenure's goroutines and waits for them. It may be called again, but not concurrently.
func (t *Tenure) End() {
	if !task.Stopped(t.stop) {
		close(t.stop)
	}
	t.wg.Wait()
}

// NewTenure begins a tenure as master or slave. id is the broker id in routes.
func NewTenure(master bool, id int64) *Tenure {
	return &Tenure{master: master, id: id, stop: make(chan struct{})}
}

// Go runs f in a goroutine that End waits for. f must return when stop is closed.
func (t *Tenure) Go(f func(stop <-chan struct{})) { t.wg.Go(func() { f(t.stop) }) }

// Done returns a channel that End closes.
func (t *Tenure) Done() <-chan struct{} { return t.stop }
