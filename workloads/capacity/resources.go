package capacity

import (
	"cmp"
	"maps"
	"slices"

	"rmqbench/results"
)

// Names of resources.
const (
	Rejections  = "refusals"    // the broker rejects messages
	Disk        = "disk"        // bytes written, or the time that sends wait for the disk
	PageCache   = "page cache"  // messages that consumers get from the disk instead of memory
	BrokerCPU   = "broker CPU"  // of the busiest broker, as a share of what it may use
	MachineCPU  = "machine CPU" // shared by nodes and generator
	Loopback    = "loopback"
	Generator   = "generator" // it cannot keep its schedule
	ConsumerCPU = "consumers" // busy threads of a consumer group
)

// maxErrorShare is the share of sends that may fail. A target that rejects more cannot sustain the rate.
const maxErrorShare = 0.001

// Shares from which a resource counts as exhausted.
const (
	fullShare  = 0.90 // of a calibrated limit, which varies by some percent
	stallShare = 0.50 // of the time, in which acknowledgements waited for the disk
	coldShare  = 0.10 // of the consumed bytes, which had to be read from the disk
)

// limitingStep returns the step that shows which resource was exhausted: the last one at the lowest bad rate
// or, without a bad rate, at the highest good one. It returns nil without steps.
func limitingStep(c *results.Capacity) *results.CapacityStep {
	bound := cmp.Or(State{Missed: c.Result.Missed, Unmeasurable: c.Result.Unmeasurable}.ceiling(), c.Result.Rate)
	var edge *results.CapacityStep
	for i := range c.Steps {
		s := &c.Steps[i]
		if s.Rate == bound && (s.Outcome != string(Met) || edge == nil || bound == c.Result.Rate) {
			edge = s
		}
	}
	return edge
}

// resourcesOf returns the use of each resource in the limiting step. Exhausted ones come first, beginning with
// the one that explains the others.
func resourcesOf(c *results.Capacity) []results.ResourceUse {
	s := limitingStep(c)
	if s == nil {
		return nil
	}
	all := append(brokerResources(c, &s.Use), generatorResources(c, s)...)
	var exhausted, others []results.ResourceUse
	for _, r := range all {
		if r.Exhausted = r.Exhausted && s.Outcome != string(Met); r.Exhausted {
			exhausted = append(exhausted, r)
		} else {
			others = append(others, r)
		}
	}
	return append(exhausted, others...)
}

func brokerResources(c *results.Capacity, u *results.StepUse) (all []results.ResourceUse) {
	rejected, kind := 0, ""
	for _, k := range slices.Sorted(maps.Keys(u.Rejected)) {
		if rejected += u.Rejected[k]; kind == "" || u.Rejected[k] > u.Rejected[kind] {
			kind = k
		}
	}
	if u.Planned > 0 {
		share := float64(rejected) / float64(u.Planned)
		all = append(all, results.ResourceUse{Name: Rejections, Used: share, Unit: "share", Exhausted: share > maxErrorShare, About: kind})
	}
	disk := results.ResourceUse{Name: Disk, Used: u.WriteBytesSec, Unit: "bytes/s"}
	if c.Calibration != nil {
		disk.Limit = c.Calibration.AppendBytesSec
	}
	disk.Exhausted = nearLimit(disk)
	if u.SyncFlush && u.IOStall != nil {
		disk = results.ResourceUse{Name: Disk, Used: *u.IOStall, Limit: 1, Unit: "share", Exhausted: *u.IOStall >= stallShare || disk.Exhausted}
	}
	delivered := u.DeliveredSec * u.BodyBytes
	cache := results.ResourceUse{Name: PageCache, Used: u.ReadBytesSec, Unit: "bytes/s",
		Exhausted: delivered > 0 && u.ReadBytesSec > coldShare*delivered}
	if c.NodeCores == 0 { // an external cluster, whose disks and CPUs are unknown
		return all
	}
	broker := results.ResourceUse{Name: BrokerCPU, Used: u.BrokerCPU, Limit: min(float64(c.NodeCores), coresOf(&c.Environment)), Unit: "cores"}
	broker.Exhausted = nearLimit(broker)
	return append(all, disk, cache, broker)
}

func generatorResources(c *results.Capacity, s *results.CapacityStep) (all []results.ResourceUse) {
	u, cores := &s.Use, coresOf(&c.Environment)
	if u.ConsumerBusy > 0 { // listed first: the workload fixes their processing time, so no other machine would help
		threads := results.ResourceUse{Name: ConsumerCPU, Used: min(u.ConsumerBusy, 1), Limit: 1, Unit: "share",
			GeneratorSide: true, About: u.Consumer}
		threads.Exhausted = nearLimit(threads)
		all = append(all, threads)
	}
	busy := max(u.MachineCPU*cores, u.NodesCPU+u.GeneratorCPU)
	machine := results.ResourceUse{Name: MachineCPU, Used: min(busy, cores), Limit: cores, Unit: "cores",
		GeneratorSide: true, UsedByRun: min(u.NodesCPU+u.GeneratorCPU, cores)}
	machine.Exhausted = nearLimit(machine)
	all = append(all, machine)
	if c.Calibration != nil && c.NodeCores > 0 {
		loop := results.ResourceUse{Name: Loopback, Used: u.SendsSec, Limit: c.Calibration.LoopbackPerSec, Unit: "/s", GeneratorSide: true}
		loop.Exhausted = nearLimit(loop)
		all = append(all, loop)
	}
	late := results.ResourceUse{Name: Generator, Unit: "us", GeneratorSide: true, Exhausted: u.Late && s.Outcome == string(Invalid)}
	if u.Lateness != nil {
		late.Used = float64(*u.Lateness)
	} else if !late.Exhausted { // too few messages for a percentile
		return all
	}
	return append(all, late)
}

// coresOf returns how many cores nodes and generator may use together: all, or fewer in a
// container.
func coresOf(e *results.Environment) float64 {
	if e.CPULimit > 0 {
		return min(e.CPULimit, float64(e.Cores))
	}
	return float64(e.Cores)
}

func nearLimit(r results.ResourceUse) bool { return r.Limit > 0 && r.Used >= fullShare*r.Limit }

// setResult stores the state of a search in c, whose Steps must be up to date. The resources that they
// exhausted decide whether the result is only a lower bound.
func setResult(c *results.Capacity, at State) {
	c.Result = results.CapacityResult{
		End: cmp.Or(string(at.End), c.Result.End), Rate: at.Rate, Held: at.Held, Missed: at.Missed, Unmeasurable: at.Unmeasurable,
	}
	if s := c.PlanStep(); s != nil {
		c.Result.Throughput = s.Achieved
	}
	c.Resources = resourcesOf(c)
	bounded := at.Missed > 0 && (at.Unmeasurable == 0 || at.Missed < at.Unmeasurable)
	ours := false
	if len(c.Resources) > 0 && c.Resources[0].Exhausted {
		ours = c.Resources[0].GeneratorSide
	} else if s := limitingStep(c); s != nil { // one slow member, or too few queues, do not show as busy threads
		ours = s.OnlyConsumers
	}
	c.Result.LowerBound = at.Rate > 0 && (!bounded || ours)
}
