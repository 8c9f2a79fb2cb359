package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// This file draws the part of a scenario that resembles an application: handlers that take batches and change, chains, and a
// service whose results the run matches.

// traceProperty has a value of its own in each message that a producer sends. By it, the model knows where a chain began.
const traceProperty = "trace"

// service is an application's service, which the model simulates. It answers each copy of a request that a broker stores.
type service struct {
	topic           string         // of the requests
	reader          *consumerGroup // the group with `match`, which is not among scenario.consumers
	request, result string         // the places of the value
	delay           time.Duration
	drops, doubles  float64 // shares of the requests
	noise           float64 // other messages in the topic of the results, per request
	copiesIdentity  bool    // its messages keep what identifies the request as a message of the run
	backlog         int     // messages that each queue had before the run
}

// isServiceTopic reports whether the service uses a topic. The other topics are the run's own.
func (s *scenario) isServiceTopic(topic string) bool {
	name, _, _ := strings.Cut(topic, "-") // without the index of a topic with a count
	return s.service != nil && (name == s.service.topic || name == s.service.reader.topic)
}

// The places of a match.
const (
	inKey      = "key"
	inProperty = "properties." + traceProperty
	inBody     = "$.orders[1].id"
)

// drawApplication extends two fifths of the scenarios. It leaves the others as drawScenario made them.
func (s *scenario) drawApplication() {
	d := dice{rand.New(rand.NewPCG(s.seed, applicationStream))}
	if len(s.producers) == 0 || !d.chance(0.4) {
		return
	}

	// Each step repeats the messages, and the reference is slow with thousands.
	kind := d.IntN(10)
	if kind < 5 && !s.hasBacklog {
		s.drawChain(d)
	}
	if 4 <= kind && kind < 8 {
		s.drawService(d)
	}

	for _, c := range s.consumers {
		s.drawHandler(d, c)
	}
	for range d.IntN(3) {
		s.drawHandlerThreshold(d)
	}
}

// chainShapes has the steps of chains, each from a topic to a topic. The topics a and b are those of producers.
var chainShapes = [][]string{
	{"a1"}, {"a1", "12"}, {"a1", "12"}, // straight
	{"a1", "a2"}, {"a1", "12", "13"}, // branches
	{"a1", "b1"}, {"a1", "12", "a2"}, {"ab"}, // joins
}

func (s *scenario) drawChain(d dice) {
	topics := map[byte]string{'a': s.producers[0].topic, 'b': s.producers[len(s.producers)-1].topic}
	for _, stage := range []byte("123") {
		topics[stage] = "stage" + string(stage)
	}

	for _, step := range pick(d, chainShapes...) {
		s.drawStep(d, topics[step[0]], topics[step[1]])
	}

	// If a step never gets to a message, only the run knows whether it was in the step's share, and so whether a join waits for it.
	isJoin := func(t topic) bool {
		return count(s.producersOf(t.name), func(p *producerGroup) bool { return p.isStep }) > 1
	}
	for _, c := range where(s.consumers, func(c *consumerGroup) bool { return c.publishes != nil && some(s.topics, isJoin) }) {
		c.share = 1
	}

	for i, t := range s.topics {
		steps := where(s.producersOf(t.name), func(p *producerGroup) bool { return p.isStep })
		isConsumed := some(s.consumers, func(c *consumerGroup) bool { return c.topic == t.name })
		if steps != nil && d.chance([]float64{0.95, 0.2}[oneIf(isConsumed)]) {
			s.drawConsumer(d, fmt.Sprint("end", i), steps[0])
		}
	}

	for range d.IntN(3) {
		s.drawEvent(d, pick(d, s.loadPhases()...))
	}
}

// drawStep adds a step, unless the language would refuse it.
func (s *scenario) drawStep(d dice, from, to string) {
	upstream := s.producersOf(from)
	ordered := count(upstream, func(p *producerGroup) bool { return p.kind == "ordered" })
	isSpecial := func(p *producerGroup) bool { return p.kind == "priority" || p.kind == "request" }
	if upstream == nil || from == to || (ordered > 0 && ordered < len(upstream)) || some(s.producersOf(to), isSpecial) {
		return
	}

	if s.producersOf(to) == nil {
		s.topics = append(s.topics, topic{to, pick(d, 1, 1, 1, 2), pick(d, 1, 2, 3)})
	}

	c := s.drawConsumer(d, fmt.Sprint("step", len(s.producers)), upstream[0])
	c.broadcast = false
	c.share = pick(d, 1, 1, 0.5)
	c.publishes = &producerGroup{name: c.name, topic: to, kind: "plain", isStep: true, count: 1, batch: 1, maxInFlight: ampleSlots}
	if ordered > 0 {
		c.publishes.kind = "ordered"
	}

	for _, p := range upstream {
		c.publishes.timeout = max(c.publishes.timeout, p.timeout)
	}
	s.producers = append(s.producers, c.publishes)
}

func (s *scenario) drawService(d dice) {
	places := []string{inProperty}
	requests := pick(d, s.producers...).topic
	senders := s.producersOf(requests)
	if !some(senders, func(p *producerGroup) bool { return p.isStep || p.kind == "ordered" }) {
		places = append(places, inKey)
	}
	if !some(senders, func(p *producerGroup) bool { return p.isStep || p.kind != "plain" }) {
		places = append(places, inBody, inBody)
	}

	s.service = &service{
		topic: requests, request: pick(d, places...), result: pick(d, inKey, inProperty, inBody),
		delay: pick(d, 100*us, 20*ms, 20*ms, 1500*ms), drops: pick(d, 0, 0, 0.02), doubles: pick(d, 0, 0, 0.05),
		noise: pick(d, 0, 0.3), copiesIdentity: d.chance(0.5), backlog: pick(d, 0, 3),
		reader: &consumerGroup{
			name: "results", topic: "answers", mode: pick(d, "push", "pull", "orderly", "pop"), members: pick(d, 1, 2, 3),
			options: fmt.Sprint(", threads: ", pick(d, 1, 4)),
		},
	}
	s.topics = append(s.topics, topic{"answers", pick(d, 1, 1, 2), pick(d, 1, 2)})

	for _, p := range senders {
		switch s.service.request {
		case inKey:
			p.options += `, keys: "order-{{uuid}}"`
		case inBody:
			p.options = `content: {kind: template, template: '{"id":0,"orders":[{"id":1},{"id":"{{uuid}}"}]}'}`
		}
	}

	p := pick(d, s.loadPhases()...)
	switch at := d.time(ms, p.duration); d.IntN(4) {
	case 0:
		p.addEvent(pauseEvent(s.service.reader, at, d.time(100*ms, sec)))
	case 1:
		p.addEvent(membersEvent(s.service.reader, at, 1+d.IntN(3)))
	}

	s.limitRewinds()
	for _, metric := range resultCounts {
		s.addThreshold(threshold{group: pick(d, "", "results"), metric: metric, cmp: "=="})
	}
}

// limitRewinds replaces the rewinds that the language refuses, because they could reach an application's earlier messages.
func (s *scenario) limitRewinds() {
	for _, p := range s.phases {
		for i := range p.events {
			p.events[i].yaml = strings.NewReplacer("to: first", "back: 1s", "offset: 5", "back: 1s").Replace(p.events[i].yaml)
		}
	}
}

var resultCounts = []string{"noResult", "severalResults"}

const maxBatch = 5

// drawHandler may give a group batches, and changes of its processing time and its failure share.
func (s *scenario) drawHandler(d dice, c *consumerGroup) {
	if d.chance(0.4) {
		c.batch = pick(d, 2, maxBatch)
	}

	for range pick(d, 0, 0, 1, 2) {
		p := pick(d, s.loadPhases()...)
		e := event{at: pick(d, 0, d.time(ms, p.duration)), what: pick(d, "processing", "fail"), group: c.name}
		if e.what == "processing" {
			e.processing = pick(d, 0, 2*ms, 40*ms)
			e.yaml = fmt.Sprintf("processing: {%s: %s}", c.name, e.processing)
		} else {
			e.failShare = pick(d, 0, 0.05, 1)
			e.yaml = fmt.Sprintf("fail: {%s: %v%%}", c.name, 100*e.failShare)
		}

		getsRetries := !c.broadcast && c.mode != "pull"
		if (e.what == "processing" || getsRetries) && p.addEvent(e) {
			c.fails = c.fails || e.failShare > 0
		}
	}
}

// addEvent adds an event, unless run.json could not tell it from another one of the phase.
func (p *phase) addEvent(e event) (added bool) {
	if some(p.events, func(other event) bool { return (other.at - e.at).Abs() < 2*ms }) {
		return false
	}

	p.events = append(p.events, e)
	return true
}

func (s *scenario) drawHandlerThreshold(d dice) {
	if len(s.groups()) == 0 {
		return
	}

	c := pick(d, s.groups()...)
	t := threshold{phase: pick(d, "", "first"), group: pick(d, "", c.name), op: "processed", cmp: "<="}
	if c == s.reader() || (s.endsChain(c) && d.chance(0.7)) {
		t.op = "flow"
		if len(where(s.groups(), s.endsChain)) > 1 || (s.reader() != nil && some(s.groups(), s.endsChain)) {
			t.group = c.name // the flows of several groups have no sum
		}
	}

	switch t.metric = pick(d, "p50", "p90", "max", "mean", "count", "rate", "errorRate"); t.metric {
	case "rate":
		t.cmp = ">="
		t.limit = 10.37
		t.unit = "/s"
	case "count":
		t.cmp = ">="
		t.limit = pick(d, 10., 80)
	case "errorRate":
		t.limit = pick(d, 0, 3.17)
		t.unit = "%"
	default:
		t.limit = pick(d, 65535., 524287, 2097151)
		t.unit = "us"
	}

	if t.metric != "mean" && t.metric != "errorRate" {
		t.per = pick(d, 0, 0, sec)
	}
	s.addThreshold(t)
}

func (s *scenario) producersOf(topic string) []*producerGroup {
	return where(s.producers, func(p *producerGroup) bool { return p.topic == topic })
}

// senders returns the producer groups that are no steps.
func (s *scenario) senders() []*producerGroup {
	return where(s.producers, func(p *producerGroup) bool { return !p.isStep })
}

func (s *scenario) steps() []*consumerGroup {
	return where(s.consumers, func(c *consumerGroup) bool { return c.publishes != nil })
}

func (s *scenario) endsChain(c *consumerGroup) bool {
	return c.publishes == nil && some(s.producersOf(c.topic), func(p *producerGroup) bool { return p.isStep })
}

// reader returns the group that reads the results of the service, or nil.
func (s *scenario) reader() *consumerGroup {
	if s.service == nil {
		return nil
	}
	return s.service.reader
}

// groups returns all consumer groups of the workload.
func (s *scenario) groups() []*consumerGroup {
	if s.service == nil {
		return s.consumers
	}
	return append(slices.Clip(s.consumers), s.service.reader)
}
