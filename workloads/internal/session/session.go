// Package session is a run's relation to its target, from the first connection to the last.
//
// There are three kinds of target: one that the run starts, an external one on which the run creates topics of its own,
// and a client-only one on which it uses the topics and groups that exist. newTarget chooses the kind once, and everything
// in which they differ is behind the interface target. The caller takes the same steps with each of them:
//
//	Open → Connect → Watch → Inspect → WarmUp → Claim → the load → Conclude → Close
//
// A Session belongs to one goroutine. The functions that LoadTarget hands to the engine may be called from others.
package session

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"slices"
	"sync"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/analysis/diagnosis"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/resources"
	"rmqbench/workloads/internal/sampling"
)

// Config describes the target of one run. The session adds what it learns about the target to Record.
type Config struct {
	Plan    *workloads.Plan
	Profile *profiles.Profile
	Driver  driver.Spec
	Access  access.Access
	Record  *results.Run

	// Policy decides what the run touches; see NewPolicy.
	Policy resources.Policy
	// Dir is the directory of the run.
	Dir string
	// HasFleet says that other processes generate the load, so that the clients of this one are not measured.
	HasFleet bool

	// Started applies if the run starts the nodes, and External if it does not.
	Started  StartedConfig
	External ExternalConfig

	Note func(i18n.Message) // tells the user something
	Log  *slog.Logger

	resources resources.Set // set by Open
}

func (c *Config) protocol() profiles.Protocol { return c.Profile.Protocol }

// clusterOptions returns the options that every kind of target starts or attaches its cluster with.
func (c *Config) clusterOptions() profiles.Options {
	return profiles.Options{
		Dir:    filepath.Join(c.Dir, "nodes"),
		Admin:  c.Access.Admin,
		TLS:    c.Access.Load.TLS,
		Faults: faultActions(c.Plan),
		Notice: c.Note,
	}
}

// Session is an open target.
type Session struct {
	cfg     *Config
	target  target
	cluster profiles.Cluster
	stop    func() error
	locate  func(context.Context) (resources.Set, error) // locateResources, except in tests

	exits  *exitWatcher      // set by Watch
	timing map[string]string // set by Inspect; see load.Scope.Broker

	mu       sync.Mutex // guards warnings, to which the safeguards of Watch add
	warnings []i18n.Message
}

// Open starts the target or connects to it, and checks that the run's clients can reach it. When abort ends, the target
// is stopped at once, which also unblocks everything that waits for its nodes. The caller must close the session.
func Open(ctx, abort context.Context, cfg Config) (*Session, error) {
	cfg.resources = resources.List(cfg.Plan, cfg.Policy)
	s := &Session{cfg: &cfg, target: newTarget(&cfg)}
	s.locate = s.locateResources

	var err error
	if s.cluster, err = s.target.open(ctx, abort); err != nil {
		s.target.release()
		return nil, err
	}

	cancelAbort := context.AfterFunc(abort, func() { _ = s.cluster.Stop(abort) }) // Close calls Stop again
	s.stop = func() error {
		defer cancelAbort()
		return s.cluster.Stop(abort)
	}

	if err := s.checkReachable(ctx); err != nil {
		return nil, s.Close(err)
	}
	if cfg.resources, err = s.locate(ctx); err != nil {
		return nil, s.Close(s.explain(err))
	}

	cfg.Record.Environment = s.target.probeEnvironment(s.DataDir())
	return s, nil
}

func (s *Session) checkReachable(ctx context.Context) error {
	if err := s.target.checkReachable(ctx, s.cluster); err != nil || !s.cfg.Profile.UsesProxy() {
		return err
	}

	endpoints := s.cluster.Endpoints(s.cfg.protocol())
	s.cfg.Record.Profile.Endpoints = endpoints
	return s.checkProxyFeatures(ctx, endpoints)
}

// Close stops the nodes that the run has started, and undoes its faults. It returns problem, which is the outcome of the
// run so far, together with its own error.
func (s *Session) Close(problem error) error {
	defer s.target.release()

	if err := s.stop(); err != nil {
		return errors.Join(problem, i18n.CodedErrorf("target.stopFailed", "stopping the cluster: %w", err))
	}
	return problem
}

// Cluster returns the running target.
func (s *Session) Cluster() profiles.Cluster { return s.cluster }

// DataDir returns the data directory of a broker, or the run's directory if no broker has its data on this machine.
func (s *Session) DataDir() string {
	for _, node := range s.cluster.Nodes() {
		if node.Role == profiles.RoleBroker && node.Data != "" {
			return node.Data
		}
	}
	return s.cfg.Dir
}

// UnprofiledNodes names the parts of the target that have no pprof endpoint.
func (s *Session) UnprofiledNodes() []string { return s.target.unprofiledNodes(s.cluster) }

// Inspect asks the nodes for their versions and settings, and records them. It returns an error if they are not what the
// user has asked for, or cannot serve the plan.
func (s *Session) Inspect(ctx context.Context) error {
	nodes := s.describeNodes(ctx)
	s.cfg.Record.Nodes = nodes
	if err := s.target.checkVersions(nodes); err != nil {
		return err
	}

	return s.recordSettings(inforce.Cluster{
		Profile:   s.cfg.Profile,
		Written:   s.cluster.Settings(),
		Overrides: s.cfg.Started.Broker,
		Declared:  s.cfg.External.Declared,
		Nodes:     nodes,
	})
}

// recordSettings verifies and records the settings that are in force, and the durability that they give.
func (s *Session) recordSettings(running inforce.Cluster) (err error) {
	record := &s.cfg.Record.Profile
	settings := s.target.settingsOf(running)
	if record.Ignored, err = settings.Verify(s.cfg.Plan); err != nil {
		return err
	}
	s.warn(diagnosis.DescribeSettings(running.Nodes))
	for _, warning := range running.WarnOfSmallBatches(s.cfg.Plan) {
		s.warn(warning)
	}

	if s.timing, err = running.Timing(s.cfg.Plan, s.cfg.protocol()); err != nil {
		return err
	}
	record.Settings = settings.RecordedSettings()

	durability, warning, err := running.Durability()
	record.Durability = durability
	s.warn(warning)

	if s.cfg.Plan.HasFault(faults.PowerCut) && durability.IsInMemory() {
		s.warn(i18n.Coded("durability.powerCut", "the brokers acknowledge a message before it is on disk, so a power cut "+
			"will lose some: to lose none, add %s durability=fsync", option.Set))
	}
	return err
}

// PlacePlan returns the plan with the queues that each master of the cluster gets.
func (s *Session) PlacePlan(ctx context.Context) (*workloads.Plan, error) {
	plan := s.cfg.Plan
	isDivided := func(t workloads.Topic) bool { return t.Divided }
	if s.cfg.Policy.ClientOnly || !slices.ContainsFunc(plan.Topics, isDivided) {
		return plan, nil
	}

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	roles, err := s.cluster.Roles(ctx)
	if err != nil && len(roles.Groups) == 0 { // if groups were found, the error is about controllers, which do not matter here
		return nil, i18n.Errorf("counting the masters: %w", access.Explain(err, s.cfg.Profile))
	}
	return plan.OnBrokers(len(roles.Groups)), nil
}

// Claim marks the names that the run is about to create as in use, until release is called.
func (s *Session) Claim(ctx context.Context, clients *Clients) (release func()) {
	release = func() {}
	if !s.cfg.Policy.External || len(s.cfg.resources.With(resources.Create)) == 0 {
		return release
	}

	if inventory, ok := clients.Admin.(driver.Inventory); ok && s.cfg.Policy.Leases {
		release = holdLease(ctx, s.cfg, inventory, s.warn)
		s.warn(warnLeftovers(ctx, s.cfg, inventory))
	}
	announceOwnTopics(ctx, s.cfg, clients.Admin, s.warn)
	return release
}

// Scope says which topics and groups the load uses.
func (s *Session) Scope() load.Scope {
	return load.Scope{Policy: s.cfg.Policy, Proxied: s.cfg.Profile.UsesProxy(), Broker: s.timing}
}

// LoadTarget returns the target as the engine sees it. It is valid until clients is closed.
func (s *Session) LoadTarget(clients *Clients) (load.Target, error) {
	preflight, err := s.newPreflight(clients)
	if err != nil {
		return load.Target{}, err
	}

	sampler := sampling.New(s.samplingConfig())
	clients.closers = append(clients.closers, sampler.Close)

	t := s.target.loadTarget(s.cluster)
	t.Nodes = s.cluster.Nodes
	t.Exits = s.exits.forward
	t.Preflight = preflight
	t.Sampler = sampler
	if limit := s.cfg.Plan.Limits.AbortAfter; limit != nil {
		t.AbortAfter = *limit
	}
	return t, nil
}

// samplingConfig returns the configuration of the sampler, which lists no nodes if the target is not RocketMQ.
func (s *Session) samplingConfig() sampling.Config {
	cfg := s.cfg
	if !cfg.Profile.System.HasNameServers() {
		return sampling.Config{Log: cfg.Log}
	}

	return sampling.Config{
		NameServers: s.cluster.NameServers(),
		Cluster:     cfg.Profile.Cluster,
		ClientOnly:  cfg.Profile.ClientOnly(),
		Nodes:       slices.Clone(cfg.Record.Nodes),
		Proxies:     cfg.Record.Profile.Endpoints,
		GRPC:        cfg.protocol() != profiles.Remoting,
		Credentials: cfg.Access.Admin.Credentials,
		TLS:         cfg.Access.Admin.TLS,
		ProxyTLS:    cfg.Access.Load.TLS,
		Log:         cfg.Log,
	}
}

// Conclude tells the user what the load has shown about the target. It returns all warnings of the session, for the verdict.
func (s *Session) Conclude(clients *Clients) []i18n.Message {
	if d, ok := clients.Driver.(interface{ UsesBareNames() bool }); ok && d.UsesBareNames() {
		s.warn(i18n.Coded("proxy.bareNames", "the topics were not found with the prefix %s%%, so the run used its topics and groups "+
			"without it; Apache's proxies then ignore the namespace: check its spelling", s.cfg.Profile.Namespace))
	}

	if exit := s.exits.firstExit(0); exit != nil && len(exit.Last) > 0 {
		s.cfg.Note(i18n.Sprintf("%s printed last:", exit.Node.Name))
		for _, line := range exit.Last {
			s.cfg.Note(i18n.Plain("    " + line))
		}
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Concat(s.warnings, describeForeign(s.cfg))
}

// warn shows a warning about the running target, and keeps it for the verdict. It ignores the zero Message.
func (s *Session) warn(warning i18n.Message) {
	if warning.IsZero() {
		return
	}
	s.cfg.Note(warning)

	s.mu.Lock()
	defer s.mu.Unlock()
	s.warnings = append(s.warnings, warning)
}
