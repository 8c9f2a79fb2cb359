package broker

import (
	"context"
	"errors"
	"fmt"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// When Java's master is told to stop, it unregisters from the name servers first and from
// the controllers last, with pauses between, so its group has no master for seconds. This
// broker first hands over to another master. It accepts no more messages, waits until the
// replicas have caught up, and asks the controllers to elect one of them. The new master
// copies its tables once more (lastTables). This also works with Java's controllers and
// replicas, because the request is that of mqadmin electMaster.

// handOverWait limits the whole handover. After it the broker stops in any case.
const handOverWait = 2 * time.Second

var errNoSuccessor = errors.New("no other replica is in sync")

// handOver gives the role to a replica, if the broker is a master under controllers.
func (r *replicas) handOver() {
	b := r.b
	if !b.config().HandOverOnShutdown || b.isSlave() {
		return
	}
	began := time.Now()
	ctx, cancel := context.WithTimeout(context.Background(), b.handOverWait)
	defer cancel()
	err := errNoSuccessor
	if r.awaitMember(ctx) {
		b.leaving.Store(true)
		b.endDuties()
		if err = b.awaitReplicas(ctx); err == nil {
			err = r.appoint(ctx, b.ha.CaughtUpReplicas())
		}
	}
	if err != nil {
		b.log.Warn("master stops without a successor", "broker", b.Name(), "err", err)
		return
	}
	b.log.Info("handed over", "broker", b.Name(), "took", time.Since(began).Round(time.Microsecond))
}

// awaitMember waits until a replica is in sync, if one is connected. In a rolling restart it may have come
// back just now. It returns false if there is none.
func (r *replicas) awaitMember(ctx context.Context) bool {
	for {
		if set, _ := r.b.ha.SyncStateSet(); len(set) > 1 {
			return true
		}
		if len(r.b.ha.Status().Connections) == 0 || r.leading() == "" || ctx.Err() != nil {
			return false
		}
		time.Sleep(time.Millisecond)
	}
}

// resignEvery is how often a master looks whether its store still works.
const resignEvery = time.Second

// resign has a replica elected if the store takes no more messages because the disk has failed. The
// controllers still get this broker's heartbeats, and would leave the group with it.
func (r *replicas) resign() {
	b := r.b
	broken := b.store.FatalError()
	if broken == nil || b.isSlave() || b.closing() {
		return
	}
	complete := b.ha.CaughtUpReplicas()
	if len(complete) == 0 {
		return
	}
	ctx, cancel := task.Until(b.stop)
	defer cancel()
	ctx, cancel = context.WithTimeout(ctx, b.handOverWait)
	defer cancel()
	b.log.Warn("handing over", "broker", b.Name(), "because", broken)
	if err := r.appoint(ctx, complete); err != nil {
		b.log.Warn("no replica takes the place of this master", "broker", b.Name(), "err", err)
	}
}

// endDuties ends the background work of a master, and writes its remaining records.
func (b *Broker) endDuties() {
	b.changing.Lock()
	defer b.changing.Unlock()
	if b.timer != nil {
		b.timer.Pause()
	}
	b.term.Load().end()
	if err := b.transactions.writeOps(0); err != nil {
		b.log.Warn("ends of transactions could not be stored; producers are asked again", "err", err)
	}
}

// awaitReplicas waits until the replicas in sync have the whole log.
func (b *Broker) awaitReplicas(ctx context.Context) error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for {
		behind := int64(0)
		s := b.ha.Status()
		for _, c := range s.Connections {
			if c.InSync {
				behind = max(behind, s.End-c.Ack)
			}
		}
		if behind == 0 {
			return nil
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("replicas lack %d bytes", behind)
		case <-tick.C:
		}
	}
}

// appoint asks the controllers to elect one of the replicas that have the whole log.
func (r *replicas) appoint(ctx context.Context, complete []int64) error {
	cfg, err := r.b.config(), errNoSuccessor
	for _, id := range complete {
		var out protocol.MasterInfo
		_, err = r.ask(ctx, protocol.CodeControllerElectMaster, &protocol.ElectMasterRequestHeader{
			ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName, BrokerID: id, Designate: true, InvokeTime: time.Now().UnixMilli(),
		}, nil, &out)
		if err == nil && out.MasterBrokerID != r.id.Load() {
			return r.b.awaitSuccessor(ctx, out.MasterAddress)
		}
	}
	return err
}

// awaitSuccessor waits until the new master has copied the tables and leads. Until then this broker
// has to answer its requests.
func (b *Broker) awaitSuccessor(ctx context.Context, addr string) error {
	for {
		var s protocol.HARuntimeInfo
		err := b.client.ask(ctx, addr, protocol.CodeGetBrokerHAStatus, nil, &s)
		if err != nil || s.Master {
			return err
		}
		select {
		case <-ctx.Done():
			return fmt.Errorf("%s was elected and does not lead yet", addr)
		case <-time.After(5 * time.Millisecond):
		}
	}
}

// How long a new master waits for the old one. If the old one is frozen or cut off, the
// election has already taken longer than aliveWait. If it answers, it is handing over, and
// has more time.
const (
	aliveWait      = 200 * time.Millisecond
	lastTablesWait = time.Second
)

// lastTables copies the tables of the old master once more, if it still answers. If it has lost
// its store and begun anew, its tables are empty: with them this broker would delete all queues.
func (u *upstream) lastTables() {
	addr, end := u.leader.address(), u.store.MaxPhysical()
	if addr == "" {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), aliveWait)
	defer cancel()
	var log protocol.EpochEntryCache
	err := u.client.ask(ctx, addr, protocol.CodeGetBrokerEpochCache, nil, &log)
	if err == nil && log.MaxOffset < end {
		err = fmt.Errorf("its log ends at %d, and this broker's at %d", log.MaxOffset, end)
	}
	if err == nil {
		ctx, cancel = context.WithTimeout(context.Background(), lastTablesWait)
		defer cancel()
		err = u.copyFrom(ctx, addr)
	}
	if err != nil {
		u.log.Info("tables are those of the last regular copy", "master", addr, "err", err)
	}
}
