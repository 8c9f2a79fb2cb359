package wire

import (
	"errors"
	"strings"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/rocketmq"
)

// call is one send in flight. It is kept with its message, so that sending allocates
// nothing. It is small, because it is written by the processor that sends and read by
// the one that gets the answer.
type call struct {
	p       *producer
	m       *driver.Message
	to      outlet
	done    remoting.Callback
	request string // correlation id, "" for none
}

// callOf returns the call of m, or makes one.
func (p *producer) callOf(m *driver.Message) *call {
	c, ok := m.Driver.(*call)
	if !ok || c.m != m { // it belongs to another driver, or m is a copy
		c = &call{m: m}
		c.done = c.complete
		m.Driver = c
	}
	c.p = p
	return c
}

// complete receives the answer, in the reader of the connection. For a half message or
// a request more follows.
func (c *call) complete(resp *protocol.Command, err error) {
	var answer protocol.SendMessageResponseHeader
	res := c.result(resp, &answer, err)
	switch {
	case c.m.Transaction != driver.TxNone && len(c.m.Batch) == 0:
		c.settle(res, &answer)
	case c.request != "":
		c.p.requests.answered(c, res)
	default:
		c.end(res)
	}
}

func (c *call) result(resp *protocol.Command, answer *protocol.SendMessageResponseHeader, err error) driver.Result {
	res := driver.Result{Broker: c.to.name, Queue: c.to.queue, Offset: -1}
	if err != nil {
		c.p.askRoute()
		res.Outcome, res.Remark = outcomeOf(err), err.Error()
		return res
	}
	res.Outcome, res.Code = rocketmq.OutcomeOf(int32(resp.Status)), int32(resp.Status)
	if res.Outcome != driver.Acked && resp.Remark != "" {
		res.Remark = strings.Clone(resp.Remark)
	}
	switch res.Outcome {
	case driver.Acked, driver.FlushDiskTimeout, driver.FlushSlaveTimeout, driver.SlaveNotAvailable:
		if err := answer.Decode(resp.Fields); err == nil {
			res.Queue, res.Offset = answer.QueueID, answer.QueueOffset
			if c.m.DelayLevel > 0 || !c.m.DeliverAt.IsZero() {
				res.Offset = -1 // the answer has its offset in the queue of delayed messages
			}
		}
	case driver.Rejected, driver.Busy: // a master that has become a slave says that it is busy
		c.p.askRoute()
	}
	return res
}

func outcomeOf(err error) driver.Outcome {
	switch {
	case errors.Is(err, remoting.ErrTimeout):
		return driver.Timeout
	case errors.Is(err, remoting.ErrConnect), errors.Is(err, remoting.ErrTooMany):
		return driver.Unsent
	}
	return driver.Broken
}

// end returns the message, with its call, to the engine.
func (c *call) end(r driver.Result) {
	p := c.p
	c.request = ""
	p.cfg.Done(c.m, r)
	p.flight.end()
}
