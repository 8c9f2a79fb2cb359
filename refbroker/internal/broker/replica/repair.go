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
	for last := ""; ; {
		err := r.Store.Repair(ctx, r.findReplicas)
		if promoted != nil {
			if failed := r.promote(ctx); errors.Is(failed, store.ErrDamaged) {
				err = cmp.Or(err, failed)
				r.waiting.Store(true)
			} else {
				if failed != nil && r.waiting.Load() && !errors.Is(failed, ErrClosing) {
					r.Log.Error("the repaired broker cannot become master; restart it", "err", failed)
				}
				promoted <- failed
				promoted = nil
			}
		}

		if err != nil && ctx.Err() == nil && err.Error() != last {
			last = err.Error()
			r.Log.Error("THE STORE IS DAMAGED, and whatever needs that part of it waits for the repair", "err", err)
		}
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
			last = ""
		}
	}
}

// promote gives a configured master the master's role. After a crash it first copies the records that only the slaves still have.
// Otherwise new records would take the same offsets, and the slaves could not follow the log.
func (r *repairer) promote(ctx context.Context) error {
	if !r.Store.StoppedCleanly() {
		slaves, err := r.findReplicas(ctx)
		for _, slave := range slaves {
			err = errors.Join(err, r.Store.Extend(ctx, slave))
		}
		if err != nil && r.Store.LostFiles() && time.Since(r.damagedSince) < absentSlaveTimeout {
			return fmt.Errorf("the log has lost its end: %w: %w", store.ErrDamaged, err)
		}
	}

	return r.Transitions.BecomeMaster(0, func() {})
}

// findReplicas implements store.FindReplicas.
func (r *repairer) findReplicas(ctx context.Context) (all []store.Replica, err error) {
	var addrs []string
	if r.manager != nil {
		if addrs, err = r.otherReplicas(ctx); err == nil && r.Identity.Unverified() && r.Identity.hasDamagedEnd() {
			err = errors.New("a master may yet have this replica truncate them")
		}
	} else {
		addrs, err = r.registeredReplicas(ctx)
	}

	for i, addr := range slices.Backward(addrs) { // members of the SyncStateSet are the likeliest to respond
		if !slices.Contains(addrs[i+1:], addr) {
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
	return func(ctx context.Context, from, to int64) (found store.Records, err error) {
		defer func() {
			if err != nil {
				err = fmt.Errorf("the replica at %s may have a copy; start it or, if it is gone for good and the group has controllers, "+
					"remove it with mqadmin cleanBrokerMetadata: %w", addr, err)
			}
		}()

		if r.manager == nil {
			return r.fetchRecords(ctx, addr, from, to)
		}

		// The replica may truncate its log at any time, so its epochs are checked both before and after the records are read.
		same, err := r.commonPrefix(ctx, addr)
		if err != nil || from >= same {
			return store.Records{}, err
		}
		if found, err = r.fetchRecords(ctx, addr, from, min(to, same-1)); err != nil {
			return found, err
		}
		if after, err := r.commonPrefix(ctx, addr); err != nil || after < same {
			return store.Records{}, errors.Join(errors.New("its log has changed"), err)
		}

		return found, nil
	}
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
