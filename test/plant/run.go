package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/clientgo"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/load"
)

var quiet = slog.New(slog.DiscardHandler)

// driverNames are the drivers in the order of the table.
var driverNames = []string{wire.Name, clientgo.Name}

func newDriver(name, addr string) (driver.Driver, error) {
	if name == wire.Name {
		return wire.New(wire.Options{NameServers: []string{addr}, Log: quiet})
	}
	return clientgo.New(clientgo.Options{NameServers: []string{addr}, Log: quiet})
}

// report is the result of one run, with the ground truth.
type report struct {
	run   *results.Run
	truth groundTruth
	stall time.Duration // longest stall of the machine

	driver string
}

// run measures a target with the fault of s, using the named driver.
func (s *scenario) run(ctx context.Context, name string) (*report, error) {
	target, err := startTarget(s.fault)
	if err != nil {
		return nil, err
	}
	defer target.Close()
	d, admin, err := newClients(name, target.addr)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	defer admin.Close()
	watch := startStallMeter()
	r, err := load.Run(ctx, load.Config{
		Plan: s.plan(), Driver: d, Admin: admin, Log: quiet,
		RunID: fmt.Sprintf("plant-%s-%s-%d", s.name, name, time.Now().UnixNano()),
	})
	wait := watch.end()
	if err != nil {
		return nil, fmt.Errorf("%s by %s: %w", s.name, name, err)
	}
	return &report{run: r, truth: target.GroundTruth(), stall: wait, driver: name}, nil
}

// quietest repeats s until the machine does not stall, at most tries times, and returns the run with the
// shortest stall. The results play no part in the choice.
func (s *scenario) quietest(ctx context.Context, name string, tries int) (best *report, err error) {
	for range tries {
		r, err := s.run(ctx, name)
		if err != nil {
			return nil, err
		}
		if best == nil || r.stall < best.stall {
			best = r
		}
		if best.stall == 0 {
			break
		}
	}
	return best, nil
}

func newClients(name, addr string) (driver.Driver, *wire.Admin, error) {
	d, err := newDriver(name, addr)
	if err != nil {
		return nil, nil, err
	}
	admin, err := wire.NewAdmin(wire.Options{NameServers: []string{addr}, Log: quiet})
	if err != nil {
		return nil, nil, errors.Join(err, d.Close())
	}
	return d, admin, nil
}

// latencies returns what the load phase measured of an operation, all groups
// together: from the intended time, and from the call.
func (r *report) latencies(op string) (intended, call *results.Latency, err error) {
	for _, p := range r.run.Phases {
		for _, o := range p.Operations {
			if p.Name == loadPhase && o.Name == op && o.Group == "" {
				return &o.Latency, &o.ServiceTime, nil
			}
		}
	}
	return nil, nil, fmt.Errorf("the report has no operation %s in the phase %s", op, loadPhase)
}

// errors returns how often the load's operations failed, and how.
func (r *report) errors() map[string]map[string]int64 {
	all := map[string]map[string]int64{}
	for _, p := range r.run.Phases {
		for _, o := range p.Operations {
			if len(o.Errors) > 0 {
				all[p.Name+" "+o.Name+" "+o.Group] = o.Errors
			}
		}
	}
	return all
}

// slowest returns the longest service time of an acknowledged send.
func (r *report) slowest() time.Duration {
	_, call, err := r.latencies(results.OpSend)
	if err != nil {
		return 0
	}
	return time.Duration(call.Max) * time.Microsecond
}

// median returns the median service time of sends.
func (r *report) median() time.Duration {
	_, call, err := r.latencies(results.OpSend)
	if err != nil || call.P50 == nil {
		return 0
	}
	return time.Duration(*call.P50) * time.Microsecond
}
