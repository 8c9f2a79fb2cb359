package replica

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/internal/broker/config"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// The store finds damage and repairs it; this file tells the store which replicas there are, and reads their logs. The store
// abandons a damaged record only after every replica has responded. Controllers know all replicas. A configured master knows only
// the registered replicas, so it waits absentSlaveTimeout for further replicas that its settings imply.

const (
	absentSlaveTimeout = time.Minute
	repairRetryDelay   = 200 * time.Millisecond
	// memberGroupTimeout limits the query for slaves. It is short because every start after a crash makes this query.
	memberGroupTimeout = 500 * time.Millisecond
)

// errAwaitsSlave delays the promotion of a master that has crashed.
var errAwaitsSlave = errors.New("the log may have lost its end")

// repairer repairs the store for the broker's lifetime.
type repairer struct {
	*Service
	damagedSince time.Time   // when the damage that is still unrepaired was found
	waiting      atomic.Bool // the promotion of a configured master is delayed, so Start may have returned
}

// run repairs damage until the broker stops. If promoted is not nil, run also promotes a configured master as soon as the log
// allows, and sends the result to promoted.
func (r *repairer) run(promoted chan<- error) {
	ctx, cancel := task.Until(r.Stop)
	defer cancel()

	r.damagedSince = time.Now()
	lastLogged := ""
	for {
		// The repair comes first, because the store cannot become master while damage stops its dispatch.
		err := r.Store.Repair(ctx, r.findReplicas)
		if promoted != nil {
			if damageErr := r.tryPromotion(ctx, promoted); damageErr != nil {
				err = cmp.Or(err, damageErr)
			} else {
				promoted = nil
			}
		}

		// The same failure recurs several times a second for as long as a replica is absent, so only a new one is logged.
		if err != nil && ctx.Err() == nil && err.Error() != lastLogged {
			lastLogged = err.Error()
			r.logWait(err)
		}

		// The pause follows a success too, because stalled readers repeat their reports and would keep this loop spinning.
		if !task.Sleep(r.Stop, repairRetryDelay) {
			return
		}
		if err != nil {
			continue
		}

		select {
		case <-r.Stop:
			return
		case <-r.Store.DamageFound():
			r.damagedSince = time.Now()
			lastLogged = ""
		}
	}
}

func (r *repairer) logWait(reason error) {
	if errors.Is(reason, errAwaitsSlave) && !r.Store.LostFiles() {
		r.Log.Warn("this master has crashed, and waits for its slaves before it accepts messages", "reason", reason)
		return
	}
	r.Log.Error("THE STORE IS DAMAGED, and whatever needs that part of it waits for the repair", "err", reason)
}

// tryPromotion promotes a configured master. If damage or an absent slave prevents that, it returns the reason, and must be
// called again after the next repair. Any other result is final, and is sent to promoted.
func (r *repairer) tryPromotion(ctx context.Context, promoted chan<- error) (damageErr error) {
	err := r.promote(ctx)
	if errors.Is(err, store.ErrDamaged) || errors.Is(err, errAwaitsSlave) {
		r.waiting.Store(true)
		return err
	}

	// Once the promotion has been delayed, Start may have returned, and nobody else would report the failure.
	if err != nil && r.waiting.Load() && !errors.Is(err, ErrClosing) {
		r.Log.Error("the repaired broker cannot become master; restart it", "err", err)
	}

	promoted <- err
	return nil
}

// promote gives a configured master the master's role. After a crash it first copies the records that only the slaves still have.
// Otherwise new records would take the same offsets, and the slaves could not follow the log.
func (r *repairer) promote(ctx context.Context) error {
	if !r.Store.StoppedCleanly() {
		slaves, err := r.findReplicas(ctx)
		for _, slave := range slaves {
			err = errors.Join(err, r.Store.Extend(ctx, slave))
		}

		// A slave that has not responded is worth waiting for, but not forever, if files are known to be lost, or if the settings
		// rely on a slave. A power cut leaves no trace of what it took, and may have stopped the slaves as well.
		mayNeedSlave := r.Store.LostFiles() || r.Config.Get().ExpectedReplicas() > 1
		if err != nil && mayNeedSlave && time.Since(r.damagedSince) < absentSlaveTimeout {
			return fmt.Errorf("%w: %w", errAwaitsSlave, err)
		}
	}

	return r.Transitions.BecomeMaster(0, func() {})
}

// findReplicas implements store.FindReplicas.
func (r *repairer) findReplicas(ctx context.Context) (all []store.Replica, err error) {
	var addrs []string
	if r.manager != nil {
		addrs, err = r.otherReplicas(ctx)

		// A record in the unconfirmed end may be a torn write, whose truncation would lose nothing. The error keeps the store from
		// giving the record up until the log is verified, or until a master has had it truncated. Damage that remains after that
		// keeps the replica from catching up, and so from being verified.
		if err == nil && r.Identity.Unverified() && r.Identity.hasDamagedEnd && !r.ha.HasMatchedMaster() {
			err = errors.New("a master may yet have this replica truncate them")
		}
	} else {
		addrs, err = r.registeredReplicas(ctx)
	}

	// The members of the SyncStateSet are at the end of the list. They are asked first, since they are the likeliest to respond.
	for i, addr := range slices.Backward(addrs) {
		if isDuplicate := slices.Contains(addrs[i+1:], addr); !isDuplicate {
			all = append(all, r.replicaAt(addr))
		}
	}

	return all, err
}

// registeredReplicas returns the addresses of the other brokers of a group without controllers.
func (r *repairer) registeredReplicas(ctx context.Context) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, memberGroupTimeout)
	defer cancel()

	cfg := r.Config.Get()
	addrs := slices.Sorted(slices.Values(r.acting.registeredSlaves(ctx)))
	if cfg.BrokerRole == config.RoleSlave {
		master := r.Role.Master().VerifiedAddr()
		if master == "" {
			return addrs, errNoMaster
		}
		return append(addrs, master), nil
	}

	if want := cfg.ExpectedReplicas() - 1; len(addrs) < want && time.Since(r.damagedSince) < absentSlaveTimeout {
		return addrs, fmt.Errorf("%d of %d slaves are registered; start the others within %v", len(addrs), want, absentSlaveTimeout)
	}
	return addrs, nil
}

// replicaAt returns a reader of the log of the broker at an address.
func (r *repairer) replicaAt(addr string) store.Replica {
	return func(ctx context.Context, from, to int64) (store.Records, error) {
		found, err := r.fetchCommonRecords(ctx, addr, from, to)
		if err != nil {
			err = fmt.Errorf("the replica at %s may have a copy; start it or, if it is gone for good and the group has controllers, "+
				"remove it with mqadmin cleanBrokerMetadata: %w", addr, err)
		}
		return found, err
	}
}

// fetchCommonRecords is fetchRecords for the part that both logs have in common. After the point at which their epochs diverge,
// the replica has other records at the same offsets.
func (r *repairer) fetchCommonRecords(ctx context.Context, addr string, from, to int64) (store.Records, error) {
	if r.manager == nil { // without controllers there are no epochs
		return r.fetchRecords(ctx, addr, from, to)
	}

	commonEnd, err := r.commonPrefix(ctx, addr)
	if err != nil || from >= commonEnd {
		return store.Records{}, err
	}

	found, err := r.fetchRecords(ctx, addr, from, min(to, commonEnd-1))
	if err != nil {
		return store.Records{}, err
	}

	// The replica may truncate its log at any time, so its epochs are checked again after the records are read.
	if commonEndAfter, err := r.commonPrefix(ctx, addr); err != nil || commonEndAfter < commonEnd {
		return store.Records{}, errors.Join(errors.New("its log has changed"), err)
	}

	return found, nil
}

// commonPrefix returns the physical offset up to which the log of the broker at addr equals the local log, according to the
// epochs of both logs.
func (r *repairer) commonPrefix(ctx context.Context, addr string) (int64, error) {
	log, err := r.manager.fetchEpochs(ctx, addr)
	if err != nil {
		return 0, err
	}

	var epochs []ha.Epoch
	for _, e := range log.EpochList {
		epochs = append(epochs, ha.Epoch{Epoch: e.Epoch, Start: e.StartOffset})
	}

	return r.ha.CommonPrefix(epochs), nil
}

// fetchRecords sends FETCH_COMMIT_LOG. A Java broker does not know that request, so fetchRecords falls back to VIEW_MESSAGE_BY_ID
// and gets only the record at from.
func (r *repairer) fetchRecords(ctx context.Context, addr string, from, to int64) (store.Records, error) {
	h := protocol.FetchCommitLogHeader{Offset: from, Last: to}
	resp, err := r.Client.Call(ctx, addr, protocol.NewRequest(protocol.CodeFetchCommitLog, &h))
	if err == nil {
		err = protocol.DecodeHeader(resp.Fields, &h)
	} else if protocol.IsResponseError(err, protocol.RespRequestCodeNotSupported) {
		resp, err = r.Client.Call(ctx, addr,
			protocol.NewRequest(protocol.CodeViewMessageByID, &protocol.ViewMessageRequestHeader{Offset: from}))
		if protocol.IsResponseError(err, protocol.RespSystemError) && strings.Contains(err.Error(), "can not find message") {
			return store.Records{}, nil
		}
	}
	if err != nil {
		return store.Records{}, err
	}
	return store.Records{Offset: h.Offset, Bytes: resp.Body}, nil
}

// fetchCommitLog handles FETCH_COMMIT_LOG.
func (s *Service) fetchCommitLog(r *remoting.Request, h *protocol.FetchCommitLogHeader) {
	if found, err := s.Store.ReadIntact(h.Offset, h.Last); !r.FailOn(err) {
		r.Reply(&protocol.Command{Header: &protocol.FetchCommitLogHeader{Offset: found.Offset}, Body: found.Bytes})
	}
}
