package report

import (
	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/report/tty"
	"rmqbench/results"
)

// consumptionConclusion describes the phase in which a run without producers received at the highest rate.
func consumptionConclusion(l locale.Language, run *results.Run) Conclusion {
	p, receive := peakPhase(run, results.OpReceive, func(p results.Phase, o *results.Operation) bool {
		return !p.Warmup && o.Completed != 0
	})

	rate := Headline{Label: l.Sprintf("Received rate"), Value: locale.None, Note: l.Sprintf("no message was received")}
	if receive == nil {
		return Conclusion{Question: QuestionConsumption, Headlines: []Headline{rate}}
	}

	rate.Value, rate.Note = locale.Rate(receive.Rate), l.Sprintf("mean of %s, over all groups", locale.Clean(p.Name))
	return Conclusion{Question: QuestionConsumption, Value: receive.Rate, Headlines: []Headline{rate}}
}

// consumptionRows is phaseRows for a run without producers.
func consumptionRows(l locale.Language, run *results.Run) *doc.Table {
	t := &doc.Table{TextColumns: 1, Head: l.Headings("Phase", "Backlog", "Received", "Received/s", "MB/s", "E2E p50", "p99")}
	for _, p := range run.Phases {
		if o := present.Operation(p, results.OpReceive); o != nil {
			t.Add(tty.TruncateMiddle(locale.Clean(p.Name), 14), doc.Count(p.Backlog).If(!run.Profile.Unknown.Backlog), doc.Count(o.Count),
				ratePerSecond(o.Rate), megabytesCell(o), present.Latency(l, o.Name, &o.Latency, "p50"), present.Latency(l, o.Name,
					&o.Latency, "p99"))
		}
	}

	return t
}

// gapsHeadline stands in for the lost messages of a run without producers.
func gapsHeadline(l locale.Language, rec *results.Record) Headline {
	h := Headline{
		Label: l.Sprintf("Gaps"),
		Value: l.Sprintf("not checked"),
		Note:  l.Sprintf("needs the messages of another rmqbench run, and a group without a filter"),
	}

	if gaps := rec.Run.Count("", results.KindGap); gaps.WasAttempted() {
		h.Value = ledgerCell(l, rec, "", results.KindGap).Text
		h.Bad = gaps.IsPositive()
		h.Note = l.Sprintf("among %s received", locale.Count(rec.Run.Ledger.Identified))
	}

	return h
}
