package replica

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// replicasManager is the broker's part of controller mode (Java: ReplicasManager). It obtains the broker's id, sends heartbeats,
// and applies the role that the controllers decide. It polls for the role, and the controllers also notify the broker of changes.
type replicasManager struct {
	*node
	lease           *role.Lease
	handoverTimeout time.Duration
	wakeup          chan struct{}
	resolved        map[string][]string // DNS cache; like located, used only by findControllers
	located         []string            // the last result of config.FindControllers

	mu     sync.Mutex
	leader string            // address of the leading controller; "" while unknown
	listed []string          // controllers from the config or from DNS
	links  []*controllerLink // copy on write

	roleMu     task.Mutex // held while the role changes
	epoch      int32      // of the election that decided the role
	assigned   chan struct{}
	assignOnce sync.Once // closes assigned

	muted      atomic.Bool   // no heartbeats are sent, so that the controllers do not elect this replica
	setChanged chan struct{} // notified when the SyncStateSet may have changed

	duplicateID atomic.Bool // another live broker seems to have this broker's id
	fatal       chan error  // receives an error once a duplicate id is certain
}

// errDuplicateID means that another broker, at another address, has this broker's id.
var errDuplicateID = errors.New("another broker has this one's id")

// start starts the heartbeats and requests a role. It keeps looking for controllers, because DNS or the config
// may name others later.
func (r *replicasManager) start() {
	r.muted.Store(r.Identity.unverified.Load())
	r.findControllers()
	r.every(protocol.Millis(max(r.Config.Get().LocateInterval, 1)), r.findControllers)
	r.every(resignCheckInterval, r.resign)
	r.wg.Go(r.run)
	r.wg.Go(r.writeFlushMarks)
}

// hasRole reports whether the controllers have given the broker a role.
func (r *replicasManager) hasRole() bool { return task.Stopped(r.assigned) }

// disconnect closes the connections to the controllers.
func (r *replicasManager) disconnect() {
	for _, l := range r.currentLinks() {
		l.disconnect()
	}
}

// awaitRole waits, for at most limit, until the broker has its first role and may act in it. It waits longer
// while the broker's id is in use, perhaps by an earlier process that the controllers still consider alive.
func (r *replicasManager) awaitRole(limit time.Duration) error {
	began := time.Now()
	timeout := time.After(limit)
	for waits := true; waits; {
		select {
		case err := <-r.fatal:
			return err
		case <-timeout:
			waits = r.duplicateID.Load()
			timeout = time.After(controllerRetryDelay)
		case <-r.assigned:
			waits = false
		case <-r.Stop:
			waits = false
		}
	}

	for time.Since(began) < limit && r.Role.IsMaster() && !r.lease.Valid() {
		time.Sleep(time.Millisecond)
	}

	return nil
}

const controllerRetryDelay = 200 * time.Millisecond

// run registers the broker, and then polls for the master.
func (r *replicasManager) run() {
	ctx, cancel := task.Until(r.Stop)
	defer cancel()

	registered, lastError := false, ""
	started := time.Now()
	lastUnique := started // the last time without a sign of another broker with this id
	for {
		var err error
		sentAt := time.Now()

		if !registered {
			err = r.register(ctx)
			registered = err == nil
		} else {
			err = r.poll(ctx)
			isForgotten := protocol.IsResponseError(err,
				protocol.RespControllerBrokerMetadataNotExist, protocol.RespControllerBrokerNeedToBeRegistered)
			registered = !isForgotten && !errors.Is(err, errDuplicateID)
		}

		r.duplicateID.Store(errors.Is(err, errDuplicateID))

		if !r.duplicateID.Load() {
			lastUnique = sentAt
		} else if sentAt.Sub(lastUnique) > r.expiryTime() {
			r.Log.Error("the controllers permanently reject this broker", "err", err)
			r.fatal <- fmt.Errorf("%w: %w", ErrTopology, err)
			return
		}

		pause := protocol.Millis(r.Config.Get().SyncBrokerMetadataPeriod)
		if err == nil {
			r.lease.Confirm(sentAt)
		} else {
			// Jitter, so that replicas that start together do not stay in step.
			pause = controllerRetryDelay + rand.N(controllerRetryDelay)
			findsLeader := errors.Is(err, errNoController) && time.Since(started) < time.Second // normal right after the start
			if text := err.Error(); text != lastError && ctx.Err() == nil && !findsLeader {
				lastError = text
				r.Log.Warn("controllers do not give this broker a role", "err", err)
			}
		}

		select {
		case <-r.Stop:
			return
		case <-r.wakeup:
		case <-time.After(pause):
		}
	}
}

// expiryTime returns the time after which the controllers certainly consider a stopped broker dead, even across
// a change of leader.
func (r *replicasManager) expiryTime() time.Duration {
	return 3 * protocol.Millis(r.Config.Get().ControllerHeartbeatTimeout)
}

var errNoController = errors.New(
	"no controller in controllerAddr has responded as the leader; start them, and list all of them there")

// callLeader sends a request to the leader of the controllers, and decodes the response's header into result unless result is
// nil.
func (r *replicasManager) callLeader(
	ctx context.Context, code protocol.RequestCode, header protocol.Header, body []byte, result protocol.HeaderDecoder,
) (*protocol.Command, error) {
	addr := r.leaderAddr()
	if addr == "" {
		return nil, errNoController
	}

	resp, err := r.Client.Call(ctx, addr, &protocol.Command{Code: code, Header: header, Body: body})
	if (err != nil && !protocol.IsResponseError(err)) || protocol.IsResponseError(err, protocol.RespControllerNotLeader) {
		r.setLeader("", addr)
	}
	if resp != nil && result != nil {
		err = errors.Join(err, protocol.DecodeHeader(resp.Fields, result))
	}

	return resp, err
}

// leaderAddr returns the address of the leading controller, or "" while it is unknown.
func (r *replicasManager) leaderAddr() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.leader
}

// setLeader sets the leading controller. If addr is "", setLeader forgets the leader, but only if the leader is still old.
func (r *replicasManager) setLeader(addr, old string) {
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
		for _, l := range r.currentLinks() {
			task.Notify(l.wakeup)
		}
	}
}

// register gets the broker's role from the controllers, and its id if it has none.
func (r *replicasManager) register(ctx context.Context) error {
	if r.Identity.ID() == 0 {
		if err := r.applyForID(ctx); err != nil {
			return err
		}
	}

	cfg := r.Config.Get()
	var out protocol.RegisterBrokerToControllerResponseHeader
	resp, err := r.callLeader(ctx, protocol.CodeControllerRegisterBroker, &protocol.RegisterBrokerToControllerRequestHeader{
		ClusterName:   cfg.BrokerClusterName,
		BrokerName:    cfg.BrokerName,
		BrokerID:      r.Identity.ID(),
		BrokerAddress: r.Role.Addr(),
		InvokeTime:    time.Now().UnixMilli(),
	}, nil, &out)
	if protocol.IsResponseError(err, protocol.RespControllerBrokerNeedToBeRegistered) {
		if r.Store.MaxPhysical() == 0 && r.lastEpoch() == 0 { // nothing depends on the id; see checkFormerID
			r.Identity.id.Store(0)
			return fmt.Errorf("register: %w; the store is empty, so the broker applies for an id again", err)
		}
		return r.explainUnknownID(fmt.Errorf("register: %w", err))
	}

	if protocol.IsResponseError(err, protocol.RespControllerBrokerIDInvalid) {
		return fmt.Errorf("register: %w: %w; if that is not an earlier process of this broker, "+
			"one of the two has a copy of the other's store directory: stop one of them, "+
			"or start this one with an empty directory, into which it copies everything from the master", errDuplicateID, err)
	}

	if err != nil {
		return fmt.Errorf("register: %w", err)
	}

	if r.Identity.unverified.Load() {
		r.duplicateID.Store(false)
		if err := r.verifyLog(ctx); err != nil {
			return err
		}
		return r.register(ctx) // the master may have changed meanwhile
	}

	set := decodeSyncStateSet(resp.Body)
	if len(set.SyncStateSet) > 0 && r.Store.MaxPhysical() == 0 {
		if err := r.checkFormerID(ctx); err != nil {
			return err
		}
	}

	if out.MasterBrokerID == 0 {
		return r.followOrElect(ctx)
	}

	return r.applyRole(&protocol.MasterInfo{
		MasterBrokerID:    out.MasterBrokerID,
		MasterAddress:     out.MasterAddress,
		MasterEpoch:       out.MasterEpoch,
		SyncStateSetEpoch: out.SyncStateSetEpoch,
	}, set)
}

// explainUnknownID adds advice to err if the controllers do not know the broker's id, or do not know an epoch that the broker's
// log contains. Only an administrator can then decide which log is right.
func (r *replicasManager) explainUnknownID(err error) error {
	cfg := r.Config.Get()
	return fmt.Errorf("%w; %s says that this broker has the id %d, but the controllers do not know that: "+
		"if controllerAddr (%s) names controllers of another cluster, correct it; "+
		"if they have lost their metadata, restore it; if that is not possible, "+
		"stop the replicas, delete this file, its -copy, %s and its .bak at the one with the longest log, start that one first, "+
		"and the others with their store directories moved away",
		err, r.Identity.path, r.Identity.ID(), cfg.ControllerAddr, cfg.EpochFile(cfg.StorePathRootDir))
}

// applyForID applies for an id. If the result of an earlier application is unknown, it repeats the earlier application.
func (r *replicasManager) applyForID(ctx context.Context) error {
	cfg := r.Config.Get()
	id, code, err := r.Identity.pendingApplication()
	if err != nil { // nothing was stored under that id, so the broker can take another one
		r.Log.Warn("an unfinished application for a broker id is damaged: applying again", "err", err)
	}

	if id == 0 {
		if adopted, err := r.adoptFormerID(ctx); adopted || err != nil {
			return err
		}

		var next protocol.GetNextBrokerIDResponseHeader
		if _, err := r.callLeader(ctx, protocol.CodeControllerGetNextBrokerID,
			&protocol.GetNextBrokerIDRequestHeader{ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName},
			nil, &next); err != nil {
			return fmt.Errorf("request a broker id: %w", err)
		}

		id = next.NextBrokerID
		code = fmt.Sprintf("%s;%d", r.Role.Addr(), time.Now().UnixMilli())
		if err := r.Identity.saveApplication(id, code); err != nil {
			return err
		}
	}

	_, err = r.callLeader(ctx, protocol.CodeControllerApplyBrokerID, &protocol.ApplyBrokerIDRequestHeader{
		ClusterName: cfg.BrokerClusterName,
		BrokerName:  cfg.BrokerName,
		BrokerID:    id,
		CheckCode:   code,
	}, nil, nil)
	if protocol.IsResponseError(err, protocol.RespControllerBrokerIDInvalid) { // another broker was faster
		return errors.Join(err, r.Identity.removeApplication())
	}
	if err != nil {
		return fmt.Errorf("apply for id %d: %w", id, err)
	}
	if err := r.Identity.saveID(id); err != nil {
		return err
	}

	r.Identity.id.Store(id)
	r.Log.Info("broker id assigned", "broker", cfg.BrokerName, "id", id)
	return nil
}

// elect proposes the broker as master of a group that has none. It first sends heartbeats, because the controllers must know that
// the broker is alive. It waits only for the leader's response: another controller may be down.
func (r *replicasManager) elect(ctx context.Context) error {
	leader := r.leaderAddr()
	for _, l := range r.currentLinks() {
		if l.addr != leader {
			task.Notify(l.wakeup)
			continue
		}
		if err := l.poll(ctx); err != nil {
			r.Log.Debug("controller does not respond", "address", l.addr, "err", err)
		}
	}

	return r.propose(ctx, r.Identity.ID(), false)
}

// propose requests an election, and proposes the replica with an id. With designate, no other replica may be elected.
func (r *replicasManager) propose(ctx context.Context, id int64, designate bool) error {
	cfg := r.Config.Get()
	var out protocol.MasterInfo
	resp, err := r.callLeader(ctx, protocol.CodeControllerElectMaster, &protocol.ElectMasterRequestHeader{
		ClusterName: cfg.BrokerClusterName,
		BrokerName:  cfg.BrokerName,
		BrokerID:    id,
		Designate:   designate,
		InvokeTime:  time.Now().UnixMilli(),
	}, nil, &out)
	if err != nil && !protocol.IsResponseError(err, protocol.RespControllerMasterStillExist) {
		return fmt.Errorf("elect a master: %w", err)
	}
	if out.MasterBrokerID == 0 {
		return errors.New("the group has no master yet")
	}

	set := decodeSyncStateSet(resp.Body)
	set.SyncStateSetEpoch = out.SyncStateSetEpoch
	return r.applyRole(&out, set)
}

// followOrElect follows a serving master, or else proposes this broker. The check is needed because the response to a
// registration omits a master that the controllers consider dead. After a restart, Java's controllers consider the master dead
// until its next heartbeat, and would replace it with a broker that may lack messages.
func (r *replicasManager) followOrElect(ctx context.Context) error {
	m, set, err := r.fetchMaster(ctx)
	if err == nil && m.MasterBrokerID != 0 && m.MasterBrokerID != r.Identity.ID() && r.isServingMaster(ctx, m.MasterAddress) {
		return r.applyRole(m, set)
	}
	return r.elect(ctx)
}

// isServingMaster reports whether the broker at addr responds and has the master's role.
func (r *replicasManager) isServingMaster(ctx context.Context, addr string) bool {
	status, err := r.Client.Admin(addr).HAStatus(ctx)
	return err == nil && status.Master
}

// poll fetches the master, and proposes this broker if there is none.
func (r *replicasManager) poll(ctx context.Context) error {
	m, set, err := r.fetchMaster(ctx)
	if err != nil {
		return err
	}
	if m.MasterBrokerID == 0 {
		return r.elect(ctx)
	}
	return r.applyRole(m, set)
}

// fetchMaster queries the controllers for the master. MasterBrokerID is 0 if the group has no master.
func (r *replicasManager) fetchMaster(ctx context.Context) (*protocol.MasterInfo, *protocol.SyncStateSet, error) {
	var out protocol.GetReplicaInfoResponseHeader
	resp, err := r.callLeader(ctx, protocol.CodeControllerGetReplicaInfo,
		&protocol.GetReplicaInfoRequestHeader{BrokerName: r.Config.Get().BrokerName}, nil, &out)
	if err != nil {
		return nil, nil, fmt.Errorf("query the master: %w", err)
	}

	set := decodeSyncStateSet(resp.Body)
	return &protocol.MasterInfo{
		MasterBrokerID:    out.MasterBrokerID,
		MasterAddress:     out.MasterAddress,
		MasterEpoch:       out.MasterEpoch,
		SyncStateSetEpoch: set.SyncStateSetEpoch,
	}, set, nil
}

// decodeSyncStateSet reads the SyncStateSet in a body. In the response to an election it has no epoch.
func decodeSyncStateSet(body []byte) *protocol.SyncStateSet {
	var set protocol.SyncStateSet
	_ = protocol.UnmarshalRequest(body, &set) // after an error the set is empty, and a later response supplies it
	return &set
}

// applyRole gives the broker the role that an election has decided, unless the broker knows of a newer election. It also stores
// the SyncStateSet.
func (r *replicasManager) applyRole(m *protocol.MasterInfo, set *protocol.SyncStateSet) error {
	r.roleMu.Lock()
	defer r.roleMu.Unlock()

	var err error
	switch {
	case m.MasterBrokerID == 0 || m.MasterEpoch < r.epoch:
		return nil
	case m.MasterEpoch == r.epoch:
		if m.MasterBrokerID != r.Identity.ID() {
			r.Role.Master().SetAddr(m.MasterAddress)
		}
	case m.MasterBrokerID == r.Identity.ID() && m.MasterAddress != r.Role.Addr():
		err = fmt.Errorf("%w: it is master at %s", errDuplicateID, m.MasterAddress)
	case m.MasterBrokerID == r.Identity.ID() && r.Identity.unverified.Load():
		err = errUnverified
	case m.MasterBrokerID == r.Identity.ID():
		if err = r.removeOtherMembers(m, set); err == nil {
			err = r.Transitions.BecomeMaster(m.MasterEpoch, func() { r.ha.SetSyncStateSet(set.SyncStateSet, m.SyncStateSetEpoch) })
		}
	default:
		err = r.Transitions.BecomeSlave(m.MasterEpoch, r.Identity.ID(), m.MasterAddress)
	}

	if errors.Is(err, ha.ErrStaleEpoch) {
		return r.explainUnknownID(err)
	}
	if err != nil {
		return err
	}

	r.epoch = m.MasterEpoch
	if len(set.SyncStateSet) > 0 {
		r.ha.SetSyncStateSet(set.SyncStateSet, m.SyncStateSetEpoch)
		task.Notify(r.setChanged)
	}

	r.assignOnce.Do(func() { close(r.assigned) })
	return nil
}

// removeOtherMembers shrinks the SyncStateSet of a restarted master to itself, as an election does, and updates m and set. A
// promotion confirms the whole log, so a member that lacks the end of the log must no longer be electable.
func (r *replicasManager) removeOtherMembers(m *protocol.MasterInfo, set *protocol.SyncStateSet) error {
	if len(set.SyncStateSet) <= 1 || !r.Config.Get().AllAckInSyncStateSet || r.Role.IsMaster() {
		return nil
	}

	ctx, cancel := task.Until(r.Stop)
	defer cancel()

	alone := protocol.SyncStateSet{SyncStateSet: []int64{r.Identity.ID()}, SyncStateSetEpoch: m.SyncStateSetEpoch}
	epoch, err := r.alterSyncStateSet(ctx, m.MasterEpoch, &alone)
	if err != nil {
		return fmt.Errorf("remove the other replicas from the SyncStateSet: %w", err)
	}

	set.SyncStateSet = alone.SyncStateSet
	m.SyncStateSetEpoch = epoch
	return nil
}

// changeSyncStateSet asks the controllers to change the SyncStateSet. The error wraps ha.ErrRejected if the set is certainly
// unchanged.
func (r *replicasManager) changeSyncStateSet(want []int64) error {
	ctx, cancel := task.Until(r.Stop)
	defer cancel()

	known, epoch := r.ha.SyncStateSet()
	epoch, err := r.alterSyncStateSet(ctx, r.lastEpoch(), &protocol.SyncStateSet{SyncStateSet: want, SyncStateSetEpoch: epoch})
	if err != nil {
		task.Notify(r.wakeup) // there is a newer set or another master

		// Only the following codes prove that the set is unchanged. RespControllerAlterSyncStateSetFailed is also the response if
		// the controllers already have the wanted set. If this broker knows a different set, an earlier request has then
		// succeeded, and its response was lost.
		hasBadMember := protocol.IsResponseError(err, protocol.RespControllerInvalidReplicas, protocol.RespControllerBrokerNotAlive)
		isSameSet := protocol.IsResponseError(err, protocol.RespControllerAlterSyncStateSetFailed) && slices.Equal(want, known)
		if hasBadMember || isSameSet {
			err = fmt.Errorf("%w: %w", ha.ErrRejected, err)
		}
		return fmt.Errorf("change the SyncStateSet to %v: %w", want, err)
	}

	r.ha.SetSyncStateSet(want, epoch)
	task.Notify(r.setChanged)
	r.Log.Info("replicas in sync", "broker", r.Config.Get().BrokerName, "ids", want, "epoch", epoch)
	return nil
}

// alterSyncStateSet sends ALTER_SYNC_STATE_SET, and returns the epoch of the new set. want has the epoch of the old set.
func (r *replicasManager) alterSyncStateSet(ctx context.Context, masterEpoch int32, want *protocol.SyncStateSet) (int32, error) {
	var out protocol.AlterSyncStateSetResponseHeader
	_, err := r.callLeader(ctx, protocol.CodeControllerAlterSyncStateSet, &protocol.AlterSyncStateSetRequestHeader{
		BrokerName:     r.Config.Get().BrokerName,
		MasterBrokerID: r.Identity.ID(),
		MasterEpoch:    masterEpoch,
		InvokeTime:     time.Now().UnixMilli(),
	}, protocol.Marshal(want), &out)
	return out.NewSyncStateSetEpoch, err
}

// epochEntries describes the log of a broker in controller mode.
func (r *replicasManager) epochEntries() *protocol.EpochEntryCache {
	cfg := r.Config.Get()
	all := []protocol.EpochEntry{}
	for _, e := range r.ha.Epochs() {
		all = append(all, protocol.EpochEntry{Epoch: e.Epoch, StartOffset: e.Start, EndOffset: e.End})
	}

	return &protocol.EpochEntryCache{
		ClusterName: cfg.BrokerClusterName,
		BrokerName:  cfg.BrokerName,
		BrokerID:    r.Identity.ID(),
		EpochList:   all,
		MaxOffset:   r.Store.MaxPhysical(),
	}
}

// lastEpoch returns the newest epoch of the log, or 0 if the log has none. Controllers compare this epoch in elections.
func (r *replicasManager) lastEpoch() int32 {
	all := r.ha.Epochs()
	if len(all) == 0 {
		return 0
	}
	return all[len(all)-1].Epoch
}
