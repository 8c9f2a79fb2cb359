package wire

import (
	"cmp"
	"context"
	"errors"
	"iter"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// expression returns the member's subscription expression and its type.
func (c *consumer) expression() (kind, text string) {
	switch {
	case c.cfg.SQL != "":
		return protocol.ExpressionSQL92, c.cfg.SQL
	case c.tags == nil:
		return protocol.ExpressionTag, "*"
	}
	return protocol.ExpressionTag, c.cfg.Tags
}

func (c *consumer) subscriptions() []protocol.SubscriptionData {
	all := protocol.SubscriptionData{
		SubString:      "*",
		TagsSet:        []string{},
		CodeSet:        []int32{},
		SubVersion:     c.subVersion,
		ExpressionType: protocol.ExpressionTag,
	}

	own := all
	own.ExpressionType, own.SubString = c.expression()
	if c.cfg.SQL == "" && c.tags != nil {
		own.TagsSet = c.tags
		own.RecomputeCodes()
	}

	out := make([]protocol.SubscriptionData, 0, len(c.topics)+1)
	for _, topic := range c.topics {
		own.Topic = topic
		out = append(out, own)
	}

	all.Topic = c.retryTopic
	if all.Topic != "" {
		out = append(out, all)
	}
	return out
}

// sendToBrokers sends a request to every broker of the topics, and returns the errors.
func (c *consumer) sendToBrokers(ctx context.Context, cmd *protocol.Command) (failed []error) {
	return fanOut(ctx, stragglerTimeout, slices.Values(c.brokerAddresses()), func(ctx context.Context, addr string) error {
		_, err := invoke(ctx, c.client, addr, cmd)
		return err
	})
}

// checkExpression makes the brokers validate an SQL expression, as Java's client does. A heartbeat with an
// invalid expression would succeed.
func (c *consumer) checkExpression(ctx context.Context) error {
	if c.cfg.SQL == "" {
		return nil
	}

	body := protocol.Marshal(&protocol.CheckClientBody{
		ClientID:         c.id,
		Group:            c.cfg.Group,
		SubscriptionData: &c.subscriptions()[0],
	})
	failed := c.sendToBrokers(ctx, &protocol.Command{Code: protocol.CodeCheckClientConfig, Body: body})
	if err := fatalError(failed, len(c.brokerAddresses())); err != nil {
		return i18n.Errorf("SQL expression %q: %w", c.cfg.SQL, err)
	}
	return nil
}

// fatalError returns an error if one of the brokers that were asked rejected the request, or if none responded. One
// unreachable broker, perhaps only a slave, is tolerated.
func fatalError(failed []error, asked int) error {
	err := errors.Join(failed...)
	if protocol.IsResponseError(err) || len(failed) == asked {
		return err
	}
	return nil
}

// sendHeartbeat makes this client a member of the group at every broker of its topics.
func (c *consumer) sendHeartbeat(ctx context.Context) error {
	return errors.Join(c.sendToBrokers(ctx, c.heartbeatRequest())...)
}

func (c *consumer) heartbeatRequest() *protocol.Command {
	data := protocol.ConsumerData{
		GroupName:           c.cfg.Group,
		ConsumeType:         "CONSUME_PASSIVELY",
		MessageModel:        "CLUSTERING",
		ConsumeFromWhere:    "CONSUME_FROM_FIRST_OFFSET",
		SubscriptionDataSet: c.subscriptions(),
	}

	switch c.cfg.Mode {
	case driver.Pull:
		data.ConsumeType = "CONSUME_ACTIVELY"
	case driver.Pop:
		data.ConsumeType = "CONSUME_POP"
	}

	if c.cfg.Broadcast {
		data.MessageModel = "BROADCASTING"
	}
	if c.cfg.FromLast {
		data.ConsumeFromWhere = "CONSUME_FROM_LAST_OFFSET"
	}

	return &protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&protocol.HeartbeatData{
		ClientID:        c.id,
		ProducerDataSet: []protocol.ProducerData{},
		ConsumerDataSet: []protocol.ConsumerData{data},
	})}
}

func (c *consumer) brokerAddresses() []string {
	out := slices.Clone(c.retryRoute.brokers)
	for _, r := range c.routes {
		out = append(out, r.brokers...)
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// rebalance looks up the routes and takes this member's share of the queues. If it cannot get the member list,
// it keeps its current queues.
func (c *consumer) rebalance(ctx context.Context) error {
	// Like Java's client, a member goes on with the routes that it has while no name server responds.
	routeErr := c.refreshRoutes(ctx)
	if protocol.IsResponseError(routeErr) {
		return routeErr
	}

	var queues []routedQueue
	for _, r := range c.routes {
		queues = append(queues, r.readable...)
	}

	missing := c.seenBrokers.missing(queues, time.Now())
	if c.cfg.Mode == driver.Pop {
		c.updatePoppers(queues)
	} else {
		mine, err := c.allocateQueues(ctx)
		if err != nil {
			return cmp.Or(routeErr, err)
		}
		c.updateAssignment(mine, c.withoutReplicas(missing))
	}

	if len(missing) > 0 {
		return cmp.Or(routeErr, errNoMaster)
	}
	return routeErr
}

// refreshRoutes replaces the routes, unless the lookup fails. It leaves half of a rebalance's time for the other steps.
func (c *consumer) refreshRoutes(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout/2)
	defer cancel()

	routes, err := c.nameServers.fetchRoutes(ctx, c.topics)
	if err != nil {
		return err
	}
	c.routes = routes

	if c.retryTopic != "" {
		if r, err := c.nameServers.fetchRoute(ctx, c.retryTopic); err == nil { // it may not exist yet
			c.retryRoute = r
		}
	}
	return nil
}

// withoutReplicas returns those of the brokers without a master that have no slave in the route either.
func (c *consumer) withoutReplicas(missing map[string]bool) map[string]bool {
	absent := maps.Clone(missing)
	for _, q := range c.routes[0].pullable {
		delete(absent, q.BrokerName)
	}
	return absent
}

// allocateQueues returns this member's queues, with the replicas of their brokers. With broadcasting these are all queues.
func (c *consumer) allocateQueues(ctx context.Context) (map[protocol.MessageQueue]replicaSet, error) {
	members, err := c.membersToShareWith(ctx)
	if err != nil {
		return nil, err
	}

	mine := map[protocol.MessageQueue]replicaSet{}
	for i, r := range append(slices.Clip(c.routes), c.retryRoute) {
		queues := r.pullable
		if !c.cfg.Broadcast {
			queues = allocateAveragely(queues, rocketmq.RotateMembers(members, i%len(c.routes)), c.id)
		}
		for _, q := range queues {
			mine[q.MessageQueue] = r.replicas[q.BrokerName]
		}
	}

	return mine, nil
}

// membersToShareWith returns the members among which the queues are divided, or an error if it is too early to divide them.
// With broadcasting there are none.
func (c *consumer) membersToShareWith(ctx context.Context) ([]string, error) {
	if c.cfg.Broadcast {
		return nil, nil
	}

	members, err := c.fetchMembers(ctx, c.routes[0].brokers)
	switch {
	case err != nil:
		driver.Notify(c.needHeartbeat) // a new master does not know the group's members yet
		return nil, err
	case !slices.Contains(members, c.id):
		driver.Notify(c.needHeartbeat)
		return nil, i18n.Errorf("group %s does not know %s yet", c.cfg.Group, c.id)
	case !c.isAssembled(len(members)):
		return nil, i18n.Errorf("group %s has %d of the %d {member|members} that start together",
			c.cfg.Group, len(members), c.cfg.Together)
	}

	return members, nil
}

// isAssembled reports whether the group has enough members for this one to take queues. Members that start
// together wait for each other. Otherwise the first one would take all queues, and consume duplicates until it
// learned of the others.
func (c *consumer) isAssembled(members int) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.balanced || members >= c.cfg.Together || time.Since(c.started) > assemblyTimeout
}

// stragglerTimeout is how long to wait for the other brokers once one has responded.
const stragglerTimeout = time.Second

// fanOut calls f for all addresses at the same time, so that a frozen broker does not
// delay the others, and returns the errors. grace is the time that the others have once
// one has succeeded.
func fanOut(
	ctx context.Context, grace time.Duration, addrs iter.Seq[string], f func(ctx context.Context, addr string) error,
) (failed []error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	var mu sync.Mutex
	var all sync.WaitGroup
	for addr := range addrs {
		all.Go(func() {
			err := f(ctx, addr)
			if err == nil {
				time.AfterFunc(grace, cancel)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			failed = append(failed, err)
		})
	}

	all.Wait()
	return failed
}

// fetchMembers returns the union of the group's members over all brokers. One broker is not enough: after a restart
// it knows only the clients that have sent a heartbeat since, and a member that took the others' queues would
// consume duplicates.
func (c *consumer) fetchMembers(ctx context.Context, brokers []string) ([]string, error) {
	var mu sync.Mutex
	var ids []string
	failed := fanOut(ctx, stragglerTimeout, slices.Values(brokers), func(ctx context.Context, addr string) error {
		at, err := nodeAt(c.client, addr).ConsumerIDs(ctx, c.cfg.Group)
		mu.Lock()
		defer mu.Unlock()
		ids = append(ids, at...)
		return err
	})
	if len(ids) == 0 {
		return nil, i18n.Errorf("members of group %s: %w", c.cfg.Group, errors.Join(failed...))
	}

	slices.SortFunc(ids, protocol.CompareUTF16) // the order of Java's members
	return slices.Compact(ids), nil
}

// allocateAveragely is Java's AllocateMessageQueueAveragely. Queues and members are sorted. Each member gets
// consecutive queues, and the first members get one more if there is a remainder.
func allocateAveragely(queues []routedQueue, members []string, me string) []routedQueue {
	index := slices.Index(members, me)
	if index < 0 || len(queues) == 0 {
		return nil
	}

	share := len(queues) / len(members)
	rest := len(queues) % len(members)
	from := index*share + min(index, rest)
	if index < rest {
		share++
	}

	return queues[from : from+share]
}

// updateAssignment starts pullers for new queues and releases the queues that this member has lost. A queue
// that comes back during its release is started after that. Queues of the absent brokers, which have
// just left the route, are kept.
func (c *consumer) updateAssignment(mine map[protocol.MessageQueue]replicaSet, absent map[string]bool) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ctx.Err() != nil {
		return
	}

	for q, p := range c.owned {
		if replicas, ok := mine[q]; ok {
			p.setReplicas(replicas)
			continue
		}
		if absent[q.BrokerName] {
			continue
		}

		delete(c.owned, q)
		c.releasing[q] = true
		p.halt() // immediately: another member may already consume the queue
		c.releases.Go(p.releaseQueue)
	}

	for q, replicas := range mine {
		if c.owned[q] == nil && !c.releasing[q] {
			c.startPuller(newPuller(c, q, replicas))
		}
	}

	c.balanced = true
	c.checkReady()
}

// startPuller runs a puller. The caller holds c.mu.
func (c *consumer) startPuller(p *puller) {
	c.owned[p.queue] = p
	c.loops.Go(p.run)
}

// restartPuller replaces p with a puller that starts at offset. Messages that p is still handling are not committed.
func (c *consumer) restartPuller(p *puller, offset int64) {
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.ctx.Err() != nil || c.owned[p.queue] != p {
		return
	}

	level := slog.LevelDebug
	if offset > p.processedOffset() {
		level = slog.LevelInfo // messages are skipped
	}

	c.nameServers.log.Log(context.Background(), level, "queue restarts at another offset",
		"topic", p.queue.Topic, "queue", p.queue.QueueID, "offset", offset)

	next := newPuller(c, p.queue, p.replicas())
	next.predecessor = p
	next.next = offset
	next.position = offset
	next.located = true
	next.lockedAt.Store(p.lockedAt.Load())
	next.previous.Store(p.previous.Load())

	p.halt()
	c.startPuller(next)
	c.checkReady()
}

// matchesTag compares the text of a tag: the broker only compares hashes.
func (c *consumer) matchesTag(topic, tag string) bool {
	return c.tags == nil || c.cfg.SQL != "" || topic == c.retryTopic || slices.Contains(c.tags, tag)
}
