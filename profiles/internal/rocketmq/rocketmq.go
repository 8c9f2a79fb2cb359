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

	if slices.Contains(electedKeys, key) && slices.ContainsFunc(a.spec.Nodes, func(n target.NodeSpec) bool {
		return a.spec.UsesDLedger(&n)
	}) {
		return i18n.Errorf("DLedger decides on %s: leave it out", key)
	}

	return a.CheckKey(key, true)
}

func (a *adapter) CheckTopology() (errs []error) {
	fail := func(format string, args ...any) { errs = append(errs, i18n.Errorf(format, args...)) }
	for _, role := range []string{target.RoleNameServer, target.RoleBroker} {
		if len(a.spec.WithRole(role)) == 0 {
			fail("nodes: there is no %s among them", role)
		}
	}

	local := slices.ContainsFunc(a.spec.Nodes, func(n target.NodeSpec) bool { return n.WithProxy })
	for _, n := range a.spec.Nodes {
		switch isBroker := n.Role == target.RoleBroker; {
		case n.WithProxy && !isBroker:
			fail("node %s: proxy applies only to a broker, which then has a proxy in its process", n.Name)
		case local && ((isBroker && !n.WithProxy) || n.Role == target.RoleProxy):
			fail("node %s: in local mode every broker has proxy: true, and no node has the role proxy", n.Name)
		}
	}

	if len(a.spec.ProxySettings) > 0 && !a.spec.UsesProxy() {
		fail("proxy: no node is a proxy or has one")
	}

	nodeWithID := map[string]string{}
	clusters := map[string]bool{}
	for _, i := range a.spec.WithRole(target.RoleBroker) {
		n := &a.spec.Nodes[i]
		clusters[cmp.Or(a.userSettings(i)["brokerClusterName"], "DefaultCluster")] = true
		if a.spec.UsesDLedger(n) && (a.spec.KindOf(n) != target.Java || a.spec.Controllers() > 0) {
			fail("node %s: enableDLegerCommitLog needs kind java, and a profile without controllers", n.Name)
		}

		if slices.ContainsFunc(a.replicasOf(i), func(k int) bool {
			return a.spec.UsesDLedger(&a.spec.Nodes[k]) != a.spec.UsesDLedger(n)
		}) {
			fail("%s: either all its replicas have enableDLegerCommitLog, or none", n.Group())
		}

		if a.spec.Elects(n) {
			for _, key := range electedKeys {
				if a.spec.Settings[key]+n.Settings[key] != "" {
					fail("node %s: the controllers decide on %s, or DLedger does: leave it out", n.Name, key)
				}
			}
			continue
		}

		if n.Entry != "" {
			fail("node %s: replicas need controllers or DLedger, which elect the master; "+
				"without them each slave is a node with brokerName, brokerId and brokerRole", n.Entry)
		}

		brokerID := cmp.Or(n.Settings["brokerId"], "0")
		id := i18n.Sprintf("%s with brokerId %s", n.Group(), brokerID)
		if other := nodeWithID[id.Text]; other != "" {
			fail("nodes %s and %s are both %s", other, n.Name, id)
		}

		nodeWithID[id.Text] = n.Name

		if isSlave(n.Settings) == (brokerID == "0") {
			fail("node %s: %w", n.Name, errSlaveID)
		} else if !slices.ContainsFunc(a.replicasOf(i), func(k int) bool { return !isSlave(a.spec.Nodes[k].Settings) }) {
			fail("node %s is a slave of %s, which has no master: add one with that brokerName", n.Name, n.Group())
		}
	}

	if len(clusters) > 1 {
		fail("the brokers are in several clusters, %v: give all the same brokerClusterName, as with the profile's settings",
			slices.Sorted(maps.Keys(clusters)))
	}
	return errs
}

func isSlave(settings map[string]string) bool { return settings["brokerRole"] == "SLAVE" }
