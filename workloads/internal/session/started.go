package session

import (
	"cmp"
	"context"
	"maps"
	"os"
	"slices"

	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/load"
)

// StartedConfig says how to start the nodes of a target.
type StartedConfig struct {
	Broker  map[string]string // the broker settings of the workload and the user, which override the profile's
	Data    string            // parent of the nodes' temporary data directory; default os.TempDir
	Command []string          // starts a Go node
	Pprof   bool              // Go nodes get a pprof endpoint
	Shared  *Shared           // keeps the nodes running for the next run; nil if they end with this run
}

// started is a target whose nodes are child processes. The run has written their settings, and is their only user.
type started struct {
	cfg      *Config
	dataLock *dirlock.Lock // held while the nodes have temporary data, unless a Shared has taken it over
}

func (t *started) needsPreflight() bool { return t.cfg.Profile.UsesProxy() }

func (t *started) open(ctx, abort context.Context) (cluster profiles.Cluster, err error) {
	options := t.cfg.clusterOptions()
	options.Overrides = brokerOverrides(t.cfg.Plan, t.cfg.Profile, t.cfg.Started.Broker)
	options.DataParent = t.cfg.Started.Data
	options.ClaimDataDir = t.claimData
	options.Command = t.cfg.Started.Command
	options.Pprof = t.cfg.Started.Pprof
	options.RollingRestarts = t.cfg.Plan.RollingRestarts()

	if shared := t.cfg.Started.Shared; shared != nil {
		cluster, err = shared.acquire(ctx, abort, t, options)
	} else {
		cluster, err = t.startNodes(ctx, options)
	}
	return cluster, startError(err)
}

// brokerOverrides returns the requested broker settings, and the one that topics of mixed type need behind a proxy.
func brokerOverrides(plan *workloads.Plan, p *profiles.Profile, requested map[string]string) map[string]string {
	overrides := map[string]string{}
	maps.Copy(overrides, requested)

	isMixed := func(topic workloads.Topic) bool { return driver.TopicType(plan, topic.Name) == driver.TypeMixed }
	if p.UsesProxy() && slices.ContainsFunc(plan.Topics, isMixed) {
		overrides["enableMixedMessageType"] = cmp.Or(overrides["enableMixedMessageType"], "true")
	}
	return overrides
}

func (t *started) startNodes(ctx context.Context, options profiles.Options) (profiles.Cluster, error) {
	for _, dir := range dirlock.RemoveAbandoned(cmp.Or(options.DataParent, os.TempDir())) {
		t.cfg.Note(i18n.Sprintf("Removed the data of a run that was killed: %s", dir))
	}

	t.cfg.Note(i18n.Sprintf("Starting %s …", t.cfg.Profile.Name))
	return t.cfg.Profile.Start(ctx, options)
}

// claimData locks the nodes' temporary data directory; see dirlock.RemoveAbandoned.
func (t *started) claimData(dir string) {
	t.release() // an earlier attempt to start may have locked another directory

	var err error
	if t.dataLock, err = dirlock.Claim(dir); err != nil {
		t.cfg.Log.Warn("the nodes' temporary data will stay if this process is killed", "error", err)
	}
}

func (t *started) release() {
	_ = t.dataLock.Close() // the locked directory is already removed
}

// checkReachable has nothing to check, because the nodes listen where the run has told them to.
func (t *started) checkReachable(context.Context, profiles.Cluster) error { return nil }

func (t *started) probeEnvironment(dataDir string) results.Environment {
	environment := results.Probe(dataDir)
	if warning := warnInMemory(environment, dataDir); !warning.IsZero() {
		t.cfg.Note(warning)
	}
	return environment
}

// warnInMemory returns a warning if the brokers' data in dir is on an in-memory file system, and otherwise the zero
// Message.
func warnInMemory(e results.Environment, dir string) i18n.Message {
	if e.Filesystem != "tmpfs" && e.Filesystem != "ramfs" {
		return i18n.None
	}
	return i18n.Sprintf("The brokers' data is in memory (%s, on %s), where flushing costs nearly nothing: "+
		"to measure a disk, name a directory on it with --data.", dir, e.Filesystem)
}

func (t *started) newAdmin(cluster profiles.Cluster) (driver.Admin, error) {
	return newWireAdmin(t.cfg, cluster)
}

func (t *started) queryNodes(ctx context.Context, inspector inspector, _ profiles.Cluster, known []results.Node) []results.Node {
	queryEach(ctx, known, inspector.fetchSettings)
	return known
}

func (t *started) queryBrokers(ctx context.Context, inspector inspector, cluster profiles.Cluster) BrokerState {
	return inspector.queryBrokers(ctx, inspector.client.Brokers(ctx, cluster.NameServers(), t.cfg.Profile.Cluster))
}

// checkVersions has nothing to check, because the profile names the versions, which package compat has seen.
func (t *started) checkVersions([]results.Node) error { return nil }

func (t *started) settingsOf(running inforce.Cluster) inforce.Target {
	return inforce.Started{Cluster: running}
}

func (t *started) loadTarget(cluster profiles.Cluster) load.Target {
	return load.Target{
		Faults:      faultInjector{Cluster: cluster},
		Maintenance: cluster.Maintenance(),
		NodeStates:  nodeStates(cluster, t.cfg.Record.Nodes, t.cfg.brokerResponds),
	}
}

func (t *started) unprofiledNodes(cluster profiles.Cluster) (names []string) {
	for _, node := range cluster.Nodes() {
		if node.Kind != profiles.Go {
			names = append(names, node.Name)
		}
	}
	return names
}
