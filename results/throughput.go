package results

import "time"

// PerSecond returns n divided by the length of a window, or 0 for an empty window. With n the
// number of operations that completed successfully in the window, this is the throughput:
// the only definition of it in thresholds, reports, comparisons, capacity plans and exports.
func PerSecond(n int64, window time.Duration) float64 {
	if window <= 0 {
		return 0
	}
	return float64(n) / window.Seconds()
}

// Length returns how long the phase lasted.
func (p *Phase) Length() time.Duration { return millis(p.EndMillis - p.StartMillis) }

// SetRates computes Rate and OfferedRate of the phase's operations from their counts.
func (p *Phase) SetRates() {
	for i := range p.Operations {
		o := &p.Operations[i]
		o.Rate, o.OfferedRate = PerSecond(o.Completed, p.Length()), PerSecond(o.Planned, p.Length())
	}
}

// SendRate returns the throughput in sends a second, a batch being one send. It assumes the
// mean batch size of the phase, and is 0 if the run did not count sends.
func (o *Operation) SendRate() float64 { return o.Rate * float64(o.Sends) / float64(max(1, o.Count)) }

// ByteRate returns the throughput in payload bytes a second, at the mean message size of the
// phase.
func (o *Operation) ByteRate() float64 { return o.Rate * float64(o.Bytes) / float64(max(1, o.Count)) }
