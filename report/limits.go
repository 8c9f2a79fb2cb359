package report

import (
	"strconv"
	"strings"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

func limitsSection(l locale.Language, run *results.Run) *doc.Section {
	s := &doc.Section{ID: "limits", Title: l.Sprintf("Limits of the machine"), Brief: true}
	c := run.Calibration
	if c == nil {
		s.Lead = []string{l.Sprintf("The limits were not measured. Run `rmqbench calibrate` once, and later reports will show how close a run came to them.")}
		return s
	}
	t := doc.Table{Caption: l.Sprintf("This run compared with the limits"), TextColumns: 1, Head: l.Headings("", "Limit", "This run", "Share")}
	p, o := peakPhase(run)
	if o != nil {
		addRateLimits(l, &t, run, p, o)
		addLatencyLimits(l, &t, run, c, o)
	}
	if late := run.Generator.Lateness.P999; late != nil && c.TimerP999 > 0 {
		t.Add(l.Sprintf("Timer delay p99.9 (this run: lateness)"), doc.Micros(c.TimerP999), doc.Micros(*late), doc.Ratio(float64(*late)/float64(c.TimerP999)))
	}
	if len(t.Rows) > 0 {
		s.Tables = []doc.Table{t}
	}
	s.Lead = []string{l.Sprintf("The limits of this machine, measured without a broker: an echo server, and appends to a file. A rate near its limit says more about the machine than about the target.")}
	if n := run.Environment.Cores; n > 0 && c.Cores > 0 && n != c.Cores {
		s.Caveats = append(s.Caveats, l.Sprintf("The limits were measured with %d cores, the run had %d: measure them again with `rmqbench calibrate`.", c.Cores, n))
	}
	s.Facts = limitFacts(l, c)
	return s
}

func limitFacts(l locale.Language, c *results.Calibration) []doc.Fact {
	return []doc.Fact{
		{l.Sprintf("Measured"), c.Measured.UTC().Format("2006-01-02 15:04 UTC")},
		{l.Sprintf("Directory"), present.OrUnknown(l, c.Dir)}, {l.Sprintf("Cores"), strconv.Itoa(c.Cores)},
		{l.Sprintf("Round trip p50 and p99"), l.Sprintf("%s and %s", locale.Micros(c.LoopbackP50), locale.Micros(c.LoopbackP99))},
		{l.Sprintf("Append and sync p50 and p99"), l.Sprintf("%s and %s", locale.Micros(c.SyncP50), locale.Micros(c.SyncP99))},
		{l.Sprintf("Syncs"), locale.Rate(c.SyncsPerSec)},
		{l.Sprintf("Timer delay p50 and p99.9"), l.Sprintf("%s and %s", locale.Micros(c.TimerP50), locale.Micros(c.TimerP999))},
		{l.Sprintf("Recording one message"), formatNanos(c.RecordNanos)},
	}
}

func formatNanos(n float64) string {
	if n < 0 {
		return locale.None
	}
	return locale.Decimal(n) + " ns"
}

// peakPhase returns the phase with the highest throughput.
func peakPhase(run *results.Run) (results.Phase, *results.Operation) {
	var best results.Phase
	var op *results.Operation
	for _, p := range run.Phases {
		if o := present.Operation(p, results.OpSend); o != nil && o.Count > 0 && (op == nil || o.Rate > op.Rate) {
			best, op = p, o
		}
	}
	return best, op
}

func addRateLimits(l locale.Language, t *doc.Table, run *results.Run, p results.Phase, o *results.Operation) {
	c, where := run.Calibration, locale.Clean(p.Name)
	if sends := sendRate(run, o); c.LoopbackPerSec > 0 && sends > 0 {
		t.Add(l.Sprintf("Sends over loopback (this run: %s)", where), doc.Rate(c.LoopbackPerSec), doc.Rate(sends), doc.Percent(sends/c.LoopbackPerSec))
	}
	if bytes := o.ByteRate(); c.AppendBytesSec > 0 && bytes > 0 {
		t.Add(l.Sprintf("Appended to the disk (this run: %s)", where), doc.ByteRate(c.AppendBytesSec), doc.ByteRate(bytes), doc.Percent(bytes/c.AppendBytesSec))
	}
	if c.RecordNanos > 0 {
		share := c.RecordNanos * o.Rate / 1e9
		t.Add(l.Sprintf("Recording, share of one core (this run: %s)", where), doc.Percent(1), doc.Percent(share), doc.Percent(share))
	}
}

// sendRate returns the acknowledged send requests per second, counting a batch once. It is 0 for an older run
// with batches, which did not count requests.
func sendRate(run *results.Run, o *results.Operation) float64 {
	switch {
	case o.Sends > 0:
		return o.SendRate()
	case strings.Contains(run.Workload.Text, "batch:"):
		return 0
	}
	return o.Rate
}

// addLatencyLimits compares the service time with a bare round trip and, under SYNC_FLUSH, with a bare sync.
func addLatencyLimits(l locale.Language, t *doc.Table, run *results.Run, c *results.Calibration, o *results.Operation) {
	call := o.ServiceTime.P50
	if call == nil {
		return
	}
	if c.LoopbackP50 > 0 {
		t.Add(l.Sprintf("Round trip p50 (this run: send service time)"), doc.Micros(c.LoopbackP50), doc.Micros(*call), doc.Ratio(float64(*call)/float64(c.LoopbackP50)))
	}
	if run.Profile.Settings["flushDiskType"] == "SYNC_FLUSH" && c.SyncP50 > 0 {
		t.Add(l.Sprintf("Append and sync p50 (this run: send service time)"), doc.Micros(c.SyncP50), doc.Micros(*call), doc.Ratio(float64(*call)/float64(c.SyncP50)))
	}
}
