package runner

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/load"
)

// Nodes in Java are slow until their code is compiled: four brokers on two processors took
// a minute and a half, in which their median latency fell from a third of a second to half
// a millisecond. How long that is depends on the machine and on the workload. So before a
// run they get its load until their compilers are at rest.
const (
	maxWarmUp         = 5 * time.Minute
	jitSampleInterval = 5 * time.Second
	jitIdleShare      = 0.1 // share of a processor that compilers at rest may use
	jitIdleSamples    = 2   // looks in a row that find them at rest
)

var errWarm = errors.New("the nodes are warm")

// warmUp loads the Java nodes of a cluster until their compilers are at rest. What happens
// meanwhile is not part of the run.
func (r *run) warmUp(ctx context.Context, cluster profiles.Cluster, exits *exitWatcher) error {
	if !r.WarmsUp() {
		return nil
	}
	client, admin, err := r.newClients(cluster)
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()
	defer func() { _ = client.Close() }()
	r.observer.Note("Warming up the Java nodes until their compilers are at rest …")
	began := time.Now()
	idle := true
	for i, plan := range r.Plan.WarmUp(maxWarmUp) {
		cfg := load.Config{
			Plan: plan, Driver: client, Admin: admin, RunID: fmt.Sprintf("%s-warm-up-%d", r.targetRunID(), i+1), Isolate: true, Exits: exits.forward, Log: r.log,
			CompileSQL: compileSQL,
		}
		warm, err := loadUntilJITIdle(ctx, cfg, cluster)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if exit := exits.firstExit(exitGrace); err != nil || exit != nil {
			return loadStartError(err, exit)
		}
		idle = idle && warm
	}
	took := time.Since(began).Round(time.Second)
	r.result.Profile.Settings["java.warmUp"] = fmt.Sprintf("%s of load before the run", took)
	if !idle {
		r.warmUpWarning = fmt.Sprintf("after %s of load the compilers of the Java nodes were still at work: the nodes get faster yet", took)
		r.observer.Note(r.warmUpWarning)
		return nil
	}
	r.observer.Note(fmt.Sprintf("The nodes are warm after %s.", took))
	return nil
}

// loadUntilJITIdle runs a load until the compilers of the nodes are at rest, or to its end; then
// it returns false.
func loadUntilJITIdle(ctx context.Context, cfg load.Config, cluster profiles.Cluster) (idle bool, err error) {
	warming, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	watch := func() {
		if awaitJITIdle(warming, func() time.Duration { return compileTime(cluster.Nodes()) }, jitSampleInterval) {
			cancel(errWarm)
		}
	}
	var loaded sync.Once // compilers are at rest before the load, too
	cfg.Progress = func(results.Snapshot) { loaded.Do(func() { go watch() }) }
	_, err = load.Run(warming, cfg)
	return errors.Is(context.Cause(warming), errWarm), err
}

// awaitJITIdle returns true once compilers have hardly worked for a while, or false when
// ctx ends. spent is the processor time that they have used so far.
func awaitJITIdle(ctx context.Context, spent func() time.Duration, every time.Duration) bool {
	for consecutive, before := 0, spent(); consecutive < jitIdleSamples; {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(every):
		}
		now := spent()
		if now-before <= time.Duration(jitIdleShare*float64(every)) {
			consecutive++
		} else {
			consecutive = 0
		}
		before = now
	}
	return true
}

// compileTime returns the processor time that the compilers of Java nodes have used. They
// are threads of their own.
func compileTime(nodes []profiles.Node) (total time.Duration) {
	for _, n := range nodes {
		if n.Kind != profiles.Java || n.PID == 0 {
			continue
		}
		threads, err := procfs.AllThreads(n.PID)
		if err != nil { // it has just ended
			continue
		}
		for _, t := range threads {
			stat, err := t.Stat()
			if err == nil && (strings.HasPrefix(stat.Comm, "C1 Compiler") || strings.HasPrefix(stat.Comm, "C2 Compiler")) {
				total += time.Duration(stat.CPUTime() * float64(time.Second))
			}
		}
	}
	return total
}
