package collect

import (
	"slices"

	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/workloads/internal/load/failover"
)

// NodeList returns the current nodes of the target; see load.Config.Nodes.
type NodeList func() []profiles.Node

// NameOf returns the name of the node at an address, or the address if the profile does not name it.
func (list NodeList) NameOf(address string) string {
	nodes := list()
	if i := slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Address == address }); i >= 0 {
		return nodes[i].Name
	}
	return address
}

// BrokersOf returns the names of the brokers that the node of a fault belongs to. There are none for a name server, a
// controller or a proxy.
func (list NodeList) BrokersOf(node string) (names []string) {
	for _, n := range list() {
		if n.Role == profiles.RoleBroker && (n.Name == node || faults.SelectsAll(node)) {
			names = append(names, n.Group)
		}
	}
	return names
}

// BrokersStoppedBy returns the brokers that cannot serve during a fault. A broker should go on serving without a slave,
// and a controller should replace its master.
func (list NodeList) BrokersStoppedBy(target failover.Target) []string {
	isReplaceable := target.Role == faults.Slave || target.Controller != ""
	if isReplaceable && !faults.SelectsAll(target.Name) {
		return nil
	}
	return list.BrokersOf(target.Name)
}

// IsOffPath returns history.Event.IsOffPath for the role of a profiles.Node.
func IsOffPath(role string) bool {
	return role == profiles.RoleNameServer || role == profiles.RoleController
}
