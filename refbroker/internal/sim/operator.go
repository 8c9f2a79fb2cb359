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
	"rmqbench/refbroker/internal/sim/check"
	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/sim/machine"
	"rmqbench/refbroker/internal/sim/process"
	"rmqbench/refbroker/internal/sim/workload"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// The operator knows only what the nodes' logs and mqadmin show, and does only what the documentation or an error message asks
// for. Whether a node may ask for that is judged separately, by requireCause.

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

		c.update(func() {
			n.process = nil
			n.serving = false
		})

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
	n.process = p
	n.excused = n.diskFaults > 0
	n.readOnly = false
	c.fire(Start, n)
	return p
}

// markServing ends the outages of a node that has started. The caller holds c.mu.
func (c *cluster) markServing(n *node) {
	for _, i := range n.outages {
		c.history.Faults[i].End = max(c.history.Faults[i].End, c.now())
	}
	n.serving = true
	n.outages = nil
	n.newDamage = 0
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
	var hadDiskFault bool
	c.update(func() {
		hadDiskFault = n.excused
		c.note(n, "does not start: "+err.Error())
	})

	switch {
	case hadDiskFault: // the operator has seen the disk's errors, and waits
	case errors.Is(err, vfs.ErrRepairable) || errors.Is(err, broker.ErrTopology) || errors.Is(err, controller.ErrStore):
		c.requireCause(noStart, n, err, func(o *node) bool { return o == n && n.damaged })
		c.wipe(n)
	default:
		c.violate(noStart, "%s does not say what to do: %v", n.Name, err)
		return false
	}

	return task.Sleep(c.closing, restartDelay)
}

// requireCause reports that a node needs the operator, unless one of its replicas has met a fault that explains the need.
// For a broker with the recommended settings, only damage to several files at once does, such as to both copies of a table.
func (c *cluster) requireCause(kind check.Kind, n *node, need error, explains func(*node) bool) {
	var explained bool
	c.update(func() {
		mayLackBothCopies := kind == noStart && n.newDamage >= 2
		isSelfHealing := n.kind == Broker && c.history.Config.IsRecommended() && !mayLackBothCopies
		explained = !isSelfHealing && slices.ContainsFunc(c.replicasOf(n), explains)
	})
	if !explained {
		c.violate(kind, "%s: %v", n.Name, need)
	}
}

func isVictim(n *node) bool { return n.victim }

// repairReplication reacts to a logged error if that advises deleting a slave's store. The caller holds c.mu.
func (c *cluster) repairReplication(slave *node, err error) {
	if !errors.Is(err, ha.ErrLogMismatch) && !errors.Is(err, store.ErrNotRecords) && !errors.Is(err, ha.ErrLogGap) {
		return
	}

	var simulator *process.Process // the caller belongs to a node, which may be paused
	simulator.Run(func() {
		c.operator.Go(func() {
			// Without a common epoch, a slave cannot truncate what its master has lost.
			c.requireCause(needsOperator, slave, err, func(n *node) bool {
				isMasterBehind := slave.Slave && !n.Slave && n.lostWrites
				return n.victim || isMasterBehind
			})
			c.wipe(slave)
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
		for _, n := range filter(c.ofKind(Broker), func(n *node) bool { return c.replicasOf(n)[0] == n }) {
			c.recreateTopic(n)
			leader, info := c.querySyncStateSet(n)
			if len(info.InSyncReplicas) != 1 || !isReplaced(info.InSyncReplicas[0], info.NotInSyncReplicas) {
				continue
			}

			c.requireCause(needsOperator, n, errors.New("its group needs an unclean election"), isVictim)
			end := c.begin(history.Fault{Kind: history.ElectUnclean}, c.replicasOf(n))
			c.electUnclean(leader, n)
			end()
		}
	})
}

// recreateTopic creates the workload's topic again if the master among the replicas of n does not list it. A master that has yet
// to copy its topics from another replica says so instead, and the operator waits. If that lasts, the group
// counts as unavailable.
func (c *cluster) recreateTopic(n *node) {
	var masters []*node
	c.update(func() { masters = filter(c.replicasOf(n), (*node).isLeading) })

	for _, m := range masters {
		at := admin.At(c.client, m.Addr)
		topics, err := at.TopicConfigs(context.Background())
		if _, isListed := topics.TopicConfigTable[workload.Topic]; isListed || err != nil {
			continue
		}

		var stillLeads bool // after a power cut, the response can come from the node's next process, which has no role yet
		c.update(func() { stillLeads = m.isLeading() })
		if stillLeads {
			c.requireCause(needsOperator, m, errors.New("it has lost the topic"), isVictim)
			c.updateTopic(at, workload.Topic)
		}
	}
}

// updateTopic does what `mqadmin updateTopic` does. The request may fail.
func (c *cluster) updateTopic(at admin.Client, topic string) {
	_ = at.CreateTopic(context.Background(), &protocol.CreateTopicRequestHeader{
		Topic:           topic,
		ReadQueueNums:   int32(c.queues),
		WriteQueueNums:  int32(c.queues),
		Perm:            protocol.PermRead | protocol.PermWrite,
		TopicFilterType: protocol.SingleTag,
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
			ClusterName: clusterName,
			BrokerName:  n.Broker,
			BrokerID:    protocol.AnyBroker,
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
