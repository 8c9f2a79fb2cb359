package replica

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"rmqbench/refbroker/internal/broker/role"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// actingMaster implements enableSlaveActingMaster, which applies without controllers. While a group has no master, the slave with
// the lowest id runs the master's services, such as delayed delivery and transaction checks. That slave still accepts no sends,
// and stores its own messages on other brokers (put.EscapeBridge). A returning master first fetches the progress that this slave
// has made.
type actingMaster struct {
	*node
	slave  *slaveSync
	wakeup chan struct{} // signals that the member group has changed
}

// watchGroup refreshes the member group, and starts and stops acting as master, until stop is closed.
func (a *actingMaster) watchGroup(stop <-chan struct{}) {
	ctx, cancel := task.Until(stop)
	defer cancel()

	var acting *role.Tenure
	defer func() {
		if acting != nil {
			acting.End()
		}
	}()

	for {
		if a.refreshMemberGroup(ctx) {
			acting = a.setActing(acting, a.Role.ActingMaster())
		}

		select {
		case <-stop:
			return
		case <-a.wakeup:
		case <-time.After(protocol.Millis(a.Config.Get().SyncBrokerMemberGroupPeriod)):
		}
	}
}

// refreshMemberGroup updates the role's member group from the name servers, and reports whether any name server responded.
func (a *actingMaster) refreshMemberGroup(ctx context.Context) bool {
	for g := range a.Registrar.MemberGroups(ctx) {
		if len(g.BrokerAddrs) == 0 {
			continue
		}

		alive := len(g.BrokerAddrs)
		if g.BrokerAddrs[a.Role.BrokerID()] == "" { // the name server may have dropped this broker
			alive++
		}

		a.Role.SetMemberGroup(slices.Min(slices.Collect(maps.Keys(g.BrokerAddrs))), alive)
		return true
	}

	return false
}

// setActing starts or ends acting as master.
func (a *actingMaster) setActing(now *role.Tenure, wanted bool) *role.Tenure {
	switch {
	case wanted && now == nil:
		a.Log.Info("acting as master", "broker", a.Config.Get().BrokerName, "id", a.Role.BrokerID(), "end", a.Store.MaxPhysical())
		t := role.NewTenure(false, a.Role.BrokerID())
		if err := a.Transitions.StartMasterServices(t); err != nil {
			a.Log.Error("cannot act as master", "err", err)
			t.End()
			return nil
		}
		return t
	case !wanted && now != nil:
		a.Log.Info("no longer acting as master", "broker", a.Config.Get().BrokerName)
		now.End()
		if a.Timer != nil && !a.Role.IsMaster() {
			a.Timer.Pause()
		}
		return nil
	}

	return now
}

// minBrokerIDChanged handles NOTIFY_MIN_BROKER_ID_CHANGE.
func (a *actingMaster) minBrokerIDChanged(r *remoting.Request) {
	task.Notify(a.wakeup)
	r.Reply(r.Response())
}

// preOnlineTimeout is how long a starting master waits for the responses of its slaves.
const preOnlineTimeout = 10 * time.Second

// syncFromActingMaster fetches the acting master's progress before a returning master registers, so that the master does not
// deliver the same messages again. If the slave cannot store messages on other brokers (Config.CanEscape), it has delivered
// nothing. Only the clients' offsets are copied then, because copying the other offsets could only spread damaged values.
func (a *actingMaster) syncFromActingMaster() {
	if cfg := a.Config.Get(); !cfg.EnableSlaveActingMaster || cfg.SkipPreOnline {
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), preOnlineTimeout)
	defer cancel()

	for _, addr := range a.registeredSlaves(ctx) {
		err := a.checkLogRange(ctx, addr)
		if err == nil {
			err = a.syncProgressFrom(ctx, addr, a.Config.Get().CanEscape())
		}
		if err != nil {
			a.Log.Warn("cannot fetch a slave's delivery progress; messages may be delivered twice", "slave", addr, "err", err)
		}
	}
}

// checkLogRange returns an error unless a slave's progress is valid for this master's log. A slave whose log begins later may
// have advanced past messages that it never had. A slave whose log ends later may count deliveries that this master has lost.
func (a *actingMaster) checkLogRange(ctx context.Context, addr string) error {
	info, err := a.Client.Admin(addr).RuntimeInfo(ctx)
	if err != nil {
		return err
	}

	begin, noBegin := strconv.ParseInt(info["commitLogMinOffset"], 10, 64)
	end, noEnd := strconv.ParseInt(info["commitLogMaxOffset"], 10, 64)
	if ownBegin, ownEnd := a.Store.MinPhysical(), a.Store.MaxPhysical(); begin > ownBegin || end > ownEnd {
		return fmt.Errorf("its log spans %d to %d, and this master's %d to %d", begin, end, ownBegin, ownEnd)
	}

	return errors.Join(noBegin, noEnd)
}

// registeredSlaves returns the addresses of the slaves that the name servers know.
func (a *actingMaster) registeredSlaves(ctx context.Context) (addrs []string) {
	for g := range a.Registrar.MemberGroups(ctx) {
		for id, addr := range g.BrokerAddrs {
			if id != protocol.MasterID && addr != a.Role.Addr() {
				addrs = append(addrs, addr)
			}
		}
		break
	}

	return addrs
}

// syncProgressFrom sends a slave this master's address, and copies the slave's offsets if they are newer than the master's. It
// always considers the clients' offsets. If services is set, it also considers the offsets of transaction checks, POP revival,
// delay levels and the timer.
func (a *actingMaster) syncProgressFrom(ctx context.Context, addr string, services bool) error {
	_, err := a.Client.Call(ctx, addr, protocol.NewRequest(protocol.CodeExchangeBrokerHAInfo, a.haInfo(a.Store.MaxPhysical())))
	if err != nil {
		return err
	}

	offsets, err := a.Client.Admin(addr).ConsumerOffsets(ctx)
	if err != nil {
		return err
	}

	maps.DeleteFunc(offsets.OffsetTable, func(name string, _ map[int32]int64) bool {
		k, _ := protocol.ParseTopicGroup(name)
		return !services && strings.HasPrefix(k.Group, protocol.PrefixSystemGroup)
	})

	if own := a.Offsets.Version(); offsets.DataVersion != nil {
		v := *offsets.DataVersion
		v.Timestamp, own.Timestamp = 0, 0 // without a file, the local timestamp is the start time
		if v.Compare(own) >= 0 {
			a.Offsets.Merge(&offsets)
		}
	}

	if !services {
		return nil
	}

	var delays protocol.DelayOffsetTable
	if err := a.Client.Query(ctx, addr, protocol.CodeGetAllDelayOffset, nil, &delays); err != nil {
		return err
	}

	a.Delay.AdvanceTo(&delays)
	if a.Timer == nil {
		return nil
	}

	resp, err := a.Client.Call(ctx, addr, &protocol.Command{Code: protocol.CodeGetTimerCheckPoint})
	if err != nil {
		return err
	}
	return a.slave.advanceTimer(resp.Body)
}
