package session

import (
	"context"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/load"
)

// target is what differs between the kinds of target: started, external and clientOnly.
type target interface {
	// needsPreflight reports whether the target may refuse the run's clients, so that they are checked before the load.
	needsPreflight() bool

	// open returns the running cluster. release frees what open has acquired besides, also if open has failed.
	open(ctx, abort context.Context) (profiles.Cluster, error)
	release()
	// checkReachable returns an error if the cluster sends clients to addresses that they cannot use.
	checkReachable(ctx context.Context, cluster profiles.Cluster) error
	// probeEnvironment describes this machine, with the disk of dataDir if the brokers write to it.
	probeEnvironment(dataDir string) results.Environment

	// newAdmin returns the admin client for a RocketMQ cluster.
	newAdmin(cluster profiles.Cluster) (driver.Admin, error)

	// queryNodes returns the known nodes of a RocketMQ cluster with what they report, followed by the nodes that only the
	// cluster knows.
	queryNodes(ctx context.Context, inspector inspector, cluster profiles.Cluster, known []results.Node) []results.Node
	// queryBrokers returns the current state of the brokers of a RocketMQ cluster.
	queryBrokers(ctx context.Context, inspector inspector, cluster profiles.Cluster) BrokerState
	// checkVersions returns a usage error if the version of a broker lacks a feature that the plan needs.
	checkVersions(nodes []results.Node) error
	// settingsOf says how the settings of the running nodes are verified and recorded.
	settingsOf(running inforce.Cluster) inforce.Target

	// loadTarget returns the fields of Session.LoadTarget that depend on the kind of target.
	loadTarget(cluster profiles.Cluster) load.Target
	// unprofiledNodes implements Session.UnprofiledNodes.
	unprofiledNodes(cluster profiles.Cluster) []string
}

// newTarget decides which kind of target a run has.
func newTarget(cfg *Config) target {
	switch {
	case cfg.Profile.StartsNodes():
		return &started{cfg: cfg}
	case cfg.Profile.ClientOnly():
		return clientOnly{external{cfg: cfg}}
	}
	return external{cfg: cfg}
}
