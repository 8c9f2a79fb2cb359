package broker

import (
	"errors"
	"fmt"
	"net"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// term is a period in one role. The goroutines for the role run until stop is closed.
// A broker that has no role yet, because it waits for the controllers, is a slave
// without a master.
type term struct {
	leads bool
	id    int64        // the broker id in routes: masterID, or that of a slave
	epoch atomic.Int32 // of the election, 0 without controllers

	stop chan struct{}
	wg   sync.WaitGroup
}

func newTerm(leads bool, id int64, epoch int32) *term {
	t := &term{leads: leads, id: id, stop: make(chan struct{})}
	t.epoch.Store(epoch)
	return t
}

// end ends the term, and waits for its goroutines. It may be called again.
func (t *term) end() {
	if !task.Stopped(t.stop) {
		close(t.stop)
	}
	t.wg.Wait()
}

// takeRole opens replication, begins the first term, and starts to accept requests.
func (b *Broker) takeRole(cfg *Config) error {
	if err := b.openReplication(cfg); err != nil {
		return err
	}
	b.names.update(b.stop)
	b.every(time.Duration(max(cfg.LocateInterval, 1))*time.Millisecond, func() { b.names.update(b.stop) })
	if err := b.checkPlace(cfg); err != nil {
		return err
	}
	if err := b.admit(cfg); err != nil {
		return err
	}
	var err error
	switch {
	case b.replicas != nil:
		b.replicas.open()
	case cfg.BrokerRole == RoleSlave:
		err = b.follow(0, cfg.BrokerID, "")
	default:
		err = b.lead(0, func() {})
	}
	if err != nil {
		return err
	}
	b.open.Do(func() { close(b.ready) })
	if b.replicas != nil {
		if err := b.replicas.await(b.roleWait); err != nil {
			return err
		}
	}
	if b.replicas == nil || b.replicas.hasRole() { // without a role it does not register
		b.names.await(bootWait)
	}
	if cfg.EnableSlaveActingMaster && b.replicas == nil {
		b.wg.Go(func() { b.acting.watchGroup(b.stop) })
		b.every(time.Duration(cfg.BrokerHeartbeatInterval)*time.Millisecond, b.acting.beat)
	}
	b.log.Info("serving", "broker", b.Name(), "address", b.addr, "leads", !b.isSlave())
	return nil
}

// checkPlace checks, before clients can connect, that the settings fit the other brokers of
// the same name. With controllers, these do that.
func (b *Broker) checkPlace(cfg *Config) error {
	switch {
	case b.replicas != nil:
		return nil
	case cfg.BrokerRole == RoleSlave:
		return b.upstream.checkMaster()
	}
	if err := b.upstream.checkRivals(); err != nil {
		return err
	}
	b.acting.takeBack()
	return nil
}

// openReplication makes the node that copies the log. The broker has no role yet.
func (b *Broker) openReplication(cfg *Config) (err error) {
	opt := ha.Options{
		Log: b.log, FS: b.fs, AutoSwitch: cfg.EnableControllerMode,
		Settings:    func() *Replication { return &b.config().Replication },
		OnTruncated: b.truncated,
	}
	if b.replicas != nil {
		opt.ID, opt.AlterSyncStateSet = b.replicas.id.Load, b.replicas.changeSet
	}
	b.ha, err = ha.New(cfg.Replication, b.store, opt)
	if err != nil {
		return err
	}
	port := cfg.HAListenPort
	if port <= 0 && cfg.ListenPort != 0 {
		port = int(b.listen.Port()) + 1
	}
	at, err := b.ha.Listen(net.JoinHostPort(cfg.BindAddress, strconv.Itoa(max(port, 0))))
	if err != nil {
		return err
	}
	b.haAddr = hostPort(cfg.BrokerIP2, at.Port())
	return nil
}

// truncated is called when records were cut off the log because the new master does not have them.
func (b *Broker) truncated(end int64) {
	b.log.Warn("log truncated to match the master's", "event", "truncated", "end", end)
	if b.timer == nil {
		return
	}
	if err := b.timer.HandleTruncation(); err != nil {
		b.log.Error("the timer's files could not be cut off to match the log", "err", err)
	}
}

// lead makes the broker the master of its group. If it already is, lead only changes the
// epoch. before is called at the last moment before the store accepts messages.
func (b *Broker) lead(epoch int32, before func()) error {
	b.changing.Lock()
	defer b.changing.Unlock()
	if b.closing() {
		return errClosing
	}
	began, old := time.Now(), b.term.Load()
	if !old.leads {
		old.end()
		b.upstream.lastTables()
		b.acting.restore()
	}
	before()
	if err := b.ha.BecomeMaster(epoch); err != nil {
		return fmt.Errorf("become master in epoch %d: %w", epoch, err)
	}
	b.upstream.makeUpTopics()
	if old.leads {
		old.epoch.Store(epoch)
	} else if err := b.beginLead(epoch); err != nil {
		return err
	}
	b.announce(began)
	return nil
}

// turnBack has the broker's own groups go on at the end of their queues if their offsets are past it:
// the log was lost or removed, and these groups would pass over what comes next.
func (b *Broker) turnBack() {
	half, op, revive := protocol.TopicHalf, protocol.TopicOpHalf, b.popping.pops.revive
	for k, last := range map[offsetKey]int64{{half, groupTransactions}: 0, {op, groupTransactions}: 0, {revive, reviveGroup}: 1} {
		for queue, at := range b.offsets.committedOf(k) {
			if end := b.store.MaxOffset(k.topic, queue) - last; at > end { // reviveGroup has the offset of its last record
				b.offsets.commit(k, queue, end)
			}
		}
	}
}

// beginLead begins a term as master.
func (b *Broker) beginLead(epoch int32) error {
	b.turnBack()
	b.promoting.Store(true)
	defer b.promoting.Store(false)
	t := newTerm(true, masterID, epoch)
	if err := b.beginDuties(t); err != nil {
		return fmt.Errorf("become master: %w", err)
	}
	b.term.Store(t)
	return nil
}

// beginDuties starts the background work that only one broker of a group does.
func (b *Broker) beginDuties(t *term) error {
	if b.timer != nil {
		if err := b.timer.BecomeMaster(); err != nil {
			return err
		}
	}
	b.transactions.begin()
	b.schedule.start(t.stop)
	t.wg.Go(b.schedule.wg.Wait)
	t.wg.Go(func() { b.transactions.runOps(t.stop) })
	t.wg.Go(func() { b.transactions.runChecks(t.stop) })
	if b.timer != nil {
		b.popping.pops.begin()
		t.wg.Go(func() { b.popping.runRevive(t.stop) })
	}
	return nil
}

// follow makes the broker a slave. id is its broker id in routes. master is the master's
// address for clients, or "" if it is not known yet.
func (b *Broker) follow(epoch int32, id int64, master string) error {
	b.changing.Lock()
	defer b.changing.Unlock()
	if b.closing() {
		return errClosing
	}
	began, old := time.Now(), b.term.Load()
	t := newTerm(false, id, epoch)
	b.term.Store(t) // from here on the broker accepts no messages
	old.end()
	if b.timer != nil && old.leads {
		b.timer.Pause()
	}
	b.upstream.leader.forget(master)
	if err := b.ha.BecomeSlave(epoch, ""); err != nil { // without an address, because findLeader first checks the master
		return fmt.Errorf("become slave in epoch %d: %w", epoch, err)
	}
	t.wg.Go(func() { b.upstream.run(t.stop) })
	b.announce(began)
	return nil
}

var errClosing = errors.New("the broker is shutting down")

// ErrPlace means that the settings or the folder of a broker do not fit the other brokers
// or controllers. Nothing was changed. The text says what to do.
var ErrPlace = errors.New("the broker cannot take its place")

func (b *Broker) closing() bool { return b.leaving.Load() || task.Stopped(b.stop) }

// announce shows the new role in the settings and tells it to the name servers.
func (b *Broker) announce(began time.Time) {
	t := b.term.Load()
	role := RoleSlave
	if t.leads {
		role = b.masterRole
	}
	p := &conf.Properties{Name: "role"}
	p.Set("brokerRole", role)
	p.Set("brokerId", number(t.id))
	_, _ = b.live.Update(p) // both are settings
	epoch := t.epoch.Load()
	if epoch > 0 {
		b.topics.enter(int64(epoch))
	}
	b.names.join()
	b.log.Info("role changed", "broker", b.Name(), "role", role, "id", t.id, "epoch", epoch,
		"end", b.store.MaxPhysical(), "took", time.Since(began).Round(time.Microsecond))
}

// closeStore writes the tables and closes the store. After a crash, the log has to be
// compared with the replicas. If that has not happened yet, the next start has to do it.
func (b *Broker) closeStore() error {
	if b.store == nil {
		return nil
	}
	var err error
	if !b.started.IsZero() {
		err = errors.Join(b.offsets.save(), b.schedule.save(), b.filters.save(), b.popping.orders.save())
	}
	if b.replicas != nil && b.replicas.unverified.Load() {
		b.store.KeepAbortFile()
	}
	return errors.Join(err, b.store.Close())
}

// haStatus handles GET_BROKER_HA_STATUS.
func (b *Broker) haStatus(r *remoting.Request) {
	s := b.ha.Status()
	s.Client.MasterFlushed = max(s.Client.MasterFlushed, b.upstream.leader.flushed.Load())
	replyJSON(r, s)
}

// roleChanged handles NOTIFY_BROKER_ROLE_CHANGED.
func (b *Broker) roleChanged(q *remoting.Request) {
	var m protocol.MasterInfo
	if err := protocol.DecodeHeader(q.Fields, &m); err != nil {
		q.Error(protocol.RespSystemError, err.Error())
		return
	}
	if b.replicas == nil {
		q.Error(protocol.RespSystemError, "enableControllerMode is false: this broker's role does not change")
		return
	}
	// With access control, anybody may have sent the request, because it is not signed. And a replica
	// that has just started may have to verify its log first. So ask the controllers.
	if b.access.on() || !b.replicas.hasRole() || b.replicas.unverified.Load() {
		task.Notify(b.replicas.wakeup)
		q.Reply(q.Response())
		return
	}
	if err := b.replicas.take(&m, setOf(q.Body)); err != nil && !errors.Is(err, errClosing) {
		b.log.Error("role could not be changed, will try again", "master", m.MasterAddress, "epoch", m.MasterEpoch, "err", err)
		task.Notify(b.replicas.wakeup)
	}
	q.Reply(q.Response())
}

// epochCache handles GET_BROKER_EPOCH_CACHE.
func (b *Broker) epochCache(q *remoting.Request) {
	if b.replicas == nil {
		q.Error(protocol.RespSystemError, "this broker has no epochs: enableControllerMode is false")
		return
	}
	replyJSON(q, b.epochEntries())
}

// epochEntries describes the log of a broker in controller mode.
func (b *Broker) epochEntries() *protocol.EpochEntryCache {
	cfg := b.config()
	all := []protocol.EpochEntry{}
	for _, e := range b.ha.Epochs() {
		all = append(all, protocol.EpochEntry{Epoch: e.Epoch, StartOffset: e.Start, EndOffset: e.End})
	}
	return &protocol.EpochEntryCache{
		ClusterName: cfg.BrokerClusterName, BrokerName: cfg.BrokerName, BrokerID: b.replicas.id.Load(), EpochList: all, MaxOffset: b.store.MaxPhysical(),
	}
}

// exchangeHAInfo handles EXCHANGE_BROKER_HA_INFO. A slave sends it to ask the master for
// its HA address. A master sends it to tell its slaves that it is back.
func (b *Broker) exchangeHAInfo(r *remoting.Request) {
	resp := r.Response()
	f := protocol.FieldReader{Fields: r.Fields}
	if haAddr := f.StringOr("masterHaAddress", ""); haAddr != "" && b.isSlave() {
		b.upstream.leader.flushed.Store(f.Int64Or("masterFlushOffset", 0))
		b.upstream.leader.report(strings.Clone(f.StringOr("masterAddress", "")), strings.Clone(haAddr), b.replicas != nil)
	}
	if !b.isSlave() {
		resp.Fields = protocol.Fields{
			{Key: "masterHaAddress", Value: b.haAddr},
			{Key: "masterFlushOffset", Value: number(b.store.Stats().Flushed)},
			{Key: "masterAddress", Value: b.addr},
		}
	}
	r.Reply(resp)
}

// Leads reports whether the broker is running and is the master.
func (b *Broker) Leads() bool { return !b.closing() && !b.isSlave() }

// SlavesInSync returns how many slaves have the whole log, or nearly. With controllers it
// is the number of slaves that may be elected.
func (b *Broker) SlavesInSync() int {
	if b.replicas == nil {
		return b.ha.Status().InSync
	}
	set, _ := b.ha.SyncStateSet()
	return len(set) - 1
}
