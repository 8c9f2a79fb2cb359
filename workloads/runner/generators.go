package runner

import (
	"context"
	"net"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/fleet"
)

// Generators are the processes that generate the load of runs: a *Fleet or a *Remote.
type Generators interface {
	// Err returns an error once a process has been lost, after which no run can succeed.
	Err() error

	checkTarget(*profiles.Profile) error // fails if the generators cannot reach the target
	addJob(fleet.Job) error              // fails if the generators cannot run the job
	describe(*results.Run)               // adds the generators to a record
}

// thisProcess is the default of Options.Generators.
type thisProcess struct{}

func (thisProcess) Err() error                          { return nil }
func (thisProcess) checkTarget(*profiles.Profile) error { return nil }
func (thisProcess) addJob(fleet.Job) error              { return nil }
func (thisProcess) describe(*results.Run)               {}

// fleetJob returns the job for other processes, with plan, which is the job's own plan or is derived from it.
func (j *Job) fleetJob(plan *workloads.Plan) fleet.Job {
	return fleet.Job{Plan: plan, Profile: j.Profile, Driver: j.driver.Name}
}

// The environment of a generator process.
const (
	TokenEnv = fleet.TokenEnv // the secret that the generator shares with its coordinator
	IndexEnv = fleet.IndexEnv // the generator's index, from 0; Kubernetes sets it in the pods of an Indexed Job
)

const (
	// MaxGenerators is the largest size of a Fleet.
	MaxGenerators = 1000
	// AnyIndex is the index of a generator that lets the coordinator assign its index.
	AnyIndex = fleet.AnyIndex
)

// Fleet is a set of generator processes that share the load of runs, one run at a time. The process that holds the Fleet is
// their coordinator. Jobs can be prepared for a new Fleet, and run once StartLocal or Await has succeeded.
//
// A generator exits when its connection ends, so no generator outlives the coordinator. A lost generator is not replaced.
type Fleet struct{ fleet *fleet.Fleet }

// NewFleet returns a fleet of n generators, none of which is connected yet. elsewhere says that they will run on other
// machines, which cannot reach a cluster that a run starts.
func NewFleet(n int, elsewhere bool) *Fleet { return &Fleet{fleet.New(n, elsewhere)} }

// StartLocal starts the generators as child processes, and waits until they have connected. The coordinator's address is
// appended to command, and the program must call ServeGenerator with this address and the values of TokenEnv and IndexEnv.
// The caller must close the fleet even after an error.
func (f *Fleet) StartLocal(ctx context.Context, command []string) error {
	return f.fleet.StartLocal(ctx, command)
}

// Await accepts connections until all generators have connected, and then closes the listener. It calls joined, if that is
// not nil, for each of them, and ignores processes that do not have the token. It returns an error if a generator is a
// different build, and the cause of ctx if ctx ends first.
func (f *Fleet) Await(ctx context.Context, listener net.Listener, token string, joined func(index int, host string)) error {
	return f.fleet.Await(ctx, listener, token, joined)
}

// Err implements Generators.
func (f *Fleet) Err() error { return f.fleet.Err() }

// Close disconnects all generators, and kills and waits for the generators that are child processes.
func (f *Fleet) Close() { f.fleet.Close() }

func (f *Fleet) checkTarget(p *profiles.Profile) error { return f.fleet.CheckTarget(p) }
func (f *Fleet) addJob(job fleet.Job) error            { return f.fleet.CheckJob(job) }
func (f *Fleet) describe(record *results.Run)          { f.fleet.Describe(record) }

// GeneratorOptions configure ServeGenerator.
type GeneratorOptions struct {
	Coordinator string // HOST:PORT
	Token       string
	Index       int           // from 0, or AnyIndex
	Wait        time.Duration // how long to redial a coordinator that is not up yet
	RunBegins   func()        // is called for each run; may be nil
}

// ServeGenerator connects to the coordinator of a Fleet, and generates this process's share of the load for each run in
// turn. When the connection to the coordinator ends or ctx is canceled, ServeGenerator stops the load and returns nil.
func ServeGenerator(ctx context.Context, o GeneratorOptions) error {
	return fleet.ServeGenerator(ctx, fleet.GeneratorOptions(o))
}
