package profiles

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/profiles/target"
)

// Maintenance has the operations of a rolling restart, apart from the restart of a node, which is a fault. The argument
// restart is an index into Options.RollingRestarts, and node is the name of a node.
type Maintenance interface {
	// AwaitHealthy returns when all nodes run, every name server lists every broker, every broker has a master, and every
	// slave has what its master had stored by then. If that takes longer than RecoveryTimeout, the error is a
	// RecoveryError that says what is missing.
	AwaitHealthy(ctx context.Context) error
	// NodesToRestart returns all brokers, and the other nodes whose program or configuration the restart changes.
	NodesToRestart(restart int) []Node
	// Deploy makes a node run the version and the settings of the restart from its next start on.
	Deploy(node string, restart int) error
	// CheckDeployed returns an error if a running broker does not use a setting that a rolling restart has given it.
	CheckDeployed(ctx context.Context, node string) error
	// WaitsForSlaves reports whether a master's sends fail while one of its slaves is down.
	WaitsForSlaves(node string) bool
	// SetReadOnly takes a master out of the producers' routes, or puts it back. A restart does not change that.
	SetReadOnly(ctx context.Context, node string, isReadOnly bool) error
}

// RecoveryTimeout bounds Maintenance.AwaitHealthy. A Java broker registers every 30 s, and a Java slave then needs up to
// 30 s to join the SyncStateSet. The timeout allows for three such attempts.
const RecoveryTimeout = 3 * time.Minute

// recoveryPollInterval is the pause between two looks at the health of a cluster that is under load.
const recoveryPollInterval = 500 * time.Millisecond

// deployment is a Deployment that is ready to start.
type deployment struct {
	Deployment
	launcher target.Launcher
}

// prepareDeployments finds or downloads the software that the profile and each rolling restart need. The first result is
// the profile's own.
func (p *Profile) prepareDeployments(ctx context.Context, opt Options) (all []*deployment, _ error) {
	later, err := p.Deployments(opt.RollingRestarts)
	if err != nil {
		return nil, target.UsageError(err)
	}

	// Deployments of the same version have the same to say.
	isSaid := map[string]bool{}
	notice := func(m i18n.Message) {
		if !isSaid[m.Text] {
			isSaid[m.Text] = true
			opt.Notice(m)
		}
	}

	for _, d := range slices.Insert(later, 0, Deployment{Profile: p}) {
		changed := opt
		changed.Overrides = merged(opt.Overrides, d.Broker)
		changed.Notice = notice

		launcher, err := d.Profile.adapter(changed).Launcher(ctx)
		if err != nil {
			return nil, err
		}
		all = append(all, &deployment{Deployment: d, launcher: launcher})
	}

	return all, nil
}

func (c *localCluster) Maintenance() Maintenance  { return c }
func (*externalCluster) Maintenance() Maintenance { return nil }

func (c *localCluster) AwaitHealthy(ctx context.Context) error {
	start := time.Now()
	ends := map[string]int64{}
	for {
		node, pending := c.pendingAfterFault(ctx, ends)
		switch {
		case pending.IsZero():
			return nil
		case time.Since(start) > RecoveryTimeout:
			err := i18n.Errorf("after %s, %s; the logs of the nodes are in %s", RecoveryTimeout, pending, c.opt.Dir)
			return RecoveryError{Node: node, Err: err}
		}

		select {
		case <-time.After(recoveryPollInterval):
		case <-ctx.Done():
			return i18n.Errorf("interrupted while %s: %w", pending, context.Cause(ctx))
		}
	}
}

// pendingAfterFault says what keeps the cluster from being healthy, and which node, if that is known. ends has the offset
// that the slaves of each master must reach, by the master's address. Under load they never reach its latest offset, so
// the first one is kept.
func (c *localCluster) pendingAfterFault(ctx context.Context, ends map[string]int64) (node string, _ i18n.Message) {
	nodes := c.Nodes()
	if i := slices.IndexFunc(nodes, Node.IsDown); i >= 0 {
		return nodes[i].Name, i18n.Sprintf("%s is not running", nodes[i].Name)
	}
	if !c.profile.System.HasNameServers() {
		return "", c.newInspector().Pending(ctx, nodes)
	}

	// Name servers do not replicate, so one that was restarted knows nothing until the brokers register again.
	for _, address := range c.NameServers() {
		if pending := c.newInspectorAt([]string{address}).Pending(ctx, nodes); !pending.IsZero() {
			return "", pending
		}
	}

	roles, err := c.Roles(ctx)
	if err != nil {
		return "", i18n.Sprintf("the cluster does not respond (%s)", err)
	}

	roles.Groups = slices.DeleteFunc(roles.Groups, func(g Group) bool { return len(g.Replicas) == 1 })
	c.FetchOffsets(ctx, roles)
	for _, g := range roles.Groups {
		behind := listBehind(g, ends)
		if len(behind) == 0 {
			continue
		}

		if i := slices.IndexFunc(nodes, func(n Node) bool { return n.Address == behind[0] }); i >= 0 {
			node = nodes[i].Name
		}
		inSync := len(g.Replicas) - len(behind)
		return node, i18n.Sprintf("%d of %d {replica|replicas} of %s are in sync", inSync, len(g.Replicas), g.Name)
	}

	return "", i18n.None
}

// listBehind returns the addresses of a group's replicas that are not known to have reached its offset in ends, which it
// adds if necessary.
func listBehind(g Group, ends map[string]int64) (behind []string) {
	for _, r := range g.Replicas {
		if _, isKnown := ends[g.Master]; !isKnown && r.Address == g.Master && r.Offset >= 0 {
			ends[g.Master] = r.Offset
		}
	}

	end, isKnown := ends[g.Master]
	for _, r := range g.Replicas {
		if r.Address != g.Master && (!isKnown || r.Offset < end) {
			behind = append(behind, r.Address)
		}
	}
	return behind
}

func (c *localCluster) NodesToRestart(restart int) (all []Node) {
	c.mu.Lock()
	defer c.mu.Unlock()

	for _, slot := range c.slots {
		next := c.deployments[restart+1].launcher.Configure(slot.index, c.placements())
		isSame := slices.Equal(next.Argv, slot.launch.Argv) && maps.EqualFunc(next.Files, slot.launch.Files, bytes.Equal)
		if slot.spec.Role == RoleBroker || !isSame {
			all = append(all, slot.proc.node)
		}
	}
	return all
}

func (c *localCluster) Deploy(node string, restart int) error {
	slot := c.slotNamed(node)
	c.mu.Lock()
	slot.deployment = c.deployments[restart+1]
	c.mu.Unlock()

	return c.writeConfig(slot)
}

func (c *localCluster) CheckDeployed(ctx context.Context, node string) error {
	slot := c.slotNamed(node)
	c.mu.Lock()
	changed := slot.deployment.Broker
	written := slot.launch.Settings
	c.mu.Unlock()

	if slot.spec.Role != RoleBroker || len(changed) == 0 {
		return nil
	}

	reported, err := c.newAdministrator().Settings(ctx, slot.Address())
	if err != nil {
		return i18n.Errorf("reading the settings of %s: %w", node, err)
	}

	for _, key := range slices.Sorted(maps.Keys(changed)) {
		// A node may conceal its secrets. The settings that a version lacks were refused or translated before the start.
		if value, isKnown := reported[key]; isKnown && !secret.IsName(key) && !SameValue(written[key], value) {
			return i18n.Errorf("%s uses %s=%q instead of %q", node, key, value, written[key])
		}
	}
	return nil
}

func (c *localCluster) WaitsForSlaves(node string) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.slotNamed(node).launch.Settings["brokerRole"] == "SYNC_MASTER"
}

func (c *localCluster) SetReadOnly(ctx context.Context, node string, isReadOnly bool) error {
	slot := c.slotNamed(node)
	c.mu.Lock()
	slot.IsReadOnly = isReadOnly
	launch := slot.deployment.launcher.Configure(slot.index, c.placements())
	c.mu.Unlock()

	if err := c.newAdministrator().ApplyPermission(ctx, slot.Address(), launch.Settings); err != nil {
		return i18n.Errorf("changing the permission of %s: %w", node, err)
	}

	// A broker saves a changed setting by rewriting its file with all settings of its version, which another may lack.
	return c.writeConfig(slot)
}

// handOver makes the controllers elect an in-sync slave in place of a master.
func (c *localCluster) handOver(ctx context.Context, slot *nodeSlot) error {
	c.mu.Lock()
	cluster := cmp.Or(slot.launch.Settings["brokerClusterName"], "DefaultCluster")
	c.mu.Unlock()

	return c.newAdministrator().HandOver(ctx, cluster, slot.spec.Group())
}

// newAdministrator may be called only for RocketMQ, as Profile.Deployments ensures.
func (c *localCluster) newAdministrator() target.Administrator {
	return c.newInspector().(target.Administrator)
}

// slotNamed returns the slot of a node that Nodes has listed.
func (c *localCluster) slotNamed(node string) *nodeSlot {
	return c.slots[slices.IndexFunc(c.slots, func(slot *nodeSlot) bool { return slot.spec.Name == node })]
}
