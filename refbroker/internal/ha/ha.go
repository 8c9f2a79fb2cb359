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
	"maps"
	"math"
	"net"
	"net/netip"
	"slices"
	"sync"
	"sync/atomic"
	"time"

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

// Log is what replication needs of a broker's store; *store.Store has it. A position in
// the log is the number of bytes before it since the log was begun, and is the same on
// all replicas.
type Log interface {
	// MinPhysical returns where the log begins, now that older files have expired.
	MinPhysical() int64
	// MaxPhysical returns where the log ends.
	MaxPhysical() int64
	// View returns bytes of one file, at most most, from an offset on. There are none if
	// the log ends there or begins later.
	View(offset int64, limit int) store.View
	// OnGrowth has f called whenever the log has grown; nil ends that. f must be quick.
	OnGrowth(f func())

	// BecomeMaster lets the store take messages. First it brings the whole log into the queues
	// and calls begin with the end of the log. If begin fails, the store still follows.
	BecomeMaster(ctx context.Context, begin func(end int64) error) error
	// BecomeSlave ends that: from then on the log takes only what Replicate brings.
	BecomeSlave() error
	// Replicate appends bytes of the master's log, which may end within a record. If at is
	// not the end of this log, the error is store.ErrNotNext.
	Replicate(at int64, b []byte) error
	// Truncate cuts off what follows end, and keeps it aside.
	Truncate(end int64) error

	// FatalError returns why the log takes nothing more until it is opened again, or nil.
	FatalError() error

	// SetConfirmOffset lets consumers see the log up to end, or all of it with store.Everything.
	SetConfirmOffset(end int64)
	// ConfirmOffset returns the end of what consumers may see.
	ConfirmOffset() int64

	// StoppedCleanly reports whether the store was opened after a clean stop. Otherwise the
	// log may lack records that slaves have.
	StoppedCleanly() bool
	// LogFileSize returns the size of the files of the log, in bytes, which all replicas
	// have to share.
	LogFileSize() int64
	// Root returns the folder of the store.
	Root() string
}

// Listen opens the port for slaves at addr, "host:port", and returns its address. Port 0
// is any free port. While the node is not master, it closes the connections of slaves.
func (n *Node) Listen(addr string) (netip.AddrPort, error) {
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if n.closed {
		return netip.AddrPort{}, ErrClosed
	}
	listener, err := vnet.OrTCP(n.opt.Network).Listen(addr)
	if err != nil {
		return netip.AddrPort{}, fmt.Errorf("listen for slaves: %w", err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.listener != nil {
		listener.Close()
		return netip.AddrPort{}, fmt.Errorf("the port for slaves is already open at %s", n.listener.Addr())
	}
	n.listener = listener
	n.wg.Go(func() { n.accept(listener) })
	return listener.Addr().(*net.TCPAddr).AddrPort(), nil
}

// checkEpoch checks whether a role with this epoch may begin.
func (n *Node) checkEpoch(epoch int32) error {
	if n.closed {
		return ErrClosed
	}
	if !n.opt.AutoSwitch {
		return nil
	}
	n.id.Store(n.opt.ID())
	if last := max(n.epochs.last().Epoch, n.epoch); epoch < last {
		return fmt.Errorf("%w: %d after %d", ErrStaleEpoch, epoch, last)
	}
	return nil
}

// BecomeMaster makes the broker the master. It disconnects from the old master, and cuts off an
// incomplete record at the end of the log. When it returns, all messages of the log are in
// their queues, and the store accepts new ones. epoch comes from the controller, and is 0
// with classic HA. If it is lower than the last one in the log, the error is ErrStaleEpoch. Lead
// may be called again on a master, with a higher epoch. With auto-switch, call
// SetSyncStateSet before Lead.
func (n *Node) BecomeMaster(epoch int32) error {
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if err := n.checkEpoch(epoch); err != nil {
		return fmt.Errorf("become master: %w", err)
	}
	n.stopFollower()
	n.acks.setOpen(true) // before the first message
	err := n.st.BecomeMaster(n.ctx, func(end int64) error {
		if n.epochs == nil {
			return nil
		}
		return n.epochs.begin(epoch, n.st.MinPhysical(), end)
	})
	if err != nil {
		n.acks.setOpen(n.isMaster.Load())
		return fmt.Errorf("become master: %w", err)
	}
	n.epoch = epoch
	if n.isMaster.Load() {
		return nil
	}
	n.mu.Lock()
	clear(n.seenSlaves)
	n.mu.Unlock()
	n.isMaster.Store(true)
	n.updateConfirmOffset()
	if n.opt.AutoSwitch && n.opt.AlterSyncStateSet != nil {
		n.startSetLoop()
	}
	n.log.Info("this broker is the master", "epoch", epoch, "end", n.st.MaxPhysical())
	return nil
}

// startSetLoop starts runSetLoop on another goroutine. That goroutine first waits for the runSetLoop
// of an earlier term, which may still be waiting for the controller.
func (n *Node) startSetLoop() {
	before, stop, done := n.setDone, make(chan struct{}), make(chan struct{})
	n.setStop, n.setDone = stop, done
	go func() {
		defer close(done)
		if before != nil {
			<-before
		}
		n.runSetLoop(stop)
	}()
}

// BecomeSlave makes the broker a slave: the store then accepts messages only from the master.
// master is the master's HA address, "host:port"; if it is "", the slave waits for
// SetMaster. If epoch is lower than the last one in the log, the error is ErrStaleEpoch.
func (n *Node) BecomeSlave(epoch int32, master string) error {
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if err := n.checkEpoch(epoch); err != nil {
		return fmt.Errorf("become slave: %w", err)
	}
	if n.currentFollower() != nil && epoch == n.epoch {
		n.SetMaster(master)
		return nil
	}
	n.stopFollower()
	n.stopMaster()
	if err := n.st.BecomeSlave(); err != nil {
		return fmt.Errorf("become slave: %w", err)
	}
	n.epoch = epoch
	f := n.startFollower(master)
	n.mu.Lock()
	n.follower = f
	n.endAfterCrash = math.MaxInt64 // the master sends again what was lost
	n.mu.Unlock()
	n.log.Info("this broker is a slave", "epoch", epoch, "master", master, "end", n.st.MaxPhysical())
	return nil
}

func (n *Node) currentFollower() *follower {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.follower
}

func (n *Node) stopFollower() {
	if f := n.currentFollower(); f != nil {
		f.close()
		n.mu.Lock()
		n.follower = nil
		n.mu.Unlock()
	}
}

// stopMaster closes the connections of all slaves, and ends the wait of all messages that
// wait for them.
func (n *Node) stopMaster() {
	if !n.isMaster.Swap(false) {
		return
	}
	if n.setStop != nil {
		close(n.setStop)
		n.setStop = nil
	}
	if n.opt.AutoSwitch { // the confirmed offset stays until a master sends a new one
		n.confirmMu.Lock()
		n.st.SetConfirmOffset(n.st.ConfirmOffset())
		n.confirmMu.Unlock()
	}
	n.closeLinks()
	n.acks.setOpen(false)
}

func (n *Node) closeLinks() {
	n.mu.Lock()
	links := slices.Collect(maps.Keys(n.conns))
	n.mu.Unlock()
	for _, l := range links {
		l.close()
	}
}

// SetMaster tells a slave the master's HA address, which comes from the name server. It
// does nothing if the address is the current one or "".
func (n *Node) SetMaster(address string) {
	if f := n.currentFollower(); f != nil {
		f.setMaster(address)
	}
}

// Close ends the role of the node and closes all connections.
func (n *Node) Close() error {
	n.stop()
	n.roleMu.Lock()
	defer n.roleMu.Unlock()
	if n.closed {
		return nil
	}
	n.closed = true
	n.st.OnGrowth(nil)
	n.stopFollower()
	n.stopMaster()
	n.mu.Lock()
	listener := n.listener
	n.mu.Unlock()
	var err error
	if listener != nil {
		err = listener.Close()
	}
	n.closeLinks()
	n.wg.Wait()
	if n.setDone != nil {
		<-n.setDone
	}
	return err
}

// handshakeResponse returns the answer to the handshake of an auto-switch slave, which describes this
// log.
//
// A crash may cost a master the end of its log, which slaves still have, and it then
// writes other records in that place. So when a slave connects for the first time after
// the crash, the answer names the end that the log had right after it, and the slave
// truncates its own log to that. Java starts the master's epoch again instead, which makes
// slaves copy the whole epoch once more.
func (n *Node) handshakeResponse(id int64) *handshakeResponse {
	epochs := n.Epochs()
	w := &handshakeResponse{end: n.st.MaxPhysical(), last: n.epochs.last().Epoch, epochs: epochs}
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.seenSlaves[id] || w.end <= n.endAfterCrash {
		return w
	}
	w.end = n.endAfterCrash
	w.epochs = slices.DeleteFunc(w.epochs, func(e Epoch) bool { return e.Start > w.end })
	if k := len(w.epochs); k > 0 {
		w.last = w.epochs[k-1].Epoch
	}
	return w
}

// logRepeatInterval is the time in which the same complaint is logged once.
const logRepeatInterval = time.Minute

// maxLogLimiterKeys is how many are remembered.
const maxLogLimiterKeys = 256

// logLimiter remembers what was logged about the other side of a connection, which may
// come back with the same mistake every few milliseconds.
type logLimiter struct {
	mu     sync.Mutex
	logged map[string]time.Time
}

// allow reports whether a complaint was not logged lately. Then it counts as logged now.
func (c *logLimiter) allow(text string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	now := time.Now()
	if now.Sub(c.logged[text]) < logRepeatInterval {
		return false
	}
	if c.logged == nil || len(c.logged) >= maxLogLimiterKeys {
		c.logged = map[string]time.Time{}
	}
	c.logged[text] = now
	return true
}
