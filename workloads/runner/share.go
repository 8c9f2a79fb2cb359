package runner

import (
	"context"
	"path/filepath"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/rpc"
)

// assignment is what a generator needs for one run: the job, and what the coordinator has learned about the target.
type assignment struct {
	Job        packedJob
	Addresses  []string // see driver.Options
	Generators int
	Index      int // of this generator

	// These are as in load.Config.
	RunID   string
	Isolate bool
	Broker  map[string]string
}

// The coordinator calls beginMethod before each run and endMethod after it. In between, the load engines of the
// coordinator and the generator communicate directly, and the generator sends its log through logMethod.
const (
	beginMethod rpc.Method[assignment, rpc.None] = "generator.begin"
	endMethod   rpc.Method[rpc.None, rpc.None]   = "generator.end"
	logMethod   rpc.Method[string, rpc.None]     = "generator.log"
)

// endTimeout bounds the wait for generators to close their clients.
const endTimeout = 30 * time.Second

// generate runs the load like load.Run, on the generators of the job's fleet if the job has a fleet.
func (r *run) generate(ctx context.Context, cluster profiles.Cluster, cfg load.Config) (*judge.Measurement, error) {
	fleet := r.Options.Fleet
	if fleet == nil {
		return r.runEngine(ctx, cluster, cfg)
	}

	job, err := r.pack(cfg.Plan)
	if err != nil {
		return nil, err
	}

	job.Profile.AdminAccess = profiles.Access{} // generators send no admin requests
	a := assignment{
		Job:        job,
		Addresses:  r.entryPoints(cluster),
		Generators: len(fleet.generators),
		RunID:      cfg.RunID,
		Isolate:    cfg.Isolate,
		Broker:     cfg.Broker,
	}
	defer r.endGenerators()

	if err := load.CallAll(fleet.generators, func(i int, conn *rpc.Conn) error {
		logMethod.Handle(conn, func(_ context.Context, line string) (rpc.None, error) {
			_, err := r.logFile.Write([]byte(line))
			return rpc.None{}, err
		})
		own := a
		own.Index = i
		_, err := beginMethod.Call(ctx, conn, own)
		return err
	}); err != nil {
		return nil, err
	}

	cfg.Generators = fleet.generators
	return r.runEngine(ctx, cluster, cfg)
}

// runEngine calls load.Measure, and saves pprof profiles if the job asks for them.
func (r *run) runEngine(ctx context.Context, cluster profiles.Cluster, cfg load.Config) (*judge.Measurement, error) {
	if r.Options.Pprof {
		p := &profiler{
			cluster: cluster,
			dir:     filepath.Join(r.dir, results.PprofDir),
			note: func(text i18n.Message) {
				r.log.Warn(text.Text)
				r.observer.Note(text)
			},
		}

		cfg.Measuring = func(measuring context.Context) { p.start(measuring, r.Job) }
		defer p.recording.Wait()
	}

	return load.Measure(ctx, cfg)
}

func (r *run) endGenerators() {
	ctx, cancel := context.WithTimeout(r.Options.Abort, endTimeout)
	defer cancel()
	if err := load.CallAll(r.Options.Fleet.generators, func(_ int, conn *rpc.Conn) error {
		_, err := endMethod.Call(ctx, conn, rpc.None{})
		return err
	}); err != nil {
		r.log.Warn("ending the run on the generators", "error", err)
	}
}
