package session

import (
	"context"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/usage"
)

// ExternalConfig says how to treat a cluster that is already running.
type ExternalConfig struct {
	// Declared has the timing settings that the user says the brokers have.
	Declared map[string]string
	// EarlierRuns has the IDs of the runs whose unconsumed messages this run may consume.
	EarlierRuns []string
	// StartCaughtUp is as in load.Target.
	StartCaughtUp bool
	// Operator carries out the faults.
	Operator profiles.Operator
	// Confirm asks the user whether the run may send to existing topics. It returns nil if the user consents.
	Confirm func(ctx context.Context, consequences i18n.Message) error
	// BeforeExit registers a cleanup that must finish even if the process exits right after an abort.
	BeforeExit func(cleanup func())
}

// external is a cluster that is already running, and on which the run has admin rights. It may have other users, so the
// run changes none of its settings, creates topics and groups of its own, and deletes them at the end.
type external struct{ cfg *Config }

func (t external) needsPreflight() bool { return true }

func (t external) open(ctx, abort context.Context) (profiles.Cluster, error) {
	located, err := t.cfg.Profile.Locate(ctx)
	if err != nil {
		return nil, err
	}
	t.cfg.Profile = located

	if err := checkPorts(ctx, t.cfg); err != nil {
		return nil, err
	}

	options := t.cfg.clusterOptions()
	options.Operator = t.cfg.External.Operator
	cluster, err := t.cfg.Profile.Start(ctx, options)
	if err != nil {
		return nil, startError(err)
	}

	// Nothing else would restart the nodes that a fault has stopped.
	t.cfg.External.BeforeExit(func() { _ = cluster.Stop(abort) })
	return cluster, nil
}

func (t external) release() {}

func (t external) checkReachable(ctx context.Context, cluster profiles.Cluster) error {
	if t.cfg.Driver.NewAdmin != nil {
		return checkHandshake(ctx, t.cfg, cluster)
	}

	client := wire.NewInspector(t.cfg.Access.Load)
	defer client.Close()

	lookup, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	// The run's topics do not exist yet, but every broker has a topic named after itself.
	var topics []string
	masters := map[string]string{}
	for name, replicas := range client.Brokers(lookup, t.cfg.Profile.NameServers, t.cfg.Profile.Cluster) {
		topics = append(topics, name)
		if replicas[0] != "" {
			masters[name] = replicas[0]
		}
	}

	if err := checkMasters(ctx, masters); err != nil {
		return err
	}
	return checkProxyRoutes(ctx, t.cfg, client, topics)
}

// probeEnvironment leaves out the disk, because the brokers' data is not on this machine.
func (t external) probeEnvironment(dataDir string) results.Environment {
	environment := results.Probe(dataDir)
	environment.Filesystem = ""
	environment.Disk = results.Disk{}
	return environment
}

func (t external) newAdmin(cluster profiles.Cluster) (driver.Admin, error) {
	return newWireAdmin(t.cfg, cluster)
}

// queryNodes discovers the brokers through the name servers, and the controllers through the brokers.
func (t external) queryNodes(
	ctx context.Context, inspector inspector, cluster profiles.Cluster, known []results.Node,
) []results.Node {
	brokers := inspector.client.Brokers(ctx, cluster.NameServers(), t.cfg.Profile.Cluster)
	nodes := append(known, withoutKnown(brokerNodes(brokers), known)...)
	queryEach(ctx, nodes, inspector.fetchVersion, inspector.fetchSettings)

	controllers := withoutKnown(controllersOf(nodes), nodes)
	queryEach(ctx, controllers, inspector.fetchSettings)
	return append(nodes, controllers...)
}

func (t external) queryBrokers(ctx context.Context, inspector inspector, cluster profiles.Cluster) BrokerState {
	return inspector.queryBrokers(ctx, inspector.client.Brokers(ctx, cluster.NameServers(), t.cfg.Profile.Cluster))
}

func (t external) checkVersions(nodes []results.Node) error {
	for _, node := range nodes {
		if node.Role != profiles.RoleBroker || node.Version == "" {
			continue
		}

		capabilities := driver.Capabilities{
			Provider:    i18n.Sprintf("%s at %s", node.Name, node.Address),
			Unsupported: func(f workloads.Feature) i18n.Message { return profiles.VersionLacks(node.Version, string(f)) },
		}
		if err := driver.CheckNeeds(t.cfg.Plan.Needs(), capabilities); err != nil {
			return usage.Wrap(err)
		}
	}

	return nil
}

func (t external) settingsOf(running inforce.Cluster) inforce.Target {
	return inforce.External{Cluster: running}
}

// defaultAbortAfter is how long most sends may fail before a run spares an external cluster, on which other users may
// depend. It is longer than a failover plus the 30 s after which clients refresh their routes.
const defaultAbortAfter = time.Minute

func (t external) loadTarget(cluster profiles.Cluster) load.Target {
	cfg := t.cfg
	described := load.Target{
		HasOtherUsers: true,
		HasOwnClock:   true,
		EarlierRuns:   cfg.External.EarlierRuns,
		StartCaughtUp: cfg.External.StartCaughtUp,
		Confirm:       func(ctx context.Context) error { return confirmSending(ctx, cfg) },
	}

	if !cfg.Plan.Drill { // a drill expects outages
		described.AbortAfter = defaultAbortAfter
	}
	if len(cfg.Profile.Nodes) > 0 || cfg.Profile.HasPods() { // otherwise the profile does not say how to inject a fault
		described.Faults = faultInjector{Cluster: cluster, mustRestore: true}
	}
	if cfg.Profile.System.HasNameServers() {
		states := nodeStates(cluster, cfg.Record.Nodes, cfg.brokerResponds)
		described.NodeStates = withVersions(states, cfg.Record.Nodes, cfg.fetchVersion)
	}
	return described
}

func (t external) unprofiledNodes(profiles.Cluster) []string { return []string{t.cfg.Profile.Name} }
