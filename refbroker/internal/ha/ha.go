// Package ha replicates a broker's commit log from a master to its slaves. It has both
// sides of Java's two protocols: classic HA, in which roles are fixed, and auto-switch
// HA, in which a controller elects masters. In auto-switch HA, epochs record which master
// wrote which part of the log.
//
// # Data flow
//
// When the store has written a group of records to the log, it wakes the links. A master
// has a link for each slave. The link sends all new records in one frame, straight from
// the mapped file. The slave appends to its log everything that it has received by then,
// in one write, and reports the new end of its log. The report acknowledges all messages
// before that end. With auto-switch it may also make more messages visible to consumers.
// No acknowledgement waits for a poll, and no message costs an allocation.
//
// # Files of the package
//
//	ha.go       the node                      role.go     becoming master or slave
//	master.go   links to slaves               slave.go    the connection to the master
//	acks.go     messages waiting for slaves   syncset.go  replicas that may be elected
//	epochs.go   who wrote which part          frame.go    the bytes of both protocols
//	compare.go  comparing the end of the log  reports.go  reading the slaves' reports
//	log.go      what it needs of a store      status.go   for mqadmin
//	config.go, meter.go, complaints.go
//
// # Locks, in the order in which they are taken
//
//	Node.role        a change of role
//	Node.confirming  for computing how far consumers may read
//	Node.mu, follower.mu, syncStateSet.mu, epochs.mu, and the lock of acks.list   a few fields each;
//	                 the last is held while links and members are read, which needs no lock
//
// # Differences from Java
//
// The bytes on the wire are the same, but:
//
//   - a slave reports as soon as it is connected, and reconnects within milliseconds;
//   - if a slave's log ends after the master's, or before the master's begins, the master
//     closes the connection and logs the reason;
//   - a slave writes only bytes that can be records, and only to a log that agrees with
//     its master's;
//   - an epoch without records is stored too, see epochs; a master that restarts continues
//     its epoch, see welcome;
//   - a slave can join the SyncStateSet under load, see alterSet.
package ha

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"sync"
	"sync/atomic"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/internal/vnet"
)

// Options connect a node to its broker. The functions must not call the node's Lead,
// Follow or Close.
type Options struct {
	Network vnet.Network // nil: TCP

	Log *slog.Logger // default slog.Default()
	FS  vfs.FS       // of the epoch file; default vfs.OS

	// AutoSwitch selects auto-switch HA. All replicas must have the same protocol. It
	// is enableControllerMode in the broker's settings.
	AutoSwitch bool
	// ID returns the id that the controller gave the broker. With AutoSwitch the node
	// calls it whenever a role begins.
	ID func() int64
	// Settings returns the current settings. With nil they are always those of New.
	Settings func() *Config
	// AlterSyncStateSet asks the controller to replace the SyncStateSet by want, and passes the
	// answer to SetSyncStateSet before it returns. An auto-switch master calls it when a
	// slave has caught up, has fallen behind or has left. It may block. Until it returns,
	// messages need the acknowledgement of the members of both sets, and also after an error that
	// does not wrap ErrRejected: the controller may yet agree. After an error the node calls
	// it again within checkSyncStateSetPeriod, with the set wanted by then.
	AlterSyncStateSet func(want []int64) error
	// OnTruncated is called after a slave has cut off the records from end on, because its
	// new master does not have them, and before it writes others in their place.
	OnTruncated func(end int64)
}

// Errors of Lead, Follow and others.
var (
	// ErrStaleEpoch means that the epoch of a role is older than the last one in the log.
	ErrStaleEpoch = errors.New("epoch is older than the log's last one")
	// ErrRejected means that the controller has left the SyncStateSet as it is.
	ErrRejected = errors.New("the SyncStateSet stays as it is")
	// ErrClosed means that the node was closed.
	ErrClosed = errors.New("replication was shut down")
)

// AllAcks in place of a number of replicas means all members of the SyncStateSet.
const AllAcks = -1

// Node replicates the log of one broker, for as long as the broker runs. At first it has
// no role, and the store accepts no messages before Lead. All methods may be called from
// any goroutine.
type Node struct {
	st     Log
	opt    Options
	log    *slog.Logger
	cfg    func() *Config
	epochs *epochCache // nil with classic HA
	id     atomic.Int64
	ctx    context.Context
	stop   context.CancelFunc

	roleMu  sync.Mutex // held while the role changes
	closed  bool
	epoch   int32         // epoch of the role
	setStop chan struct{} // closed to end runSetLoop
	setDone chan struct{} // closed when runSetLoop has ended

	isMaster  atomic.Bool
	acks      ackWaiters
	set       syncStateSet
	setWake   chan struct{} // the SyncStateSet may have to change
	confirmMu sync.Mutex
	links     atomic.Pointer[[]*link] // to slaves that are receiving the log

	mu            sync.Mutex
	listener      net.Listener
	conns         map[*link]struct{} // all links, even those that wait for the first report
	seenSlaves    map[int64]bool     // slaves that have reported since this node became master
	endAfterCrash int64              // where the log ended after a crash; see welcome
	follower      *follower          // nil unless the node follows
	wg            sync.WaitGroup

	logLimiter logLimiter
}

// New makes the node of an open store. The caller closes the store after the node.
func New(cfg Config, st Log, opt Options) (*Node, error) {
	if err := cfg.Check(); err != nil {
		return nil, fmt.Errorf("replication: %w", err)
	}
	opt.FS, opt.Log = cmp.Or(opt.FS, vfs.OS), cmp.Or(opt.Log, slog.Default())
	if opt.Settings == nil {
		opt.Settings = func() *Config { return &cfg }
	}
	n := &Node{
		st: st, opt: opt, log: opt.Log, cfg: opt.Settings, setWake: make(chan struct{}, 1),
		conns: map[*link]struct{}{}, seenSlaves: map[int64]bool{}, endAfterCrash: math.MaxInt64,
	}
	n.ctx, n.stop = context.WithCancel(context.Background())
	n.acks.n, n.acks.list.TimeoutStatus = n, store.FlushSlaveTimeout
	n.links.Store(&[]*link{})
	n.set.current.Store(&members{})
	if err := n.open(&cfg); err != nil {
		return nil, fmt.Errorf("replication: %w", err)
	}
	st.OnGrowth(n.notifyLinks)
	return n, nil
}

func (n *Node) open(cfg *Config) (err error) {
	end := n.st.MaxPhysical()
	if !n.st.StoppedCleanly() {
		n.endAfterCrash = end
	}
	if n.opt.AutoSwitch {
		if n.epochs, err = openEpochs(n.opt.FS, cfg.EpochFile(n.st.Root())); err != nil {
			return err
		}
		if err := n.epochs.truncateSuffix(end + 1); err != nil { // a power failure took their part of the log
			return err
		}
	}
	return n.st.BecomeSlave()
}

// notifyLinks wakes the senders of all links. The store calls it when the log has grown.
func (n *Node) notifyLinks() {
	for _, l := range *n.links.Load() {
		l.wake.Notify()
	}
}

// RequiredAcks returns how many replicas, including the master, have to store the next message;
// pass the number to Await. enough is false if too few replicas are in sync: then the
// message must be refused with IN_SYNC_REPLICAS_NOT_ENOUGH. Need is for a SYNC_MASTER,
// and for messages whose property WAIT is not "false". With enableSlaveActingMaster,
// alive is how many brokers of the group are alive, including the master; else it is 0.
func (n *Node) RequiredAcks(alive int) (acks int, enough bool) {
	cfg := n.cfg()
	acks = cfg.InSyncReplicas
	if n.opt.AutoSwitch {
		if cfg.AllAckInSyncStateSet {
			acks = AllAcks
		}
		return acks, len(n.set.current.Load().all) >= cfg.MinInSyncReplicas
	}
	if alive <= 0 {
		return acks, true
	}
	there := min(alive, 1+n.countInSync())
	if cfg.EnableAutoInSyncReplicas {
		acks = max(min(acks, there), cfg.MinInSyncReplicas)
	}
	return acks, acks <= there
}

// AwaitAcks calls w.Stored once, from any goroutine. It calls it with PutOK when acks
// replicas, including the master, have the log up to end; acks may be AllAcks. It calls
// it with FlushSlaveTimeout after slaveTimeout, or when this node is no longer master.
func (n *Node) AwaitAcks(end int64, acks int, w store.Waiter) { n.acks.await(end, acks, w) }

// SetSyncStateSet sets the SyncStateSet that the controller has sent: the ids of the
// replicas that may be elected, and the epoch of the set. A set with a lower epoch than
// the current one is ignored. It may be called in any role.
func (n *Node) SetSyncStateSet(ids []int64, epoch int32) {
	if n.set.set(ids, epoch) {
		n.updateConfirmOffset()
		n.acks.completeAcked()
		task.Notify(n.setWake)
	}
}

// SyncStateSet returns the current SyncStateSet and its epoch.
func (n *Node) SyncStateSet() (ids []int64, epoch int32) { return n.set.get() }

// ConfirmOffset returns the confirmed offset. Consumers see only the log before it. With
// auto-switch and allAckInSyncStateSet, that is the part which all members of the
// SyncStateSet have. BROKER_HEARTBEAT tells it to the controller.
func (n *Node) ConfirmOffset() int64 { return n.st.ConfirmOffset() }

// updateConfirmOffset updates the confirmed offset of an auto-switch master.
func (n *Node) updateConfirmOffset() {
	if !n.opt.AutoSwitch {
		return
	}
	n.confirmMu.Lock()
	defer n.confirmMu.Unlock()
	if !n.isMaster.Load() {
		return
	}
	end := int64(store.NoLimit)
	if n.cfg().AllAckInSyncStateSet {
		end = n.ackedByAll(*n.links.Load())
	}
	if end < 0 { // a member is not connected: the offset stays until it is back or removed
		end = n.st.ConfirmOffset()
	}
	n.st.SetConfirmOffset(end)
}

// Epoch is the term of a master, which wrote the log from Start to End. It is an element
// of the answer to GET_BROKER_EPOCH_CACHE.
type Epoch struct {
	Epoch int32 `json:"epoch"`
	Start int64 `json:"startOffset"`
	End   int64 `json:"endOffset"`
}

// Epochs returns the epochs of the log, oldest first. There are none with classic HA.
func (n *Node) Epochs() []Epoch {
	if n.epochs == nil {
		return nil
	}
	if err := n.epochs.truncatePrefix(n.st.MinPhysical()); err != nil {
		n.log.Warn("epochs of which the log has nothing any more stay in their file", "err", err)
	}
	return n.epochs.list(n.st.MaxPhysical())
}
