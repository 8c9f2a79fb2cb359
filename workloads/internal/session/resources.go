package session

import (
	"context"
	"maps"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/resources"
)

// NewPolicy returns the policy of a run on the target of a profile, without a RunID. broker is as in
// StartedConfig.
func NewPolicy(plan *workloads.Plan, p *profiles.Profile, effects driver.SideEffects, broker map[string]string) resources.Policy {
	policy := resources.Policy{
		Cluster:      p.Cluster,
		Namespace:    p.Namespace,
		ClientOnly:   p.ClientOnly(),
		SharedGroups: p.SharedGroups,
		GRPC:         p.Protocol == profiles.GRPC,
		SideEffects:  effects,
	}

	if p.StartsNodes() {
		policy.BrokerKeys = slices.Sorted(maps.Keys(brokerOverrides(plan, p, broker)))
	} else {
		policy.External = true
		policy.Isolate = !policy.ClientOnly
		policy.Leases = p.IsRocketMQ()
	}
	return policy
}

// MissingSafeguards says which safeguards cannot work on the target of a profile.
func MissingSafeguards(plan *workloads.Plan, p *profiles.Profile) (warnings []i18n.Message) {
	if p.StartsNodes() || plan.ObservesOnly() {
		return nil
	}

	if p.ClientOnly() || !p.IsRocketMQ() {
		warnings = append(warnings, i18n.Sprintf("The run cannot see the brokers' disks, so nothing stops it if it fills one."))
	}
	if p.Cluster != "" && p.NamesOnlyProxies() && p.Protocol == profiles.GRPC {
		warnings = append(warnings, i18n.Sprintf("The run cannot check that its topics are in cluster %s, because gRPC "+
			"does not show that: add --namesrv HOST:PORT.", p.Cluster))
	}
	return warnings
}

// locateResources calls resources.Set.Locate with the current routes.
func (s *Session) locateResources(ctx context.Context) (resources.Set, error) {
	const inFlight = 32
	client := wire.NewInspector(s.cfg.Access.Load)
	defer client.Close()

	return s.cfg.resources.Locate(s.cfg.Profile.Cluster, func(topic resources.Resource) ([]string, error) {
		names := topic.Names()
		found := make([][]string, len(names))
		err := driver.ForEach(ctx, len(names), inFlight, func(ctx context.Context, i int) (err error) {
			found[i], err = s.findClusters(ctx, client, names[i])
			return err
		})

		// Without a named cluster nothing depends on the response, and the preflight explains a failure better.
		if err != nil && s.cfg.Profile.Cluster != "" {
			return nil, i18n.Errorf("looking up the existing topic %s: %w", topic.DescribeNames(), err)
		}
		return slices.Compact(slices.Sorted(slices.Values(slices.Concat(found...)))), nil
	})
}

func (s *Session) findClusters(ctx context.Context, client *wire.Inspector, topic string) ([]string, error) {
	addresses := remotingAddresses(s.cfg, s.cluster)
	clusters, err := client.ClustersOfTopic(ctx, addresses, topic)

	// gRPC clients fall back to the name without its namespace.
	bare, hasNamespace := strings.CutPrefix(topic, s.cfg.Profile.Namespace+"%")
	if err == nil && len(clusters) == 0 && hasNamespace && s.cfg.Policy.GRPC {
		return client.ClustersOfTopic(ctx, addresses, bare)
	}
	return clusters, err
}
