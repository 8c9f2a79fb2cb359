package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads/closedloop"
	"rmqbench/workloads/runner"
)

// servers returns the nodes that handle messages: brokers, slaves and proxies, or the process of a limit.
func (t *target) servers() []profiles.Node {
	if t.name == limitName && t.disk == nil {
		return []profiles.Node{t.broker}
	}
	return slices.DeleteFunc(t.nodes(), func(n profiles.Node) bool { return n.Role == profiles.RoleNameServer })
}

// cpuTime returns the user and system time that the servers have used.
func (t *target) cpuTime() (total time.Duration, _ error) {
	for _, n := range t.servers() {
		used, err := processCPUTime(n.PID)
		if err != nil {
			return 0, fmt.Errorf("reading the CPU time of %s: %w", n.Name, err)
		}
		total += used
	}
	return total, nil
}

// measureCPU returns the servers' CPU time for each message of work, which returns the number of all messages that it has
// caused, those of a lead-in too. The time runs from idle to idle, so it includes what a broker defers, such as dispatch
// and flush. Connect before the call, and disconnect after it. The result is 0 in a warm-up, and without Linux.
func (t *target) measureCPU(ctx context.Context, work func() (messages int64, err error)) (time.Duration, error) {
	if t.warming || !onLinux {
		_, err := work()
		return 0, err
	}

	before, _, err := t.awaitIdle(ctx, 0)
	if err != nil {
		return 0, err
	}

	if t.isProfiled() {
		defer runner.ProfileNodes(ctx, t.cluster, filepath.Join(t.bench.pprof, t.label), func(m i18n.Message) {
			fmt.Fprintln(os.Stderr, m.Text)
		})()
	}

	messages, err := work()
	if err == nil && messages == 0 {
		err = errors.New("no message was completed")
	}
	if err != nil {
		return 0, err
	}

	after, polling, err := t.awaitIdle(ctx, flushInterval)
	return (after - polling - before) / time.Duration(messages), err
}

// isProfiled reports whether -pprof applies to the target. An older commit may have no pprof endpoint.
func (t *target) isProfiled() bool { return t.name == goName && t.bench.pprof != "" }

// leadIn is the time for which a load runs before it is measured.
const leadIn = 250 * time.Millisecond

// measureLoad measures a load for length after a lead-in or, with length 0, from the start until it ends. It closes the load.
func (t *target) measureLoad(ctx context.Context, l closedloop.Load, length time.Duration) (sample, error) {
	var r closedloop.Result
	cpu, err := t.measureCPU(ctx, func() (_ int64, err error) {
		r, err = l.Run(ctx, leadIn, length)
		return r.Messages, err
	})
	return loadSample(r, cpu), errors.Join(err, l.Close())
}

func loadSample(r closedloop.Result, cpu time.Duration) sample {
	s := sample{Value: r.Rate, CPU: cpu, P50: r.P50, P99: r.P99, Rejected: r.Rejected, acked: r.Messages}
	if r.Rate == 0 {
		s.Invalid = true
		s.Note = "no request succeeded during the measurement"
	}
	return s
}

const (
	flushInterval = 500 * time.Millisecond // flushIntervalCommitLog of both brokers
	idleInterval  = 100 * time.Millisecond
	idleShare     = 0.25             // of one core for each server; an idle Java broker polls, and uses up to a tenth
	idleTimeout   = 10 * time.Second // a broker that stays busy for longer has periodic work, which is not deferred work
)

// awaitIdle waits for at least some time, and until the servers have been idle for idleInterval. It returns their CPU time,
// and how much of it they would have used during the wait without any work, going by the quietest interval.
func (t *target) awaitIdle(ctx context.Context, atLeast time.Duration) (used, polling time.Duration, err error) {
	idle := time.Duration(idleShare*float64(idleInterval)) * time.Duration(len(t.servers()))
	quietest := time.Duration(math.MaxInt64)
	used, err = t.cpuTime()
	for waited := idleInterval; err == nil; waited += idleInterval {
		before := used
		if err := sleep(ctx, idleInterval); err != nil {
			return 0, 0, err
		}

		used, err = t.cpuTime()
		quietest = min(quietest, used-before)
		if (waited >= atLeast && used-before <= idle) || waited >= idleTimeout {
			return used, quietest * (waited / idleInterval), err
		}
	}

	return 0, 0, err
}

// pause keeps a target from disturbing the measurements of the others: it writes the dirty pages back, and freezes the broker,
// whose threads would poll. Several servers are left running, because they would consider each other dead.
func (t *target) pause(ctx context.Context) (err error) {
	syscall.Sync() //nolint:errcheck // it cannot fail on Linux
	if t.cluster != nil && len(t.servers()) == 1 && t.freeze == nil {
		t.freeze, err = t.cluster.Fault(ctx, faults.Fault{Action: faults.Freeze, Target: t.broker.Name})
	}
	return err
}

// keepRegistered keeps a frozen Java broker registered. Otherwise its name server drops it after two minutes, and may do so
// just after it has registered again.
func keepRegistered(p *profiles.Profile) {
	const seconds, millis = "86400", "86400000"
	for i := range p.Nodes {
		settings := map[string]string{"clientChannelMaxIdleTimeSeconds": seconds}
		if p.Nodes[i].Role == profiles.RoleNameServer {
			settings = map[string]string{"serverChannelMaxIdleTimeSeconds": seconds, "scanNotActiveBrokerInterval": millis}
		}
		maps.Copy(settings, p.Nodes[i].Settings)
		p.Nodes[i].Settings = settings
	}
}

// resume ends a pause, and waits until the broker is registered.
func (t *target) resume(ctx context.Context) error {
	if t.freeze == nil {
		return nil
	}
	if err := t.freeze.Undo(ctx); err != nil {
		return err
	}
	t.freeze = nil
	return retry(ctx, func() error { return t.admin.Ping(ctx) })
}

// discardLog bounds the disk space of a stage that discards: it empties all but the last files of each commit log. The
// brokers' own cleaning would run during their measurements, and count as their CPU time.
func (t *target) discardLog(ctx context.Context) error {
	if t.cluster == nil || !t.stage.discards {
		return nil
	}
	if _, _, err := t.awaitIdle(ctx, 0); err != nil { // dispatch and replication have reached the last file
		return err
	}

	for _, n := range t.servers() {
		if err := emptyOldLogFiles(n.Data); err != nil {
			return err
		}
	}

	return nil
}
