package load

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
)

// aim is the node that a fault is going to strike, as it was just before.
type aim struct {
	name       string   // of the node
	address    string   // of the node
	role       string   // name of its role; "" if it has none, or if that is not known
	broker     string   // name of the broker whose gap is watched: the node's own, or else the first one
	master     string   // address of that broker's master
	replicas   []string // addresses of all its replicas
	controller string   // address of the leading controller; "" if there is none
	ready      int      // replicas that could take the master's place
}

// ChooseTarget picks one of the nodes that match selector, which is a node's name or a role such as
// "any master".
func ChooseTarget(selector string, nodes []profiles.Node, roles *profiles.Roles, rng *rand.Rand) (aim, error) {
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
		return aim{}, fmt.Errorf("there is no %s now; there are %s", strings.TrimPrefix(selector, "any "), strings.Join(all, ", "))
	}
	return aimAt(matches[rng.IntN(len(matches))], roles), nil
}

func aimAt(n profiles.Node, r *profiles.Roles) aim {
	a := aim{name: n.Name, address: n.Address, role: r.Of(n).Name, controller: r.Leader}
	if len(r.Groups) == 0 {
		return a
	}
	own := slices.IndexFunc(r.Groups, func(g profiles.Group) bool { return g.Name == n.Group })
	watched := r.Groups[max(0, own)]
	a.broker, a.master = watched.Name, watched.Master
	for _, one := range watched.Replicas {
		a.replicas = append(a.replicas, one.Address)
	}
	return a
}
