package session

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"syscall"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/warmup"
)

// Load is one load on the target: the run's own, or one of its warm-up.
type Load struct {
	Plan      *workloads.Plan
	Clients   *Clients
	Scope     load.Scope
	Target    load.Target
	Reporting collect.Reporting
	IsWarmUp  bool
}

// WarmsUp reports whether the nodes of a profile get load before the run. Only Java nodes do.
func WarmsUp(p *profiles.Profile) bool { return p.HasJavaNodes() && !p.Java.Cold }

var errWarm = i18n.Errorf("the nodes are warm")

// WarmUp has generate load the Java nodes until their JIT compilers are idle. That load is not part of the result.
func (s *Session) WarmUp(ctx context.Context, generate func(context.Context, Load) error) error {
	if !WarmsUp(s.cfg.Profile) {
		return nil
	}

	options := s.cfg.driverOptions(s.Addresses())
	options.Cold = true // these clients are not measured
	clients, err := s.connect(options)
	if err != nil {
		return err
	}
	defer clients.Close()

	s.cfg.Note(i18n.Sprintf("Warming up the Java nodes until their JIT compilers are idle …"))
	if !warmup.MeasuresJIT {
		s.cfg.Note(i18n.Sprintf("Measuring JIT activity needs Linux, so the warm-up takes a fixed %s.", warmup.FixedDuration.String()))
	}

	began := time.Now()
	allIdle := true
	for i, plan := range s.cfg.Plan.WarmUp(warmup.MaxDuration) {
		isIdle, err := s.loadUntilJITIdle(ctx, generate, s.warmUpLoad(i, plan, clients))
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if exit := s.exits.firstExit(exitGrace); err != nil || exit != nil {
			return loadStartError(err, exit)
		}
		allIdle = allIdle && isIdle
	}
	took := time.Since(began).Round(time.Second)

	warmup.AwaitRest(ctx, s.cluster)
	syscall.Sync() //nolint:errcheck // so that the run does not pay for the warm-up's dirty pages; only macOS returns an error

	s.cfg.Record.Profile.Settings["java.warmUp"] = fmt.Sprintf("%s of load before the run", took)
	if allIdle {
		s.cfg.Note(i18n.Sprintf("The nodes are warm after %s.", took))
	} else {
		s.warn(i18n.Coded("java.notWarm",
			"after %s of load the JIT compilers of the Java nodes were still busy, so the nodes may get faster", took))
	}
	return nil
}

// warmUpLoad returns the load with an index, which has topics and groups of its own, and reports nothing.
func (s *Session) warmUpLoad(index int, plan *workloads.Plan, clients *Clients) Load {
	scope := s.Scope()
	scope.RunID = fmt.Sprintf("%s-warm-up-%d", scope.RunID, index+1)
	scope.Isolate = true
	scope.Broker = nil
	return Load{Plan: plan, Clients: clients, Scope: scope, Target: load.Target{Exits: s.exits.forward}, IsWarmUp: true}
}

// loadUntilJITIdle runs a load until the compilers are idle. It returns false if the load ends first.
func (s *Session) loadUntilJITIdle(ctx context.Context, generate func(context.Context, Load) error, l Load) (bool, error) {
	warming, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	watch := func() {
		if warmup.AwaitWarm(warming, s.cluster) {
			cancel(errWarm)
		}
	}

	var loaded sync.Once // watch only once the load runs, because the compilers are also idle before the load
	l.Reporting.Progress = func(results.Snapshot) { loaded.Do(func() { go watch() }) }

	err := generate(warming, l)
	return errors.Is(context.Cause(warming), errWarm), err
}
