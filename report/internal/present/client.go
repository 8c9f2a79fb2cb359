package present

import (
	"strings"

	"rmqbench/report/locale"
	"rmqbench/results"
)

// ReportsOutages reports whether a run has outages or faults to report, so that the report has to name its client.
func ReportsOutages(run *results.Run) bool {
	for i := range run.Faults {
		if run.Faults[i].Observed() {
			return true
		}
	}
	return len(run.Outages) > 0 || run.Workload.Drill
}

// ClientName says whose client a run has measured, because the client decides most of an outage.
func ClientName(l locale.Language, run *results.Run) string {
	switch run.Driver {
	case "client-java":
		name := l.Sprintf("Apache's Java client")
		if details := strings.Trim(run.Client+", "+run.Protocol, ", "); details != "" {
			return l.Sprintf("%s (%s)", name, locale.Clean(details))
		}
		return name
	case "client-go":
		return l.Sprintf("Apache's Go client")
	case "wire":
		return l.Sprintf("rmqbench's own client, which notices a new master at once and so does not predict an application")
	}
	return l.Sprintf("the client of the driver %s", locale.Clean(run.Driver))
}

// OutageClient returns a sentence with the ClientName of a run, or "" unless ReportsOutages.
func OutageClient(l locale.Language, run *results.Run) string {
	if !ReportsOutages(run) {
		return ""
	}
	return l.Sprintf("The outages are those of %s.", ClientName(l, run))
}
