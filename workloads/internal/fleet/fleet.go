// Package fleet runs the load in other processes: children of this one, processes on other machines, or pods.
//
// A Fleet is the coordinator's end of the connections to its generators, and ServeGenerator is the other end. If the user's
// machine cannot reach the target, the coordinator is in another process too: a Remote is the user's end of the connection
// to it, and ServeCoordinator is the other end.
//
//	user's process: Remote ──→ ServeCoordinator: Fleet ──→ ServeGenerator × N
//
// All processes must be the same build, so the protocol has no versions. Each process exits when its connection ends, so
// none outlives the user's. A Fleet and a Remote serve one run at a time, and are not safe for concurrent use.
package fleet

import (
	"context"
	"crypto/rand"
	"net"
	"os"
	"slices"
	"strconv"
	"syscall"

	"rmqbench/internal/child"
	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/usage"
)

// The environment of a generator process.
const (
	TokenEnv = "RMQBENCH_TOKEN"       // the secret that the generator shares with its coordinator
	IndexEnv = "JOB_COMPLETION_INDEX" // the generator's index, from 0; Kubernetes sets it in the pods of an Indexed Job
)

// AnyIndex is the index of a generator that lets the coordinator assign its index.
const AnyIndex = -1

// Fleet is a set of generator processes that share the load of runs. A lost generator is not replaced.
type Fleet struct {
	elsewhere  bool                    // the user starts the generators, on other machines
	generators []collect.GeneratorConn // by index
	children   []localGenerator
}

// localGenerator is a generator process of StartLocal.
type localGenerator struct {
	process *os.Process
	exited  chan struct{}
}

// New returns a fleet of n generators, none of which is connected yet. elsewhere says that the user starts them on other
// machines.
func New(n int, elsewhere bool) *Fleet {
	return &Fleet{elsewhere: elsewhere, generators: make([]collect.GeneratorConn, n)}
}

// Generators returns the connections to the generators, by index.
func (f *Fleet) Generators() []collect.GeneratorConn { return f.generators }

// CheckJob returns a usage error if the generators cannot run a job.
func (f *Fleet) CheckJob(job Job) error { return checkJob(job, len(f.generators)) }

// CheckTarget returns a usage error if the generators cannot reach the target of a profile.
func (f *Fleet) CheckTarget(p *profiles.Profile) error {
	if !f.elsewhere {
		return nil
	}
	return refuseLocalNodes(p, usage.Errorf("profile %s starts its nodes on this machine, where other machines cannot reach them: "+
		"name a running cluster with %s or %s, or omit %s", p.Name, option.Namesrv, option.Endpoint, option.Listen))
}

// refuseLocalNodes returns refusal if p starts its nodes. They listen on loopback, which no generator elsewhere can reach.
func refuseLocalNodes(p *profiles.Profile, refusal error) error {
	if p.StartsNodes() {
		return refusal
	}
	return nil
}

// Describe adds what is known about the generators before a run to its record.
func (f *Fleet) Describe(record *results.Run) {
	for i, generator := range f.generators {
		record.Generators = append(record.Generators, results.GeneratorShare{Index: i, Host: generator.Host})
	}
}

// StartLocal starts the generators as child processes, and waits until they have connected. The coordinator's address is
// appended to command, and the program must call ServeGenerator with this address and the values of TokenEnv and IndexEnv.
// The caller must close the fleet even after an error.
func (f *Fleet) StartLocal(ctx context.Context, command []string) error {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return i18n.Errorf("listening for generators: %w", err)
	}
	defer listener.Close()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	token := rand.Text()
	args := slices.Concat(command[1:], []string{listener.Addr().String()})
	for i := range f.generators {
		cmd := child.Command(context.WithoutCancel(ctx), command[0], args...) // it runs until Close
		cmd.Env = append(cmd.Env, TokenEnv+"="+token, IndexEnv+"="+strconv.Itoa(i))
		cmd.Stderr = os.Stderr                                // shows a crash; the generator's log goes to the run's log
		cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} // only the coordinator gets Ctrl-C, and stops the load cleanly
		if err := cmd.Start(); err != nil {
			return i18n.Errorf("starting generator %d: %w", i, err)
		}

		exited := make(chan struct{})
		f.children = append(f.children, localGenerator{cmd.Process, exited})

		go func() {
			defer close(exited)
			_ = cmd.Wait() // ProcessState has the result
			cancel(i18n.Errorf("generator %d ended before the run began: %s", i, cmd.ProcessState.String()))
		}()
	}

	return f.Await(ctx, listener, token, nil)
}

// Err returns an error once a generator has been lost, after which no run can succeed.
func (f *Fleet) Err() error {
	i := f.lostIndex()
	if i < 0 {
		return nil
	}
	lost := f.generators[i]
	return i18n.Errorf("generator %d (%s): %w", i, lost.Host, context.Cause(lost.Conn.Context()))
}

// lostIndex returns the index of the first generator whose connection has ended, or -1.
func (f *Fleet) lostIndex() int { return slices.IndexFunc(f.generators, isLost) }

func isLost(generator collect.GeneratorConn) bool {
	return generator.Conn != nil && generator.Conn.Context().Err() != nil
}

// Close disconnects all generators, and kills and waits for the generators that are child processes.
func (f *Fleet) Close() {
	for _, g := range f.generators {
		if g.Conn != nil {
			g.Conn.Close()
		}
	}

	for _, c := range f.children {
		_ = c.process.Kill() // a generator has nothing to save, and may have exited already
		<-c.exited
	}
}
