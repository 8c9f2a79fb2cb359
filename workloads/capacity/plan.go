package capacity

import (
	"cmp"
	"math"

	"rmqbench/results"
)

// planFor computes what the cluster needs for the target rate, or nil if no rate was found. Reports must state its assumptions.
func planFor(c *results.Capacity) *results.CapacityPlan {
	limit := c.Result.Rate
	if limit == 0 {
		return nil
	}

	plan := &results.CapacityPlan{Target: cmp.Or(c.Inputs.Target, limit), Masters: max(1, c.Brokers)}
	plan.Average = cmp.Or(c.Inputs.Average, plan.Target*c.MeanShare)

	// This is how many times as much as it has sustained the bottleneck must be able to do.
	factor := plan.Target / (limit * (1 - c.Inputs.Headroom))

	switch c.Result.Bottleneck {
	case results.BottleneckBrokers:
		plan.NeededBrokers = roundUp(float64(plan.Masters) * factor)
		plan.Masters = plan.NeededBrokers + 1
	case results.BottleneckConsumers:
		// The finding about a service has no size if a larger group would not help, as with a hot key.
		mayHelp := !c.IsAboutService() || c.Result.Finding.Size != nil
		if size := c.Basis.Groups[c.Result.Finding.Where]; mayHelp && size.Members > 0 {
			plan.Group = sizeGroup(size, max(1, factor))
		}
	}

	if c.IsAboutService() && !c.Result.IsLowerBound() {
		plan.ServiceFactor = float64(roundUp(10*factor)) / 10
	}
	if !c.IsAboutService() {
		planStorage(plan, c)
	}
	planDrain(plan, c)
	return plan
}

// roundUp disregards the errors of floating point.
func roundUp(v float64) int { return max(1, int(math.Ceil(v-1e-9))) }

// sizeGroup returns the size with which a group consumes factor times as fast.
func sizeGroup(had results.GroupSize, factor float64) *results.GroupSize {
	needs := had
	switch {
	case had.Broadcast: // each member gets all messages
		needs.Threads = roundUp(float64(had.Threads) * factor)
	case had.Queues == 0: // any member can read any queue
		needs.Members = roundUp(float64(had.Members) * factor)
	case had.Serial && had.Threads == 0: // its client has a thread for each queue
		needs.Queues = roundUp(float64(had.Queues) * factor)
	case had.Serial && had.Members*had.Threads >= had.Queues: // each queue already has a thread of its own
		needs.Queues = roundUp(float64(had.Queues) * factor)
		needs.Members = max(had.Members, roundUp(float64(needs.Queues)/float64(had.Threads)))
	default:
		// Each queue goes to one member, so the member with the most queues decides whether the group keeps up.
		mostQueues := float64(roundUp(float64(had.Queues) / float64(had.Members)))
		if allowed := math.Floor(mostQueues/factor + 1e-9); allowed >= 1 {
			needs.Members = max(had.Members, roundUp(float64(had.Queues)/allowed))
		} else {
			needs.Queues = roundUp(float64(had.Queues) * factor / mostQueues)
			needs.Members = needs.Queues
		}
	}
	return &needs
}

// planStorage sizes the disks for the average rate, and the memory for the target rate.
func planStorage(plan *results.CapacityPlan, c *results.Capacity) {
	// While one broker is down, the others have to take the whole load.
	working := float64(cmp.Or(plan.NeededBrokers, plan.Masters))

	plan.DiskBytes = plan.Average / working * c.Basis.StoredBytes * c.Inputs.Retention / results.UsableDiskShare
	plan.CacheBytes = plan.Target / working * c.Basis.StoredBytes * results.CachedSeconds
}

// planDrain computes how long the consumers that were tested need for a backlog.
func planDrain(plan *results.CapacityPlan, c *results.Capacity) {
	drainRate := c.Basis.DrainRate
	if drainRate == 0 {
		return
	}

	spareRate := drainRate - plan.Average // what remains after new arrivals
	secondsToDrain := func(messages float64) float64 {
		if spareRate <= 0 {
			return -1
		}
		return messages / spareRate
	}

	plan.BacklogIdle = c.Inputs.Backlog / drainRate
	plan.BacklogBusy = secondsToDrain(c.Inputs.Backlog)
	plan.OutageBusy = secondsToDrain(plan.Average * c.Inputs.Outage)
}
