package workloads

import (
	"slices"

	"rmqbench/results"
)

// WatchedGroup is a consumer group of an application. A run only reads its offsets and members from the brokers: it never
// joins, creates, changes or deletes the group.
type WatchedGroup struct {
	Name  string // on the target, without the namespace
	Topic string
}

// Match pairs the messages of a consumer group with the messages that the run has sent to an application's service. The
// former are the results, and the latter the requests. A result belongs to the request that has the same value.
type Match struct {
	Topic           string // of the requests
	Request, Result Place  // where each has the value
}

// Place is the part of a message that has the value of a Match. The zero Place is the message's key.
type Place struct {
	Property string   `json:",omitempty"` // the name of a user property
	Path     []string `json:",omitempty"` // the names of members and the indices of elements that lead through a JSON body
	Text     string   // as written: "key", "properties.traceId" or "$.order.id"
}

// TestsApplication reports whether an application takes part in the run, because the plan watches one of its groups or
// matches its results.
func (p *Plan) TestsApplication() bool {
	return len(p.Watched) > 0 || slices.ContainsFunc(p.Consumers, func(c Consumer) bool { return c.Match != nil })
}

// IsApplicationTopic reports whether the plan says that an application uses a topic: a watched group
// consumes it, or it has the requests or the results of a Match. Such a topic exists before the run.
func (p *Plan) IsApplicationTopic(topic string) bool {
	watches := func(w WatchedGroup) bool { return w.Topic == topic }
	matches := func(c Consumer) bool { return c.Match != nil && (c.Topic == topic || c.Match.Topic == topic) }
	return slices.ContainsFunc(p.Watched, watches) || slices.ContainsFunc(p.Consumers, matches)
}

// LoadsApplication reports whether the plan sends to a topic of an application.
func (p *Plan) LoadsApplication() bool {
	return slices.ContainsFunc(p.Producers, func(g Producer) bool { return p.IsApplicationTopic(g.Topic) })
}

// ObservesOnly reports whether the plan watches groups, and has no clients of its own. Something else
// makes the load, and the run writes nothing to the cluster.
func (p *Plan) ObservesOnly() bool {
	return len(p.Watched) > 0 && len(p.Producers)+len(p.Consumers) == 0
}

// WatchesNeighbors reports whether the watched groups only share the brokers with the load under test.
func (p *Plan) WatchesNeighbors() bool { return !p.LoadsApplication() && !p.ObservesOnly() }

// IsAboutService reports whether a threshold covers only services that get the run's messages: their
// results, or their watched groups.
func (p *Plan) IsAboutService(t Threshold) bool {
	isOwn := func(c Consumer) bool { return c.Match == nil && (t.Group == "" || t.Group == c.Name) }
	isOfResults := t.Op == results.OpFlow || slices.Contains(results.ResultCounts, t.Metric)
	isOfProgress := t.Def().Scope == results.OfGroups || t.Def().Scope == results.OfPhase
	return p.LoadsApplication() && (isOfResults || isOfProgress) && !slices.ContainsFunc(p.Consumers, isOwn)
}
