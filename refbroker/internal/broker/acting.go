package broker

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// With enableSlaveActingMaster, and without controllers, the slave with the lowest id does the
// background work of a master while there is none: it delivers delayed messages and asks
// producers about transactions (Java's slave acting master). It accepts no messages from
// producers. Messages that it has to store itself go to a broker of another name, see escape.go.
// When the master comes back, it first asks this slave which messages it has delivered.

// acting is what a slave does in the place of a missing master, and that master when it is back.
type acting struct {
	*core
	upstream    *upstream
	beginDuties func(*term) error    // starts a master's background work
	view        atomic.Pointer[view] // nil without acting masters
	viewWakeup  chan struct{}        // says that the view has changed
}

// view is what the name servers know about the living brokers of the group.
type view struct {
	least int64 // the lowest id
	alive int
}

// watchGroup updates the view, and starts and ends acting as master, until stop is closed.
func (a *acting) watchGroup(stop <-chan struct{}) {
	ctx, cancel := task.Until(stop)
	defer cancel()
	var acting *term
	defer func() {
		if acting != nil {
			acting.end()
		}
	}()
	for {
		if v := a.look(ctx); v != nil {
			a.view.Store(v)
			acting = a.act(acting, a.acts())
		}
		select {
		case <-stop:
			return
		case <-a.viewWakeup:
		case <-time.After(time.Duration(a.config().SyncBrokerMemberGroupPeriod) * time.Millisecond):
		}
	}
}

// acts reports whether the broker is a slave that has to act as master.
func (a *acting) acts() bool {
	v, t := a.view.Load(), a.term.Load()
	return v != nil && !t.leads && v.least == t.id
}

// look asks the name servers which brokers are alive. It returns nil if none answers.
func (a *acting) look(ctx context.Context) *view {
	for _, ns := range a.names.addresses() {
		g, err := a.upstream.members(ctx, ns)
		if err != nil || len(g.BrokerAddrs) == 0 {
			continue
		}
		v := &view{least: -1, alive: len(g.BrokerAddrs)}
		if g.BrokerAddrs[a.term.Load().id] == "" { // they may have lost this one
			v.alive++
		}
		for id := range g.BrokerAddrs {
			if v.least < 0 || id < v.least {
				v.least = id
			}
		}
		return v
	}
	return nil
}

// act starts or ends acting as master.
func (a *acting) act(now *term, wanted bool) *term {
	switch {
	case wanted && now == nil:
		a.log.Info("acting as master", "broker", a.Name(), "id", a.term.Load().id, "end", a.store.MaxPhysical())
		t := newTerm(false, a.term.Load().id, 0)
		if err := a.beginDuties(t); err != nil {
			a.log.Error("cannot act as master", "err", err)
			t.end()
			return nil
		}
		return t
	case !wanted && now != nil:
		a.log.Info("no longer acting as master", "broker", a.Name())
		now.end()
		if a.timer != nil && a.isSlave() {
			a.timer.Pause()
		}
		return nil
	}
	return now
}

// beat sends heartbeats to the name servers, so that they notice the end of the broker within
// brokerNotActiveTimeoutMillis.
func (a *acting) beat() {
	cfg := a.config()
	cmd := a.identified(protocol.CodeBrokerHeartbeat)
	if cfg.CompatibleWithOldNameSrv {
		_, version := a.topics.some(nil)
		cmd.Code, cmd.Body = protocol.CodeQueryDataVersion, protocol.Marshal(&version)
	}
	for _, ns := range a.names.addresses() {
		if err := a.client.Oneway(ns, cmd); err != nil {
			a.log.Debug("name server gets no heartbeat", "address", ns, "err", err)
		}
	}
}

// leastChanged handles NOTIFY_MIN_BROKER_ID_CHANGE.
func (a *acting) leastChanged(r *remoting.Request) {
	task.Notify(a.viewWakeup)
	r.Reply(r.Response())
}

// preOnline is how long a starting master waits for the answers of its slaves.
const preOnline = 10 * time.Second

// takeBack is for a master that comes back. Before clients find it, it asks its slaves what the
// acting master has delivered, so that it does not deliver those messages again.
func (a *acting) takeBack() {
	if cfg := a.config(); !cfg.EnableSlaveActingMaster || cfg.SkipPreOnline {
		return
	}
	a.eachSlave(func(ctx context.Context, addr string) {
		if err := a.takeBackFrom(ctx, addr); err != nil {
			a.log.Warn("a slave did not tell which messages it has delivered meanwhile; they may be delivered again", "slave", addr, "err", err)
		}
	})
}

// restore is for a master that has lost its folder config, but not its log. Its slaves would follow
// its empty tables, and delete the queues and offsets of all messages. So it first copies their
// tables. Topics that no slave has get default settings.
func (a *acting) restore() {
	if !a.topics.lost.Swap(false) || len(a.upstream.unlisted()) == 0 {
		return
	}
	a.log.Warn("topics.json is gone, and the log has messages: topics, groups and offsets are copied from the slaves, as far as these can be reached")
	a.eachSlave(func(ctx context.Context, addr string) {
		if err := errors.Join(a.upstream.copySettings(ctx, addr, nil, nil), a.takeBackFrom(ctx, addr)); err != nil {
			a.log.Warn("not all tables of a slave could be copied", "slave", addr, "err", err)
		}
	})
	for _, name := range a.upstream.unlisted() {
		a.topics.miss(name)
	}
	a.upstream.makeUpTopics()
}

// eachSlave calls ask with the address of each slave that the name servers know.
func (a *acting) eachSlave(ask func(ctx context.Context, addr string)) {
	ctx, cancel := context.WithTimeout(context.Background(), preOnline)
	defer cancel()
	for _, ns := range a.names.addresses() {
		g, err := a.upstream.members(ctx, ns)
		if err != nil {
			continue
		}
		for id, addr := range g.BrokerAddrs {
			if id != masterID && addr != a.addr {
				ask(ctx, addr)
			}
		}
		return
	}
}

// takeBackFrom tells a slave the address of its master, and copies offsets from it that are newer
// than the master's own.
func (a *acting) takeBackFrom(ctx context.Context, addr string) error {
	_, err := a.client.call(ctx, addr, &protocol.Command{Code: protocol.CodeExchangeBrokerHAInfo, Fields: protocol.Fields{
		{Key: "masterHaAddress", Value: a.haAddr}, {Key: "masterFlushOffset", Value: number(a.store.MaxPhysical())}, {Key: "masterAddress", Value: a.addr},
	}})
	if err != nil {
		return err
	}
	var offsets protocol.ConsumerOffsetTable
	if err := a.client.ask(ctx, addr, protocol.CodeGetAllConsumerOffset, nil, &offsets); err != nil {
		return err
	}
	if own := a.offsets.dataVersion(); offsets.DataVersion != nil {
		v := *offsets.DataVersion
		v.Timestamp, own.Timestamp = 0, 0 // without a file the own timestamp is the time of the start
		if v.Compare(own) >= 0 {
			a.offsets.takeOver(&offsets)
		}
	}
	var delays protocol.DelayOffsetTable
	if err := a.client.ask(ctx, addr, protocol.CodeGetAllDelayOffset, nil, &delays); err != nil {
		return err
	}
	a.schedule.advance(&delays)
	if a.timer == nil {
		return nil
	}
	resp, err := a.client.call(ctx, addr, &protocol.Command{Code: protocol.CodeGetTimerCheckPoint})
	if err != nil {
		return err
	}
	return a.upstream.takeTimerBack(resp.Body)
}
