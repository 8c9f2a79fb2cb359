// Package rocketmq is the target.Adapter for RocketMQ. It knows the configuration files, command
// lines and start order of nodes, and how to find out which broker is master.
//
// Go nodes (refbroker) and Java nodes get the same configuration files, and are reached only through
// their sockets, so that both are measured in the same way.
package rocketmq

import (
	"cmp"
	"maps"
	"regexp"
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
)

type adapter struct {
	spec *target.Spec
	opt  target.Options
}

// New returns the adapter for a profile. It does no I/O.
func New(spec *target.Spec, opt target.Options) target.Adapter { return &adapter{spec, opt} }

var (
	keyPattern = regexp.MustCompile(`^[A-Za-z][A-Za-z0-9_]*$`)

	// managedKeys are set by this package.
	managedKeys = []string{
		"namesrvAddr", "brokerIP1", "brokerIP2", "bindAddress", "storePathRootDir", "storePathCommitLog", "rocketmqHome",
		"kvConfigPath", "configStorePath", "haListenPort", "brokerConfigPath", "enableControllerMode", "controllerAddr",
		"controllerStorePath", "controllerDLegerGroup", "controllerDLegerPeers", "controllerDLegerSelfId",
		"dLegerGroup", "dLegerPeers", "dLegerSelfId",
		"proxyMode", "grpcServerPort",
	}
	// electedKeys are decided by the controllers or by DLedger, if the profile has either.
	electedKeys = []string{"brokerId", "brokerRole"}

	errSlaveID = i18n.Errorf("a slave has brokerRole SLAVE and a brokerId above 0, a master neither")
)

func (*adapter) CheckKey(key string, allBrokers bool) error {
	switch {
	case allBrokers && key == "brokerName":
		return i18n.Errorf("brokerName belongs to a single broker: write it into the settings of that node, in a profile")
	case !keyPattern.MatchString(key):
		return i18n.Errorf("%q is not the name of a setting", key)
	case slices.Contains(managedKeys, key):
		return i18n.Errorf("%s is set by rmqbench itself: leave it out", key)
	}

	return nil
}

// checkOverride returns an error if a key cannot be set for all brokers of this profile.
func (a *adapter) checkOverride(key string) error {
	if a.spec.Controllers() > 0 && slices.Contains(electedKeys, key) {
		return i18n.Errorf("the controllers of %s decide on %s: leave it out", a.spec.Name, key)
	}
	if key == "enableDLegerCommitLog" {
		return i18n.Errorf("enableDLegerCommitLog changes the topology: write it into a profile, or use java-dledger")
	}

	usesDLedger := slices.ContainsFunc(a.spec.Nodes, func(n target.NodeSpec) bool { return a.spec.UsesDLedger(&n) })
	if usesDLedger && slices.Contains(electedKeys, key) {
		return i18n.Errorf("DLedger decides on %s: leave it out", key)
	}

	return a.CheckKey(key, true)
}

func (a *adapter) CheckTopology() []error {
	c := &topologyChecker{adapter: a, nodeWithID: map[string]string{}}
	for _, role := range []string{target.RoleNameServer, target.RoleBroker} {
		if len(a.spec.WithRole(role)) == 0 {
			c.failf("nodes: there is no %s among them", role)
		}
	}

	c.checkProxies()

	clusters := map[string]bool{}
	for _, i := range a.spec.WithRole(target.RoleBroker) {
		clusters[cmp.Or(a.userSettings(i)["brokerClusterName"], "DefaultCluster")] = true
		c.checkDLedger(i)
		if n := &a.spec.Nodes[i]; a.spec.Elects(n) {
			c.checkElectedRole(n)
		} else {
			c.checkFixedRole(i)
		}
	}

	if len(clusters) > 1 {
		c.failf("the brokers are in several clusters, %v: give all the same brokerClusterName, as with the profile's settings",
			slices.Sorted(maps.Keys(clusters)))
	}
	return c.errs
}

// topologyChecker collects the reasons why the nodes of a profile would not form a cluster.
type topologyChecker struct {
	*adapter
	nodeWithID map[string]string // the brokers with a fixed role so far, by broker name and ID
	errs       []error
}

func (c *topologyChecker) failf(format string, args ...any) {
	c.errs = append(c.errs, i18n.Errorf(format, args...))
}

func (c *topologyChecker) checkProxies() {
	isLocalMode := slices.ContainsFunc(c.spec.Nodes, func(n target.NodeSpec) bool { return n.WithProxy })
	for _, n := range c.spec.Nodes {
		isBroker := n.Role == target.RoleBroker
		needsClusterMode := (isBroker && !n.WithProxy) || n.Role == target.RoleProxy
		switch {
		case n.WithProxy && !isBroker:
			c.failf("node %s: proxy applies only to a broker, which then has a proxy in its process", n.Name)
		case isLocalMode && needsClusterMode:
			c.failf("node %s: in local mode every broker has proxy: true, and no node has the role proxy", n.Name)
		}
	}

	hasProxy := len(c.spec.Endpoints) > 0 || slices.ContainsFunc(c.spec.Nodes, target.NodeSpec.IsProxy)
	if len(c.spec.ProxySettings) > 0 && !hasProxy {
		c.failf("proxy: no node is a proxy or has one")
	}
}

func (c *topologyChecker) checkDLedger(node int) {
	n := &c.spec.Nodes[node]
	usesDLedger := c.spec.UsesDLedger(n)
	if usesDLedger && (c.spec.KindOf(n) != target.Java || c.spec.Controllers() > 0) {
		c.failf("node %s: enableDLegerCommitLog needs kind java, and a profile without controllers", n.Name)
	}

	differs := func(replica int) bool { return c.spec.UsesDLedger(&c.spec.Nodes[replica]) != usesDLedger }
	if slices.ContainsFunc(c.replicasOf(node), differs) {
		c.failf("%s: either all its replicas have enableDLegerCommitLog, or none", n.Group())
	}
}

func (c *topologyChecker) checkElectedRole(n *target.NodeSpec) {
	for _, key := range electedKeys {
		if c.spec.Settings[key] != "" || n.Settings[key] != "" {
			c.failf("node %s: the controllers decide on %s, or DLedger does: leave it out", n.Name, key)
		}
	}
}

func (c *topologyChecker) checkFixedRole(node int) {
	n := &c.spec.Nodes[node]
	if n.Entry != "" {
		c.failf("node %s: replicas need controllers or DLedger, which elect the master; "+
			"without them each slave is a node with brokerName, brokerId and brokerRole", n.Entry)
	}

	brokerID := cmp.Or(n.Settings["brokerId"], "0")
	identity := i18n.Sprintf("%s with brokerId %s", n.Group(), brokerID)
	if other := c.nodeWithID[identity.Text]; other != "" {
		c.failf("nodes %s and %s are both %s", other, n.Name, identity)
	}
	c.nodeWithID[identity.Text] = n.Name

	isMaster := func(replica int) bool { return !isSlave(c.spec.Nodes[replica].Settings) }
	switch {
	case isSlave(n.Settings) == (brokerID == "0"):
		c.failf("node %s: %w", n.Name, errSlaveID)
	case !slices.ContainsFunc(c.replicasOf(node), isMaster):
		c.failf("node %s is a slave of %s, which has no master: add one with that brokerName", n.Name, n.Group())
	}
}

func isSlave(settings map[string]string) bool { return settings["brokerRole"] == "SLAVE" }
