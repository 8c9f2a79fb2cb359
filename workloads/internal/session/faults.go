package session

import (
	"context"
	"errors"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/load/drive"
)

// faultInjector adapts a cluster to drive.FaultInjector.
type faultInjector struct {
	profiles.Cluster
	// mustRestore says that a node has to come back even if the run is interrupted, so that the run can delete its topics.
	mustRestore bool
}

func (c faultInjector) Fault(ctx context.Context, fault faults.Fault) (drive.Effect, error) {
	effect, err := c.Cluster.Fault(ctx, fault)
	if err != nil {
		return drive.Effect{}, err
	}

	return drive.Effect{
		At:          effect.At,
		Uncertainty: effect.Uncertainty,
		DeletedPod:  effect.DeletedPod,
		Over:        func(ctx context.Context) error { return c.awaitEnd(ctx, fault, effect) },
		Damage:      effect.Damage,
	}, nil
}

// awaitEnd returns when a fault is over, or ctx has ended.
func (c faultInjector) awaitEnd(ctx context.Context, fault faults.Fault, effect *profiles.Effect) error {
	undoCtx := ctx
	if c.mustRestore {
		undoCtx = context.WithoutCancel(ctx)
	}
	if fault.For == 0 { // a fault without a duration is undone at once
		return effect.Undo(undoCtx)
	}

	err := effect.Wait(ctx)
	needsRestart := faults.Start.Ends(fault.Action)
	if ctx.Err() != nil && (c.mustRestore || !needsRestart) {
		_ = effect.Undo(undoCtx) // messages in flight can be drained only from a running broker
	}

	if errors.Is(err, context.Canceled) {
		return i18n.Errorf("the run ended before %s was back; lengthen the last phase, or give the node more CPU time", fault.Target)
	}
	return err
}

// faultActions returns the distinct actions of a plan's faults, for which the target may need preparation.
func faultActions(plan *workloads.Plan) []faults.Action {
	var all []faults.Action
	for _, f := range plan.Faults() {
		if !slices.Contains(all, f.Action) {
			all = append(all, f.Action)
		}
	}
	return all
}
