package capacity

import (
	"math"

	"rmqbench/results"
)

// Assumptions of a plan.
const (
	queueEntryBytes = 20 // bytes of a consume queue entry
	indexEntryBytes = 20 // bytes of an index entry, one per key
	// cacheSeconds is how far behind consumers may be, in a plan, and still be served from
	// memory.
	cacheSeconds = 60
	// diskUsable is the share of a disk that may be in use before brokers delete
	// expired files at once (diskMaxUsedSpaceRatio). Below it, expired files may stay
	// for a day.
	diskUsable = 0.75
)

// planFor computes what a cluster needs, or nil if no rate was found. It uses the measured throughput and
// assumes that capacity scales linearly with brokers, which reports must state.
func planFor(c *results.Capacity) *results.CapacityPlan {
	rate := min(c.Result.Rate, c.Result.Throughput) // throughput above the offered rate is noise, or an earlier phase's backlog
	if rate <= 0 {
		return nil
	}
	in := &c.Inputs
	p := &results.CapacityPlan{Target: in.Target, PerBroker: rate / float64(max(1, c.Brokers))}
	p.UpperBound = c.Result.LowerBound || c.Result.End != string(Found)
	if p.Target <= 0 {
		p.Target = rate
	}
	usable := p.PerBroker * (1 - in.Headroom)
	p.Needed = max(1, int(math.Ceil(p.Target/usable-1e-9)))
	p.Brokers = p.Needed + 1
	p.Nodes = p.Brokers * max(1, c.Replicas)

	if s := c.PlanStep(); s != nil {
		if s.Use.StoredBytes > 0 {
			p.StoredBytes = s.Use.StoredBytes + queueEntryBytes + indexEntryBytes*s.Use.KeysPerRecord
		}
		p.AnonBytes = float64(s.Use.PeakAnonBytes)
	}
	// While one broker is down, the others have to take the whole load.
	each := p.Target / float64(p.Needed)
	p.DiskUsable = diskUsable
	p.DiskBytes = each * p.StoredBytes * in.Retention / diskUsable
	p.DiskTotal = p.DiskBytes * float64(p.Nodes)
	p.CacheBytes = each * p.StoredBytes * cacheSeconds
	planDrain(p, c)
	return p
}

// planDrain computes how long a backlog takes to drain. It assumes that consumers scale with the brokers.
func planDrain(p *results.CapacityPlan, c *results.Capacity) {
	p.OutageBacklog = p.Target * c.Inputs.Outage
	d := c.Drain
	if d == nil || d.Rate <= 0 || d.PerMessage <= 0 {
		return
	}
	p.DrainRate = d.Rate / d.PerMessage * float64(p.Needed) / float64(max(1, c.Brokers))
	left := p.DrainRate - p.Target // what remains after new arrivals
	took := func(messages float64) float64 {
		if left <= 0 {
			return -1
		}
		return messages / left
	}
	p.BacklogIdle, p.BacklogBusy, p.OutageBusy = c.Inputs.Backlog/p.DrainRate, took(c.Inputs.Backlog), took(p.OutageBacklog)
}
