package session

import (
	"context"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/resources"
)

// clientOnly is an external RocketMQ cluster on which the run has only the rights of producers and consumers. The run uses
// the topics and groups that exist, so clientOnly replaces each method of external that sends an admin request.
type clientOnly struct{ external }

func (t clientOnly) checkReachable(ctx context.Context, _ profiles.Cluster) error {
	client := wire.NewInspector(t.cfg.Access.Load)
	defer client.Close()

	topics := t.loadedTopics()
	if t.cfg.Profile.UsesProxy() {
		return checkProxyRoutes(ctx, t.cfg, client, topics)
	}
	return checkMasters(ctx, firstRoutes(ctx, t.cfg.Profile.NameServers, topics, client.Advertised))
}

func (t clientOnly) newAdmin(cluster profiles.Cluster) (driver.Admin, error) {
	addresses := remotingAddresses(t.cfg, cluster)
	if len(addresses) == 0 {
		return noAdmin{}, nil
	}
	return newClientOnlyAdmin(t.cfg, addresses)
}

// queryNodes asks only for versions, which needs no admin rights.
func (t clientOnly) queryNodes(
	ctx context.Context, inspector inspector, cluster profiles.Cluster, known []results.Node,
) []results.Node {
	nodes := append(known, withoutKnown(brokerNodes(t.listBrokers(ctx, inspector, cluster)), known)...)
	queryEach(ctx, nodes, inspector.fetchVersion)
	return nodes
}

func (t clientOnly) queryBrokers(ctx context.Context, inspector inspector, cluster profiles.Cluster) BrokerState {
	return countBrokers(t.listBrokers(ctx, inspector, cluster))
}

// listBrokers takes the brokers from the route of the first topic.
func (t clientOnly) listBrokers(ctx context.Context, inspector inspector, cluster profiles.Cluster) brokerAddresses {
	return inspector.client.BrokersOfTopic(ctx, cluster.NameServers(), t.loadedTopics()[0])
}

func (t clientOnly) loadTarget(cluster profiles.Cluster) load.Target {
	described := t.external.loadTarget(cluster)
	described.NodeStates = nil
	return described
}

// loadedTopics returns the names on the target of the workload's topics that the run sends to or
// consumes, or else observes. Of a topic with a count, it returns the first name.
func (t clientOnly) loadedTopics() (names []string) {
	for _, topic := range t.cfg.resources.OfKind(resources.Topic) {
		if topic.Purpose == "" && (topic.IsLoaded() || t.cfg.Plan.ObservesOnly()) {
			names = append(names, topic.Names()[0])
		}
	}
	return names
}
