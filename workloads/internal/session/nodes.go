package session

import (
	"cmp"
	"context"
	"log/slog"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
)

const (
	// inspectTimeout bounds one round of queries to all nodes.
	inspectTimeout = 10 * time.Second
	// slaveTimeout replaces inspectTimeout for the slaves that were discovered, so that a frozen slave does not delay the load.
	slaveTimeout = 2 * time.Second
)

// brokerAddresses has the addresses of replicas by broker name and broker ID. A master has the ID 0.
type brokerAddresses = map[string]map[int64]string

// inspector asks the nodes of a RocketMQ cluster about themselves. A node that does not respond is only logged.
type inspector struct {
	client *wire.Inspector
	log    *slog.Logger
}

func (s *Session) newInspector() inspector {
	return inspector{client: wire.NewInspector(s.cfg.Access.Admin), log: s.cfg.Log}
}

// describeNodes returns every node of the target with the settings that it reports.
func (s *Session) describeNodes(ctx context.Context) []results.Node {
	var known []results.Node
	for _, n := range s.cluster.Nodes() {
		known = append(known, results.Node{Name: n.Name, Role: n.Role, Address: n.Address, Version: n.Version, Command: n.Command})
	}
	if !s.cfg.Profile.System.ReportsSettings() {
		return known
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	inspector := s.newInspector()
	defer inspector.client.Close()
	return s.target.queryNodes(ctx, inspector, s.cluster, known)
}

// queryEach makes all queries of all nodes concurrently. Each query must write a field of its own.
func queryEach(ctx context.Context, nodes []results.Node, queries ...func(context.Context, *results.Node)) {
	var all sync.WaitGroup
	for i := range nodes {
		timeout := inspectTimeout
		if isSlave := strings.Contains(nodes[i].Name, "/"); isSlave { // see brokerNodes
			timeout = slaveTimeout
		}

		for _, query := range queries {
			all.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, timeout)
				defer cancel()
				query(ctx, &nodes[i])
			})
		}
	}

	all.Wait()
}

func (in inspector) fetchVersion(ctx context.Context, node *results.Node) {
	if node.Role != profiles.RoleBroker && node.Role != profiles.RoleNameServer {
		return
	}

	var err error
	if node.Version, err = in.client.Version(ctx, node.Role, node.Address); err != nil {
		in.log.Warn("fetching the version of a node", "node", node.Name, "error", err)
	}
}

func (in inspector) fetchSettings(ctx context.Context, node *results.Node) {
	if node.Role == profiles.RoleProxy { // a proxy has no request that returns its settings
		return
	}

	var err error
	if node.Settings, err = in.client.Settings(ctx, node.Role, node.Address); err != nil {
		in.log.Warn("fetching the settings of a node", "node", node.Name, "error", err)
	}
}

// withoutKnown returns the found nodes whose address is not in known. The profile's names for nodes take precedence.
func withoutKnown(found, known []results.Node) []results.Node {
	return slices.DeleteFunc(found, func(n results.Node) bool {
		return slices.ContainsFunc(known, func(k results.Node) bool { return k.Address == n.Address })
	})
}

// brokerNodes returns a node for each replica. A master is named after its broker, and a
// slave has its ID appended: "broker-a/1".
func brokerNodes(brokers brokerAddresses) (all []results.Node) {
	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		replicas := brokers[name]
		for _, id := range slices.Sorted(maps.Keys(replicas)) {
			n := results.Node{Name: name, Role: profiles.RoleBroker, Address: replicas[id]}
			if id != 0 {
				n.Name += "/" + strconv.FormatInt(id, 10)
			}
			all = append(all, n)
		}
	}

	return all
}

// controllersOf returns the controllers that the brokers are configured with.
func controllersOf(brokers []results.Node) (all []results.Node) {
	for _, b := range brokers {
		if b.Role != profiles.RoleBroker || b.Settings["enableControllerMode"] != "true" {
			continue
		}

		for address := range strings.SplitSeq(b.Settings["controllerAddr"], ";") {
			known := slices.ContainsFunc(all, func(n results.Node) bool { return n.Address == address })
			if address != "" && !known {
				all = append(all, results.Node{Name: address, Role: profiles.RoleController, Address: address})
			}
		}
	}

	return all
}

// nodeStates returns a query for the current state of the described nodes. responds asks a broker that is not
// registered, because a name server that has restarted or stalled forgets brokers that are up.
func nodeStates(
	cluster profiles.Cluster, described []results.Node, responds func(ctx context.Context, address string) bool,
) func(context.Context) []results.NodeState {
	return func(ctx context.Context) (states []results.NodeState) {
		roles, err := cluster.Roles(ctx) // with an error, some roles stay unknown
		running := cluster.Nodes()

		// A broker may return under another address, as a pod does. Then only the number shows that all are back.
		registered := 0
		for _, group := range roles.Groups {
			registered += len(group.Replicas)
		}
		brokers := slices.DeleteFunc(slices.Clone(described), func(n results.Node) bool { return n.Role != profiles.RoleBroker })
		isComplete := registered == len(brokers)

		for _, d := range described {
			node := profiles.Node{Role: d.Role, Address: d.Address, Kind: profiles.External} // a node that was discovered
			if i := slices.IndexFunc(running, func(n profiles.Node) bool { return n.Name == d.Name }); i >= 0 {
				node = running[i]
			}

			state := results.NodeState{Name: d.Name, Type: d.Role, Role: roles.Of(node).Name, Broker: roles.Of(node).Group}
			switch {
			case node.PID != 0:
				state.Up = new(true)
			case node.IsDown():
				state.Up = new(false)
			case err == nil && node.Role == profiles.RoleBroker: // without a process to look at, its role shows that it is up
				state.Up = new(state.Role != "" || isComplete || responds(ctx, node.Address))
			}
			states = append(states, state)
		}

		return states
	}
}

// withVersions makes a query of nodeStates report the new version of a node that was down. fetch returns
// "" if the node does not tell, and is then asked again. The result is not safe for concurrent use.
func withVersions(
	query func(context.Context) []results.NodeState, described []results.Node, fetch func(context.Context, results.Node) string,
) func(context.Context) []results.NodeState {
	wasDown := make([]bool, len(described))
	changed := make([]string, len(described))

	return func(ctx context.Context) []results.NodeState {
		states := query(ctx)
		for i, node := range described {
			switch up := states[i].Up; {
			case up == nil || node.Version == "":
			case !*up:
				wasDown[i] = true
			case wasDown[i]:
				version := fetch(ctx, node)
				wasDown[i] = version == ""
				if version != "" && version != cmp.Or(changed[i], node.Version) {
					changed[i] = version
				}
			}
			states[i].Version = changed[i]
		}
		return states
	}
}

// fetchVersion returns the version of a node of RocketMQ, or "" if the node does not tell it within a second.
func (c *Config) fetchVersion(ctx context.Context, node results.Node) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	client := wire.NewInspector(c.Access.Admin)
	defer client.Close()

	version, err := client.Version(ctx, node.Role, node.Address)
	if err != nil {
		c.Log.Debug("fetching the version of a node", "node", node.Name, "error", err)
	}
	return version
}

// brokerResponds reports whether a broker of RocketMQ answers a query within a second, which spares the
// other nodes a long wait for their states.
func (c *Config) brokerResponds(ctx context.Context, address string) bool {
	if !c.Profile.System.HasNameServers() {
		return false
	}

	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	client := wire.NewInspector(c.Access.Admin)
	defer client.Close()
	_, err := client.Version(ctx, profiles.RoleBroker, address) // any client may ask that, and it costs nothing
	return err == nil
}

// BrokerState is what the name servers and the masters report at one moment.
type BrokerState struct {
	Masters  int
	Replicas int   // of the largest broker group, including its master
	LogBytes int64 // sum of the masters' commit log offsets; -1 if a master did not respond or none is known
}

// QueryBrokers returns the current state of the brokers.
func (s *Session) QueryBrokers(ctx context.Context) BrokerState {
	if !s.cfg.Profile.System.HasNameServers() {
		return BrokerState{Masters: 1, Replicas: len(s.cluster.Nodes()), LogBytes: -1}
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	inspector := s.newInspector()
	defer inspector.client.Close()
	return s.target.queryBrokers(ctx, inspector, s.cluster)
}

// countBrokers returns the state of brokers whose logs are not known.
func countBrokers(brokers brokerAddresses) BrokerState {
	state := BrokerState{Masters: len(brokers), LogBytes: -1}
	for _, replicas := range brokers {
		state.Replicas = max(state.Replicas, len(replicas))
	}
	return state
}

// queryBrokers is countBrokers with the size of the masters' logs, if all of them respond.
func (in inspector) queryBrokers(ctx context.Context, brokers brokerAddresses) BrokerState {
	state := countBrokers(brokers)
	if len(brokers) == 0 {
		return state
	}

	var total int64
	for _, replicas := range brokers {
		end, err := in.client.LogEnd(ctx, replicas[0])
		if err != nil {
			return state
		}
		total += end
	}

	state.LogBytes = total
	return state
}
