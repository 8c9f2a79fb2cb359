package report

import (
	"strconv"
	"strings"

	"rmqbench/results"
)

// limitsSection compares the run with the limits of the machine.
func limitsSection(l Language, run *results.Run) *section {
	s := &section{ID: "limits", Title: l.say("Limits of the machine"), Brief: true}
	c := run.Calibration
	if c == nil {
		s.Lead = []string{l.say("The limits were not measured. Run `rmqbench calibrate` once: every later report shows how near its run came to them.")}
		return s
	}
	t := table{Caption: l.say("This run beside the limits"), Left: 1, Head: l.heads("", "Limit", "This run", "Share")}
	p, o := peakPhase(run)
	if o != nil {
		limitRates(l, &t, run, p, o)
		limitTimes(l, &t, run, c, o)
	}
	if late := run.Generator.Lateness.P999; late != nil && c.TimerP999 > 0 {
		t.add(l.say("Timer late, p99.9 (this run: lateness)"), Micros(c.TimerP999), Micros(*late), Ratio(float64(*late)/float64(c.TimerP999)))
	}
	if len(t.Rows) > 0 {
		s.Tables = []table{t}
	}
	s.Lead = []string{l.say("The limits of this machine without a broker: a server that only answers, a file that is only appended to. A rate near its limit says more about the machine than about the target.")}
	if n := run.Environment.Cores; n > 0 && c.Cores > 0 && n != c.Cores {
		s.Mind = append(s.Mind, l.say("The limits were measured with %d cores, the run had %d: measure them again with `rmqbench calibrate`.", c.Cores, n))
	}
	s.Facts = limitFacts(l, c)
	return s
}

func limitFacts(l Language, c *results.Calibration) []fact {
	return []fact{
		{l.say("Measured"), c.Measured.UTC().Format("2006-01-02 15:04 UTC")},
		{l.say("Folder"), known(l, c.Folder)}, {l.say("Cores"), strconv.Itoa(c.Cores)},
		{l.say("Round trip p50 and p99"), l.say("%s and %s", Micros(c.LoopbackP50), Micros(c.LoopbackP99))},
		{l.say("Append and sync p50 and p99"), l.say("%s and %s", Micros(c.SyncP50), Micros(c.SyncP99))},
		{l.say("Syncs"), Rate(c.SyncsPerSec)},
		{l.say("Timer late p50 and p99.9"), l.say("%s and %s", Micros(c.TimerP50), Micros(c.TimerP999))},
		{l.say("Recording one message"), nanos(c.RecordNanos)},
	}
}

func nanos(n float64) string {
	if n < 0 {
		return none
	}
	return digits3(round3(n)) + " ns"
}

// peakPhase returns the phase in which most messages a second were acknowledged.
func peakPhase(run *results.Run) (results.Phase, *results.Operation) {
	var best results.Phase
	var op *results.Operation
	for _, p := range run.Phases {
		if o := operation(p, results.OpSend); o != nil && o.Count > 0 && (op == nil || o.Rate > op.Rate) {
			best, op = p, o
		}
	}
	return best, op
}

func limitRates(l Language, t *table, run *results.Run, p results.Phase, o *results.Operation) {
	c, where := run.Calibration, clean(p.Name)
	if sends := sendRate(run, o); c.LoopbackPerSec > 0 && sends > 0 {
		t.add(l.say("Sends over loopback (this run: %s)", where), Rate(c.LoopbackPerSec), Rate(sends), Percent(sends/c.LoopbackPerSec))
	}
	if bytes := o.ByteRate(); c.AppendBytesSec > 0 && bytes > 0 {
		t.add(l.say("Appended to the disk (this run: %s)", where), Bytes(int64(c.AppendBytesSec))+"/s", Bytes(int64(bytes))+"/s", Percent(bytes/c.AppendBytesSec))
	}
	if c.RecordNanos > 0 {
		share := c.RecordNanos * o.Rate / 1e9
		t.add(l.say("Recording, share of one core (this run: %s)", where), "100%", Percent(share), Percent(share))
	}
}

// sendRate is how many sends a second were acknowledged, a batch being one; 0 for an
// older run with batches, which did not count them.
func sendRate(run *results.Run, o *results.Operation) float64 {
	switch {
	case o.Sends > 0:
		return o.SendRate()
	case strings.Contains(run.Workload.Text, "batch:"):
		return 0
	}
	return o.Rate
}

// limitTimes compares the latency from the call with a bare round trip and, if an
// acknowledgement waits for the disk, with a bare sync.
func limitTimes(l Language, t *table, run *results.Run, c *results.Calibration, o *results.Operation) {
	call := o.ServiceTime.P50
	if call == nil {
		return
	}
	if c.LoopbackP50 > 0 {
		t.add(l.say("Round trip p50 (this run: send from the call)"), Micros(c.LoopbackP50), Micros(*call), Ratio(float64(*call)/float64(c.LoopbackP50)))
	}
	if run.Profile.Settings["flushDiskType"] == "SYNC_FLUSH" && c.SyncP50 > 0 {
		t.add(l.say("Append and sync p50 (this run: send from the call)"), Micros(c.SyncP50), Micros(*call), Ratio(float64(*call)/float64(c.SyncP50)))
	}
}

// shardsSection names the generators that made the load together.
func shardsSection(l Language, run *results.Run) *section {
	all := run.Merged
	lead := l.say("This run was merged from the runs of several generators: histograms were added, no percentile was averaged.")
	if run.Shard != nil {
		all, lead = []results.Shard{*run.Shard}, l.say("One of several generators; `rmqbench merge` merges their runs.")
	}
	if len(all) == 0 {
		return nil
	}
	t := table{Caption: l.say("Where they ran"), Left: 2, Head: l.heads("Shard", "Host", "Target's clock ahead", "Started")}
	for _, s := range all {
		t.add(strconv.Itoa(s.Index)+"/"+strconv.Itoa(s.Of), known(l, s.Host), clockOffset(l, s), s.Start.UTC().Format("15:04:05.000"))
	}
	s := &section{ID: "shards", Title: l.say("Generators"), Brief: true, Tables: []table{t}, Lead: []string{lead}}
	if apart := clocksApart(all); apart > 0 {
		s.Mind = append(s.Mind, l.say("Where one generator received what another had sent, end-to-end latency includes the difference of their clocks: %s at most.",
			Micros(apart)))
	}
	return s
}

// clockOffset returns the offset of a target's clock from that of a generator as text.
// A measured offset has an uncertainty, because the round trip takes time.
func clockOffset(l Language, s results.Shard) string {
	if s.ClockUncertain <= 0 {
		return l.say("not measured")
	}
	return Micros(s.ClockAheadUs) + " ± " + Micros(s.ClockUncertain)
}

// clocksApart is the most, in microseconds, by which two of the generators'
// clocks can differ; 0 when it is not known for all.
func clocksApart(all []results.Shard) int64 {
	var low, high int64
	for i, s := range all {
		if s.ClockUncertain <= 0 {
			return 0
		}
		if a, b := s.ClockAheadUs-s.ClockUncertain, s.ClockAheadUs+s.ClockUncertain; i == 0 {
			low, high = a, b
		} else {
			low, high = min(low, a), max(high, b)
		}
	}
	if len(all) < 2 {
		return 0
	}
	return high - low
}
