// Package activemq implements target.Adapter for ActiveMQ Classic and Artemis. Each node is one JVM that serves AMQP 1.0
// on one port.
//
// Of a pair of servers only one is active, and is the master. The other does not listen, so the roles of any
// installation can be seen by connecting.
package activemq

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
)

const (
	dialTimeout = 500 * time.Millisecond
	logger      = "org.slf4j:slf4j-simple:2.0.17"
)

// server is the part of an adapter and its launcher that both products share.
type server struct{ javadist.Server }

func (*server) PortOffsets(int) []int { return []int{0} }

// StartOrder starts one node after the other, so that the first one becomes active.
func (s *server) StartOrder() (stages [][]int) {
	for i := range s.Spec.Nodes {
		stages = append(stages, []int{i})
	}
	return stages
}

func (*server) ObservedPromise(map[string]string) target.Promise {
	return target.Promise{Note: i18n.Sprintf("it depends on the configuration of the servers, which clients cannot read")}
}

// promise returns the promise of one server that syncs its journal, unless one of the switches has another value.
func (*server) promise(broker, switches map[string]string) target.Promise {
	p := target.Promise{Level: target.Fsync, Settings: maps.Clone(switches)}
	for key, syncing := range switches {
		if value, set := broker[key]; set && !strings.EqualFold(value, syncing) {
			p.Level = target.Memory
			p.Settings[key] = value
		}
	}

	return p
}

// inspector finds the active server.
type inspector struct {
	*target.Base
	nodes    func() []target.Node
	isInSync func(target.Node) bool // reports whether a passive server could take over
}

func (in inspector) Roles(ctx context.Context) (*target.Roles, error) {
	group := in.observe(ctx, func(n target.Node) bool { return n.PID != 0 && in.isInSync(n) })
	return &target.Roles{Groups: []target.Group{group}}, ctx.Err()
}

func (in inspector) observe(ctx context.Context, isInSync func(target.Node) bool) target.Group {
	group := target.Group{Name: target.SingleGroup}
	for i, n := range in.nodes() {
		conn, err := (&net.Dialer{Timeout: dialTimeout}).DialContext(ctx, "tcp", n.Address)
		if err == nil {
			_ = conn.Close()
			if group.Master == "" {
				group.Master = n.Address
			}
		}

		inSync := n.Address == group.Master || (err != nil && isInSync(n))
		group.Replicas = append(group.Replicas, target.Replica{Address: n.Address, ID: int64(i), InSync: inSync, Offset: -1})
	}

	return group
}

func (in inspector) Pending(ctx context.Context, _ []target.Node) i18n.Message {
	switch g := in.observe(ctx, in.isInSync); { // nodes have no PID until the cluster has started
	case g.Master == "":
		return i18n.Sprintf("no server is active")
	case slices.ContainsFunc(g.Replicas, func(r target.Replica) bool { return !r.InSync }):
		return i18n.Sprintf("the backup is not in sync")
	}
	return i18n.None
}
