package oracle

import (
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"time"

	"rmqbench/workloads/driver"
)

// storeBacklog fills the topics of an application with messages from before the run.
func (m *model) storeBacklog() {
	for _, q := range slices.Concat(slices.Collect(maps.Values(m.queues))...) {
		if !m.isServiceTopic(q.topic) {
			continue
		}

		for offset := range m.service.backlog {
			old := &content{id: 1<<45 + uint64(q.index<<8+offset), body: []byte("old"), answer: &answer{isOld: true}}
			q.entries = append(q.entries, &entry{content: old, queue: q, offset: offset, stored: -time.Hour})
		}

		for _, s := range m.subscribers {
			s.fetched[q] = len(q.entries)
		}
	}
}

// fetchBacklog makes a group begin with the messages from before the run.
func (s *subscriber) fetchBacklog() {
	for _, t := range slices.Sorted(maps.Keys(s.queues)) {
		for _, q := range s.queues[t] {
			for _, e := range q.entries[:s.service.backlog] {
				s.fetch(e)
			}
		}
	}
}

// serveRequest lets the service answer a request that a broker has just stored.
func (m *model) serveRequest(request *entry) {
	id := request.id<<8 + uint64(request.message.copies)<<4 + 1<<60
	answers := []*answer{{request: request.message, value: requestValue(request.content, m.service.request)}}
	switch {
	case m.hash("service drops", id) < m.service.drops:
		answers = nil
	case m.hash("service doubles", id) < m.service.doubles:
		answers = append(answers, new(*answers[0]))
	}

	if m.hash("noise", id) < m.service.noise {
		answers = append(answers, &answer{value: []string{"", "of-another-client"}[request.id%2]})
	}

	for i, a := range answers {
		c := m.describe(a, request.content)
		c.id = id + uint64(i)

		names := (&driver.ProducerConfig{Topic: "answers", TopicCount: m.topics[len(m.topics)-1].count}).Topics()
		queues := m.queues[names[int(m.hash("topic", c.id)*float64(len(names)))]]
		q := queues[int(m.hash("queue", c.id)*float64(len(queues)))]

		m.log.answers = append(m.log.answers, a)
		m.after(m.reserve(m.vary(m.service.delay, "service", c.id)), func() { m.store(q, c) })
	}
}

func requestValue(c *content, place string) string {
	switch place {
	case inKey:
		return c.message.key
	case inProperty:
		return property(c.properties, traceProperty)
	}

	var body struct{ Orders []struct{ ID any } }
	if err := json.Unmarshal(c.body, &body); err != nil {
		panic(err)
	}
	return fmt.Sprint(body.Orders[1].ID)
}

// describe returns the message of an answer. Only the place of the match has the value.
func (m *model) describe(a *answer, request *content) *content {
	c := &content{answer: a, body: []byte(`{"orders": [{"id": "first"}]}`)}
	if m.service.copiesIdentity {
		c.identity = request.identity
		c.properties = where(request.properties, func(p driver.Property) bool { return p.Name != traceProperty })
		if m.service.result != inBody {
			c.body = request.body
		}
	}

	switch {
	case a.value == "":
	case m.service.result == inKey:
		c.key = []string{a.value, "confirmation " + a.value}[request.id%2]
	case m.service.result == inProperty:
		c.properties = append(c.properties, driver.Property{Name: traceProperty, Value: a.value})
	default:
		c.body = fmt.Appendf(nil, `{"id": "x", "orders": [{"id": "first"}, {"note": {"id": 7}, "id": %q}]}`, a.value)
	}
	return c
}
