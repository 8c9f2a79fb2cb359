package sim

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"strings"

	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/task"
)

const (
	masterElected = "master elected"
	entryApplied  = "entry applied"
)

// milestones are the messages of the nodes' logs that a timeline shows.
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
	if r.Message == entryApplied {
		l.recordSyncState(&r)
	}
	if r.Level < slog.LevelInfo {
		return nil
	}
	if slices.Contains(milestones, r.Message) {
		l.note(l.node, l.format(&r))
	}
	if r.Message == masterElected {
		l.fire(Failover, l.subject(&r))
	}
	for a := range r.Attrs {
		if cause, ok := a.Value.Any().(error); ok {
			l.repairReplication(l.subject(&r), cause)
		}
	}
	if l.log != nil {
		_, err = fmt.Fprintf(l.log, "%8.3f  %-14s %-5s %s\n", l.now().Seconds(), l.node.Name, r.Level, l.format(&r))
	}
	return err
}

// recordSyncState records an entry of the controllers' log when the first of them applies it. The caller holds c.mu.
func (c *cluster) recordSyncState(r *slog.Record) {
	values := map[string]slog.Value{}
	for a := range r.Attrs {
		values[a.Key] = a.Value
	}
	if index := values["index"].Uint64(); index > c.applied {
		c.applied, c.history.SyncStates = index, append(c.history.SyncStates, history.SyncState{
			At: c.now(), Broker: values["broker"].String(), Master: values["master"].String(),
			MasterEpoch: int32(values["masterEpoch"].Int64()), InSync: values["inSync"].Any().([]string),
		})
	}
}

// subject returns the node that a record is about: the one in its attribute addr or slave, or else its writer.
func (l nodeLog) subject(r *slog.Record) *node {
	for a := range r.Attrs {
		if a.Key != "addr" && a.Key != "slave" {
			continue
		}
		host, _, _ := net.SplitHostPort(a.Value.String())
		if i := slices.IndexFunc(l.nodes, func(n *node) bool { return n.ip.String() == host }); i >= 0 {
			return l.nodes[i]
		}
	}
	return l.node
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
