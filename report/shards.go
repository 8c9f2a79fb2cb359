package report

import (
	"strconv"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// shardsSection lists the generators that shared the load.
func shardsSection(l locale.Language, run *results.Run) *doc.Section {
	all := run.Merged
	lead := l.Sprintf("This run was merged from the runs of several generators: histograms were added, no percentile was averaged.")
	if run.Shard != nil {
		all, lead = []results.Shard{*run.Shard}, l.Sprintf("One of several generators; `rmqbench merge` merges their runs.")
	}
	if len(all) == 0 {
		return nil
	}
	t := doc.Table{Caption: l.Sprintf("Shards"), TextColumns: 2, Head: l.Headings("Shard", "Host", "Target's clock offset", "Started")}
	for _, s := range all {
		t.Add(strconv.Itoa(s.Index)+"/"+strconv.Itoa(s.Of), present.OrUnknown(l, s.Host), clockOffset(l, s),
			doc.Number(s.Start.UTC().Format("15:04:05.000"), float64(s.Start.UnixMilli())))
	}
	s := &doc.Section{ID: "shards", Title: l.Sprintf("Generators"), Brief: true, Tables: []doc.Table{t}, Lead: []string{lead}}
	if apart := maxClockSkew(all); apart > 0 {
		s.Caveats = append(s.Caveats,
			l.Sprintf("Where one generator received what another had sent, end-to-end latency includes the difference of their clocks: %s at most.",
				locale.Micros(apart)))
	}
	return s
}

// clockOffset returns the offset of the target's clock from a generator's, with the uncertainty that the round
// trip causes.
func clockOffset(l locale.Language, s results.Shard) doc.Cell {
	if s.ClockUncertain <= 0 {
		return doc.Plain(l.Sprintf("not measured"))
	}
	return doc.Number(locale.Micros(s.ClockAheadUs)+" ± "+locale.Micros(s.ClockUncertain), float64(s.ClockAheadUs))
}

// maxClockSkew returns an upper bound on the difference between any two generators' clocks, in microseconds. It
// is 0 unless all offsets were measured.
func maxClockSkew(all []results.Shard) int64 {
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
