package failover

import (
	"cmp"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/internal/history"
)

// finish returns the observations until now, or nil if the probes have seen nothing of the fault.
// injectedAt is when the fault took effect.
func (o *observations) finish(injectedAt, now time.Duration) *history.Probes {
	o.mu.Lock()
	defer o.mu.Unlock()

	// The next fault may end the probes before any that were sent after this fault has a result.
	hasResult := o.newProducer.lastServed > injectedAt+probeInterval || o.newProducer.failingSince != never
	if o.unprobed || !hasResult {
		return nil
	}

	if now-o.unreadSince >= stallThreshold {
		o.newConsumer.recordFailed(o.unreadSince, now)
	}

	return &history.Probes{
		InjectedAt: o.newProducer.lead + injectedAt,
		Interval:   probeInterval,
		Producer:   o.newProducer.finish(now),
		Consumer:   o.newConsumer.finish(now),
		HasRead:    o.readable > 0,
		Steps:      o.listSteps(injectedAt),
	}
}

func (o *observations) listSteps(injectedAt time.Duration) (steps []results.FaultStep) {
	for _, step := range []struct {
		name, source string
		transition
	}{
		{results.StepSlaveRead, "new consumer", o.slaveRead},
		{results.StepLed, "controllers", o.leaderChanged},
		{results.StepDetected, "controller", o.detected},
		{results.StepElected, "controller", o.elected},
		{results.StepSwitched, "new client", o.switched},
		{results.StepPublished, "name server", o.published},
	} {
		if step.seen {
			steps = append(steps, results.FaultStep{
				Name:            step.name,
				AfterMicros:     (step.at - injectedAt).Microseconds(),
				UncertainMicros: max(0, step.at-step.notBefore).Microseconds(),
				Source:          cmp.Or(step.transition.source, step.source),
				Detail:          step.detail,
			})
		}
	}
	return steps
}
