package oracle

import (
	"maps"
	"slices"
	"time"

	"rmqbench/workloads/internal/payload"
)

// startOthers stores the backlog of a scenario without producers, and goes on storing at the scenario's pace.
func (m *model) startOthers() {
	defer m.lock()()

	var queues []*queue
	for _, topic := range slices.Sorted(maps.Keys(m.queues)) {
		queues = append(queues, m.queues[topic]...)
	}

	group := &producerGroup{topic: m.topics[0].name}
	sent := map[int]int{}
	storeNext := func() {
		id := uint64(len(m.log.messages))
		logged := &message{
			group: group, producer: int(id % 3), tag: []string{"red", "blue"}[id%2], bytes: 60 + int(id%7), intended: now(),
		}
		logged.sequence = sent[logged.producer]
		logged.anonymous = logged.producer < m.others.anonymous
		sent[logged.producer]++

		c := &content{message: logged, id: id, tag: logged.tag, body: make([]byte, logged.bytes)}
		if !logged.anonymous { // the last two producers belong to different runs
			payload.Stamp(c.body, payload.Identity{
				Run: uint64(logged.producer) << 40, Producer: logged.producer, Sequence: int64(logged.sequence),
				Intended: epoch.Add(now()).UnixNano(),
			})
		}

		m.log.messages = append(m.log.messages, logged)

		for range 1 + oneIf(!logged.anonymous && m.has("stored twice", id)) {
			q := queues[max(0, (logged.sequence+logged.producer)%(len(queues)+2)-2)] // the first queue is the longest
			m.log.stored = append(m.log.stored, storage{logged, q.at(len(q.entries)), now()})
			m.store(q, c)
		}
	}

	for range m.others.backlog {
		storeNext()
	}

	for at := m.others.spacing; at > 0 && at < 4*time.Second; at += m.others.spacing {
		m.after(m.reserve(at|1), storeNext)
	}
}
