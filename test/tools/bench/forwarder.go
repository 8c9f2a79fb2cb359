package main

import (
	"context"
	"strings"
	"sync"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// forwarder is the limit for a producer and a consumer: it acknowledges a message and passes it to the next pull of its
// queue, and stores nothing. It has refbroker's transport, and handles everything in the reader of the connection.
type forwarder struct {
	mu     sync.Mutex
	queues [benchQueues]struct {
		records []byte            // not delivered yet
		held    *remoting.Request // a pull, or nil
	}
	gathered []*remoting.Conn // consumers with responses that wait for flush
}

// serveForwarder starts a forwarder, and returns its address.
func serveForwarder() (string, error) {
	remoting.AddPollerProcs()
	f := new(forwarder)
	s := remoting.NewServer(remoting.ServerOptions{})
	flush := f.flush
	s.Handle(protocol.CodeSendMessageV2, func(r *remoting.Request) {
		r.Conn.AfterBatch(noWork{}) // moves the connection to a poller, as in the broker
		r.Conn.AfterResponses(flush)
		f.send(r)
	}, remoting.Inline())

	s.Handle(protocol.CodePullMessage, f.pull, remoting.Inline())
	s.Handle(protocol.CodeGetMaxOffset, func(r *remoting.Request) {
		r.Reply(&protocol.Command{Fields: protocol.Fields{{Key: "offset", Value: "0"}}})
	})

	bound, err := s.Listen("127.0.0.1:0")
	return bound.String(), err
}

type noWork struct{}

func (noWork) Finish() {}

var (
	forwarderAck   = &protocol.SendMessageResponseHeader{MsgID: strings.Repeat("0", 32), Region: "DefaultRegion", TraceOn: true}
	forwarderFound = &protocol.PullMessageResponseHeader{}
)

func (f *forwarder) send(r *remoting.Request) {
	h := remoting.Scratch[protocol.SendMessageRequestHeader](r)
	if r.FailOn(h.DecodeOf(r.Code, r.Fields)) {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	q := &f.queues[h.QueueID]
	q.records = protocol.AppendMessage(q.records, &protocol.Message{
		Topic:      h.Topic,
		QueueID:    h.QueueID,
		Properties: h.Properties,
		Body:       r.Body,
	})

	if q.held != nil {
		q.held.Conn.Gather()
		f.gathered = append(f.gathered, q.held.Conn)
		f.deliver(h.QueueID)
	}

	resp := r.Response()
	resp.Header = forwarderAck
	r.Reply(resp)
}

func (f *forwarder) pull(r *remoting.Request) {
	h := remoting.Scratch[protocol.PullMessageRequestHeader](r)
	if r.FailOn(h.Decode(r.Fields)) {
		return
	}

	f.mu.Lock()
	defer f.mu.Unlock()

	q := &f.queues[h.QueueID]
	if q.held != nil { // of an earlier measurement
		q.held.Ignore()
	}

	q.held = r
	if len(q.records) > 0 {
		f.deliver(h.QueueID)
	}
}

// deliver responds to the held pull of a queue. The caller holds mu.
func (f *forwarder) deliver(queue int32) {
	q := &f.queues[queue]
	resp := q.held.Response()
	resp.Header = forwarderFound
	resp.Body = q.records
	q.held.Reply(resp)
	q.held = nil
	q.records = q.records[:0]
}

func (f *forwarder) flush() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, c := range f.gathered {
		c.Flush()
	}
	f.gathered = f.gathered[:0]
}

func startForwarder(ctx context.Context, b *bench) (*target, error) {
	return startLimit(ctx, b, "forwarder")
}
