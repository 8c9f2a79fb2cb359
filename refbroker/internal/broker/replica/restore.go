package replica

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/protocol"
)

// A slave deletes the topics that its master's table lacks, with their queues, as a Java slave does. So a table that may be
// incomplete must never be copied: while the table is lost (meta.Topics.IsLost), the broker refuses to list its topics, which
// stops Java's slaves too. A slave gets a complete table from its master. A master gets a complete table from the other
// replicas, during its promotion or, if they are down then, when one of them is back.

// restoreInterval is how often a master that serves with a lost table queries the other replicas.
const restoreInterval = time.Second

// RestoreTables gives a new master the tables that it has lost, and default configs to the topics that still have
// messages but no config. Call it when the log is dispatched, and before clients are served.
func (s *Service) RestoreTables() {
	if s.Topics.IsLost() && !s.Role.IsMaster() {
		if err := s.restoreFromReplicas(); err != nil {
			s.Log.Warn("topics.json was missing or damaged, and slaves get no tables until another replica has responded; "+
				"start one, or remove those that are gone for good with mqadmin cleanBrokerMetadata", "err", err)
		}
		for _, name := range s.slave.orphanTopics() {
			s.Topics.MarkUnresolved(name)
		}
	}

	s.slave.recreateMissingTopics()
}

// retryRestore runs until the topic table is complete, or the broker stops.
func (s *Service) retryRestore() {
	for s.Topics.IsLost() && task.Sleep(s.Stop, restoreInterval) {
		if s.Role.IsMaster() && s.Topics.IsLost() {
			_ = s.restoreFromReplicas() // RestoreTables has already logged the reason
		}
	}
}

// restoreFromReplicas merges the tables of the replicas that respond. The result counts as complete if one of these replicas
// had a table, or if no replica can have a table. Only controllers know the replicas that are down, so a configured master
// does not wait.
func (s *Service) restoreFromReplicas() error {
	ctx, cancel := task.Until(s.Stop)
	defer cancel()

	addrs, unreachable := s.otherReplicas(ctx)
	found := false
	for _, addr := range addrs {
		err := s.restoreFrom(ctx, addr)
		found = found || err == nil
		if !errors.Is(err, errNoTable) {
			unreachable = errors.Join(unreachable, err)
		}
	}

	if !found && unreachable != nil && s.manager != nil {
		return unreachable
	}

	s.Topics.ClearLost()
	return nil
}

// otherReplicas returns the addresses of the brokers that may have this broker's tables. Members of the SyncStateSet come
// last, because their tables are the newest.
func (s *Service) otherReplicas(ctx context.Context) (addrs []string, _ error) {
	if s.manager == nil {
		if s.Store.MaxPhysical() == 0 { // a new master, which no slave with messages can follow
			return nil, nil
		}
		return s.acting.registeredSlaves(ctx), nil
	}

	info, err := s.manager.replicasInfo(ctx)
	if err != nil {
		return nil, err
	}

	for _, r := range slices.Concat(info.NotInSyncReplicas, info.InSyncReplicas) {
		if r.BrokerAddress != s.Role.Addr() {
			addrs = append(addrs, r.BrokerAddress)
		}
	}

	return addrs, nil
}

// errNoTable means that a replica is new, or has lost its topic table too.
var errNoTable = errors.New("it has no topic table")

// restoreFrom merges a replica's tables into this broker's. Before this broker serves clients, the replica's entries take
// precedence. Afterwards, this broker's own entries do.
func (s *Service) restoreFrom(ctx context.Context, addr string) error {
	isPrefix := true // offsets are valid only for the log that they were made with
	if s.manager != nil {
		log, err := s.manager.fetchEpochs(ctx, addr) // fails if a broker of another name has taken the address
		if err != nil {
			return err
		}
		at := positionOf(log)
		isPrefix = slices.ContainsFunc(s.ha.Epochs(), func(e ha.Epoch) bool { return e.Epoch == at.epoch && at.end <= e.End })
	}

	var t configTables
	if err := s.slave.fetchConfigs(ctx, addr, &t); protocol.IsResponseError(err, protocol.RespSystemError) && !t.hasTopics {
		return errNoTable
	} else if err != nil {
		return err
	}

	serving := s.Role.IsMaster()
	if t.topics != nil {
		s.slave.rebuildQueues(s.Topics.Restore(t.topics, !serving))
	}

	if t.groups != nil {
		if serving {
			own := s.Groups.Snapshot()
			maps.Copy(t.groups.SubscriptionGroupTable, own.SubscriptionGroupTable)
			t.groups.DataVersion.Next(0, time.Now().UnixMilli())
		}
		s.Groups.SyncFromMaster(t.groups)
	}

	s.Modes.SyncFromMaster(t.modes)
	s.Log.Warn("topics.json was missing or damaged: tables copied from another replica", "from", addr)
	if serving || !isPrefix {
		return nil
	}
	if err := s.acting.syncProgressFrom(ctx, addr, true); err != nil {
		s.Log.Warn("cannot fetch a replica's offsets; messages may be delivered twice", "from", addr, "err", err)
	}

	return nil
}
