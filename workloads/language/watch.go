package language

import (
	"regexp"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
)

// applicationGroupName matches every name that brokers accept for a group. The run does not choose these names.
var applicationGroupName = regexp.MustCompile(`^[A-Za-z0-9%|_-]{1,255}$`)

func (d *decoder) readWatched(o *object) {
	o.eachNamed("watch", i18n.Sprintf("consumer groups"), func(name string, at span, n *node) {
		path := "watch." + name
		switch {
		case !applicationGroupName.MatchString(name):
			d.Report(at, path, i18n.Sprintf("%s cannot be %s", i18n.Sprintf("a consumer group's name"), quote(name)),
				i18n.Sprintf("write the name that the application uses, as `mqadmin consumerProgress` lists it"))
		case slices.Contains(d.consumerNames(), name):
			d.Report(at, path, i18n.Sprintf("%s is also one of the run's own consumer groups", quote(name)),
				i18n.Sprintf("give the group in `consumers` another name"))
		}

		group := d.readObject(n, path, i18n.Sprintf("consumer group %s", quote(name)), "watchedGroup")
		d.plan.Watched = append(d.plan.Watched, workloads.WatchedGroup{Name: name, Topic: d.readGroupTopic(group)})
	})
}

func (d *decoder) watchedNames() (names []string) {
	for _, w := range d.plan.Watched {
		names = append(names, w.Name)
	}
	return names
}

// checkObservation reports what a plan that only observes cannot have. Outages are those of the run's
// own clients, and the probes of a fault would write to the cluster.
func (d *decoder) checkObservation(root *node) {
	if p := d.plan; p.ObservesOnly() && (p.Drill || len(p.Faults()) > 0) {
		d.Report(spanOf(root, "watch", p.Watched[0].Name), "watch",
			i18n.Sprintf("faults and `drill` need producers, and the workload only observes"),
			i18n.Sprintf("leave them out, because the run reports the brokers' events anyway, or give a phase `arrivals`"))
	}
}

// explainNeedsClients returns an error message if t is about the clients that an observation lacks.
func explainNeedsClients(t workloads.Threshold) (message, hint i18n.Message) {
	if t.Metric == results.MetricUnrecovered || strings.HasPrefix(t.Metric, "replication.") {
		return i18n.None, i18n.None
	}
	return i18n.Sprintf("%s needs the run's own messages, and the workload only observes", quote(t.Text)),
		i18n.Sprintf("give a phase `arrivals`, or use `lag bounded`, `lag.max`, `consumeRate` or `members.min`")
}
