package rocketmq

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"time"

	"rmqbench/profiles/target"
)

// Request codes for nodes.
const (
	askRuntimeInfo = 28   // GET_BROKER_RUNTIME_INFO, of a broker
	askClusterInfo = 106  // GET_BROKER_CLUSTER_INFO, of a name server
	askHAStatus    = 907  // GET_BROKER_HA_STATUS, of a master
	askReplicaInfo = 1004 // CONTROLLER_GET_REPLICA_INFO, of the controllers' leader
	askMetadata    = 1005 // CONTROLLER_GET_METADATA_INFO, of any controller
)

// askBound is how long a node may take to answer. A frozen node never does.
const askBound = 2 * time.Second

// inspector implements target.Inspector with administrative requests.
type inspector struct {
	target.Endpoints
	ask     target.Ask
	cluster string // only its brokers count; empty: all that the name servers know
}

func (a *adapter) Inspector(endpoints target.Endpoints) target.Inspector {
	return &inspector{endpoints, a.opt.Ask, a.spec.Cluster}
}

func (v *inspector) one(ctx context.Context, address string, code int32, fields map[string]string) (map[string]string, []byte, error) {
	if v.ask == nil {
		return nil, nil, errNoClient
	}
	ctx, cancel := context.WithTimeout(ctx, askBound)
	defer cancel()
	return v.ask(ctx, address, code, fields)
}

var errNoClient = errors.New("nodes cannot be found by role here: name the node")

func (v *inspector) Roles(ctx context.Context) (r *target.Roles, err error) {
	r = new(target.Roles)
	if r.Groups, err = v.Groups(ctx); err != nil {
		return r, err
	}
	if r.Leader = v.leader(ctx); r.Leader == "" {
		return r, nil
	}
	for i := range r.Groups {
		if err := v.elected(ctx, r.Leader, &r.Groups[i]); err != nil {
			return r, err
		}
	}
	return r, nil
}

// Groups returns the groups that the name servers know. It takes the first answer.
func (v *inspector) Groups(ctx context.Context) ([]target.Group, error) {
	var failed error
	for _, address := range v.NameServers {
		_, body, err := v.one(ctx, address, askClusterInfo, nil)
		var info struct {
			BrokerAddrTable map[string]struct {
				Cluster     string            `json:"cluster"`
				BrokerAddrs map[string]string `json:"brokerAddrs"`
			} `json:"brokerAddrTable"`
		}
		if err == nil {
			err = json.Unmarshal(body, &info)
		}
		if err != nil {
			failed = errors.Join(failed, fmt.Errorf("asking name server %s for the brokers: %w", address, err))
			continue
		}
		var all []target.Group
		for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
			if broker := info.BrokerAddrTable[name]; v.cluster == "" || v.cluster == broker.Cluster {
				all = append(all, newGroup(name, broker.BrokerAddrs))
			}
		}
		return all, nil
	}
	return nil, failed
}

func newGroup(name string, byID map[string]string) target.Group {
	g := target.Group{Name: name}
	for text, address := range byID {
		id, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			continue
		}
		g.Replicas = append(g.Replicas, target.Replica{Address: address, ID: id, Offset: -1})
		if id == 0 {
			g.Master = address
		}
	}
	slices.SortFunc(g.Replicas, func(a, b target.Replica) int { return cmp.Compare(a.ID, b.ID) })
	return g
}

// leader asks all controllers at the same time for their leader. The answer of the
// leader itself counts most, because others may still know an older one. Then nobody waits
// for the others, which may be frozen.
func (v *inspector) leader(ctx context.Context) string {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	type vote struct {
		address string
		own     bool
	}
	votes := make([]vote, len(v.Controllers))
	var all sync.WaitGroup
	for i, address := range v.Controllers {
		all.Go(func() {
			if answer, _, err := v.one(ctx, address, askMetadata, nil); err == nil {
				votes[i] = vote{answer["controllerLeaderAddress"], answer["isLeader"] == "true"}
			}
			if votes[i].own {
				cancel()
			}
		})
	}
	all.Wait()
	known := ""
	for i, vote := range votes {
		if vote.own {
			return v.Controllers[i]
		}
		known = cmp.Or(known, vote.address)
	}
	return known
}

// elected fills in what the controllers know about a group. If they do not know it, it
// has no elections.
func (v *inspector) elected(ctx context.Context, leader string, g *target.Group) error {
	answer, body, err := v.one(ctx, leader, askReplicaInfo, map[string]string{"brokerName": g.Name})
	if err != nil {
		return fmt.Errorf("asking controller %s for the master of %s: %w", leader, g.Name, err)
	}
	var set struct {
		SyncStateSet []int64 `json:"syncStateSet"`
	}
	if len(body) > 0 {
		if err := json.Unmarshal(body, &set); err != nil {
			return fmt.Errorf("reading the SyncStateSet of %s: %w", g.Name, err)
		}
	}
	g.Master = answer["masterAddress"]
	g.Epoch, _ = strconv.Atoi(answer["masterEpoch"])
	master, _ := strconv.ParseInt(answer["masterBrokerId"], 10, 64)
	for i := range g.Replicas {
		r := &g.Replicas[i]
		id := r.ID
		if r.Address == g.Master { // controllers have another id for it, but in routes it is 0
			id = master
		}
		r.InSync = slices.Contains(set.SyncStateSet, id)
	}
	return nil
}

// offsets asks every replica where its log ends.
func (v *inspector) FetchOffsets(ctx context.Context, r *target.Roles) {
	var all sync.WaitGroup
	for i := range r.Groups {
		for k := range r.Groups[i].Replicas {
			replica := &r.Groups[i].Replicas[k]
			all.Go(func() { replica.Offset = v.offset(ctx, replica.Address) })
		}
	}
	all.Wait()
}

func (v *inspector) offset(ctx context.Context, address string) int64 {
	end, err := strconv.ParseInt(v.runtimeInfo(ctx, address)["commitLogMaxOffset"], 10, 64)
	if err != nil {
		return -1
	}
	return end
}

// runtimeInfo returns what a broker says about itself, or nil if it does not answer.
func (v *inspector) runtimeInfo(ctx context.Context, address string) map[string]string {
	var info struct {
		Table map[string]string `json:"table"`
	}
	_, body, err := v.one(ctx, address, askRuntimeInfo, nil)
	if err != nil || json.Unmarshal(body, &info) != nil {
		return nil
	}
	return info.Table
}

// followers returns how many slaves a master without controllers says are in sync.
func (v *inspector) followers(ctx context.Context, master string) int {
	var status struct {
		InSync int `json:"inSyncSlaveNums"`
	}
	_, body, err := v.one(ctx, master, askHAStatus, nil)
	if err != nil || json.Unmarshal(body, &status) != nil {
		return 0
	}
	return status.InSync
}

func (v *inspector) DiskUsage(ctx context.Context, address string) (percent float64) {
	info := v.runtimeInfo(ctx, address)
	for _, key := range []string{"commitLogDiskRatio", "consumeQueueDiskRatio"} {
		if ratio, err := strconv.ParseFloat(info[key], 64); err == nil {
			percent = max(percent, 100*ratio)
		}
	}
	return percent
}

func (v *inspector) Pending(ctx context.Context, started []target.Node) string {
	brokers := map[string][]string{}
	for _, n := range started {
		if n.Role == target.RoleBroker {
			brokers[n.Group] = append(brokers[n.Group], n.Address)
		}
	}
	if len(brokers) == 0 {
		if slices.ContainsFunc(started, func(n target.Node) bool { return n.Role == target.RoleController }) && v.leader(ctx) == "" {
			return "the controllers have no leader yet"
		}
		return ""
	}
	roles, err := v.Roles(ctx)
	if err != nil {
		return "the cluster does not respond (" + err.Error() + ")"
	}
	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		g := target.Group{Name: name}
		if i := slices.IndexFunc(roles.Groups, func(g target.Group) bool { return g.Name == name }); i >= 0 {
			g = roles.Groups[i]
		}
		if pending := v.pendingInGroup(ctx, g, brokers[name]); pending != "" {
			return pending
		}
	}
	return ""
}

func (v *inspector) pendingInGroup(ctx context.Context, g target.Group, started []string) string {
	registered, inSync, hasMaster := map[string]bool{}, 0, false
	for _, r := range g.Replicas {
		registered[r.Address] = true
		hasMaster = hasMaster || r.ID == 0 && r.Address == g.Master
		if r.InSync {
			inSync++
		}
	}
	switch {
	case slices.ContainsFunc(started, func(address string) bool { return !registered[address] }):
		return fmt.Sprintf("%d of %d replicas of %s are registered", len(registered), len(started), g.Name)
	case !hasMaster:
		return g.Name + " has no master yet"
	case len(started) == 1:
		return ""
	case len(v.Controllers) == 0:
		inSync = 1 + v.followers(ctx, g.Master)
	}
	if inSync < len(started) {
		return fmt.Sprintf("%d of %d replicas of %s are in sync", inSync, len(started), g.Name)
	}
	return ""
}
