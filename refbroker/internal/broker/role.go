package broker

import (
	"fmt"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/broker/pop"
	"rmqbench/refbroker/internal/broker/replica"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/broker/txn"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// startRole opens replication, obtains the first role, and starts to accept requests.
func (b *Broker) startRole(cfg *Config) (err error) {
	if b.ha, err = b.replica.OpenReplication(b.listen.Port()); err != nil {
		return err
	}

	b.registrar.Refresh()
	b.every(protocol.Millis(max(cfg.LocateInterval, 1)), b.registrar.Refresh)
	if err := b.replica.CheckTopology(b.topologyWait); err != nil {
		return err
	}
	if err := b.openPorts(cfg); err != nil {
		return err
	}
	if err := b.replica.Start(b.roleWait); err != nil {
		return err
	}

	b.readyOnce.Do(func() { close(b.ready) })
	if err := b.replica.AwaitRole(b.roleWait); err != nil {
		return err
	}
	if b.replica.HasRole() { // a broker without a role does not register
		b.registrar.Await(startupTimeout)
	}

	b.replica.WatchMemberGroup()
	b.log.Info("serving", "broker", b.Name(), "address", b.Addr(), "leads", b.role.IsMaster())
	return nil
}

// BecomeMaster implements replica.Transitions.
func (b *Broker) BecomeMaster(epoch int32, before func()) error {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()

	if b.isClosing() {
		return replica.ErrClosing
	}

	began := time.Now()
	wasMaster := b.role.IsMaster()
	if !wasMaster {
		b.role.Tenure().End()
		b.replica.PreparePromotion()
	}

	before()
	if err := b.ha.BecomeMaster(epoch); err != nil {
		return fmt.Errorf("become master in epoch %d: %w", epoch, err)
	}

	b.replica.RestoreTables()

	if !wasMaster {
		if err := b.promote(); err != nil {
			return err
		}
	}

	b.announceRole(began, epoch)
	return nil
}

// clampOffsets moves committed offsets back to the end of their queues. An offset is past the end if the log has lost
// records, and its group would then skip the new records that get the same offsets. The corrected offsets are saved at
// once, because by the time of a crash the queues may have grown past the old offsets.
//
// If the log cannot have lost anything, a user has set such an offset on purpose, and it stays, as in Java.
func (b *Broker) clampOffsets() {
	topics := b.tables.Topics
	offsets := b.tables.Offsets
	revive := protocol.TopicGroup{Topic: topics.ReviveTopic(), Group: pop.ReviveGroup}
	groups := []protocol.TopicGroup{revive, {Topic: protocol.TopicHalf, Group: txn.SystemGroup}, {
		Topic: protocol.TopicOpHalf,
		Group: txn.SystemGroup,
	}}
	if !b.store.StoppedCleanly() || b.cfg.Get().EnableControllerMode {
		groups = offsets.Keys()
	}

	moved := 0
	for _, k := range groups {
		if t := topics.Get(k.Topic); t != nil && t.Mapping != nil { // a static topic's offsets are not those of the local queue
			continue
		}

		for queue, at := range offsets.Committed(k) {
			end := b.store.MaxOffset(k.Topic, queue)
			if k == revive { // this group commits its last record, not the next one
				end--
			}
			if at > end {
				offsets.Commit(k, queue, end)
				moved++
			}
		}
	}

	if moved > 0 {
		b.log.Warn("committed offsets were past the end of their queues, and now point to the end", "offsets", moved)
		meta.LogUnsaved(b.log, "consumer offsets", offsets.Save(b.store.Flush))
	}
}

// promote starts the master's services, and only then lets clients see the new role.
func (b *Broker) promote() error {
	b.clampOffsets()
	b.role.SetPromoting(true)
	defer b.role.SetPromoting(false)

	t := role.NewTenure(true, protocol.MasterID)
	if err := b.StartMasterServices(t); err != nil {
		return fmt.Errorf("become master: %w", err)
	}

	b.role.SetTenure(t)
	return nil
}

// StartMasterServices implements replica.Transitions.
func (b *Broker) StartMasterServices(t *role.Tenure) error {
	if b.timer != nil {
		if err := b.timer.BecomeMaster(); err != nil {
			return err
		}
	}

	b.txn.Start(t)
	meta.LogUnsaved(b.log, "delay offsets", b.delay.ClampOffsets())
	t.Go(b.delay.Run)
	if b.timer != nil {
		b.pop.Start(t)
	}

	return nil
}

// BecomeSlave implements replica.Transitions.
func (b *Broker) BecomeSlave(epoch int32, id int64, master string) error {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()

	if b.isClosing() {
		return replica.ErrClosing
	}

	began := time.Now()
	wasMaster := b.role.IsMaster()
	old := b.role.Tenure()
	t := role.NewTenure(false, id)
	b.role.SetTenure(t) // from here on the broker accepts no messages
	old.End()
	if b.timer != nil && wasMaster {
		b.timer.Pause()
	}

	b.role.Master().Reset(master)
	if err := b.ha.BecomeSlave(epoch, ""); err != nil { // no address yet: FollowMaster verifies the master first
		return fmt.Errorf("become slave in epoch %d: %w", epoch, err)
	}

	t.Go(b.replica.FollowMaster)
	b.announceRole(began, epoch)
	return nil
}

func (b *Broker) isClosing() bool { return b.role.InHandover() || task.Stopped(b.stop) }

// announceRole publishes the new role in the config and to the name servers.
func (b *Broker) announceRole(began time.Time, epoch int32) {
	name := config.RoleSlave
	if b.role.IsMaster() {
		name = b.masterRole
	}

	p := &conf.Properties{Name: "role"}
	p.Set("brokerRole", name)
	p.Set("brokerId", fmt.Sprint(b.role.BrokerID()))
	_ = b.cfg.Update(p) // cannot fail: both keys are dynamic
	if epoch > 0 {
		b.tables.Topics.SetEpoch(int64(epoch))
	}

	b.registrar.AnnounceRole()
	b.log.Info("role changed", "broker", b.Name(), "role", name, "id", b.role.BrokerID(), "epoch", epoch,
		"end", b.store.MaxPhysical(), "took", time.Since(began).Round(time.Microsecond))
}

// Leads reports whether the broker is running and is the master.
func (b *Broker) Leads() bool { return !b.isClosing() && b.role.IsMaster() }

// SlavesInSync returns the number of in-sync slaves. With controllers these are the slaves in the SyncStateSet.
func (b *Broker) SlavesInSync() int {
	if !b.role.ControllerMode() {
		return b.ha.Status().InSync
	}
	set, _ := b.ha.SyncStateSet()
	return len(set) - 1
}

// StopMasterServices implements replica.Transitions.
func (b *Broker) StopMasterServices() {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()

	if b.timer != nil {
		b.timer.Pause()
	}

	b.role.Tenure().End()
	if err := b.txn.WriteOps(0); err != nil {
		b.log.Warn("cannot write op messages; their transactions will be checked again", "err", err)
	}
}
