package load

import (
	"rmqbench/workloads/driver"
)

// admin holds the optional interfaces of Config.Admin. A field is nil if Config.Admin does not
// implement that interface.
type admin struct {
	pinger      driver.Pinger
	provisioner driver.Provisioner
	lag         driver.LagReader
	positions   driver.PositionReader
	rewinder    driver.Rewinder
	topics      driver.TopicReader
	held        driver.HeldReader
	deadLetters driver.DeadLetterReader
	clocks      driver.ClockReader
	replication driver.ReplicationReader
	prober      driver.Prober
	queues      driver.QueueProber
	groups      driver.GroupClient
	brokers     driver.BrokerLister
	routes      driver.RouteReader
	watcher     driver.GroupWatcher
}

func newAdmin(from driver.Admin) (a admin) {
	a.pinger, _ = from.(driver.Pinger)
	a.provisioner, _ = from.(driver.Provisioner)
	a.lag, _ = from.(driver.LagReader)
	a.positions, _ = from.(driver.PositionReader)
	a.rewinder, _ = from.(driver.Rewinder)
	a.topics, _ = from.(driver.TopicReader)
	a.held, _ = from.(driver.HeldReader)
	a.deadLetters, _ = from.(driver.DeadLetterReader)
	a.clocks, _ = from.(driver.ClockReader)
	a.replication, _ = from.(driver.ReplicationReader)
	a.prober, _ = from.(driver.Prober)
	a.queues, _ = from.(driver.QueueProber)
	a.groups, _ = from.(driver.GroupClient)
	a.brokers, _ = from.(driver.BrokerLister)
	a.routes, _ = from.(driver.RouteReader)
	a.watcher, _ = from.(driver.GroupWatcher)
	return a
}

// protocolOf returns the driver as a driver.Explainer, or unknownProtocol if the driver is none.
func protocolOf(d driver.Driver) driver.Explainer {
	if p, ok := d.(driver.Explainer); ok {
		return p
	}
	return unknownProtocol{}
}

type unknownProtocol struct{}

func (unknownProtocol) CodeName(int32) string { return "" }

func (unknownProtocol) IsTransient(int32) bool { return false }

func (unknownProtocol) RejectionKind(int32, string) string { return "" }

func (unknownProtocol) Explain(int32, string) (e driver.Explanation, ok bool) { return e, false }

func (unknownProtocol) PopRetryTopics(_, _ string) []string { return nil }
