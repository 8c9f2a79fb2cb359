package capacity

import (
	"fmt"
	"math"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
)

// queueSamples is how many intervals the phase of a step should have, so that the trend of its
// last quarter can be judged as well.
const queueSamples = 4 * TrendSamples

// stepInterval returns the limits.interval of a step whose phase lasts that long: the workload's
// own, or the longest fraction of it that gives queueSamples. It has to be a whole fraction,
// because the windows of objectives are multiples of the interval.
func stepInterval(own, phase time.Duration) time.Duration {
	interval := own
	for n := time.Duration(2); interval*queueSamples > phase && own/n >= workloads.MinInterval; n++ {
		if own%(n*time.Microsecond) == 0 {
			interval = own / n
		}
	}
	return interval
}

// judgeSendQueue checks an objective that always holds: the target answers sends as fast as they
// are offered. If it does not, their queue grows, and the step only ended before they timed out.
// Comparing throughput with the offered rate would not do: in a short phase it differs by the
// sends that happen to be in flight at the end.
func judgeSendQueue(rec *results.Record, phase string) results.Threshold {
	t := results.Threshold{Expression: phase + ".send queue bounded", Actual: "bounded", Passed: true}
	fastest := minSendLatency(&rec.Run, phase)
	var samples []Sample
	var offered, answered int64
	for _, p := range rec.Points {
		if p.Phase != phase {
			continue
		}
		send := p.Ops[results.OpSend]
		offered, answered = offered+send.Planned, answered+send.Count+send.Errors
		// A distant target has rate × round trip in flight without any queue, and more as a ramp rises.
		inTransit := math.Round(results.PerSecond(send.Planned, time.Duration(p.SpanMillis)*time.Millisecond) * fastest.Seconds())
		samples = append(samples, Sample{Seconds: float64(p.EndMillis) / 1e3, Messages: float64(offered-answered) - inTransit})
	}
	if growth := QueueGrowth(samples, offered); growth > 0 {
		t.Passed, t.Actual = false, fmt.Sprintf("%+.1f unanswered sends a second", growth)
	}
	return t
}

// minSendLatency returns the shortest time in which a send or request of a phase was answered, 0
// if none was.
func minSendLatency(run *results.Run, phase string) time.Duration {
	var all []int64
	for _, p := range run.Phases {
		for _, o := range p.Operations {
			if p.Name == phase && (o.Name == results.OpSend || o.Name == results.OpReply) && o.Latency.Count > 0 {
				all = append(all, o.Latency.Min)
			}
		}
	}
	if len(all) == 0 {
		return 0
	}
	return time.Duration(slices.Min(all)) * time.Microsecond
}
