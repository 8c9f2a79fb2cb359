package rocketmq

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/properties"
	"rmqbench/profiles/target"
)

// userSettings returns the settings that the user has given a node. Those of the node override those
// of the profile, and Options.Overrides override both, except that a slave stays a slave.
func (a *adapter) userSettings(node int) map[string]string {
	n := &a.spec.Nodes[node]
	all := map[string]string{}
	if n.Role == target.RoleBroker {
		all = a.spec.BrokerSettings(node, a.opt.Overrides)
	} else {
		maps.Copy(all, n.Settings)
	}

	if isSlave(n.Settings) {
		all["brokerRole"] = "SLAVE"
	}
	return all
}

// nodeConfig returns all settings in the configuration file of a node. They confine it to the loopback
// interface and its own directory.
func (a *adapter) nodeConfig(node int, all []target.Placement) map[string]string {
	conf := a.userSettings(node)
	at := all[node]
	conf["bindAddress"] = target.Loopback

	switch a.spec.Nodes[node].Role {
	case target.RoleNameServer:
		conf["listenPort"] = strconv.Itoa(at.Port)
		conf["kvConfigPath"] = filepath.Join(at.Dir, "kvConfig.json")
		conf["configStorePath"] = filepath.Join(at.Dir, "namesrv.properties")
	case target.RoleController: // it takes its port from the list of peers
		conf["controllerDLegerGroup"] = "controllers"
		controllers := a.spec.WithRole(target.RoleController)
		conf["controllerDLegerSelfId"], conf["controllerDLegerPeers"] = dledgerPeers(node, controllers, all, 0)
		conf["controllerStorePath"] = filepath.Join(at.Dir, "controller")
		conf["configStorePath"] = filepath.Join(at.Dir, "controller.properties")
	case target.RoleBroker:
		conf["listenPort"] = strconv.Itoa(at.Port)
		conf["haListenPort"] = strconv.Itoa(at.Port + 1)
		conf["namesrvAddr"] = a.joinAddresses(target.RoleNameServer, all)
		conf["brokerIP1"] = target.Loopback
		conf["brokerIP2"] = target.Loopback
		conf["storePathRootDir"] = filepath.Join(at.Dir, "store")
		conf["brokerName"] = a.spec.Nodes[node].Group()
		conf["brokerId"] = cmp.Or(conf["brokerId"], "0")
		if a.spec.Controllers() > 0 {
			conf["enableControllerMode"] = "true"
			conf["controllerAddr"] = a.joinAddresses(target.RoleController, all)
			conf["brokerId"] = "-1"
			conf["brokerRole"] = "SLAVE" // until it is elected
		}
		if a.spec.UsesDLedger(&a.spec.Nodes[node]) { // on the replication port, which has no other use then
			conf["dLegerGroup"] = conf["brokerName"]
			conf["dLegerSelfId"], conf["dLegerPeers"] = dledgerPeers(node, a.replicasOf(node), all, 1)
		}

		if at.IsReadOnly {
			conf[permissionKey] = readOnly
		}

		addSuperUser(conf, a.spec.Access)
	}

	a.addNodeCredentials(conf, node)
	return conf
}

// addNodeCredentials gives a Go name server or controller the credentials of the brokers, if they have any. If the
// cluster has a Java broker, which cannot authenticate, it also makes the Go nodes admit that broker.
func (a *adapter) addNodeCredentials(conf map[string]string, node int) {
	const credentialsKey, allowKey = "innerClientAuthenticationCredentials", "allowUnauthenticatedNodes"
	n := &a.spec.Nodes[node]
	if a.spec.KindOf(n) != target.Go || n.Role == target.RoleProxy {
		return
	}

	var credentials, allow string
	for _, broker := range a.spec.WithRole(target.RoleBroker) {
		settings := a.userSettings(broker)
		addSuperUser(settings, a.spec.Access)
		credentials = cmp.Or(credentials, settings[credentialsKey])
		allow = cmp.Or(allow, settings[allowKey])
		if a.spec.KindOf(&a.spec.Nodes[broker]) == target.Java {
			allow = "true"
		}
	}

	if credentials != "" && n.Role != target.RoleBroker {
		conf[credentialsKey] = cmp.Or(conf[credentialsKey], credentials)
	}
	if conf[credentialsKey] != "" && allow != "" {
		conf[allowKey] = cmp.Or(conf[allowKey], allow)
	}
}

// dledgerPeers returns the ID of a node in a DLedger group, and the list of all members: "n0-HOST:PORT;n1-…".
func dledgerPeers(node int, members []int, all []target.Placement, portOffset int) (self, list string) {
	var peers []string
	for i, member := range members {
		peers = append(peers, fmt.Sprintf("n%d-%s:%d", i, target.Loopback, all[member].Port+portOffset))
	}
	return "n" + strconv.Itoa(slices.Index(members, node)), strings.Join(peers, ";")
}

// replicasOf returns the brokers that have the same broker name as a node, including itself.
func (a *adapter) replicasOf(node int) []int {
	group := a.spec.Nodes[node].Group()
	return slices.DeleteFunc(a.spec.WithRole(target.RoleBroker), func(i int) bool { return a.spec.Nodes[i].Group() != group })
}

// joinAddresses returns the addresses of the nodes with a role, joined as in RocketMQ's settings.
func (a *adapter) joinAddresses(role string, all []target.Placement) string {
	var list []string
	for _, i := range a.spec.WithRole(role) {
		list = append(list, all[i].Address())
	}
	return strings.Join(list, ";")
}

// The providers that keep users and permissions in the broker's own directory.
const (
	localAuthentication = "org.apache.rocketmq.auth.authentication.provider.LocalAuthenticationMetadataProvider"
	localAuthorization  = "org.apache.rocketmq.auth.authorization.provider.LocalAuthorizationMetadataProvider"
)

// Authenticates reports whether brokers with these settings reject unknown users.
func Authenticates(settings map[string]string) bool { return isTrue(settings, "authenticationEnabled") }

func isTrue(settings map[string]string, key string) bool {
	return strings.EqualFold(settings[key], "true")
}

// addSuperUser makes the run's user the super user of a broker with authentication, unless its
// settings name another one. Brokers use the same user among themselves.
func addSuperUser(conf map[string]string, user target.Access) {
	if user.AccessKey == "" || !Authenticates(conf) {
		return
	}

	initial, _ := json.Marshal(map[string]string{"username": user.AccessKey, "password": user.SecretKey}) // cannot fail
	inner, _ := json.Marshal(map[string]string{"accessKey": user.AccessKey, "secretKey": user.SecretKey})
	for key, value := range map[string]string{
		"authenticationMetadataProvider": localAuthentication, "authorizationMetadataProvider": localAuthorization,
		"initAuthenticationUser": string(initial), "innerClientAuthenticationCredentials": string(inner),
	} {
		conf[key] = cmp.Or(conf[key], value)
	}
}

// formatProperties returns a Java properties file, sorted by key.
func formatProperties(conf map[string]string) (file []byte) {
	for _, key := range slices.Sorted(maps.Keys(conf)) {
		file = fmt.Appendf(file, "%s=%s\n", properties.Escape(key, true), properties.Escape(conf[key], false))
	}
	return file
}
