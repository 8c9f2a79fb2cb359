package broker

import (
	"fmt"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/broker/pop"
	"rmqbench/refbroker/internal/broker/replica"
	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/broker/txn"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// startRole opens replication, begins the first term, and starts to accept requests.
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
	if err := b.replica.Start(); err != nil {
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
	b.log.Info("serving", "broker", b.Name(), "address", b.addr, "leads", b.role.IsMaster())
	return nil
}

// BecomeMaster makes the broker the master of its group. If it already is, lead only changes the
// epoch. before is called at the last moment before the store accepts messages.
func (b *Broker) BecomeMaster(epoch int32, before func()) error {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()
	if b.isClosing() {
		return replica.ErrClosing
	}
	began, wasMaster := time.Now(), b.role.IsMaster()
	if !wasMaster {
		b.role.Tenure().End()
		b.replica.PreparePromotion()
	}
	before()
	if err := b.ha.BecomeMaster(epoch); err != nil {
		return fmt.Errorf("become master in epoch %d: %w", epoch, err)
	}
	b.replica.RecreateMissingTopics()
	if !wasMaster {
		if err := b.promote(); err != nil {
			return err
		}
	}
	b.announceRole(began, epoch)
	return nil
}

// clampSystemOffsets has the broker's own groups go on at the end of their queues if their offsets are past it:
// the log was lost or removed, and these groups would pass over what comes next.
func (b *Broker) clampSystemOffsets() {
	half, op, revive := protocol.TopicHalf, protocol.TopicOpHalf, b.tables.Topics.ReviveTopic()
	for k, last := range map[protocol.TopicGroup]int64{{Topic: half, Group: txn.SystemGroup}: 0, {Topic: op, Group: txn.SystemGroup}: 0, {Topic: revive, Group: pop.ReviveGroup}: 1} {
		for queue, at := range b.tables.Offsets.Committed(k) {
			if end := b.store.MaxOffset(k.Topic, queue) - last; at > end { // reviveGroup has the offset of its last record
				b.tables.Offsets.Commit(k, queue, end)
			}
		}
	}
}

// promote begins a term as master.
func (b *Broker) promote() error {
	b.clampSystemOffsets()
	b.role.SetPromoting(true)
	defer b.role.SetPromoting(false)
	t := role.NewTenure(true, protocol.MasterID)
	if err := b.StartMasterServices(t); err != nil {
		return fmt.Errorf("become master: %w", err)
	}
	b.role.SetTenure(t)
	return nil
}

// StartMasterServices starts the background work that only one broker of a group does.
func (b *Broker) StartMasterServices(t *role.Tenure) error {
	if b.timer != nil {
		if err := b.timer.BecomeMaster(); err != nil {
			return err
		}
	}
	b.txn.Start(t)
	t.Go(b.delay.Run)
	if b.timer != nil {
		b.pop.Start(t)
	}
	return nil
}

// BecomeSlave makes the broker a slave. id is its broker id in routes. master is the master's
// address for clients, or "" if it is not known yet.
func (b *Broker) BecomeSlave(epoch int32, id int64, master string) error {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()
	if b.isClosing() {
		return replica.ErrClosing
	}
	began, wasMaster, old := time.Now(), b.role.IsMaster(), b.role.Tenure()
	t := role.NewTenure(false, id)
	b.role.SetTenure(t) // from here on the broker accepts no messages
	old.End()
	if b.timer != nil && wasMaster {
		b.timer.Pause()
	}
	b.role.Master().Reset(master)
	if err := b.ha.BecomeSlave(epoch, ""); err != nil { // without an address, because findLeader first checks the master
		return fmt.Errorf("become slave in epoch %d: %w", epoch, err)
	}
	t.Go(b.replica.FollowMaster)
	b.announceRole(began, epoch)
	return nil
}

func (b *Broker) isClosing() bool { return b.role.InHandover() || task.Stopped(b.stop) }

// announceRole shows the new role in the settings and tells it to the name servers.
func (b *Broker) announceRole(began time.Time, epoch int32) {
	name := config.RoleSlave
	if b.role.IsMaster() {
		name = b.masterRole
	}
	p := &conf.Properties{Name: "role"}
	p.Set("brokerRole", name)
	p.Set("brokerId", fmt.Sprint(b.role.BrokerID()))
	_, _ = b.cfg.Update(p) // both are settings
	if epoch > 0 {
		b.tables.Topics.SetEpoch(int64(epoch))
	}
	b.registrar.AnnounceRole()
	b.log.Info("role changed", "broker", b.Name(), "role", name, "id", b.role.BrokerID(), "epoch", epoch,
		"end", b.store.MaxPhysical(), "took", time.Since(began).Round(time.Microsecond))
}

// Leads reports whether the broker is running and is the master.
func (b *Broker) Leads() bool { return !b.isClosing() && b.role.IsMaster() }

// SlavesInSync returns how many slaves have the whole log, or nearly. With controllers it
// is the number of slaves that may be elected.
func (b *Broker) SlavesInSync() int {
	if !b.role.ControllerMode() {
		return b.ha.Status().InSync
	}
	set, _ := b.ha.SyncStateSet()
	return len(set) - 1
}

// StopMasterServices ends the background work of a master, and writes its remaining records.
func (b *Broker) StopMasterServices() {
	b.roleMu.Lock()
	defer b.roleMu.Unlock()
	if b.timer != nil {
		b.timer.Pause()
	}
	b.role.Tenure().End()
	if err := b.txn.WriteOps(0); err != nil {
		b.log.Warn("ends of transactions could not be stored; producers are asked again", "err", err)
	}
}
