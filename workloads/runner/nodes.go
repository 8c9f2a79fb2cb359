package runner

import (
	"cmp"
	"context"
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

// inspectTimeout bounds one round of queries to all nodes.
const inspectTimeout = 10 * time.Second

// describeNodes returns every node of the target with the settings that it reports. In an external cluster,
// brokers are discovered through the name servers, and controllers through the brokers.
func (r *run) describeNodes(ctx context.Context, cluster profiles.Cluster) []results.Node {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	client := wire.NewInspector(r.access)
	defer client.Close()
	var nodes []results.Node
	for _, n := range cluster.Nodes() {
		nodes = append(nodes, results.Node{Name: n.Name, Role: n.Role, Address: n.Address, Version: n.Version, Command: n.Command})
	}
	if r.Profile.Kind == profiles.External {
		nodes = append(nodes, newNodes(nodes, registeredBrokers(ctx, client, cluster.NameServers(), r.Profile.Cluster))...)
	}
	r.fetchSettings(ctx, client, nodes)
	if r.Profile.Kind == profiles.External {
		found := newNodes(nodes, controllersOf(nodes))
		r.fetchSettings(ctx, client, found)
		nodes = append(nodes, found...)
	}
	return nodes
}

// newNodes returns the found nodes whose address is not in known. The profile's names for nodes take
// precedence.
func newNodes(known, found []results.Node) []results.Node {
	return slices.DeleteFunc(found, func(n results.Node) bool {
		return slices.ContainsFunc(known, func(k results.Node) bool { return k.Address == n.Address })
	})
}

// fetchSettings queries all nodes concurrently. A node that does not respond is only logged.
func (r *run) fetchSettings(ctx context.Context, client *wire.Inspector, nodes []results.Node) {
	var all sync.WaitGroup
	for i := range nodes {
		n := &nodes[i]
		all.Go(func() {
			settings, err := client.Settings(ctx, n.Role, n.Address)
			if err != nil {
				r.log.Warn("fetching the settings of a node", "node", n.Name, "error", err)
			}
			n.Settings = settings
		})
	}
	all.Wait()
}

// registeredBrokers returns the brokers that the name servers know. A master is named after its broker, and a
// slave has its ID appended: "broker-a/1".
func registeredBrokers(ctx context.Context, client *wire.Inspector, nameServers []string, cluster string) (all []results.Node) {
	brokers := client.Brokers(ctx, nameServers, cluster)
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

// mergeNodeSettings adds the reported settings to the nodes whose resources were monitored, and appends the
// other nodes.
func mergeNodeSettings(watched, reported []results.Node) []results.Node {
	for _, t := range reported {
		i := slices.IndexFunc(watched, func(n results.Node) bool { return n.Name == t.Name })
		if i < 0 {
			watched = append(watched, t)
			continue
		}
		watched[i].Settings, watched[i].Command = t.Settings, cmp.Or(watched[i].Command, t.Command)
	}
	return watched
}

// BrokerState is what the name servers and the masters report at one moment.
type BrokerState struct {
	Masters  int
	Replicas int   // of the largest broker group, including its master
	LogBytes int64 // sum of the masters' commit log offsets; -1 if a master did not respond or none is known
}

// inspect reports the state of the brokers to Options.Inspect.
func (r *run) inspect(ctx context.Context, cluster profiles.Cluster) {
	if r.Options.Inspect == nil {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()
	client := wire.NewInspector(r.access)
	defer client.Close()
	brokers := client.Brokers(ctx, cluster.NameServers(), r.Profile.Cluster)
	state, known := BrokerState{Masters: len(brokers)}, len(brokers) > 0
	for _, replicas := range brokers {
		end, err := client.LogEnd(ctx, replicas[0])
		state.Replicas, state.LogBytes, known = max(state.Replicas, len(replicas)), state.LogBytes+end, known && err == nil
	}
	if !known {
		state.LogBytes = -1
	}
	r.Options.Inspect(state)
}
