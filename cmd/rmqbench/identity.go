package main

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"io"
	"maps"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/profiles"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/workloads/driver/wire"
)

// identityBound limits the time in which all nodes have to return their settings.
const identityBound = 10 * time.Second

// identified adds the hash of this binary, where no commit says what it is.
func identified(t results.Tool) results.Tool {
	if t.Commit == "" || t.Modified {
		t.SHA256 = binaryHash()
	}
	return t
}

// binaryHash is worked out once for all runs of a series. It is empty where the
// binary cannot be read.
var binaryHash = sync.OnceValue(func() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}
	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()
	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return ""
	}
	return hex.EncodeToString(sum.Sum(nil))
})

// settingsCodes ask a node of each role for its settings, all of them.
var settingsCodes = map[string]protocol.RequestCode{
	profiles.RoleBroker:     protocol.CodeGetBrokerConfig,
	profiles.RoleNameServer: protocol.CodeGetNamesrvConfig,
	profiles.RoleController: protocol.CodeGetControllerConfig,
}

// identify returns every node of the target, with the settings that it reports. In an
// external cluster, the name servers know the brokers, and the brokers know their
// controllers.
func (a *attempt) identify(cluster profiles.Cluster) []results.Node {
	ctx, cancel := context.WithTimeout(a.stop.ctx, identityBound)
	defer cancel()
	client := a.access.Client()
	defer client.Close()
	var nodes []results.Node
	for _, n := range cluster.Nodes() {
		nodes = append(nodes, results.Node{Name: n.Name, Role: n.Role, Address: n.Address, Version: n.Version, Command: n.Command})
	}
	if a.profile.Kind == profiles.External {
		nodes = append(nodes, unknown(nodes, registered(ctx, client, cluster.NameServers(), a.profile.Cluster))...)
	}
	a.askSettings(ctx, client, nodes)
	if a.profile.Kind == profiles.External {
		found := unknown(nodes, controllersOf(nodes))
		a.askSettings(ctx, client, found)
		nodes = append(nodes, found...)
	}
	return nodes
}

// unknown returns those of found that known lacks. The profile has names of its own for some.
func unknown(known, found []results.Node) []results.Node {
	return slices.DeleteFunc(found, func(n results.Node) bool {
		return slices.ContainsFunc(known, func(k results.Node) bool { return k.Address == n.Address })
	})
}

// askSettings asks all nodes at once. A node that does not answer is only logged.
func (a *attempt) askSettings(ctx context.Context, client *remoting.Client, nodes []results.Node) {
	var all sync.WaitGroup
	for i := range nodes {
		n := &nodes[i]
		all.Go(func() {
			settings, err := settingsOf(ctx, client, n)
			if err != nil {
				a.log.Warn("asking a node for its settings", "node", n.Name, "error", err)
			}
			n.Settings = settings
		})
	}
	all.Wait()
}

// settingsOf asks a node for its settings, lines of key=value.
func settingsOf(ctx context.Context, client *remoting.Client, n *results.Node) (map[string]string, error) {
	answer, err := client.Invoke(ctx, n.Address, &protocol.Command{Code: settingsCodes[n.Role]})
	if err != nil {
		return nil, err
	}
	if err := answer.Err(); err != nil {
		return nil, err
	}
	all := map[string]string{}
	for line := range strings.Lines(string(answer.Body)) {
		if key, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "="); ok {
			all[key] = value
		}
	}
	return all, nil
}

// registered asks the name servers which brokers the cluster has. A master has the
// name of its broker; for a slave its id follows, "broker-a/1".
func registered(ctx context.Context, client *remoting.Client, nameServers []string, cluster string) (all []results.Node) {
	info := clusterInfo(ctx, client, nameServers)
	brokers, _ := wire.BrokersOf(&info, cluster) // the load says what is wrong
	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		replicas := brokers[name].BrokerAddrs
		for _, id := range slices.Sorted(maps.Keys(replicas)) {
			n := results.Node{Name: name, Role: profiles.RoleBroker, Address: replicas[id]}
			if id != 0 {
				n.Name += "/" + strconv.FormatInt(id, 10)
			}
			all = append(all, n)
		}
	}
	return all
}

// controllersOf returns the controllers that brokers say they have.
func controllersOf(brokers []results.Node) (all []results.Node) {
	for _, b := range brokers {
		if b.Role != profiles.RoleBroker || b.Settings["enableControllerMode"] != "true" {
			continue
		}
		for address := range strings.SplitSeq(b.Settings["controllerAddr"], ";") {
			known := slices.ContainsFunc(all, func(n results.Node) bool { return n.Address == address })
			if address != "" && !known {
				all = append(all, results.Node{Name: address, Role: profiles.RoleController, Address: address})
			}
		}
	}
	return all
}

// withSettings adds the settings of the nodes to their use of resources. It includes
// nodes whose resources could not be watched.
func withSettings(watched, told []results.Node) []results.Node {
	for _, t := range told {
		i := slices.IndexFunc(watched, func(n results.Node) bool { return n.Name == t.Name })
		if i < 0 {
			watched = append(watched, t)
			continue
		}
		watched[i].Settings, watched[i].Command = t.Settings, cmp.Or(watched[i].Command, t.Command)
	}
	return watched
}
