package wire

import (
	"context"
	"regexp"
	"slices"
	"strconv"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

// maxAskedMembers bounds the members that are asked for their status. The instances of a service are alike.
const maxAskedMembers = 3

// defaultMaxRetries is what Java's client takes for a maxReconsumeTimes of -1.
const defaultMaxRetries = 16

// grpcClientID matches the IDs of Apache's gRPC clients: host@pid@index@time. Such a client does not answer a
// request for its status, which would then block a thread of the broker for 10 s.
var grpcClientID = regexp.MustCompile(`^[^@]+@\d+@\d+@[0-9a-z]+$`)

// ConsumerStatus implements driver.GroupWatcher.
func (a *Admin) ConsumerStatus(ctx context.Context, group, topic string) (status driver.ConsumerStatus, err error) {
	members, err := (&ClientOnlyAdmin{a}).Members(ctx, group, topic)
	if err != nil || len(members) == 0 {
		return status, err
	}
	if slices.ContainsFunc(members, grpcClientID.MatchString) {
		return driver.ConsumerStatus{Kind: driver.ConsumerGRPC}, nil
	}

	r, err := a.completeRoute(ctx, topic)
	if err != nil || len(r.readable) == 0 {
		return status, err
	}

	var infos []protocol.ConsumerRunningInfo
	for _, member := range members[:min(len(members), maxAskedMembers)] {
		request := &protocol.GetConsumerRunningInfoRequestHeader{ConsumerGroup: group, ClientID: member}
		var info protocol.ConsumerRunningInfo
		if info, err = a.Node(r.readable[0].Addr).ConsumerRunningInfo(ctx, request); err == nil {
			infos = append(infos, info)
		}
	}

	if len(infos) == 0 {
		return status, err
	}
	return summarizeStatus(infos, topic), nil
}

// ConsumerStatus implements driver.GroupWatcher.
func (o *ClientOnlyAdmin) ConsumerStatus(ctx context.Context, group, topic string) (driver.ConsumerStatus, error) {
	return o.admin.ConsumerStatus(ctx, group, topic)
}

// summarizeStatus combines the reports of one or more members.
func summarizeStatus(infos []protocol.ConsumerRunningInfo, topic string) (status driver.ConsumerStatus) {
	var calls, failures, millis float64
	var threads []int
	for _, info := range infos {
		if kind := kindOf(&info, topic); kind != "" {
			status.Kind = kind
		}

		// Java's pool has an unbounded queue, so it never grows beyond its core size. Go's client reports -1.
		size, _ := strconv.Atoi(info.Properties["PROP_THREADPOOL_CORE_SIZE"])
		threads = append(threads, max(0, size))

		stats := info.StatusTable[topic]
		calls += stats.ConsumeOKTPS + stats.ConsumeFailedTPS
		failures += stats.ConsumeFailedTPS
		millis += (stats.ConsumeOKTPS + stats.ConsumeFailedTPS) * stats.ConsumeRT
	}

	if slices.Min(threads) == slices.Max(threads) {
		status.Threads = threads[0]
	}
	if status.Kind == driver.ConsumerPOP {
		status.MaxRetries = new(defaultMaxRetries)
		if n, err := strconv.Atoi(infos[0].Properties["maxReconsumeTimes"]); err == nil && n >= 0 {
			status.MaxRetries = &n
		}
	}
	if calls > 0 {
		status.HandlerMillis = millis / calls
		status.FailedShare = failures / calls
	}
	return status
}

// kindOf returns how a member consumes a topic. A push consumer reports CONSUME_PASSIVELY also if the brokers
// have told it to pop, so only its queues show that.
func kindOf(info *protocol.ConsumerRunningInfo, topic string) driver.ConsumerKind {
	switch properties := info.Properties; {
	case hasQueueOf(info.MQPopTable, topic):
		return driver.ConsumerPOP
	case properties["PROP_CONSUME_TYPE"] == "CONSUME_ACTIVELY":
		return driver.ConsumerPull
	case properties["PROP_CONSUMEORDERLY"] == "true":
		return driver.ConsumerOrderly
	case hasQueueOf(info.MQTable, topic):
		return driver.ConsumerConcurrent
	}
	return ""
}

func hasQueueOf[T any](queues map[protocol.MessageQueue]T, topic string) bool {
	for q := range queues {
		if q.Topic == topic {
			return true
		}
	}
	return false
}
