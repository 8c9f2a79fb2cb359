package fleet

import (
	"context"
	"io"
	"time"

	"rmqbench/profiles"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/load/collect"
	"rmqbench/workloads/internal/rpc"
)

// Assignment is what the generators need for one load: the job, and what the coordinator has learned about the target.
type Assignment struct {
	Job       Job
	Addresses []string // see driver.Options
	Scope     load.Scope
	Cold      bool // the load is not measured, so the clients need no warm-up
}

// share is an Assignment as one generator receives it.
type share struct {
	Job       packedJob
	Addresses []string
	Scope     load.Scope
	Shard     load.Shard
}

// The coordinator calls beginMethod before each run and endMethod after it. In between, the load engines of the
// coordinator and the generator communicate directly, and the generator sends its log through logMethod.
const (
	beginMethod rpc.Method[share, rpc.None]    = "generator.begin"
	endMethod   rpc.Method[rpc.None, rpc.None] = "generator.end"
	logMethod   rpc.Method[string, rpc.None]   = "generator.log"
)

// endTimeout bounds the wait for generators to close their clients.
const endTimeout = 30 * time.Second

// Begin prepares all generators for a load, and appends the lines of their logs to log. The caller must call End, also
// after an error.
func (f *Fleet) Begin(ctx context.Context, a Assignment, log io.Writer) error {
	job, err := a.Job.pack()
	if err != nil {
		return err
	}
	job.Profile.AdminAccess = profiles.Access{} // generators send no admin requests
	job.Profile.Java.Cold = job.Profile.Java.Cold || a.Cold

	return collect.CallAll(f.generators, func(i int, conn *rpc.Conn) error {
		logMethod.Handle(conn, func(_ context.Context, line string) (rpc.None, error) {
			_, err := io.WriteString(log, line)
			return rpc.None{}, err
		})

		shard := load.Shard{Index: i, Of: len(f.generators)}
		_, err := beginMethod.Call(ctx, conn, share{Job: job, Addresses: a.Addresses, Scope: a.Scope, Shard: shard})
		return err
	})
}

// End returns when all generators have closed the clients of the load, after endTimeout, or when abort ends.
func (f *Fleet) End(abort context.Context) error {
	ctx, cancel := context.WithTimeout(abort, endTimeout)
	defer cancel()

	return collect.CallAll(f.generators, func(_ int, conn *rpc.Conn) error {
		_, err := endMethod.Call(ctx, conn, rpc.None{})
		return err
	})
}
