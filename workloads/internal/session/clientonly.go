package session

import (
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/load"
)

// clientOnly is an external RocketMQ cluster on which the run has only the rights of producers and consumers. The run uses
// the topics and groups that exist, so clientOnly replaces each method of external that sends an admin request.
type clientOnly struct{ external }

func (t clientOnly) traits() traits { return traits{outlivesRun: true, needsPreflight: true} }

func (t clientOnly) checkReachable(ctx context.Context, _ profiles.Cluster) error {
	client := wire.NewInspector(t.cfg.Access.Load)
	defer client.Close()

	var topics []string
	for _, topic := range t.cfg.Plan.Topics {
		topics = append(topics, existingName(t.cfg.Profile, topic))
	}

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
	return inspector.client.BrokersOfTopic(ctx, cluster.NameServers(), existingName(t.cfg.Profile, t.cfg.Plan.Topics[0]))
}

// claim needs no lease, because the run creates nothing.
func (t clientOnly) claim(context.Context, driver.Admin, func(i18n.Message)) (release func()) {
	return func() {}
}

func (t clientOnly) loadTarget(cluster profiles.Cluster) load.Target {
	described := t.external.loadTarget(cluster)
	described.SharedGroups = sharedGroups(t.cfg)
	described.NodeStates = nil
	return described
}

// sharedGroups returns the plan's groups in which the user allows the run to consume messages that it did not send.
func sharedGroups(cfg *Config) (names []string) {
	for _, group := range cfg.Plan.Consumers {
		if cfg.Profile.AllowsSharing(group.Name) {
			names = append(names, group.Name)
		}
	}
	return names
}

// existingName returns the name that a topic of the plan has in client-only mode. For a topic with a count, it returns the
// first name.
func existingName(p *profiles.Profile, topic workloads.Topic) string {
	return workloads.TopicNames(load.InNamespace(p.Namespace, topic.Name), topic.Count)[0]
}
