package report

import (
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// rangeTable has a row for each range of a fault that covers several clients.
func rangeTable(l locale.Language, run *results.Run) *doc.Table {
	table := &doc.Table{
		Caption:     l.Sprintf("Outages of the individual clients"),
		TextColumns: 2,
		Head:        l.Headings("Fault", "Outage for", "Clients", "Shortest", "Median", "Longest"),
	}

	for i := range run.Faults[:min(len(run.Faults), maxFaultRows)] {
		f := &run.Faults[i]
		for _, clients := range []string{results.Producers, results.Consumers} {
			r := f.Ranges[clients]
			if r.Clients < 2 {
				continue
			}

			count := doc.Int(r.Clients)
			if r.Open > 0 {
				count = count.WithText(l.Sprintf("%d (%d open)", r.Clients, r.Open))
			}
			table.AddIf(r.Open > 0, present.FaultName(l, f), l.Term(clients), count,
				lengthCell(r.Shortest()), lengthCell(r.Median()), lengthCell(r.Longest()))
		}
	}

	return table
}

// lengthCell returns the length of an outage, as a lower bound if it is open.
func lengthCell(millis int64, open bool) doc.Cell {
	if millis == 0 && !open {
		return doc.Millis(0).WithText("0")
	}
	return doc.Millis(millis).WithText(results.Outage{Millis: millis, Open: open}.Length())
}

// rangeOf returns the range of the fault that began an outage. It has no clients if there is none.
func rangeOf(run *results.Run, o results.Outage) results.OutageRange {
	if f := run.FaultOf(o); f != nil {
		return f.Ranges[o.Clients]
	}
	return results.OutageRange{}
}

// isInRangeTable reports whether rangeTable says all that matters about an outage.
func isInRangeTable(run *results.Run, o results.Outage) bool {
	r := rangeOf(run, o)
	hasLoss := o.Missing != nil && *o.Missing > 0
	return r.Clients > 1 && o.Millis-r.MaxMillis <= o.ResolutionMillis && o.Open == (r.Open > 0) && !hasLoss
}

// clientOutages returns the outages as applications notice them: for a fault with a range, the longest outage of a client
// takes the place of the brokers' outages. The two differ if clients can use another broker.
func clientOutages(run *results.Run) []results.Outage {
	all := slices.DeleteFunc(slices.Clone(run.Outages), func(o results.Outage) bool { return rangeOf(run, o).Clients > 0 })

	for i, f := range run.Faults {
		for _, clients := range []string{results.Producers, results.Consumers} {
			if r := f.Ranges[clients]; r.MaxMillis > 0 {
				all = append(all, results.Outage{Clients: clients, Broker: f.Broker, Millis: r.MaxMillis, Open: r.Open > 0, Fault: &i})
			}
		}
	}
	return all
}

// describeRange says where the longest outage of a range stands among the others.
func describeRange(l locale.Language, r results.OutageRange) string {
	return l.Sprintf("longest of %d clients, median %s, shortest %s", r.Clients, lengthCell(r.Median()), lengthCell(r.Shortest()))
}
