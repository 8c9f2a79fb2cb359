package calibrate

import (
	"context"
	"errors"

	"golang.org/x/sync/errgroup"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/load"
)

// MeasureDuring runs a plan until work returns, which shows how much that work delays the plan's messages. Unlike a run
// of package runner, it neither checks nor samples the target. So the target may be an Echo, for which admin must be nil.
func MeasureDuring(
	ctx context.Context, plan *workloads.Plan, client driver.Driver, admin driver.Admin, work func() error,
) (*results.Run, error) {
	untilDone, stop := context.WithCancel(ctx)
	defer stop()

	var working errgroup.Group
	startWork := func(context.Context) {
		working.Go(func() error {
			defer stop()
			return work()
		})
	}

	run, err := load.Run(untilDone, load.Config{Plan: plan, Driver: client, Admin: admin, Measuring: startWork})
	return run, errors.Join(err, working.Wait(), ctx.Err())
}
