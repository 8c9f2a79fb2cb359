package profiles

import (
	"cmp"
	"maps"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/target"
)

// defaultHeap is the heap of brokers that change from Go to Java. It is that of the built-in profiles with replicas.
const defaultHeap = "1g"

// Deployment is what the nodes of a cluster run after a rolling restart.
type Deployment struct {
	// Profile has the nodes of the original profile, in the same order.
	Profile *Profile
	// Broker has the broker settings that rolling restarts have changed. They override all others.
	Broker map[string]string
}

// Deployments returns the result of each of a series of rolling restarts. It returns an error if p cannot have rolling
// restarts, or if the nodes of a deployment would form no cluster. It does not check settings; see CheckSettings.
func (p *Profile) Deployments(restarts []*faults.RollingRestart) (all []Deployment, _ error) {
	switch {
	case len(restarts) == 0:
		return nil, nil
	case !p.StartsNodes():
		return nil, i18n.Errorf("rollingRestart needs a cluster that the run starts; " +
			"on your own cluster, run drill.yaml while you restart the nodes")
	case !p.IsRocketMQ():
		return nil, i18n.Errorf("rollingRestart follows RocketMQ's procedure, so it is not possible on %s; "+
			"use the fault restart", p.Name)
	}

	original := Deployment{Profile: p}
	current := original
	for _, restart := range restarts {
		if restart.Rollback {
			current = original
		}
		if _, changesPort := restart.Broker["listenPort"]; changesPort {
			return nil, i18n.Errorf("rollingRestart cannot change listenPort: leave it out")
		}

		next := Deployment{Profile: current.Profile.withVersion(restart.Version), Broker: merged(current.Broker, restart.Broker)}
		if problems := next.Profile.adapter(Options{}).CheckTopology(); len(problems) > 0 { // replicas have the same problem
			return nil, i18n.Errorf("rollingRestart to version %s: %w", restart.Version, problems[0])
		}

		all = append(all, next)
		current = next
	}

	return all, nil
}

// withVersion returns the profile after faults.RollingRestart.Version has been applied. Only brokers change their
// implementation, because Go's and Java's controllers can neither form one group nor read each other's stores.
func (p *Profile) withVersion(version string) *Profile {
	if version == "" {
		return p
	}

	changed := *p
	kind := Go
	if version != faults.Refbroker {
		kind = Java
		changed.Java.Version = version
		changed.Java.VersionRequired = true
		changed.Java.Heap = cmp.Or(p.Java.Heap, defaultHeap)
	}

	changed.Nodes = slices.Clone(p.Nodes)
	for _, i := range p.spec().WithRole(target.RoleBroker) {
		changed.Nodes[i].Kind = kind
	}
	return &changed
}

// merged returns a new map with the entries of both maps. Those of later take precedence.
func merged(earlier, later map[string]string) map[string]string {
	all := map[string]string{}
	maps.Copy(all, earlier)
	maps.Copy(all, later)
	return all
}
