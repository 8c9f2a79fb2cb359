package oracle

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"os"
	"path/filepath"
	"runtime/debug"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/language"
)

// runScenario runs the engine against the model, and returns the model's log and run.json.
func runScenario(t *testing.T, s *scenario) (log *history, encoded []byte) {
	must := func(err error) {
		if err != nil {
			t.Fatalf("%v\n%s", err, s)
		}
	}

	text, files := s.workload()
	dir := ""
	if len(files) > 0 {
		dir = t.TempDir()
	}

	for name, content := range files {
		must(os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600))
	}

	plan, err := language.Parse(filepath.Join(dir, "oracle.yaml"), []byte(text), nil)
	if err != nil && strings.Contains(err.Error(), " messages; ") { // the language refuses a percentile with too few of them
		s.thresholds = where(s.thresholds, func(t threshold) bool { return !strings.Contains(err.Error(), "`"+t.metric+"` needs") })
		text, _ = s.workload()
		plan, err = language.Parse(filepath.Join(dir, "oracle.yaml"), []byte(text), nil)
	}

	must(err)
	m := newModel(s)
	var run *results.Run
	synctest.Test(t, func(t *testing.T) { run, err = m.run(t, plan) })
	must(err)
	encoded, err = results.Encode(run)
	must(err)
	return &m.log, encoded
}

func (m *model) run(t *testing.T, plan *workloads.Plan) (*results.Run, error) {
	cfg := load.Config{
		Plan: plan, Driver: client{model: m}, Clock: clock{model: m}, Log: slog.New(slog.DiscardHandler),
		Scope: load.Scope{
			Policy: resources.Policy{RunID: "oracle", ClientOnly: m.target.admin == "none"},
			Broker: map[string]string{
				"messageDelayLevel": delayLevels, "transactionTimeOut": "200", "transactionCheckInterval": "300",
			},
		},
		CompileSQL: func(expression string) (driver.Selector, error) { return selector(expression), nil },
	}
	for _, c := range m.groups() {
		cfg.SharedGroups = append(cfg.SharedGroups, c.name)
	}

	if m.target.hidesLevels {
		cfg.Broker["messageDelayLevel"] = ""
	}

	cfg.Measuring = func(ctx context.Context) { // it is exact even if a leaving member delays the closing of the producers
		unlock := m.lock()
		m.log.measuring = now()
		unlock()

		context.AfterFunc(ctx, func() {
			defer m.lock()()
			m.log.stopped = min(m.log.stopped, now())
		})
	}

	var victim net.Conn
	for i, ahead := range m.fleet.clocks {
		a, b := net.Pipe()
		if i == m.fleet.victim {
			victim = b
			b = tappedConn{b, m}
		}

		near := rpc.New(a)
		far := rpc.New(b)
		own := cfg
		own.Generators = nil
		own.Shard = load.Shard{Index: i, Of: len(m.fleet.clocks)}
		own.Driver = client{model: m, generator: i}
		own.Clock = clock{m, ahead}
		stop, err := load.Serve(far, own)
		if err != nil {
			return nil, err
		}

		stopped := make(chan struct{})
		context.AfterFunc(far.Context(), func() {
			stop()
			close(stopped)
		})
		t.Cleanup(func() {
			near.Close()
			<-stopped
		})

		cfg.Generators = append(cfg.Generators, collect.GeneratorConn{Conn: near, Host: fmt.Sprint("host", i)})
	}

	cfg.Faults = (admin{m})
	cfg.Nodes = (admin{m}).nodes
	if !cfg.ClientOnly {
		cfg.Admin = admin{m}
	}

	ctx, interrupt := context.WithCancel(context.Background())
	defer interrupt()

	m.onFirstUse = sync.OnceFunc(func() { m.scheduleTrouble(victim, interrupt) })
	if len(m.producers) == 0 {
		m.startOthers()
	}

	run, err := load.Run(ctx, cfg)
	defer m.lock()()

	m.log.returned = now()

	for _, s := range m.subscribers {
		if _, known := m.log.finalLag[s.name]; !known {
			m.log.finalLag[s.name] = len(s.uncommitted())
		}
	}

	for _, q := range slices.Concat(slices.Collect(maps.Values(m.queues))...) {
		m.log.lengths[q.place] = len(q.entries)
	}

	return run, err
}

// scheduleTrouble schedules what the scenario does to the run from outside.
func (m *model) scheduleTrouble(victim net.Conn, interrupt func()) {
	m.log.stall = span{now() + m.fleet.stall.from, now() + m.fleet.stall.to + 1}
	duringLoad := func(after time.Duration, step func()) {
		m.after(after+1, func() {
			if after > 0 && m.log.stopped == never {
				step()
			}
		})
	}

	for _, f := range m.target.failures {
		duringLoad(f.from, func() {
			m.fail(f.kind, f.broker, f.to-f.from)
			m.log.unplanned = append(m.log.unplanned, m.failures[len(m.failures)-1])
		})
	}

	duringLoad(m.fleet.death, func() {
		m.log.died = now()
		_ = victim.Close()
	})

	duringLoad(m.fleet.interruption, func() {
		m.log.interrupted = now()
		interrupt()
	})
}

// tappedConn logs when a generator writes.
type tappedConn struct {
	net.Conn
	model *model
}

func (c tappedConn) Write(b []byte) (int, error) {
	unlock := c.model.lock()
	c.model.log.heard = append(c.model.log.heard, now())
	unlock()
	return c.Conn.Write(b)
}

// clock is the virtual time of one machine.
type clock struct {
	model *model
	ahead time.Duration
}

func (c clock) Now() time.Time                  { return time.Now().Add(c.ahead) }
func (c clock) Since(t time.Time) time.Duration { return c.Now().Sub(t) }

// SleepUntil oversleeps during the scenario's stall, if a pacer calls it. Events share the clock, and stay on time.
func (c clock) SleepUntil(t time.Time, done <-chan struct{}) {
	until := t.Sub(epoch) - c.ahead
	if stall := c.model.log.stall; stall.has(until) && bytes.Contains(debug.Stack(), []byte("(*pacer)")) {
		until = stall.to
	}
	select {
	case <-time.After(until - now()):
	case <-done:
	}
}
