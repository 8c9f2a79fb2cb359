package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/clientgo"
	"rmqbench/workloads/internal/drivers/clientgrpc"
	"rmqbench/workloads/internal/drivers/grpc"
	"rmqbench/workloads/internal/load"
)

var quiet = slog.New(slog.DiscardHandler)

// The drivers of each protocol, in the order of the tables. Those of gRPC reach the target through a proxy.
var (
	remotingDrivers = []string{wire.Name, clientgo.Name}
	grpcDrivers     = []string{grpc.Name, clientgrpc.Name}
)

// rig is a running target with its clients.
type rig struct {
	target *target
	driver driver.Driver
	admin  *wire.Admin
}

func startRig(f fault, driverName string) (r rig, err error) {
	if r.target, err = startTarget(f); err != nil {
		return r, err
	}

	r.driver, err = r.target.newDriver(driverName)
	if err == nil {
		r.admin, err = wire.NewAdmin(wire.Options{NameServers: []string{r.target.addr}, Log: quiet})
	}
	if err != nil { // no client has connected yet
		r.target.Close()
	}

	return r, err
}

func (t *target) newDriver(name string) (driver.Driver, error) {
	switch name {
	case wire.Name:
		return wire.New(wire.Options{NameServers: []string{t.addr}, Log: quiet})
	case clientgo.Name:
		return clientgo.New(driver.Options{Addresses: []string{t.addr}, Log: quiet})
	}

	proxy, err := t.startProxy()
	switch {
	case err != nil:
		return nil, err
	case name == grpc.Name:
		return grpc.New(driver.Options{Addresses: []string{proxy}})
	}

	return clientgrpc.New(driver.Options{Addresses: []string{proxy}})
}

func (r rig) Close() {
	_ = r.admin.Close()
	_ = r.driver.Close()
	r.target.Close()
}

// report is the result of one run, with the ground truth.
type report struct {
	run   *results.Run
	truth groundTruth
	stall time.Duration // longest stall of the machine

	driver string
}

func (r *report) overGRPC() bool { return slices.Contains(grpcDrivers, r.driver) }

// run measures a target with the fault of s, using the named driver.
func (s *scenario) run(ctx context.Context, name string) (*report, error) {
	rig, err := startRig(s.fault, name)
	if err != nil {
		return nil, err
	}
	defer rig.Close()

	stopMeter := startStallMeter()
	r, err := load.Run(ctx, load.Config{
		Plan:   s.plan(),
		Driver: rig.driver,
		Admin:  rig.admin,
		Log:    quiet,
		Scope:  load.Scope{RunID: fmt.Sprintf("plant-%s-%s-%d", s.name, name, time.Now().UnixNano())},
	})

	wait := stopMeter()
	if err != nil {
		return nil, fmt.Errorf("%s by %s: %w", s.name, name, err)
	}
	return &report{run: r, truth: rig.target.GroundTruth(), stall: wait, driver: name}, nil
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

const (
	stallSampleInterval = time.Millisecond
	timerGrain          = 2 * time.Millisecond // lateness of Go's timers on a quiet machine
)

// startStallMeter measures the machine's stalls, as the worst wakeup delay of an otherwise idle goroutine. stop
// returns the longest stall beyond timerGrain.
func startStallMeter() (stop func() time.Duration) {
	result := make(chan time.Duration)
	go func() {
		for worst := timerGrain; ; {
			due := time.Now().Add(stallSampleInterval)
			select {
			case <-time.After(stallSampleInterval):
				worst = max(worst, time.Since(due))
			case result <- worst - timerGrain:
				return
			}
		}
	}()
	return func() time.Duration { return <-result }
}

// A closed loop as in many tools: a few senders, each of which waits for its response and a moment longer.
const (
	closedSenders = 4
	closedThink   = time.Millisecond
)

// closedLoop measures the stall of s as such a tool would: from the call, because there is no intended time.
func (s *scenario) closedLoop(ctx context.Context, name string) (*results.Latency, error) {
	rig, err := startRig(s.fault, name)
	if err != nil {
		return nil, err
	}
	defer rig.Close()

	if _, err := rig.admin.CreateTopic(ctx, topicName, topicQueues, ""); err != nil {
		return nil, err
	}

	l, err := runClosedLoop(ctx, rig.driver, s.length)
	if err != nil {
		return nil, fmt.Errorf("closed loop against %s by %s: %w", s.name, name, err)
	}
	return l, nil
}

func runClosedLoop(ctx context.Context, d driver.Driver, length time.Duration) (*results.Latency, error) {
	p, err := d.NewProducer(ctx, driver.ProducerConfig{
		Group:       "closed",
		Instance:    "closed",
		Topic:       topicName,
		MaxInFlight: closedSenders,
		Timeout:     sendTimeout,
		Done:        func(m *driver.Message, r driver.Result) { m.Token.(chan driver.Result) <- r },
	})
	if err != nil {
		return nil, err
	}

	end := time.Now().Add(length)
	hists := make([]*hdrhistogram.Histogram, closedSenders)
	var senders errgroup.Group
	for i := range hists {
		hists[i] = results.NewHistogram()
		senders.Go(func() error { return runSender(p, hists[i], end) })
	}

	err = errors.Join(senders.Wait(), p.Close(ctx))

	for _, h := range hists[1:] {
		hists[0].Merge(h)
	}

	return new(results.LatencyOf(hists[0])), err
}

// runSender sends one message at a time until end, and records the latencies in h.
func runSender(p driver.Producer, h *hdrhistogram.Histogram, end time.Time) error {
	response := make(chan driver.Result, 1)
	m := &driver.Message{Topic: topicName, Body: make([]byte, 256), Queue: -1, Token: response}
	for time.Now().Before(end) {
		m.Called = time.Now()
		p.Send(m)
		if r := <-response; r.Outcome != driver.Acked {
			return fmt.Errorf("a send was not acknowledged: %s %s", r.Outcome, r.Remark)
		}
		if err := h.RecordValue(time.Since(m.Called).Microseconds()); err != nil {
			return err
		}

		time.Sleep(closedThink)
	}

	return nil
}
