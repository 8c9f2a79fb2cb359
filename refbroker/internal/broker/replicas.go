package broker

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// replicas is the broker's side of controller mode (Java's ReplicasManager). It gets
// the broker's id from the controllers, sends them heartbeats, and gives the broker the
// role that they decide. It asks them for the role from time to time, and they notify
// it of changes.
type replicas struct {
	b          *Broker
	identity   *identity
	lease      *lease
	id         atomic.Int64 // the permanent id from the controllers; 0: none yet
	replicated bool         // the store had epochs when it was opened
	wakeup     chan struct{}
	known      map[string][]string // only for locate, as is located
	located    []string            // what the settings last said, with DNS

	mu     sync.Mutex
	leader string            // address of the leading controller; "" while unknown
	listed []string          // addresses of the controllers by the settings, or by DNS
	links  []*controllerLink // a slice that is read does not change

	deciding sync.Mutex // held while the role changes
	epoch    int32      // of the election that decided the role
	role     chan struct{}
	first    sync.Once // closes role

	unverified atomic.Bool   // the log may lack acknowledged messages; see logcheck.go
	muted      atomic.Bool   // no heartbeats are sent, so that the controllers do not elect this replica
	setChanged chan struct{} // notified when the SyncStateSet may have changed

	doubled atomic.Bool // there seems to be another living broker with this one's id
	copied  chan error  // receives an error when that is certain
}

// errDoubled means that another broker, at another address, has this one's id.
var errDoubled = errors.New("another broker has this one's id")

func newReplicas(b *Broker, cfg *Config) *replicas {
	return &replicas{
		b: b, identity: newIdentity(b.fs, cfg), lease: newLease(cfg), known: map[string][]string{},
		wakeup: make(chan struct{}, 1), role: make(chan struct{}), copied: make(chan error, 1), setChanged: make(chan struct{}, 1),
	}
}

// identify reads the broker's id from the files beside the store. It is called before the
// store is opened, because recovery must not change a log that may belong to another
// broker, or be the only one left.
func (r *replicas) identify() error {
	id, err := r.identity.load()
	if err != nil {
		return err
	}
	if _, _, err := r.identity.applied(); err != nil {
		return err
	}
	cfg := r.b.config()
	if r.replicated, err = cfg.HasEpochs(r.b.fs, cfg.StorePathRootDir); err != nil {
		return err
	}
	if id == 0 && r.replicated {
		return fmt.Errorf("%w: %s is lost, but the store was replicated before; restore it as cluster#name#id (mqadmin getSyncStateSet shows the ids), "+
			"or move the whole folder away to copy everything from the master", ErrPlace, r.identity.path)
	}
	r.id.Store(id)
	_, err = r.b.fs.Stat(filepath.Join(cfg.StorePathRootDir, "checkpoint")) // without it the store cannot tell whether its log is complete
	r.unverified.Store(id != 0 && err != nil)
	return nil
}

// checkEpochs refuses a replicated log that has lost its epochs. The store is open, but has
// not written anything yet.
func (r *replicas) checkEpochs(s *store.Store) error {
	if r.id.Load() == 0 || r.replicated || s.MaxPhysical() == s.MinPhysical() {
		return nil
	}
	cfg := r.b.config()
	return fmt.Errorf("%w: %s is lost, and without it this log cannot be compared with the master's; restore it, or move the whole folder away to copy "+
		"everything from the master (a store that has never been replicated yet starts without %s)", ErrPlace, cfg.EpochFile(cfg.StorePathRootDir), r.identity.path)
}

// open starts the heartbeats, and asks for a role. It goes on looking for controllers, because DNS
// or the settings may name others later.
func (r *replicas) open() {
	r.muted.Store(r.unverified.Load())
	r.locate()
	r.b.every(time.Duration(max(r.b.config().LocateInterval, 1))*time.Millisecond, r.locate)
	r.b.every(resignEvery, r.resign)
	r.b.wg.Go(r.run)
	r.b.wg.Go(r.writeFlushMarks)
}

// hasRole reports whether the controllers have given the broker a role.
func (r *replicas) hasRole() bool { return task.Stopped(r.role) }

// leave tells the controllers, by ending the connections, that the broker has stopped.
func (r *replicas) leave() {
	for _, l := range r.controllers() {
		l.leave()
	}
}

// await waits until the broker has its first role and may act in it, but not longer than
// limit. It waits longer if the broker's id is in use: that may be an earlier process of
// this broker, which the controllers still take for alive.
func (r *replicas) await(limit time.Duration) error {
	began, over := time.Now(), time.After(limit)
	for waits := true; waits; {
		select {
		case err := <-r.copied:
			return err
		case <-over:
			waits, over = r.doubled.Load(), time.After(replicasRetry)
		case <-r.role:
			waits = false
		case <-r.b.stop:
			waits = false
		}
	}
	for time.Since(began) < limit && !r.b.isSlave() && !r.lease.holds() {
		time.Sleep(time.Millisecond)
	}
	return nil
}

const replicasRetry = 200 * time.Millisecond

// run registers the broker and then keeps asking who is master.
func (r *replicas) run() {
	ctx, cancel := task.Until(r.b.stop)
	defer cancel()
	registered, complaint := false, ""
	single := time.Now() // the last time without a sign of another broker with this id
	for {
		var err error
		asked := time.Now()
		if !registered {
			err = r.register(ctx)
			registered = err == nil
		} else {
			err = r.poll(ctx)
			registered = !errors.Is(err, errDoubled) &&
				!protocol.IsResponseError(err, protocol.RespControllerBrokerMetadataNotExist, protocol.RespControllerBrokerNeedToBeRegistered)
		}
		r.doubled.Store(errors.Is(err, errDoubled))
		if !r.doubled.Load() {
			single = asked
		} else if asked.Sub(single) > r.lifetime() {
			r.b.log.Error("the controllers refuse this broker for good", "err", err)
			r.copied <- fmt.Errorf("%w: %w", ErrPlace, err)
			return
		}
		pause := time.Duration(r.b.config().SyncBrokerMetadataPeriod) * time.Millisecond
		if err == nil {
			r.lease.confirmed(asked)
		} else {
			pause = replicasRetry + rand.N(replicasRetry) // random, so that replicas that start together do not always ask at the same time
			if text := err.Error(); text != complaint && ctx.Err() == nil {
				complaint = text
				r.b.log.Warn("controllers do not give this broker a role", "err", err)
			}
		}
		select {
		case <-r.b.stop:
			return
		case <-r.wakeup:
		case <-time.After(pause):
		}
	}
}

// lifetime returns after what time the controllers certainly take a stopped broker for
// dead, even if they get a new leader meanwhile.
func (r *replicas) lifetime() time.Duration {
	return 3 * time.Duration(r.b.config().ControllerHeartbeatTimeout) * time.Millisecond
}

var errNoController = errors.New("no controller in controllerAddr has responded as the leader; start them, and list all of them there")

// ask sends a request to the leader of the controllers. header and result are
// structs of package protocol.
func (r *replicas) ask(ctx context.Context, code protocol.RequestCode, header protocol.Header, body []byte, result protocol.HeaderDecoder) (*protocol.Command, error) {
	addr := r.leading()
	if addr == "" {
		return nil, errNoController
	}
	resp, err := r.b.client.call(ctx, addr, &protocol.Command{Code: code, Fields: protocol.HeaderFields(header), Body: body})
	if err != nil && !protocol.IsResponseError(err) || protocol.IsResponseError(err, protocol.RespControllerNotLeader) {
		r.leads("", addr)
	}
	if resp != nil && result != nil {
		err = errors.Join(err, protocol.DecodeHeader(resp.Fields, result))
	}
	return resp, err
}

// leading returns the address of the leading controller, or "" while it is unknown.
func (r *replicas) leading() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader
}

// leads sets the leading controller. With addr "" it only says that old is no longer the leader.
func (r *replicas) leads(addr, old string) {
	r.mu.Lock()
	changed := addr != r.leader && (addr != "" || r.leader == old)
	if changed {
		r.leader = addr
	}
	r.mu.Unlock()
	if changed && addr != "" {
		task.Notify(r.wakeup)
	}
	if changed && addr == "" {
		for _, l := range r.controllers() {
			task.Notify(l.wakeup)
		}
	}
}

// register gets the broker's role from the controllers, and its id if it has none.
func (r *replicas) register(ctx context.Context) error {
	if r.id.Load() == 0 {
		if err := r.apply(ctx); err != nil {
			return err
		}
	}
	cfg := r.b.config()
	var out protocol.RegisterBrokerToControllerResponseHeader
	resp, err := r.ask(ctx, protocol.CodeControllerRegisterBroker, &protocol.RegisterBrokerToControllerRequestHeader{
		ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName, BrokerID: r.id.Load(),
		BrokerAddress: r.b.addr, InvokeTime: time.Now().UnixMilli(),
	}, nil, &out)
	if protocol.IsResponseError(err, protocol.RespControllerBrokerNeedToBeRegistered) {
		return r.forgotten(fmt.Errorf("register: %w", err))
	}
	if protocol.IsResponseError(err, protocol.RespControllerBrokerIDInvalid) {
		return fmt.Errorf("register: %w: %w; if that is not an earlier process of this broker, one of the two has a copy of the other's folder: stop one of them, "+
			"or start this one with an empty folder, into which it copies everything from the master", errDoubled, err)
	}
	if err != nil {
		return fmt.Errorf("register: %w", err)
	}
	if r.unverified.Load() {
		r.doubled.Store(false)
		if err := r.verifyLog(ctx); err != nil {
			return err
		}
		return r.register(ctx) // the master may have changed meanwhile
	}
	if out.MasterBrokerID == 0 {
		return r.succeed(ctx)
	}
	return r.take(&protocol.MasterInfo{
		MasterBrokerID: out.MasterBrokerID, MasterAddress: out.MasterAddress, MasterEpoch: out.MasterEpoch, SyncStateSetEpoch: out.SyncStateSetEpoch,
	}, setOf(resp.Body))
}

// forgotten adds to err what to do when the controllers do not know the broker's id, or
// elections that its log has seen. Only an administrator can then decide which log is
// the right one.
func (r *replicas) forgotten(err error) error {
	cfg := r.b.config()
	return fmt.Errorf("%w; %s says that this broker has the id %d, but the controllers do not know that: if controllerAddr (%s) names controllers of another cluster, correct it; "+
		"if they have lost their metadata, restore it; if that is not possible, "+
		"stop the replicas, delete this file and %s at the one with the longest log, start that one first, and the others with their folders moved away",
		err, r.identity.path, r.id.Load(), cfg.ControllerAddr, cfg.EpochFile(cfg.StorePathRootDir))
}

// apply applies for an id. If the result of an earlier application is unknown, it repeats that one.
func (r *replicas) apply(ctx context.Context) error {
	cfg := r.b.config()
	id, code, err := r.identity.applied()
	if err != nil {
		return err
	}
	if id == 0 {
		var next protocol.GetNextBrokerIDResponseHeader
		if _, err := r.ask(ctx, protocol.CodeControllerGetNextBrokerID,
			&protocol.GetNextBrokerIDRequestHeader{ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName}, nil, &next); err != nil {
			return fmt.Errorf("ask for an id: %w", err)
		}
		id, code = next.NextBrokerID, fmt.Sprintf("%s;%d", r.b.addr, time.Now().UnixMilli())
		if err := r.identity.apply(id, code); err != nil {
			return err
		}
	}
	_, err = r.ask(ctx, protocol.CodeControllerApplyBrokerID, &protocol.ApplyBrokerIDRequestHeader{
		ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName, BrokerID: id, CheckCode: code,
	}, nil, nil)
	if protocol.IsResponseError(err, protocol.RespControllerBrokerIDInvalid) { // another broker was faster
		return errors.Join(err, r.identity.drop())
	}
	if err != nil {
		return fmt.Errorf("apply for id %d: %w", id, err)
	}
	if err := r.identity.keep(id); err != nil {
		return err
	}
	r.id.Store(id)
	r.b.log.Info("broker has its id", "broker", cfg.BrokerName, "id", id)
	return nil
}

// elect proposes the broker as master of a group that has none. It first sends heartbeats,
// because the controllers must know that the broker is alive. It waits only for the leader's
// answer: another one may be down.
func (r *replicas) elect(ctx context.Context) error {
	leader := r.leading()
	for _, l := range r.controllers() {
		if l.addr != leader {
			task.Notify(l.wakeup)
			continue
		}
		if err := l.beat(ctx); err != nil {
			r.b.log.Debug("controller does not answer", "address", l.addr, "err", err)
		}
	}
	return r.propose(ctx, r.id.Load(), false)
}

// propose asks the controllers to elect a master, and proposes the replica with an id. With
// designate they may elect no other.
func (r *replicas) propose(ctx context.Context, id int64, designate bool) error {
	cfg := r.b.config()
	var out protocol.MasterInfo
	resp, err := r.ask(ctx, protocol.CodeControllerElectMaster, &protocol.ElectMasterRequestHeader{
		ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName, BrokerID: id, Designate: designate, InvokeTime: time.Now().UnixMilli(),
	}, nil, &out)
	if err != nil && !protocol.IsResponseError(err, protocol.RespControllerMasterStillExist) {
		return fmt.Errorf("elect a master: %w", err)
	}
	if out.MasterBrokerID == 0 {
		return errors.New("the group has no master yet")
	}
	set := setOf(resp.Body)
	set.SyncStateSetEpoch = out.SyncStateSetEpoch
	return r.take(&out, set)
}

// succeed proposes the broker as master, unless another one leads. Controllers name no master that
// they take for dead. After a restart, Java's do that until they get the master's next heartbeat, and
// would replace it by a broker that may lack messages.
func (r *replicas) succeed(ctx context.Context) error {
	m, set, err := r.master(ctx)
	if err == nil && m.MasterBrokerID != 0 && m.MasterBrokerID != r.id.Load() && r.serves(ctx, m.MasterAddress) {
		return r.take(m, set)
	}
	return r.elect(ctx)
}

// serves reports whether the broker at addr responds and has the master's role.
func (r *replicas) serves(ctx context.Context, addr string) bool {
	var s protocol.HARuntimeInfo
	return r.b.client.ask(ctx, addr, protocol.CodeGetBrokerHAStatus, nil, &s) == nil && s.Master
}

// poll asks who is master, and proposes the broker if there is none.
func (r *replicas) poll(ctx context.Context) error {
	m, set, err := r.master(ctx)
	if err != nil {
		return err
	}
	if m.MasterBrokerID == 0 {
		return r.elect(ctx)
	}
	return r.take(m, set)
}

// master asks who is master. The id is 0 if there is none.
func (r *replicas) master(ctx context.Context) (*protocol.MasterInfo, *protocol.SyncStateSet, error) {
	var out protocol.GetReplicaInfoResponseHeader
	resp, err := r.ask(ctx, protocol.CodeControllerGetReplicaInfo, &protocol.GetReplicaInfoRequestHeader{BrokerName: r.b.Name()}, nil, &out)
	if err != nil {
		return nil, nil, fmt.Errorf("ask who is master: %w", err)
	}
	set := setOf(resp.Body)
	return &protocol.MasterInfo{
		MasterBrokerID: out.MasterBrokerID, MasterAddress: out.MasterAddress, MasterEpoch: out.MasterEpoch, SyncStateSetEpoch: set.SyncStateSetEpoch,
	}, set, nil
}

// setOf reads the SyncStateSet in a body. In the answer to an election it has no epoch.
func setOf(body []byte) *protocol.SyncStateSet {
	var set protocol.SyncStateSet
	_ = protocol.UnmarshalRequest(body, &set) // after an error the set is empty, and the next one is used
	return &set
}

// take gives the broker the role that an election has decided, unless it knows a newer one.
// It also stores the SyncStateSet.
func (r *replicas) take(m *protocol.MasterInfo, set *protocol.SyncStateSet) error {
	r.deciding.Lock()
	defer r.deciding.Unlock()
	var err error
	switch {
	case m.MasterBrokerID == 0 || m.MasterEpoch < r.epoch:
		return nil
	case m.MasterEpoch == r.epoch:
		if m.MasterBrokerID != r.id.Load() {
			r.b.upstream.leader.moved(m.MasterAddress)
		}
	case m.MasterBrokerID == r.id.Load() && m.MasterAddress != r.b.addr:
		err = fmt.Errorf("%w: it leads at %s", errDoubled, m.MasterAddress)
	case m.MasterBrokerID == r.id.Load() && r.unverified.Load():
		err = errUnverified
	case m.MasterBrokerID == r.id.Load():
		err = r.b.lead(m.MasterEpoch, func() { r.b.ha.SetSyncStateSet(set.SyncStateSet, m.SyncStateSetEpoch) })
	default:
		err = r.b.follow(m.MasterEpoch, r.id.Load(), m.MasterAddress)
	}
	if errors.Is(err, ha.ErrStaleEpoch) {
		return r.forgotten(err)
	}
	if err != nil {
		return err
	}
	r.epoch = m.MasterEpoch
	if len(set.SyncStateSet) > 0 {
		r.b.ha.SetSyncStateSet(set.SyncStateSet, m.SyncStateSetEpoch)
		task.Notify(r.setChanged)
	}
	r.first.Do(func() { close(r.role) })
	return nil
}

// changeSet asks the controllers for another SyncStateSet.
func (r *replicas) changeSet(want []int64) error {
	ctx, cancel := task.Until(r.b.stop)
	defer cancel()
	known, epoch := r.b.ha.SyncStateSet()
	epoch, err := r.alterSet(ctx, r.b.lastEpoch(), &protocol.SyncStateSet{SyncStateSet: want, SyncStateSetEpoch: epoch})
	if err != nil {
		task.Notify(r.wakeup) // there is a newer set or another master
		// With other codes the set has changed. So it has if it is the wanted one already, and this broker
		// does not know it yet: an earlier request has succeeded, and its answer was lost.
		if protocol.IsResponseError(err, protocol.RespControllerInvalidReplicas, protocol.RespControllerBrokerNotAlive) ||
			protocol.IsResponseError(err, protocol.RespControllerAlterSyncStateSetFailed) && slices.Equal(want, known) {
			err = fmt.Errorf("%w: %w", ha.ErrRejected, err)
		}
		return fmt.Errorf("change the set of replicas in sync to %v: %w", want, err)
	}
	r.b.ha.SetSyncStateSet(want, epoch)
	task.Notify(r.setChanged)
	r.b.log.Info("replicas in sync", "broker", r.b.Name(), "ids", want, "epoch", epoch)
	return nil
}

// alterSet sends ALTER_SYNC_STATE_SET, and returns the epoch of the new set. want has the epoch of the old one.
func (r *replicas) alterSet(ctx context.Context, masterEpoch int32, want *protocol.SyncStateSet) (int32, error) {
	var out protocol.AlterSyncStateSetResponseHeader
	_, err := r.ask(ctx, protocol.CodeControllerAlterSyncStateSet, &protocol.AlterSyncStateSetRequestHeader{
		BrokerName: r.b.Name(), MasterBrokerID: r.id.Load(), MasterEpoch: masterEpoch, InvokeTime: time.Now().UnixMilli(),
	}, protocol.Marshal(want), &out)
	return out.NewSyncStateSetEpoch, err
}
