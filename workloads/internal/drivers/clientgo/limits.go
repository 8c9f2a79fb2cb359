package clientgo

import (
	"slices"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads"
)

const (
	// maxQueues bounds the queues that the consumers of a plan read on each broker. The client takes about 60 KiB for
	// each, and goes through all of them for each topic in each rebalance.
	maxQueues = 15_000
	// maxReassignedTopics bounds the topics of a member that cannot get all of its queues at once; see assignment.
	maxReassignedTopics = 1000
	// maxRoutes bounds the sum of the topics of all clients. Each has its own routes, of about 4 KiB, and looks them up
	// one after the other every 30 s.
	maxRoutes = 100_000
)

var (
	errPullSQL = i18n.Errorf(
		"client-go's pull consumer sends an SQL expression as a tag and gets nothing; use push, or the driver wire")
	errOrderlyBroadcast = i18n.Errorf("client-go's orderly consumers lock their queues even when broadcasting, " +
		"so that only one member gets any; use push, or the driver wire")
)

// checkLimits returns an error if a plan has more topics or queues than the client can handle, or features that it
// cannot combine.
func checkLimits(plan *workloads.Plan) error {
	queues, routes := 0, 0
	for i := range plan.Producers {
		routes += plan.Producers[i].Count * plan.TopicOf(plan.Producers[i].Topic).Count
	}

	for i := range plan.Consumers {
		c := &plan.Consumers[i]
		if err := checkSubscription(c); err != nil {
			return err
		}

		t := plan.TopicOf(c.Topic)
		queues += c.Readers() * t.TotalQueues()
		routes += c.Members * t.Count

		var why i18n.Message
		switch {
		case c.Mode == workloads.Pull && c.SQL != "":
			return errPullSQL
		case c.Mode == workloads.Orderly && c.Broadcast:
			return errOrderlyBroadcast
		case t.Count > 1 && c.Mode == workloads.Pull:
			why = i18n.Sprintf("its pull consumer reads a single topic")
		case t.Count > maxReassignedTopics && (c.Broadcast || changesMembers(plan, c)):
			why = i18n.Sprintf("with `broadcast` or changing members it handles at most %d topics, "+
				"because it sends all subscriptions again for each topic that changes", maxReassignedTopics)
		case queues > maxQueues:
			why = i18n.Sprintf("it handles at most %d queues, and the consumer groups read %d", maxQueues, queues)
		default:
			continue
		}

		return i18n.Errorf("the driver %s cannot run consumer group `%s`: %s; use %s wire", Name, c.Name, why, option.Driver)
	}

	if routes > maxRoutes {
		return i18n.Errorf("the producers and members of the driver %s would hold %d {route|routes}, each one for each of its topics, "+
			"and at most %d are possible; use fewer of them, or %s wire", Name, routes, maxRoutes, option.Driver)
	}
	return nil
}

func changesMembers(plan *workloads.Plan, c *workloads.Consumer) bool {
	return c.Churn.Period > 0 || slices.ContainsFunc(plan.Phases, func(p workloads.Phase) bool {
		return slices.ContainsFunc(p.Events, func(e workloads.Event) bool {
			_, changes := e.Members[c.Name]
			return changes
		})
	})
}
