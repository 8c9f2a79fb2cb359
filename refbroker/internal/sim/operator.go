package sim

import (
	"context"
	"errors"
	"io"
	"slices"
	"strconv"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/broker"
	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/ha"
	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/sim/machine"
	"rmqbench/refbroker/internal/sim/process"
	"rmqbench/refbroker/internal/sim/workload"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// The operator does only what the documentation or an error message asks for, and only where an injected fault
// explains the need. Anything else that stops the cluster is left for the checker to find.

const (
	restartDelay     = 500 * time.Millisecond // after a start has failed
	startStopTimeout = 2 * time.Minute        // how long a node may take to start or to stop
)

// supervise starts a node whenever no fault holds it down, until the run ends.
func (c *cluster) supervise(n *node) {
	for p := c.start(n); p != nil; p = c.start(n) {
		select {
		case <-p.Started():
			c.update(func() { c.markServing(n) })
		case <-p.Ended():
		case <-c.closing:
		}
		select {
		case <-p.Ended():
		case <-c.closing:
			return
		}
		c.update(func() { n.process, n.serving = nil, false })
		if err := p.Err(); err != nil && !c.handleRefusal(n, err) {
			return
		}
	}
}

// start waits until no fault holds a node down, and returns its new process. It returns nil when the run ends.
func (c *cluster) start(n *node) (p *machine.Process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for n.holds > 0 && !task.Stopped(c.closing) {
		c.changed.Wait()
	}
	if task.Stopped(c.closing) {
		return nil
	}
	log := c.newLogger(n, func() bool { return !task.Stopped(p.Ended()) })
	p = n.machine.Start(func(env machine.Env) (io.Closer, error) { return n.launch(env, log) })
	n.process, n.excused, n.readOnly = p, n.diskFaults > 0, false
	c.fire(Start, n)
	return p
}

// markServing ends the outages of a node that has started. The caller holds c.mu.
func (c *cluster) markServing(n *node) {
	for _, i := range n.outages {
		c.history.Faults[i].End = max(c.history.Faults[i].End, c.now())
	}
	n.serving, n.outages = true, nil
}

// awaitServers waits until all nodes have started.
func (c *cluster) awaitServers() {
	var down []*node
	for began := time.Now(); time.Since(began) < startStopTimeout; time.Sleep(100 * time.Millisecond) {
		c.update(func() { down = filter(c.servers(), func(n *node) bool { return !n.isUp() || !n.serving }) })
		if len(down) == 0 {
			return
		}
	}
	c.violate(noStart, "%s is down %v after the last fault", down[0].Name, startStopTimeout)
}

// handleRefusal reacts to a start that has failed, and reports whether another is worth trying.
func (c *cluster) handleRefusal(n *node, err error) (retry bool) {
	var excused, damaged bool
	c.update(func() {
		excused, damaged = n.excused, n.damaged
		c.note(n, "does not start: "+err.Error())
	})
	hasAdvice := errors.Is(err, vfs.ErrRepairable) || errors.Is(err, broker.ErrTopology) || errors.Is(err, controller.ErrStore)
	switch {
	case excused:
	case damaged && hasAdvice:
		c.wipe(n)
	case damaged:
		c.violate(noStart, "%s is damaged, and its error is not marked as one that the operator can fix: %v", n.Name, err)
		c.wipe(n)
	default:
		c.violate(noStart, "%s is not damaged: %v", n.Name, err)
		return false
	}
	return task.Sleep(c.closing, restartDelay)
}

// repairReplication reacts to a logged error if that says that a slave cannot continue its log. The caller holds c.mu.
func (c *cluster) repairReplication(slave *node, err error) {
	var wrong []*node
	switch {
	case errors.Is(err, ha.ErrLogMismatch), errors.Is(err, store.ErrNotRecords):
		replicas := c.replicasOf(slave)
		wrong = filter(replicas, func(n *node) bool { return n.damaged })
		// Without a common epoch, a slave cannot truncate what its master has lost.
		masterLostLog := slave.Slave && replicas[0].lostWrites || slices.ContainsFunc(replicas, c.wasElectedEmpty)
		if len(wrong) == 0 && (masterLostLog || slices.ContainsFunc(replicas, c.ledWithFlippedBit)) {
			wrong = []*node{slave}
		}
	case errors.Is(err, ha.ErrLogGap) && slices.ContainsFunc(c.replicasOf(slave), func(n *node) bool { return n.victim }):
		wrong = []*node{slave}
	}
	for _, n := range wrong {
		var simulator *process.Process // the caller belongs to a node, which may be paused
		simulator.Run(func() { c.operator.Go(func() { c.wipe(n) }) })
	}
}

// wasElectedEmpty reports whether a broker was elected after it had lost its store, and before it had joined the
// SyncStateSet again. Only an unclean election does that. The caller holds c.mu.
func (c *cluster) wasElectedEmpty(n *node) bool {
	return slices.ContainsFunc(c.history.Faults, func(f history.Fault) bool {
		if f.Part != history.WholeStore || !slices.Contains(f.Nodes, n.Name) {
			return false
		}
		var before history.SyncState
		for _, s := range c.history.SyncStates {
			if s.Broker != n.Broker {
				continue
			}
			if s.At > f.Start && s.Master == n.Addr && s.MasterEpoch != before.MasterEpoch {
				return true
			}
			if s.At > f.Start && slices.Contains(s.InSync, n.Addr) && !slices.Contains(before.InSync, n.Addr) {
				return false
			}
			before = s
		}
		return false
	})
}

// ledWithFlippedBit reports whether a broker was the master while its log had a flipped bit. Its successor may have
// copied that bit, and then differs from the intact replicas. The caller holds c.mu.
func (c *cluster) ledWithFlippedBit(n *node) bool {
	faults := slices.DeleteFunc(slices.Clone(c.history.Faults), func(f history.Fault) bool { return !slices.Contains(f.Nodes, n.Name) })
	return slices.ContainsFunc(faults, func(flip history.Fault) bool {
		if flip.Kind != history.BitFlip || flip.Part != history.CommitLog {
			return false
		}
		return slices.ContainsFunc(c.history.SyncStates, func(s history.SyncState) bool {
			emptied := func(f history.Fault) bool {
				return f.Part == history.WholeStore && f.Start > flip.Start && f.Start < s.At
			}
			return s.Master == n.Addr && s.At > flip.Start && !slices.ContainsFunc(faults, emptied)
		})
	})
}

// wipe empties the data directory of a node, so that it copies everything from the others.
func (c *cluster) wipe(n *node) {
	emptied := history.Fault{Kind: history.DeleteFile, Part: history.WholeStore, Detail: "everything, by the operator"}
	c.keepDown(emptied, []*node{n}, func(n *node) {
		c.stop(n, history.Kill, 0)
		c.update(func() {
			mustSucceed(n.machine.Remove(dataDir))
			n.damaged = false
		})
	})
}

// replaceLostMasters watches for a SyncStateSet whose only member has lost its store, and has come back under a new
// id. No clean election is possible then, so it allows an unclean one.
func (c *cluster) replaceLostMasters() {
	task.Every(c.closing, 3*time.Second, func() {
		var victims []*node
		c.update(func() { victims = filter(c.ofKind(Broker), func(n *node) bool { return n.victim }) })
		for _, n := range victims {
			c.recreateTopic(n)
			leader, info := c.querySyncStateSet(n)
			if len(info.InSyncReplicas) != 1 || !isReplaced(info.InSyncReplicas[0], info.NotInSyncReplicas) {
				continue
			}
			end := c.begin(history.Fault{Kind: history.ElectUnclean}, c.replicasOf(n))
			c.electUnclean(leader, n)
			end()
		}
	})
}

// recreateTopic creates the workload's topic again if the replicas of n have started over with an empty master.
func (c *cluster) recreateTopic(n *node) {
	var masters []*node
	c.update(func() {
		if replicas := c.replicasOf(n); slices.ContainsFunc(replicas, c.wasElectedEmpty) {
			masters = filter(replicas, (*node).isLeading)
		}
	})
	for _, m := range masters {
		at := admin.At(c.client, m.Addr)
		if _, err := at.TopicMapping(context.Background(), workload.Topic); protocol.IsResponseError(err, protocol.RespTopicNotExist) {
			c.updateTopic(at, workload.Topic)
		}
	}
}

// updateTopic does what `mqadmin updateTopic` does. The request may fail.
func (c *cluster) updateTopic(at admin.Client, topic string) {
	_ = at.CreateTopic(context.Background(), &protocol.CreateTopicRequestHeader{
		Topic: topic, ReadQueueNums: int32(c.queues), WriteQueueNums: int32(c.queues),
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	})
}

func isReplaced(member protocol.ReplicaIdentity, others []protocol.ReplicaIdentity) bool {
	return slices.ContainsFunc(others, func(o protocol.ReplicaIdentity) bool {
		return o.BrokerAddress == member.BrokerAddress && o.BrokerID > member.BrokerID
	})
}

// electUnclean requests one unclean election among the replicas of n. It returns when the controller has its own
// setting again.
func (c *cluster) electUnclean(leader admin.Client, n *node) {
	ctx := context.Background()
	allow := func(unclean bool) error {
		return leader.UpdateConfig(ctx, admin.Controller, "enableElectUncleanMaster", strconv.FormatBool(unclean))
	}
	if allow(true) == nil { // the caller tries again if a fault makes a request fail
		_, _, _ = leader.ElectMaster(ctx, &protocol.ElectMasterRequestHeader{
			ClusterName: clusterName, BrokerName: n.Broker, BrokerID: protocol.AnyBroker,
		})
	}
	for allow(c.history.Config.UncleanElection) != nil {
		if !task.Sleep(c.closing, restartDelay) {
			return
		}
	}
}

// querySyncStateSet returns the leader of the controllers, and what it knows of the replicas of n. That is empty if
// there is no leader.
func (c *cluster) querySyncStateSet(n *node) (leader admin.Client, info protocol.ReplicasInfo) {
	var leaders []*node
	c.update(func() { leaders = c.candidates(Leader) })
	for _, l := range leaders {
		leader = admin.At(c.client, l.Addr)
		if all, err := leader.SyncStateSets(context.Background(), n.Broker); err == nil {
			return leader, all[n.Broker]
		}
	}
	return leader, info
}

// mustSucceed panics if the simulator's own access to a disk has failed, which no fault can cause.
func mustSucceed(err error) {
	if err != nil {
		panic(err)
	}
}
