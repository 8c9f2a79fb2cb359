package wire

import (
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// master is a broker that a producer sends to.
type master struct {
	name, addr string
	one, batch *protocol.SendTemplate
	gathered   *remoting.Batch // sends that wait for Flush; only for the goroutine that calls it
	gathers    bool            // it is in producer.gathered; only for the same goroutine
}

// outlet is one writable queue of a master.
type outlet struct {
	*master
	queue int32
}

// outlets are the queues among which a producer distributes its sends.
type outlets struct {
	topic   string
	queues  []outlet
	masters []*master
}

func (p *producer) newOutlets(r *route) *outlets {
	o := &outlets{topic: p.cfg.Topic}
	byAddr := map[string]*master{}
	for i := range r.writable {
		q := &r.writable[i]
		m := byAddr[q.Addr]
		if m == nil {
			m = p.newMaster(q)
			byAddr[q.Addr] = m
			o.masters = append(o.masters, m)
		}
		o.queues = append(o.queues, outlet{m, q.QueueID})
	}
	return o
}

func (p *producer) newMaster(q *target) *master {
	h := protocol.SendMessageRequestHeader{
		ProducerGroup: p.cfg.Group, Topic: q.Topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: defaultQueueNums,
		BrokerName: q.BrokerName,
	}
	m := &master{name: q.BrokerName, addr: q.Addr, one: protocol.NewSendTemplate(h)}
	h.Batch = true
	m.batch = protocol.NewSendTemplate(h)
	m.gathered = p.client.Batch(q.Addr, p.cfg.Timeout)
	return m
}

// Enqueue sends m with the next Flush.
func (p *producer) Enqueue(m *driver.Message) { p.send(m, true) }

// Flush sends the gathered messages, with one write for each broker.
func (p *producer) Flush() {
	for _, m := range p.gathered {
		m.gathers = false
		m.gathered.Release()
	}
	p.gathered = p.gathered[:0]
}

// gather adds a call to those that wait for Flush. It is called by the goroutine that
// calls Flush.
func (p *producer) gather(c *call, cmd *protocol.Command) error {
	if m := c.to.master; !m.gathers {
		m.gathers = true
		p.gathered = append(p.gathered, m)
	}
	return c.to.gathered.Go(cmd, c.done)
}
