package rocketmq

import (
	"cmp"
	"encoding/json"
	"maps"
	"path/filepath"
	"strconv"
	"strings"

	"rmqbench/profiles/target"
)

const proxyReadyLine = "rocketmq-proxy startup successfully"

// proxyRetryLine is printed by Java's proxy, which exits unless the name server shows its new topic at once. On a busy
// machine the broker registers later than that.
const proxyRetryLine = "create system broadcast topic"

// proxyPortOffset returns the remoting port of a node's proxy, relative to the node's main port. The gRPC port
// is the next one, as with the defaults 8080 and 8081.
func proxyPortOffset(n *target.NodeSpec) int {
	if n.WithProxy {
		return 2
	}
	return 0
}

// userProxySettings returns the settings that the user has given the proxy of a node.
func (a *adapter) userProxySettings(node int) map[string]string {
	all := map[string]string{}
	maps.Copy(all, a.spec.ProxySettings)
	if n := &a.spec.Nodes[node]; n.Role == target.RoleProxy {
		maps.Copy(all, n.Settings)
	}
	return all
}

// proxyConfig returns all settings in the configuration file of a node's proxy. Unless the user has set them, its
// cluster, its largest message and its access control are those of the brokers.
func (a *adapter) proxyConfig(node int, all []target.Placement) map[string]string {
	n, broker := &a.spec.Nodes[node], node
	conf := map[string]string{"proxyMode": "LOCAL"}
	if !n.WithProxy {
		conf["proxyMode"] = "CLUSTER"
		broker = a.spec.WithRole(target.RoleBroker)[0]
	}

	port := all[node].Port + proxyPortOffset(n)
	ofBroker := a.nodeConfig(broker, all)
	conf["remotingListenPort"] = strconv.Itoa(port)
	conf["grpcServerPort"] = strconv.Itoa(port + 1)
	conf["namesrvAddr"] = a.joinAddresses(target.RoleNameServer, all)
	conf["proxyName"] = n.Name
	conf["rocketMQClusterName"] = cmp.Or(ofBroker["brokerClusterName"], "DefaultCluster")
	conf["localServeAddr"] = target.Loopback

	// A value that the broker does not understand must not take effect in the proxy.
	maps.DeleteFunc(ofBroker, func(_, value string) bool { return hasTrailingBlanks(value) })
	if size, set := ofBroker["maxMessageSize"]; set {
		conf["maxMessageSize"] = size
	}

	isJava := a.spec.KindOf(n) == target.Java
	if !isJava { // Java's proxy has no such setting, and listens on all interfaces
		conf["bindAddress"] = target.Loopback
	}

	if Authenticates(ofBroker) {
		for _, key := range []string{"authenticationEnabled", "authorizationEnabled", "innerClientAuthenticationCredentials"} {
			if value, set := ofBroker[key]; set {
				conf[key] = value
			}
		}

		conf["authenticationMetadataProvider"] = "org.apache.rocketmq.proxy.auth.ProxyAuthenticationMetadataProvider"
		conf["authorizationMetadataProvider"] = "org.apache.rocketmq.proxy.auth.ProxyAuthorizationMetadataProvider"
		if isJava {
			conf["enableAclRpcHookForClusterMode"] = "true"
		}
	}

	maps.Copy(conf, a.userProxySettings(node))
	return conf
}

// addProxy completes the launch of a node that is a proxy or has one: the proxy's file, and the arguments of mqproxy.
func (l *launcher) addProxy(launch *target.Launch, node int, all []target.Placement) {
	n := &l.spec.Nodes[node]
	at := all[node]
	conf := l.proxyConfig(node, all)
	file := strings.TrimSuffix(at.ConfigFile, filepath.Ext(at.ConfigFile)) + ".json"
	launch.Files[file], _ = json.MarshalIndent(conf, "", "  ") // cannot fail
	launch.Argv = append(launch.Argv, "-pc", file)
	launch.ReadyLine = proxyReadyLine
	launch.Endpoints = map[target.Protocol]string{
		target.Remoting: target.Loopback + ":" + conf["remotingListenPort"],
		target.GRPC:     target.Loopback + ":" + conf["grpcServerPort"],
	}

	if !n.WithProxy {
		delete(launch.Files, at.ConfigFile)
		launch.Settings = conf
		launch.RetryLine = proxyRetryLine
		return
	}

	launch.Argv = append(launch.Argv, "-bc", at.ConfigFile)

	for key, value := range conf {
		launch.Settings["proxy."+key] = value
	}
}
