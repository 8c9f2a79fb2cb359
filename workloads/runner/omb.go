package runner

import (
	"context"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
)

// warnIgnored warns about the keys of an OpenMessaging Benchmark driver file that have no effect.
func warnIgnored(p *profiles.Profile) []i18n.Message {
	if len(p.Ignored) == 0 {
		return nil
	}
	return []i18n.Message{
		i18n.Coded("profile.ignoredKeys", "these keys of %s have no effect: %s", p.File, strings.Join(p.Ignored, ", ")),
	}
}

// placedPlan returns the plan with the queues that each master of the cluster gets.
func (r *run) placedPlan(ctx context.Context, cluster profiles.Cluster) (*workloads.Plan, error) {
	if r.Profile.ClientOnly() || !slices.ContainsFunc(r.Plan.Topics, func(t workloads.Topic) bool { return t.Divided }) {
		return r.Plan, nil
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	roles, err := cluster.Roles(ctx)
	if err != nil && len(roles.Groups) == 0 { // if groups were found, the error is about controllers, which do not matter here
		return nil, i18n.Errorf("counting the masters: %w", explainAuthError(err, r.Profile))
	}
	return r.Plan.OnBrokers(len(roles.Groups)), nil
}
