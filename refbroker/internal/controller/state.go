package controller

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"slices"
	"sync"

	"github.com/hashicorp/raft"

	"rmqbench/refbroker/protocol"
)

// syncStateInfo is the replicated state of one broker name (Java: SyncStateInfo and BrokerReplicaInfo). It is
// immutable, because an event makes a new one, so any goroutine may read it.
//
// Master is always 0 or in InSync. All ids in InSync are in Replicas. MasterEpoch grows with each change of
// Master, SetEpoch with each change of InSync.
type syncStateInfo struct {
	Cluster     string            `json:"cluster"`
	NextID      int64             `json:"nextId"` // larger than all assigned ids
	Replicas    map[int64]replica `json:"replicas"`
	Master      int64             `json:"master"` // 0: there is none
	MasterEpoch int32             `json:"masterEpoch"`
	InSync      []int64           `json:"inSync"` // sorted
	SetEpoch    int32             `json:"setEpoch"`
	// Replaced has the ids whose address a new id has taken since they last registered. Their stores are gone, so they are
	// not elected, even if a heartbeat arrives that a partition has delayed.
	Replaced []int64 `json:"replaced,omitempty"` // sorted
}

// setReplaced adds an id to Replaced, or removes it.
func (s *syncStateInfo) setReplaced(id int64, replaced bool) {
	s.Replaced = slices.DeleteFunc(slices.Clone(s.Replaced), func(other int64) bool { return other == id })
	if replaced {
		s.Replaced = append(s.Replaced, id)
		slices.Sort(s.Replaced)
	}
}

// replica is a broker with its permanent id.
type replica struct {
	Addr      string `json:"addr"`
	CheckCode string `json:"checkCode"` // the same when a broker retries its application
}

// firstID is the id of the first replica of a broker name.
const firstID = 1

// status is the response to an event: a code, and a remark unless it is success.
type status struct {
	Code   protocol.ResponseCode
	Remark string
}

var statusOK = status{}

func (s *syncStateInfo) identity(name string, id int64) identity {
	return identity{s.Cluster, name, id, s.Replicas[id].Addr}
}

// clone returns a copy to be changed.
func (s *syncStateInfo) clone() *syncStateInfo {
	c := *s
	c.Replicas = maps.Clone(s.Replicas)
	c.InSync = slices.Clone(s.InSync)
	return &c
}

// setMaster begins the epoch of a new master. Only the master is in sync until others have caught up.
func (s *syncStateInfo) setMaster(id int64) {
	s.Master = id
	s.MasterEpoch++
	s.setInSync([]int64{id})
}

// dropMaster ends an epoch without a new master. InSync stays, because only its members may become the next master.
func (s *syncStateInfo) dropMaster() {
	s.Master = 0
	s.MasterEpoch++
}

func (s *syncStateInfo) setInSync(ids []int64) {
	s.InSync = ids
	s.SetEpoch++
}

func (s *syncStateInfo) masterInfo() protocol.MasterInfo {
	return protocol.MasterInfo{
		MasterBrokerID:    s.Master,
		MasterAddress:     s.Replicas[s.Master].Addr,
		MasterEpoch:       s.MasterEpoch,
		SyncStateSetEpoch: s.SetEpoch,
	}
}

func (s *syncStateInfo) syncState() *protocol.SyncStateSet {
	return &protocol.SyncStateSet{SyncStateSet: s.InSync, SyncStateSetEpoch: s.SetEpoch}
}

// members returns the addresses of all replicas by id.
func (s *syncStateInfo) members(name string) *protocol.BrokerMemberGroup {
	g := &protocol.BrokerMemberGroup{Cluster: s.Cluster, BrokerName: name, BrokerAddrs: map[int64]string{}}
	for id, r := range s.Replicas {
		g.BrokerAddrs[id] = r.Addr
	}
	return g
}

// stateMachine holds the replicated state of all broker names (Java: ReplicasInfoManager). It implements raft.FSM.
type stateMachine struct {
	log  *slog.Logger
	mu   sync.RWMutex
	sets map[string]*syncStateInfo
}

func newStateMachine(log *slog.Logger) *stateMachine {
	return &stateMachine{log: log, sets: map[string]*syncStateInfo{}}
}

type applyResult struct {
	before, after *syncStateInfo
	status
}

// get returns the state of a broker name, or nil if the name is unknown.
func (t *stateMachine) get(name string) *syncStateInfo {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return t.sets[name]
}

func (t *stateMachine) all() map[string]*syncStateInfo {
	t.mu.RLock()
	defer t.mu.RUnlock()
	return maps.Clone(t.sets)
}

// Apply implements raft.FSM. It returns an applyResult.
func (t *stateMachine) Apply(l *raft.Log) any {
	var e event
	if err := json.Unmarshal(l.Data, &e); err != nil {
		return applyResult{status: rejected(protocol.RespSystemError, "entry %d of the log: %v", l.Index, err)}
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	o := applyResult{before: t.sets[e.Broker]}
	o.after, o.status = e.apply(o.before)
	if o.after == nil {
		delete(t.sets, e.Broker)
	} else {
		t.sets[e.Broker] = o.after
		t.logApplied(l.Index, e.Broker, o.after)
	}

	return o
}

// Applied is the state of a broker name after an entry of the replicated log. It is logged as one value, so that a
// slog.Handler can follow elections and SyncStateSets.
type Applied struct {
	Index       uint64 // of the entry
	Broker      string // name
	Master      string // address; empty if there is none
	MasterEpoch int32
	InSync      []string // addresses
}

// logApplied logs at the debug level, because every controller applies an entry, and does so again after each start.
func (t *stateMachine) logApplied(index uint64, broker string, s *syncStateInfo) {
	a := Applied{Index: index, Broker: broker, Master: s.Replicas[s.Master].Addr, MasterEpoch: s.MasterEpoch}
	for _, id := range s.InSync {
		a.InSync = append(a.InSync, s.Replicas[id].Addr)
	}
	t.log.Debug("entry applied", "state", a)
}

// snapshotData is a snapshot, stored as JSON. It shares the states with the state machine, which is safe
// because they are immutable.
type snapshotData struct {
	Version int                       `json:"version"`
	Sets    map[string]*syncStateInfo `json:"sets"`
}

const snapshotVersion = 1

// Snapshot implements raft.FSM.
func (t *stateMachine) Snapshot() (raft.FSMSnapshot, error) {
	return &snapshotData{snapshotVersion, t.all()}, nil
}

// Persist implements raft.FSMSnapshot.
func (s *snapshotData) Persist(sink raft.SnapshotSink) error {
	if err := json.NewEncoder(sink).Encode(s); err != nil {
		return errors.Join(fmt.Errorf("write snapshot: %w", err), sink.Cancel())
	}
	return sink.Close()
}

// Release implements raft.FSMSnapshot.
func (s *snapshotData) Release() {}

// Restore implements raft.FSM.
func (t *stateMachine) Restore(r io.ReadCloser) error {
	defer r.Close() //nolint:errcheck // only read from

	sets, err := decodeSnapshot(r)
	if err != nil {
		return fmt.Errorf("read snapshot: %w", err)
	}

	t.mu.Lock()
	defer t.mu.Unlock()

	t.sets = sets
	return nil
}

// decodeSnapshot returns the states in a snapshot by broker name. Neither the map nor a state is nil.
func decodeSnapshot(r io.Reader) (map[string]*syncStateInfo, error) {
	s := snapshotData{Sets: map[string]*syncStateInfo{}}
	if err := json.NewDecoder(r).Decode(&s); err != nil {
		return nil, err
	}
	if s.Version != snapshotVersion {
		return nil, fmt.Errorf("its version is %d, not %d", s.Version, snapshotVersion)
	}

	for name, one := range s.Sets {
		if one == nil {
			return nil, fmt.Errorf("the state of %s is null", name)
		}
	}

	if s.Sets == nil {
		return nil, errors.New("its table of broker names is null")
	}
	return s.Sets, nil
}
