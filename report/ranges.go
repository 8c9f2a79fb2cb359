package report

import (
	"slices"

	"rmqbench/report/internal/doc"
	"rmqbench/report/internal/present"
	"rmqbench/report/locale"
	"rmqbench/results"
)

// rangeTable has a row for each range of a fault or a disruption that covers several clients.
func rangeTable(l locale.Language, run *results.Run) *doc.Table {
	table := &doc.Table{
		Caption:     l.Sprintf("Outages of the individual clients"),
		TextColumns: 2,
		Head:        l.Headings("Fault", "Outage for", "Clients", "Shortest", "Median", "Longest"),
	}

	for i := range run.Faults[:min(len(run.Faults), maxFaultRows)] {
		f := &run.Faults[i]
		addRangeRows(l, table, present.FaultName(l, f), f.Ranges)
	}
	for _, d := range run.Disruptions[:min(len(run.Disruptions), maxFaultRows)] {
		broker := results.Outage{Broker: d.Broker}.BrokerName()
		addRangeRows(l, table, l.Sprintf("%s, from %s on", l.Message(broker), doc.Millis(d.AtMillis)), d.Ranges)
	}

	return table
}

func addRangeRows(l locale.Language, table *doc.Table, fault string, ranges map[string]results.OutageRange) {
	for _, clients := range []string{results.Producers, results.Consumers} {
		r := ranges[clients]
		if r.Clients < 2 {
			continue
		}

		count := doc.Int(r.Clients)
		if r.Open > 0 {
			count = count.WithText(l.Sprintf("%d (%d still waiting)", r.Clients, r.Open))
		}
		table.AddIf(r.Open > 0, fault, l.Term(clients), count,
			lengthCell(r.Shortest()), lengthCell(r.Median()), lengthCell(r.Longest()))
	}
}

// addRanges puts the table of ranges and its explanation at the beginning of a section, if the run has any.
func addRanges(l locale.Language, run *results.Run, section *doc.Section) {
	ranges := rangeTable(l, run)
	if len(ranges.Rows) == 0 {
		return
	}

	section.Tables = slices.Insert(section.Tables, 0, *ranges)
	section.Lead = slices.Insert(section.Lead, 0,
		l.Sprintf("A producer's outage is the time in which its sends failed or hung. A consumer's is the time in which it "+
			"got nothing because of the fault, which includes the wait for a producer. An application with the same client can "+
			"expect an outage between the shortest and the longest. The other tables describe the client that waited longest."))
}

// lengthCell returns the length of an outage, as a lower bound if it is open.
func lengthCell(millis int64, open bool) doc.Cell {
	if millis == 0 && !open {
		return doc.Millis(0).WithText("0")
	}
	return doc.Millis(millis).WithText(results.Outage{Millis: millis, Open: open}.Length())
}

// rangeOf returns the range of the fault or the disruption of an outage. It has no clients if there is none.
func rangeOf(run *results.Run, o results.Outage) results.OutageRange {
	if f := run.FaultOf(o); f != nil {
		return f.Ranges[o.Clients]
	}
	if d := run.DisruptionOf(o); d != nil {
		return d.Ranges[o.Clients]
	}
	return results.OutageRange{}
}

// isInRangeTable reports whether rangeTable says all that matters about an outage.
func isInRangeTable(run *results.Run, o results.Outage) bool {
	if d := run.DisruptionOf(o); d != nil && d.Broker != o.Broker { // the table names only one broker
		return false
	}

	r := rangeOf(run, o)
	hasLoss := o.Missing.IsPositive()
	return r.Clients > 1 && o.Millis-r.MaxMillis <= o.ResolutionMillis && o.Open == (r.Open > 0) && !hasLoss
}

// clientOutages returns the outages as applications notice them: for a fault with a range, the longest outage of a client
// takes the place of the brokers' outages. The two differ if clients can use another broker.
func clientOutages(run *results.Run) []results.Outage {
	all := slices.DeleteFunc(slices.Clone(run.Outages), func(o results.Outage) bool {
		// Messages that a broker never delivers are missed, even if another broker keeps the members busy.
		strandsMessages := o.Unrecovered && o.Clients == results.Consumers
		return rangeOf(run, o).Clients > 0 && !strandsMessages
	})

	addLongest := func(o results.Outage) {
		for _, clients := range []string{results.Producers, results.Consumers} {
			o.Clients = clients
			if r := rangeOf(run, o); r.MaxMillis > 0 {
				o.Millis, o.Open = r.Longest()
				all = append(all, o)
			}
		}
	}

	for i, f := range run.Faults {
		addLongest(results.Outage{Broker: f.Broker, Fault: &i})
	}
	for i, d := range run.Disruptions {
		addLongest(results.Outage{Broker: d.Broker, AtMillis: d.AtMillis, Disruption: &i})
	}
	return all
}

// describeRange says where the longest outage of a range stands among the others.
func describeRange(l locale.Language, r results.OutageRange) string {
	return l.Sprintf("longest of %d clients, median %s, shortest %s", r.Clients, lengthCell(r.Median()), lengthCell(r.Shortest()))
}
