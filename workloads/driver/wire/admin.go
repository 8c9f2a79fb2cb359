package wire

import (
	"context"
	"errors"
	"maps"
	"math"
	"slices"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

const (
	routePoll         = 20 * time.Millisecond
	routeAwaitTimeout = 10 * time.Second // for a new topic to appear in the route
	adminTimeout      = 5 * time.Second
	frozenTimeout     = 500 * time.Millisecond // see deleteAtMasters
)

// Admin implements the administrative interfaces of package driver. It is safe for concurrent use.
type Admin struct {
	nameServers *nameServers
	client      *remoting.Client

	mu           sync.Mutex
	knownBrokers map[string][]string // the brokers that had queues of a topic, by topic
	frozen       sync.Map            // has addresses; see deleteAtMasters
	statsRefused sync.Map            // has groups; see fetchConsumeStats
	ownGroups    sync.Map            // has the groups that CreateGroup has created
}

var _ interface {
	driver.Admin
	driver.Pinger
	driver.Inventory
	driver.PullReleaser
	driver.LagReader
	driver.Rewinder
	driver.TopicReader
	driver.TailReader
	driver.DeadLetterReader
	driver.ClockReader
	driver.ReplicationReader
	driver.Prober
	driver.GroupWatcher
} = (*Admin)(nil)

// NewAdmin returns an Admin. Nothing is connected yet.
func NewAdmin(opts Options) (*Admin, error) {
	names, err := newNameServers(&opts)
	if err != nil {
		return nil, err
	}
	return &Admin{nameServers: names, client: opts.newClient(0), knownBrokers: map[string][]string{}}, nil
}

// Close ends all connections.
func (a *Admin) Close() error {
	a.nameServers.client.Close()
	a.client.Close()
	return nil
}

// awaitRoute returns when the route of topic has queues on all masters.
func (a *Admin) awaitRoute(ctx context.Context, topic string, masters map[string]string) error {
	ctx, cancel := context.WithTimeout(ctx, routeAwaitTimeout)
	defer cancel()

	for {
		r, err := a.nameServers.fetchRoute(ctx, topic)
		if err == nil && coversAll(r, masters) {
			return nil
		}
		if !driver.Sleep(ctx, routePoll) {
			return i18n.Errorf("topic %s was created, but the name server does not show it on every master: %w", topic,
				errors.Join(ctx.Err(), err))
		}
	}
}

// coversAll reports whether a route has queues on all masters. Read-only queues count too, as on a broker that
// is being drained with brokerPermission.
func coversAll(r *route, masters map[string]string) bool {
	missing := maps.Clone(masters)
	for _, q := range slices.Concat(r.writable, r.readable) {
		delete(missing, q.BrokerName)
	}
	return len(missing) == 0
}

// DeleteTopic removes a topic from every master and name server.
func (a *Admin) DeleteTopic(ctx context.Context, topic string) error {
	failed := a.deleteAtMasters(ctx, func(master admin.Client) error { return master.DeleteTopic(ctx, topic) })
	if failed = errors.Join(failed, a.deleteRoute(ctx, topic)); failed != nil {
		return i18n.Errorf("deleting topic %s: %w", topic, failed)
	}
	return nil
}

// deleteRoute removes a topic from every name server that is up. One that is down has lost its routes already, and if all
// are down, the masters cannot be found either.
func (a *Admin) deleteRoute(ctx context.Context, topic string) (failed error) {
	for _, addr := range a.nameServers.list.Addresses() {
		if err := a.Node(addr).DeleteRoute(ctx, topic, ""); !errors.Is(err, remoting.ErrConnect) {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

// deleteAtMasters is forMasters with concurrent calls, so that a frozen master does not use up the time of the others.
// A master that has let a deletion time out gets only frozenTimeout, until one succeeds.
func (a *Admin) deleteAtMasters(ctx context.Context, remove func(admin.Client) error) error {
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return err
	}

	var calls errgroup.Group
	for name, addr := range masters {
		calls.Go(func() error {
			timeout := bulkTimeout
			if _, frozen := a.frozen.Load(addr); frozen {
				timeout = frozenTimeout
			}

			if err := remove(a.nodeWithin(addr, timeout)); err != nil {
				if ctx.Err() != nil {
					a.frozen.Store(addr, true)
				}
				return i18n.Errorf("broker %s: %w", name, err)
			}

			a.frozen.Delete(addr)
			return nil
		})
	}

	return calls.Wait()
}

// forMasters calls f for every master, even if some calls fail. A request may wait behind many others.
func (a *Admin) forMasters(ctx context.Context, f func(admin.Client) error) error {
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return err
	}

	var failed error
	for name, addr := range masters {
		if err := f(a.nodeWithin(addr, bulkTimeout)); err != nil {
			failed = errors.Join(failed, i18n.Errorf("broker %s: %w", name, err))
		}
	}

	return failed
}

// Node returns a client for any request to the node at addr, over the connections of a and with its timeout.
func (a *Admin) Node(addr string) admin.Client { return a.nodeWithin(addr, adminTimeout) }

func (a *Admin) nodeWithin(addr string, timeout time.Duration) admin.Client {
	return admin.New(func(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return invoke(ctx, a.client, addr, cmd)
	})
}

// Ping requests the configuration of every master; any response shows that it is alive. It fails if a master does not
// respond, or if this client cannot authenticate. The runtime information would be a poor probe, because Java's broker
// scans its whole timer wheel for it, which can take seconds.
func (a *Admin) Ping(ctx context.Context) error {
	masters, err := a.nameServers.fetchMasters(ctx)
	if errors.Is(err, ErrCluster) {
		return err
	}
	if err != nil {
		return i18n.Errorf("the cluster does not respond: %w", err)
	}

	var failed error
	for name, addr := range masters {
		_, err := a.Node(addr).Do(ctx, protocol.NewRequest(protocol.CodeGetBrokerConfig, nil))
		switch {
		case errors.Is(err, driver.ErrUnauthenticated): // the other masters would say the same
			return i18n.Errorf("broker %s: %w", name, err)
		case err != nil && !protocol.IsResponseError(err):
			failed = errors.Join(failed, i18n.Errorf("broker %s: %w", name, err))
		}
	}

	if failed != nil {
		return i18n.Errorf("the cluster does not respond: %w", failed)
	}
	return nil
}

// completeRoute returns the route of a topic. It returns an error if a broker that had
// queues of the topic has no master now: its messages are not lost, but can be neither
// counted nor read.
func (a *Admin) completeRoute(ctx context.Context, topic string) (*route, error) {
	r, err := a.nameServers.fetchRoute(ctx, topic)
	if err != nil {
		return nil, err
	}

	current := brokerNames(r.readable)
	if err := r.checkReadable(topic); err != nil {
		return nil, err
	}

	a.mu.Lock()
	defer a.mu.Unlock()

	for _, b := range a.knownBrokers[topic] {
		if !slices.Contains(current, b) {
			return nil, i18n.Errorf("broker %s has no master now, and had queues of topic %s", b, topic)
		}
	}

	a.knownBrokers[topic] = current
	return r, nil
}

// checkReadable returns an error if a broker's queues of topic are writable but not readable. Their messages
// would seem lost, because a group has no lag in queues that it cannot see.
func (r *route) checkReadable(topic string) error {
	for _, w := range firstOfEachBroker(r.writable) {
		if !slices.ContainsFunc(r.readable, func(q routedQueue) bool { return q.BrokerName == w.BrokerName }) {
			return i18n.Errorf("broker %s does not allow topic %s to be read: check brokerPermission and the topic's perm",
				w.BrokerName, topic)
		}
	}
	return nil
}

// CreateGroup creates a consumer group on every master that does not have it. exists
// reports whether some master had it; there the group is not changed. A RetryMax of 0
// means RocketMQ's default, 16.
func (a *Admin) CreateGroup(ctx context.Context, g driver.GroupConfig) (exists bool, err error) {
	group := g.Name
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return false, i18n.Errorf("creating group %s: %w", group, err)
	}

	config := groupConfig(&g)
	for name, addr := range masters {
		all, err := a.Node(addr).GroupConfigs(ctx) // a request for this group alone would create it
		_, has := all.SubscriptionGroupTable[group]
		if err == nil && !has {
			err = a.Node(addr).CreateGroup(ctx, &config)
		}
		if err != nil {
			return exists, i18n.Errorf("creating group %s on broker %s: %w", group, name, err)
		}

		exists = exists || has
	}

	if !exists {
		a.ownGroups.Store(group, true)
	}

	if !g.Broadcast { // otherwise the first retry creates the topic, and clients discover it up to 30 s late
		_, err = a.CreateTopic(ctx, protocol.PrefixRetry+group, 1, "")
	}
	return exists, err
}

func groupConfig(g *driver.GroupConfig) protocol.SubscriptionGroupConfig {
	c := protocol.NewSubscriptionGroupConfig(g.Name)
	if g.RetryMax > 0 {
		c.RetryMaxTimes = int32(min(g.RetryMax, math.MaxInt32))
	}
	c.ConsumeBroadcastEnable = g.Broadcast
	c.ConsumeMessageOrderly = g.Orderly
	return c
}

// DeleteGroup removes a consumer group with its offsets, its retry topic and
// its dead letters.
func (a *Admin) DeleteGroup(ctx context.Context, group string) error {
	if err := a.deleteAtMasters(ctx, func(master admin.Client) error { return master.DeleteGroup(ctx, group, true) }); err != nil {
		return i18n.Errorf("deleting group %s: %w", group, err)
	}
	return errors.Join(a.DeleteTopic(ctx, protocol.PrefixRetry+group), a.DeleteTopic(ctx, protocol.PrefixDLQ+group))
}

// Slaves returns the replication lag of each broker name's slowest slave, as mqadmin haStatus shows it. A
// master that fails is left out and reported in the error.
func (a *Admin) Slaves(ctx context.Context) (map[string]driver.Slave, error) {
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return nil, i18n.Errorf("replication of the cluster: %w", err)
	}

	out := map[string]driver.Slave{}
	var mu sync.Mutex
	var requested sync.WaitGroup
	for name, addr := range masters {
		requested.Go(func() { // a frozen master must not use up the time of the others
			status, failed := a.Node(addr).HAStatus(ctx)

			mu.Lock()
			defer mu.Unlock()

			if failed != nil {
				err = i18n.Errorf("replication of broker %s: %w", name, failed)
				return
			}

			for _, slave := range status.HAConnectionInfo {
				hasReported := slave.SlaveAckOffset >= 0
				if slowest, ok := out[name]; hasReported && (!ok || slave.Diff > slowest.Behind) {
					out[name] = driver.Slave{Confirmed: slave.SlaveAckOffset, Behind: slave.Diff}
				}
			}
		})
	}

	requested.Wait()
	return out, err
}
