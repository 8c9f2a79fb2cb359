package controller

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"rmqbench/refbroker/internal/task"
)

// consensus is this controller's Raft node.
type consensus struct {
	raft      *raft.Raft
	fsm       *stateMachine
	transport *raft.NetworkTransport
	storage   *storage
	leading   atomic.Bool // is the leader, and has applied everything from earlier leaders
	stop      chan struct{}
	ended     chan struct{} // closed when Raft has shut down, after which it completes no future
	wg        sync.WaitGroup
}

// errNotLeader means that the broker must send its request to another controller.
var errNotLeader = errors.New("not the leader")

// electionTimeout is the minimum time without a heartbeat after which a follower starts an election. A new
// leader is elected within one to two such times. With pre-vote, a follower starts an election only if it would
// win it, so a slow one does not disturb the others.
const electionTimeout = 500 * time.Millisecond

const (
	rpcTimeout        = 3 * time.Second // of Raft's connections
	applyTimeout      = 3 * time.Second // the brokers' timeout before they retry
	trailingLogs      = 1024            // entries kept before a snapshot, for followers that are a little behind
	snapshotThreshold = 4096            // entries
)

// singleNodeTimeout is the election timeout of a group of one controller.
const singleNodeTimeout = 20 * time.Millisecond

func raftConfig(cfg *Config, g *group, log *slog.Logger) *raft.Config {
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(g.self.id)

	rc.HeartbeatTimeout = electionTimeout
	if len(g.peers) == 1 {
		rc.HeartbeatTimeout = singleNodeTimeout
	} else if cfg.Type == typeJRaft && cfg.JRaftElectionTimeout > 0 {
		rc.HeartbeatTimeout = time.Duration(cfg.JRaftElectionTimeout) * time.Millisecond
	}

	rc.ElectionTimeout = rc.HeartbeatTimeout
	rc.LeaderLeaseTimeout = rc.HeartbeatTimeout
	rc.TrailingLogs = trailingLogs
	rc.SnapshotThreshold = snapshotThreshold
	if cfg.Type == typeJRaft && cfg.JRaftSnapshotSeconds > 0 {
		rc.SnapshotInterval = time.Duration(cfg.JRaftSnapshotSeconds) * time.Second
	}

	rc.Logger = raftLog(log)
	return rc
}

// raftLog returns a logger for Raft that forwards to log.
func raftLog(log *slog.Logger) hclog.Logger {
	l := hclog.NewInterceptLogger(&hclog.LoggerOptions{Output: io.Discard, Level: hclog.Off})
	l.RegisterSink(raftLogSink{log})
	return l
}

type raftLogSink struct{ log *slog.Logger }

// Accept logs at a lower level than Raft asks for: Raft reports a peer that is down as an error, but it is not
// an error of this process.
func (s raftLogSink) Accept(_ string, level hclog.Level, msg string, args ...any) {
	to := slog.LevelDebug
	if level >= hclog.Error {
		to = slog.LevelInfo
	}
	s.log.Log(context.Background(), to, "raft: "+msg, args...)
}

// startRaft starts the Raft node. Whenever it has become leader, onLeadership is called on another goroutine.
func startRaft(cfg *Config, f *storage, s *raftStream, log *slog.Logger, onLeadership func()) (*consensus, error) {
	c := &consensus{fsm: newStateMachine(log), storage: f, stop: make(chan struct{}), ended: make(chan struct{})}
	rc := raftConfig(cfg, s.group.Load(), log)
	changes := make(chan bool, 16) // Raft blocks when it is full
	rc.NotifyCh = changes

	c.transport = raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
		Stream:  s,
		MaxPool: 3,
		Timeout: rpcTimeout,
		Logger:  rc.Logger,
		// No pipelining: if a follower rejects an entry while the next is being sent, Raft's pipeline blocks
		// forever, and with it the replication to that follower and the shutdown.
		MaxRPCsInFlight: 1,
	})

	guard := &requestGuard{
		NetworkTransport: c.transport,
		voters:           f.voters,
		snaps:            f.snaps,
		rpcs:             make(chan raft.RPC),
		stop:             c.stop,
		log:              log,
	}

	var transport raft.Transport = guard
	if f.isNew() && len(s.group.Load().peers) > 1 {
		n := &voteGuard{
			NetworkTransport: c.transport,
			log:              log,
			queryPeerLogs:    s.queryPeerLogs,
			rpcs:             make(chan raft.RPC),
			stop:             c.stop,
		}

		c.wg.Go(func() { n.run(guard.Consumer()) })
		transport = n
	}

	var err error
	if c.raft, err = raft.NewRaft(rc, c.fsm, f.logs, &retryingStableStore{f.logs, log, c.stop}, f.snaps, transport); err != nil {
		close(c.stop)
		c.wg.Wait()
		return nil, errors.Join(damagedErrorf(f.path, "%w", err), c.transport.Close())
	}

	c.wg.Go(func() { guard.run(c.raft.AppliedIndex) })
	c.wg.Go(func() { c.watchLeadership(changes, log, onLeadership) })
	return c, nil
}

// watchLeadership keeps c.leading up to date.
func (c *consensus) watchLeadership(changes <-chan bool, log *slog.Logger, onLeadership func()) {
	for {
		select {
		case leads := <-changes:
			c.leading.Store(false)
			if !leads {
				log.Info("controller lost leadership", "term", c.raft.CurrentTerm())
			} else if c.catchUp() {
				log.Info("controller leads", "term", c.raft.CurrentTerm())
				c.leading.Store(true)
				c.wg.Go(onLeadership)
			}
		case <-c.stop:
			return
		}
	}
}

// catchUp waits until the state machine has applied everything that earlier leaders committed. It returns false
// if leadership is lost first.
func (c *consensus) catchUp() bool {
	for c.raft.State() == raft.Leader {
		if c.await(c.raft.Barrier(applyTimeout)) == nil {
			return true
		}
	}
	return false
}

// await waits for a future. Raft never completes some futures when it shuts down, so await also watches for that.
func (c *consensus) await(f raft.Future) error {
	done := make(chan error, 1)
	go func() { done <- f.Error() }()
	select {
	case err := <-done:
		return err
	case <-c.ended:
		return raft.ErrRaftShutdown
	}
}

// propose replicates an event and returns its result. After an error that wraps errNotLeader, the event may or
// may not be applied.
func (c *consensus) propose(e *event) (applyResult, error) {
	if !c.leading.Load() {
		return applyResult{}, errNotLeader
	}

	text, err := json.Marshal(e)
	if err != nil {
		return applyResult{}, err
	}

	f := c.raft.Apply(text, applyTimeout)
	if err := c.await(f); err != nil {
		return applyResult{}, leaderError(err)
	}
	return f.Response().(applyResult), nil
}

func leaderError(err error) error {
	lost := []error{raft.ErrNotLeader, raft.ErrLeadershipLost, raft.ErrLeadershipTransferInProgress, raft.ErrRaftShutdown}
	if slices.ContainsFunc(lost, func(target error) bool { return errors.Is(err, target) }) {
		return fmt.Errorf("%w: %w", errNotLeader, err)
	}
	return fmt.Errorf("the controllers did not commit the change: %w", err)
}

// checkReadable returns an error if reads must not be served from this controller's state. With verified, a
// majority confirms that it is the leader. Without it, a partitioned former leader may serve stale reads for up
// to an election timeout.
func (c *consensus) checkReadable(verified bool) error {
	if !c.leading.Load() {
		return errNotLeader
	}

	if verified {
		if err := c.await(c.raft.VerifyLeader()); err != nil {
			return leaderError(err)
		}
	}

	return nil
}

// close shuts Raft down. A leader first transfers its leadership.
func (c *consensus) close() error {
	stop := sync.OnceFunc(func() { close(c.stop) })
	if c.leading.Swap(false) {
		defer time.AfterFunc(rpcTimeout, stop).Stop() // Raft may be waiting in retryingStableStore
		_ = c.raft.LeadershipTransfer().Error()       // fails if there is no other controller
	}

	stop()
	err := c.raft.Shutdown().Error()
	close(c.ended)
	err = errors.Join(err, c.transport.Close()) // first, because the guard may be reading a snapshot
	c.wg.Wait()
	return errors.Join(err, c.storage.close())
}

// retryingStableStore is a raft.StableStore that waits while the disk is full or failing. Without it Raft
// panics when it cannot store its term.
type retryingStableStore struct {
	raft.StableStore
	log  *slog.Logger
	stop <-chan struct{}
}

const diskRetryDelay = 100 * time.Millisecond

// SetUint64 writes a number, and tries again until that succeeds or the controller stops. Then
// it returns nil, which is safe: votes are written by Set, which still fails.
func (p *retryingStableStore) SetUint64(key []byte, n uint64) error {
	if old, err := p.GetUint64(key); err == nil && old == n {
		return nil // raft.NewRaft writes the term that it has read, and nothing could stop that wait
	}

	for tries := 0; ; tries++ {
		err := p.StableStore.SetUint64(key, n)
		if err == nil {
			return nil
		}
		if tries == 0 {
			p.log.Error("cannot write Raft's term; retrying", "err", err)
		}
		if !task.Sleep(p.stop, diskRetryDelay) {
			return nil
		}
	}
}
