package replica

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// Java's master shuts down by unregistering from the name servers first and from the controllers last, with pauses between,
// which leaves its group without a master for seconds. This broker hands over first: it stops accepting messages, waits for
// the replicas to catch up, and has the controllers elect one of them. The new master syncs the tables once more
// (syncFromOldMaster). This also works with Java's controllers and replicas, because the broker sends the same request as
// mqadmin electMaster.

// handoverTimeout limits the whole handover. After this time the broker stops in any case.
const handoverTimeout = 2 * time.Second

var errNoSuccessor = errors.New("no other replica is in sync")

// handOver gives the role to a replica, if the broker is a master under controllers.
func (r *replicasManager) handOver() {
	if !r.Config.Get().HandOverOnShutdown || !r.Role.IsMaster() {
		return
	}

	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), r.handoverTimeout)
	defer cancel()

	err := errNoSuccessor
	if r.awaitInSyncReplica(ctx) {
		r.Role.BeginHandover()
		r.Transitions.StopMasterServices()
		if err = r.awaitReplicas(ctx); err == nil {
			err = r.electSuccessor(ctx, r.ha.CaughtUpReplicas())
		}
	}
	if err != nil {
		r.Log.Warn("master stops without a successor", "broker", r.Config.Get().BrokerName, "err", err)
		return
	}

	r.Log.Info("handed over", "broker", r.Config.Get().BrokerName, "took", time.Since(began).Round(time.Microsecond))
}

// awaitInSyncReplica waits until a replica is in sync, because in a rolling restart the replica may have reconnected only
// just now. It returns false if no replica is connected, if the leading controller is unknown, or when ctx ends.
func (r *replicasManager) awaitInSyncReplica(ctx context.Context) bool {
	for {
		if set, _ := r.ha.SyncStateSet(); len(set) > 1 {
			return true
		}
		if len(r.ha.Status().Connections) == 0 || r.leaderAddr() == "" || ctx.Err() != nil {
			return false
		}
		time.Sleep(time.Millisecond)
	}
}

// resignCheckInterval is how often a master checks that its store still works.
const resignCheckInterval = time.Second

// resign asks the controllers to elect a replica if the store has failed. The controllers still get this broker's
// heartbeats, and would not replace the broker on their own.
func (r *replicasManager) resign() {
	broken := r.Store.FatalError()
	if broken == nil || !r.Role.IsMaster() || r.Role.InHandover() || task.Stopped(r.Stop) {
		return
	}

	complete := r.ha.CaughtUpReplicas()
	if len(complete) == 0 {
		return
	}

	ctx, cancel := task.Until(r.Stop)
	defer cancel()

	ctx, cancel = context.WithTimeout(ctx, r.handoverTimeout)
	defer cancel()

	r.Log.Warn("handing over", "broker", r.Config.Get().BrokerName, "because", broken)
	if err := r.electSuccessor(ctx, complete); err != nil {
		r.Log.Warn("no replica could replace this master", "broker", r.Config.Get().BrokerName, "err", err)
	}
}

// awaitReplicas waits until the replicas in sync have the whole log.
func (r *replicasManager) awaitReplicas(ctx context.Context) error {
	for {
		var behind int64
		s := r.ha.Status()
		for _, c := range s.Connections {
			if c.InSync {
				behind = max(behind, s.End-c.Ack)
			}
		}

		if behind == 0 {
			return nil
		}
		if !task.Sleep(ctx.Done(), time.Millisecond) {
			return fmt.Errorf("replicas lack %d bytes", behind)
		}
	}
}

// electSuccessor requests the election of one of the replicas that have the whole log.
func (r *replicasManager) electSuccessor(ctx context.Context, complete []int64) error {
	cfg := r.Config.Get()
	err := errNoSuccessor
	for _, id := range complete {
		var out protocol.MasterInfo
		_, err = r.callLeader(ctx, protocol.CodeControllerElectMaster, &protocol.ElectMasterRequestHeader{
			ClusterName:   cfg.BrokerClusterName,
			BrokerName:    cfg.BrokerName,
			BrokerID:      id,
			Designate:     true,
			InvokeTime:    time.Now().UnixMilli(),
			HandoverEpoch: r.lastEpoch(),
		}, nil, &out)
		if err == nil && out.MasterBrokerID != r.Identity.ID() {
			return r.awaitSuccessor(ctx, out.MasterAddress)
		}
	}

	return err
}

// awaitSuccessor waits until the new master has synced the tables and serves. Until then this broker must respond to the new
// master's requests.
func (r *replicasManager) awaitSuccessor(ctx context.Context, addr string) error {
	for {
		s, err := r.Client.Admin(addr).HAStatus(ctx)
		if err != nil || s.Master {
			return err
		}
		if !task.Sleep(ctx.Done(), 5*time.Millisecond) {
			return fmt.Errorf("%s was elected but is not serving as master yet", addr)
		}
	}
}

// Timeouts for a new master's requests to the old master. If the old master is frozen or partitioned, the election has
// already taken longer than the probe does. If the old master responds to the probe, it is handing over, and gets more time
// for the final sync.
const (
	oldMasterProbeTimeout = 200 * time.Millisecond
	finalSyncTimeout      = time.Second
)

// syncFromOldMaster syncs the tables once more if the old master still responds.
func (s *slaveSync) syncFromOldMaster() {
	addr := s.Role.Master().VerifiedAddr()
	if addr == "" {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), oldMasterProbeTimeout)
	defer cancel()

	_, _, err := s.fetchLogEnd(ctx, addr)
	if err == nil {
		ctx, cancel = context.WithTimeout(context.Background(), finalSyncTimeout)
		defer cancel()
		err = s.syncFrom(ctx, addr)
	}
	if err != nil {
		s.Log.Info("cannot sync from the old master; using the tables of the last periodic sync", "master", addr, "err", err)
	}
}
