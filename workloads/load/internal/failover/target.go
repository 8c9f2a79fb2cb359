package failover

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
)

// Target is the node of a fault, with the cluster's roles just before it.
type Target struct {
	Name         string
	Address      string
	Role         string   // "" if it has none, or if that is unknown
	Broker       string   // name of the broker whose gap is watched: the node's own, or else the first one
	Master       string   // address of that broker's master
	Replicas     []string // addresses of all its replicas
	Controller   string   // address of the leading controller; "" if there is none
	InSyncSlaves int      // replicas that could take the master's place
}

// ChooseTarget picks one of the nodes that match selector, which is a node's name or a role such as "any master".
func ChooseTarget(selector string, nodes []profiles.Node, roles *profiles.Roles, rng *rand.Rand) (Target, error) {
	wanted, _ := faults.ParseRole(selector)
	var matches []profiles.Node
	var all []string
	for _, n := range nodes {
		role := roles.Of(n)
		if n.Name == selector || wanted.Includes(role) {
			matches = append(matches, n)
		}
		all = append(all, strings.TrimSpace(n.Name+" "+role.Name))
	}
	if len(matches) == 0 {
		return Target{}, fmt.Errorf("there is no %s now; there are %s", strings.TrimPrefix(selector, "any "), strings.Join(all, ", "))
	}
	return targetOf(matches[rng.IntN(len(matches))], roles), nil
}

func targetOf(n profiles.Node, r *profiles.Roles) Target {
	a := Target{Name: n.Name, Address: n.Address, Role: r.Of(n).Name, Controller: r.Leader}
	if len(r.Groups) == 0 {
		return a
	}
	own := slices.IndexFunc(r.Groups, func(g profiles.Group) bool { return g.Name == n.Group })
	watched := r.Groups[max(0, own)]
	a.Broker, a.Master = watched.Name, watched.Master
	for _, one := range watched.Replicas {
		a.Replicas = append(a.Replicas, one.Address)
	}
	return a
}
