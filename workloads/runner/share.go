package runner

import (
	"bytes"
	"context"
	"encoding/gob"
	"os"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/rpc"
	"rmqbench/workloads/load"
)

// assignment is what a generator needs for one run. It has the compiled plan, so a generator reads no file. It is
// encoded with gob, because the JSON of a plan omits bodies and traces.
type assignment struct {
	Plan            *workloads.Plan
	RunID           string
	Isolate         bool
	Proxied         bool
	DiscardsCommits bool
	Namespace       string
	ClientOnly      bool
	Broker          map[string]string
	Generators      int
	Verbose         bool

	Driver    string
	Addresses []string // see driverOptions
	Cluster   string
	Access    profiles.Access
	CA        []byte // the content of Access.CA
}

// The coordinator brackets each run with begin and end. In between, the engines talk to each other, and the generator
// sends its output.
const (
	beginMethod  rpc.Method[[]byte, rpc.None]   = "generator.begin" // with an assignment
	endMethod    rpc.Method[rpc.None, rpc.None] = "generator.end"
	outputMethod rpc.Method[output, rpc.None]   = "generator.output"
)

// output is a line of a generator's log, or a client error for Options.Verbose.
type output struct {
	Line  string
	Error i18n.Message
}

// endTimeout bounds the wait for generators to close their clients.
const endTimeout = 30 * time.Second

// generate is load.Run, on the generators of the job's fleet if it has one.
func (r *run) generate(ctx context.Context, cluster profiles.Cluster, cfg load.Config) (*results.Run, error) {
	fleet := r.Options.Fleet
	if fleet == nil {
		return load.Run(ctx, cfg)
	}
	encoded, err := r.encodeAssignment(cluster, &cfg)
	if err != nil {
		return nil, err
	}
	defer r.endGenerators()
	if err := fleet.callAll(func(index int, conn *rpc.Conn) error {
		r.receiveOutput(index, conn)
		_, err := beginMethod.Call(ctx, conn, encoded)
		return err
	}); err != nil {
		return nil, err
	}
	cfg.Generators = fleet.generators
	return load.Run(ctx, cfg)
}

func (r *run) endGenerators() {
	ctx, cancel := context.WithTimeout(r.Options.Abort, endTimeout)
	defer cancel()
	if err := r.Options.Fleet.callAll(func(_ int, conn *rpc.Conn) error {
		_, err := endMethod.Call(ctx, conn, rpc.None{})
		return err
	}); err != nil {
		r.log.Warn("ending the run on the generators", "error", err)
	}
}

func (r *run) encodeAssignment(cluster profiles.Cluster, cfg *load.Config) (_ []byte, err error) {
	a := assignment{
		Plan: cfg.Plan, RunID: cfg.RunID, Isolate: cfg.Isolate, Proxied: cfg.Proxied, DiscardsCommits: cfg.DiscardsCommits,
		Namespace: cfg.Namespace, ClientOnly: cfg.ClientOnly != nil, Broker: cfg.Broker,
		Generators: len(r.Options.Fleet.generators), Verbose: cfg.ShowErrors != nil,
		Driver: r.Options.Driver, Addresses: r.entryPoints(cluster), Cluster: r.Profile.Cluster, Access: r.Profile.Access,
	}
	if a.Access.CA != "" {
		if a.CA, err = os.ReadFile(a.Access.CA); err != nil {
			return nil, i18n.Errorf("tlsCA: %w", err)
		}
	}
	var encoded bytes.Buffer
	err = gob.NewEncoder(&encoded).Encode(a)
	return encoded.Bytes(), err
}

func (r *run) receiveOutput(index int, conn *rpc.Conn) {
	outputMethod.Handle(conn, func(_ context.Context, o output) (rpc.None, error) {
		if o.Error.IsZero() {
			r.log.Info(o.Line, "generator", index)
		} else {
			r.observer.Note(i18n.Sprintf("generator %d: %s", index, o.Error))
		}
		return rpc.None{}, nil
	})
}
