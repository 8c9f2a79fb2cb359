package sampling

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
)

// Discover finds the nodes, and returns the routes of some topics. topics maps their names in the workload to those on the
// target. The result is empty if no name server responds.
func (s *Sampler) Discover(ctx context.Context, topics map[string]string) results.Topology {
	s.topics = topics
	s.setNodes(nil)
	s.refresh(ctx)
	return s.topology
}

// refresh asks the name servers in turn. If none responds, the previous nodes and routes remain.
func (s *Sampler) refresh(ctx context.Context) {
	for _, address := range s.cfg.NameServers {
		brokers, topology, err := s.fetchTopology(ctx, admin.At(s.client, address))
		if err != nil {
			s.cfg.Log.Debug("fetching routes", "address", address, "error", err)
			continue
		}

		found := []results.NodeSample{{Name: address, Role: results.RoleNameServer, Address: address}}
		for name, b := range brokers {
			for id, address := range b.BrokerAddrs {
				n := results.NodeSample{Name: name, Role: results.RoleMaster, Broker: name, Address: address}
				if id != protocol.MasterID {
					n.Name = fmt.Sprint(name, "/", id)
					n.Role = results.RoleSlave
				}
				found = append(found, n)
			}
		}

		s.mu.Lock()
		s.topology = topology
		s.setNodes(found)
		s.mu.Unlock()
		return
	}
}

// fetchTopology also returns the brokers by name: those of the topics and, with admin rights, the others of the cluster.
func (s *Sampler) fetchTopology(
	ctx context.Context, nameServer admin.Client,
) (map[string]protocol.BrokerData, results.Topology, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()

	brokers := map[string]protocol.BrokerData{}
	t := results.Topology{}
	if !s.cfg.ClientOnly {
		info, err := nameServer.ClusterInfo(ctx)
		if err != nil {
			return nil, t, err
		}
		maps.Copy(brokers, info.BrokerAddrTable)
		maps.DeleteFunc(brokers, func(_ string, b protocol.BrokerData) bool {
			return s.cfg.Cluster != "" && b.Cluster != s.cfg.Cluster
		})
	}

	for _, name := range slices.Sorted(maps.Keys(s.topics)) {
		data, err := nameServer.Route(ctx, s.topics[name])
		if err != nil {
			return nil, t, err
		}
		t.Topics = append(t.Topics, countQueues(name, data.QueueDatas))
		for _, b := range data.BrokerDatas {
			brokers[b.BrokerName] = b
		}
	}

	if s.cfg.ClientOnly {
		addClusterMembers(ctx, nameServer, brokers)
	}

	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		if brokers[name].BrokerAddrs[protocol.MasterID] != "" {
			t.Masters = append(t.Masters, name)
		}
	}

	return brokers, t, nil
}

// addClusterMembers adds the other brokers of the same clusters with a client's request. Each broker has a topic with the
// name of its cluster, unless clusterTopicEnable is off.
func addClusterMembers(ctx context.Context, nameServer admin.Client, brokers map[string]protocol.BrokerData) {
	clusters := map[string]bool{}
	for _, b := range brokers {
		clusters[b.Cluster] = true
	}

	for cluster := range clusters {
		data, _ := nameServer.Route(ctx, cluster) // without it, the others remain unknown
		for _, b := range data.BrokerDatas {
			brokers[b.BrokerName] = b
		}
	}
}

func countQueues(topic string, queues []protocol.QueueData) results.TopicRoute {
	route := results.TopicRoute{Name: topic, Brokers: map[string]results.QueueCounts{}}
	for _, q := range queues {
		var counts results.QueueCounts
		if q.Perm&protocol.PermWrite != 0 {
			counts.Write = int(q.WriteQueueNums)
		}
		if q.Perm&protocol.PermRead != 0 {
			counts.Read = int(q.ReadQueueNums)
		}
		route.Brokers[q.BrokerName] = counts
	}

	return route
}

// setNodes makes the found nodes and the proxies those that are sampled. A node keeps its state if its role changes.
func (s *Sampler) setNodes(found []results.NodeSample) {
	for _, address := range s.cfg.Proxies {
		found = append(found, results.NodeSample{Name: address, Role: results.RoleProxy, Address: address})
	}

	nodes := map[string]*node{}
	for _, f := range found {
		n := cmp.Or(s.nodes[f.Address], &node{sample: f})
		n.sample.Name, n.sample.Role, nodes[f.Address] = f.Name, f.Role, n
	}

	s.nodes = nodes
}
