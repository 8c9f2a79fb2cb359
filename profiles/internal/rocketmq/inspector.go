package rocketmq

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
)

const (
	// requestTimeout is how long a broker or a controller may take to respond. A frozen node never does.
	requestTimeout = 2 * time.Second
	// nameServerTimeout is longer, because a run cannot start without the response. It is the timeout of mqadmin.
	nameServerTimeout = 5 * time.Second
	// runtimeInfoTimeout is that of `mqadmin brokerStatus`. Java's broker scans its timer wheel for this
	// request, which can take seconds.
	runtimeInfoTimeout = 5 * time.Second
)

// inspector implements target.Inspector with administrative requests.
type inspector struct {
	target.Endpoints
	transport admin.Invoker
	spec      *target.Spec // if it names a cluster, only the brokers of that one count
}

func (a *adapter) Inspector(endpoints target.Endpoints) target.Inspector {
	return &inspector{endpoints, a.opt.Admin, a.spec}
}

// clientFor returns a client for one broker or controller.
func (v *inspector) clientFor(address string) admin.Client {
	return v.clientWithTimeout(address, requestTimeout)
}

func (v *inspector) clientWithTimeout(address string, timeout time.Duration) admin.Client {
	return admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return v.transport.Invoke(ctx, address, request)
	})
}

func (v *inspector) Roles(ctx context.Context) (r *target.Roles, err error) {
	r = new(target.Roles)
	if r.Groups, err = v.Groups(ctx); err != nil {
		return r, err
	}

	r.Leader = v.findLeader(ctx)
	if r.Leader == "" {
		return r, nil
	}

	for i := range r.Groups {
		if err := v.fetchElection(ctx, r.Leader, &r.Groups[i]); err != nil {
			return r, err
		}
	}

	return r, nil
}

// Groups uses the first name server that responds.
func (v *inspector) Groups(ctx context.Context) (groups []target.Group, errs error) {
	if v.transport == nil {
		return nil, i18n.Errorf("nodes cannot be found by role here: name the node")
	}

	for i, address := range v.NameServers {
		// A frozen name server must leave the others their share of the caller's time.
		timeout := nameServerTimeout
		if deadline, ok := ctx.Deadline(); ok {
			untried := len(v.NameServers) - i
			timeout = min(timeout, time.Until(deadline)/time.Duration(untried))
		}

		info, err := v.clientWithTimeout(address, timeout).ClusterInfo(ctx)
		if err != nil {
			errs = errors.Join(errs, i18n.Errorf("querying name server %s for the brokers: %w", address, err))
			continue
		}

		for _, name := range slices.Sorted(maps.Keys(info.BrokerAddrTable)) {
			broker := info.BrokerAddrTable[name]
			if v.spec.Cluster != "" && v.spec.Cluster != broker.Cluster {
				continue
			}

			g := target.Group{Name: name, Master: broker.BrokerAddrs[0]}
			for _, id := range slices.Sorted(maps.Keys(broker.BrokerAddrs)) {
				g.Replicas = append(g.Replicas, target.Replica{Address: broker.BrokerAddrs[id], ID: id, Offset: -1})
			}

			groups = append(groups, g)
		}

		return groups, nil
	}

	return nil, errs
}

// FindControllers uses the first broker that responds.
func (v *inspector) FindControllers(ctx context.Context, groups []target.Group) []string {
	for _, g := range groups {
		for _, r := range g.Replicas {
			config, err := v.clientFor(r.Address).Config(ctx, admin.Broker)
			if config["enableControllerMode"] == "true" {
				return strings.FieldsFunc(config["controllerAddr"], func(c rune) bool { return c == ';' })
			}
			if err == nil {
				return nil
			}
		}
	}

	return nil
}

// findLeader queries all controllers concurrently. The leader's own response takes precedence, because
// the others may still report an earlier leader. It also cancels the requests to them: they may be frozen.
func (v *inspector) findLeader(ctx context.Context) (leader string) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	responses := make([]protocol.GetMetaDataResponseHeader, len(v.Controllers))
	var all sync.WaitGroup
	for i, address := range v.Controllers {
		all.Go(func() {
			responses[i], _ = v.clientFor(address).ControllerMetadata(ctx)
			if responses[i].IsLeader {
				cancel()
			}
		})
	}

	all.Wait()

	for i, r := range responses {
		if r.IsLeader {
			return v.Controllers[i]
		}
		leader = cmp.Or(leader, r.LeaderAddress)
	}

	return leader
}

// fetchElection sets the master, epoch and SyncStateSet of a group from the controller leader.
func (v *inspector) fetchElection(ctx context.Context, leader string, g *target.Group) error {
	master, set, err := v.clientFor(leader).ReplicaInfo(ctx, g.Name)
	if err != nil {
		return i18n.Errorf("querying controller %s for the master of %s: %w", leader, g.Name, err)
	}

	g.Master = master.MasterAddress
	g.Epoch = int(master.MasterEpoch)

	for i, r := range g.Replicas {
		if r.Address == g.Master { // its ID is 0 in routes, but not among the controllers
			r.ID = master.MasterBrokerID
		}
		g.Replicas[i].InSync = slices.Contains(set.SyncStateSet, r.ID)
	}

	return nil
}

func (v *inspector) FetchOffsets(ctx context.Context, r *target.Roles) {
	var all sync.WaitGroup
	for _, g := range r.Groups {
		for i := range g.Replicas {
			all.Go(func() { g.Replicas[i].Offset = v.fetchOffset(ctx, g.Replicas[i].Address) })
		}
	}

	all.Wait()
}

// fetchOffset returns the end of a broker's commit log, or -1 if the broker does not tell.
func (v *inspector) fetchOffset(ctx context.Context, address string) int64 {
	info, _ := v.clientFor(address).RuntimeInfo(ctx)
	offset, err := strconv.ParseInt(info["commitLogMaxOffset"], 10, 64)
	if err != nil {
		return -1
	}
	return offset
}

func (v *inspector) DiskUsage(ctx context.Context, address string) (percent, capacity float64, err error) {
	info, err := v.clientWithTimeout(address, runtimeInfoTimeout).RuntimeInfo(ctx)
	if err != nil {
		return 0, 0, err
	}

	percent = -1 // Java's broker also reports a negative ratio for a directory that it cannot measure
	for _, key := range []string{"commitLogDiskRatio", "consumeQueueDiskRatio"} {
		if ratio, ok := admin.ParseRuntimeNumber(info[key]); ok {
			percent = max(percent, 100*ratio)
		}
	}
	if percent < 0 {
		return 0, 0, i18n.Errorf("its statistics have no valid commitLogDiskRatio")
	}

	// The value has the form "Total : 1.8 TiB, Free : 1.1 TiB."
	total, _, _ := strings.Cut(strings.TrimPrefix(info["commitLogDirCapacity"], "Total : "), ", Free")
	if size, ok := admin.ParseRuntimeNumber(total); ok {
		capacity = size
	}
	return percent, capacity, nil
}

func (v *inspector) Pending(ctx context.Context, started []target.Node) i18n.Message {
	brokers := map[string][]target.Node{}
	for _, n := range started {
		if n.Role == target.RoleBroker {
			brokers[n.Group] = append(brokers[n.Group], n)
		}
	}

	if len(brokers) == 0 {
		isController := func(n target.Node) bool { return n.Role == target.RoleController }
		if slices.ContainsFunc(started, isController) && v.findLeader(ctx) == "" {
			return i18n.Sprintf("the controllers have no leader yet")
		}
		return i18n.None
	}

	roles, err := v.Roles(ctx)
	if err != nil {
		return i18n.Sprintf("the cluster does not respond (%s)", err)
	}

	for _, name := range slices.Sorted(maps.Keys(brokers)) {
		g := target.Group{Name: name}
		if i := slices.IndexFunc(roles.Groups, func(g target.Group) bool { return g.Name == name }); i >= 0 {
			g = roles.Groups[i]
		}
		if pending := v.pendingInGroup(ctx, g, brokers[name]); !pending.IsZero() {
			return pending
		}
	}

	return i18n.None
}

// countCaughtUp returns how many replicas have all that the master's commit log had at the call. Before 5.0 a master does
// not report its slaves, so a message is sent to an empty log: only a slave that is connected can get it.
func (v *inspector) countCaughtUp(ctx context.Context, g target.Group) int {
	end := v.fetchOffset(ctx, g.Master)
	if end < 0 {
		return 1
	}
	if end == 0 {
		header := protocol.SendMessageRequestHeader{
			ProducerGroup: "rmqbench",
			Topic:         "BenchmarkTest", // 4.x always has this topic
			DefaultTopic:  protocol.TopicAutoCreate,
			BornTimestamp: time.Now().UnixMilli(),
		}

		_, err := v.clientFor(g.Master).Do(ctx, &protocol.Command{
			Code:   protocol.CodeSendMessageV2,
			Header: &header,
			Body:   []byte("probe"),
		})
		if !protocol.IsResponseError(err, protocol.RespSystemError) { // with that, access control denies it: do not wait
			return 1
		}
	}

	v.FetchOffsets(ctx, &target.Roles{Groups: []target.Group{g}})
	return countFunc(g.Replicas, func(r target.Replica) bool { return r.Offset >= end })
}

func countFunc(all []target.Replica, f func(target.Replica) bool) int {
	return len(all) - len(slices.DeleteFunc(slices.Clone(all), f))
}

func (v *inspector) pendingInGroup(ctx context.Context, g target.Group, started []target.Node) i18n.Message {
	registered := map[string]bool{}
	var inSync int
	var hasMaster bool
	for _, r := range g.Replicas {
		registered[r.Address] = true
		hasMaster = hasMaster || (r.ID == 0 && r.Address == g.Master)
		if r.InSync {
			inSync++
		}
	}

	usesDLedger := slices.ContainsFunc(v.spec.Nodes, func(n target.NodeSpec) bool {
		return n.Group() == g.Name && v.spec.UsesDLedger(&n)
	})
	masterIsVersion4 := slices.ContainsFunc(started, func(n target.Node) bool {
		return n.Address == g.Master && strings.HasPrefix(n.Version, "4.")
	})

	// Only controllers report which replicas are in sync. Without them, each kind of group has its own evidence.
	switch {
	case slices.ContainsFunc(started, func(n target.Node) bool { return !registered[n.Address] }):
		return i18n.Sprintf("%d of %d {replica|replicas} of %s are registered", len(registered), len(started), g.Name)
	case !hasMaster:
		return i18n.Sprintf("%s has no master yet", g.Name)
	case len(started) == 1:
		return i18n.None
	case usesDLedger:
		inSync = 1 + countFunc(g.Replicas, func(r target.Replica) bool { return r.ID > 0 }) // a follower has found the leader
	case masterIsVersion4:
		inSync = v.countCaughtUp(ctx, g)
	case len(v.Controllers) == 0:
		status, _ := v.clientFor(g.Master).HAStatus(ctx)
		inSync = 1 + int(status.InSyncSlaveNums)
	}

	if inSync < len(started) {
		return i18n.Sprintf("%d of %d {replica|replicas} of %s are in sync", inSync, len(started), g.Name)
	}
	return i18n.None
}
