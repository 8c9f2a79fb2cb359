package sim

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/controller"
	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/internal/task"
)

// milestones are the messages of the nodes' logs that a timeline shows. Nothing else depends on their text.
var milestones = []string{
	"controller leads", "role changed", "log verified", "log truncated to match the master's",
}

// nodeLog is the slog.Handler of one process. The operator reads it, and it feeds the timeline and the run's log.
type nodeLog struct {
	*cluster
	node  *node
	alive func() bool // what a killed process logs while it is wound up never happened; needs the lock
	attrs []slog.Attr
}

func (c *cluster) newLogger(n *node, alive func() bool) *slog.Logger {
	return slog.New(nodeLog{cluster: c, node: n, alive: alive})
}

// Enabled does not depend on whether there is a log, so that the history does not either.
func (l nodeLog) Enabled(_ context.Context, level slog.Level) bool {
	return level >= slog.LevelInfo || l.node.kind == Controller
}

func (l nodeLog) WithGroup(string) slog.Handler { return l }

func (l nodeLog) WithAttrs(attrs []slog.Attr) slog.Handler {
	l.attrs = slices.Concat(l.attrs, attrs)
	return l
}

func (l nodeLog) Handle(_ context.Context, r slog.Record) (err error) {
	l.mu.Lock()
	defer l.mu.Unlock()

	if !l.alive() || task.Stopped(l.closing) {
		return nil
	}

	for a := range r.Attrs {
		switch v := a.Value.Any().(type) {
		case controller.Applied:
			l.recordSyncState(v)
		case error:
			l.node.readOnly = l.node.readOnly || errors.Is(v, store.ErrFailed)
			if errors.Is(v, store.ErrNoIntactCopy) {
				l.history.GivenUp = append(l.history.GivenUp, history.Event{At: l.now(), Node: l.node.Name})
			}
			l.repairReplication(l.subject(&r), v)
		}
	}

	if r.Level < slog.LevelInfo {
		return nil
	}
	if slices.Contains(milestones, r.Message) {
		l.note(l.node, l.format(&r))
	}
	if l.log != nil {
		_, err = fmt.Fprintf(l.log, "%8.3f  %-14s %-5s %s\n", l.now().Seconds(), l.node.Name, r.Level, l.format(&r))
	}

	return err
}

// recordSyncState records an entry of the controllers' log when the first of them applies it. The caller holds c.mu.
func (c *cluster) recordSyncState(a controller.Applied) {
	if a.Index <= c.applied {
		return
	}

	hasSameEpoch := func(s history.SyncState) bool { return s.Broker == a.Broker && s.MasterEpoch == a.MasterEpoch }
	isElection := a.Master != "" && !slices.ContainsFunc(c.history.SyncStates, hasSameEpoch)
	if isElection {
		c.fire(Failover, c.nodeAt(a.Master))
	}

	c.applied, c.history.SyncStates = a.Index, append(c.history.SyncStates, history.SyncState{
		At:          c.now(),
		Broker:      a.Broker,
		Master:      a.Master,
		MasterEpoch: a.MasterEpoch,
		InSync:      a.InSync,
	})
}

// subject returns the node that a record is about: the peer whose net.Addr it has, or else its writer.
func (l nodeLog) subject(r *slog.Record) *node {
	for a := range r.Attrs {
		if peer, ok := a.Value.Any().(net.Addr); ok {
			return cmp.Or(l.nodeAt(peer.String()), l.node)
		}
	}
	return l.node
}

// nodeAt returns the node that has the host of an address, or nil.
func (c *cluster) nodeAt(addr string) *node {
	host, _, _ := net.SplitHostPort(addr)
	if i := slices.IndexFunc(c.nodes, func(n *node) bool { return n.ip.String() == host }); i >= 0 {
		return c.nodes[i]
	}
	return nil
}

func (l nodeLog) format(r *slog.Record) string {
	words := []string{r.Message}
	for _, a := range slices.AppendSeq(slices.Clone(l.attrs), r.Attrs) {
		words = append(words, a.String())
	}
	return strings.Join(words, " ")
}

// note adds a line to the timeline. The caller holds c.mu.
func (c *cluster) note(n *node, text string) {
	c.history.Events = append(c.history.Events, history.Event{At: c.now(), Node: n.Name, Text: text})
}
