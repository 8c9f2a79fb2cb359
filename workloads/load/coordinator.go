package load

import (
	"context"
	"sync"

	"rmqbench/results/i18n"
	"rmqbench/workloads/internal/rpc"
)

// Generator is the coordinator's connection to a process that has called Serve for the run.
type Generator struct {
	Conn *rpc.Conn
	Host string // the name of its pod or machine
}

// remote is what the coordinator knows about a generator.
type remote struct {
	Generator
	index   int
	journal journalSync
}

// coordinates reports whether generators make the load, so that this engine has no clients of its own.
func (e *engine) coordinates() bool { return len(e.remotes) > 0 }

// serves reports whether this engine is a generator of a coordinator.
func (e *engine) serves() bool { return e.cfg.Shard.Of > 0 }

// eachRemote calls f concurrently for all generators. It waits for all, and returns the error of the first that failed.
func (e *engine) eachRemote(f func(*remote) error) error {
	errs := make([]error, len(e.remotes))
	var all sync.WaitGroup
	for i, r := range e.remotes {
		all.Go(func() { errs[i] = f(r) })
	}
	all.Wait()
	for i, err := range errs {
		if err != nil {
			return i18n.Errorf("generator %d (%s): %w", i, e.remotes[i].Host, err)
		}
	}
	return nil
}

// broadcast calls a method of all generators, and returns their responses by index. That of a generator that failed is
// zero. Without generators it does nothing.
func broadcast[Request, Response any](ctx context.Context, e *engine, m rpc.Method[Request, Response], request Request) ([]Response, error) {
	responses := make([]Response, len(e.remotes))
	return responses, e.eachRemote(func(r *remote) (err error) {
		responses[r.index], err = m.Call(ctx, r.Conn, request)
		return err
	})
}
