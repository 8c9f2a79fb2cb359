package language

import (
	"regexp"
	"slices"

	"rmqbench/internal/i18n"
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
