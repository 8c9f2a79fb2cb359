package wire

import (
	"fmt"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestHeaderEncodings: every request of a producer and of a consumer has the chosen encoding, and responses find
// their calls, also those of enqueued sends, whose opaque is written into the encoded frame.
func TestHeaderEncodings(t *testing.T) {
	t.Parallel()

	for _, want := range []protocol.Encoding{protocol.Binary, protocol.JSON} {
		f := newFakeCluster(t)
		f.jsonHeaders = want == protocol.JSON
		f.addTopic("orders", 1)

		f.override(func(r *remoting.Request) bool {
			if r.Encoding != want {
				t.Errorf("%v has encoding %d, want %d", r.Code, r.Encoding, want)
			}
			return false
		})

		d := open(t, f)
		p, done := newProducer(t, d, testTimeout)
		const n = 30
		for i := range n {
			m := &driver.Message{Topic: "orders", Key: `,"opaque":`, Body: fmt.Append(nil, i), Queue: -1}
			if i%3 == 0 {
				p.Send(m)
			} else {
				p.(driver.BufferedProducer).Enqueue(m)
			}
		}

		p.(driver.BufferedProducer).Flush()

		for range n {
			o := await(t, done)
			f.mu.Lock()
			if o.r.Outcome != driver.Acked || string(f.topics["orders"].queues[0][o.r.Offset].Body) != string(o.m.Body) {
				t.Errorf("encoding %d: message %s has the result %+v", want, o.m.Body, o.r)
			}
			f.mu.Unlock()
		}

		b := &inbox{got: map[string]int{}}
		c := join(t, d, b, "one", "*")
		eventually.True(t, "all received", func() bool { return b.total() == n })
		if err := c.Close(t.Context()); err != nil {
			t.Error(err)
		}
	}
}

// TestJSONSendHeader: the header of a send has the keys, the order and the escapes of one that Java's client wrote
// (refbroker/protocol/testdata/golden).
func TestJSONSendHeader(t *testing.T) {
	t.Parallel()

	p := &producer{cfg: driver.ProducerConfig{Group: "pg"}}
	to := p.newMaster(&routedQueue{MessageQueue: protocol.MessageQueue{Topic: "orders", BrokerName: "broker-a"}}, nil)
	var f requestBuffer
	if err := f.fill(&sendCall{producer: p, message: &driver.Message{Tag: "TagA", Called: time.UnixMilli(77)},
		to: writeQueue{to, 3}}); err != nil {
		t.Fatal(err)
	}

	f.command.Opaque = 6
	f.command.Version = 479
	frame, _ := protocol.AppendCommand(nil, &f.command, protocol.MaxFrame)
	const want = `{"code":310,"extFields":{"a":"pg","b":"orders","c":"TBW102","d":"4","e":"3","f":"0","g":"77","h":"0",` +
		`"i":"WAIT\u0001true\u0002TAGS\u0001TagA\u0002","j":"0","k":"false","m":"false","n":"broker-a"},` +
		`"flag":0,"language":"JAVA","opaque":6,"serializeTypeCurrentRPC":"JSON","version":479}`
	if got := string(frame[8:]); got != want {
		t.Errorf("header\n%s\nwant\n%s", got, want)
	}
}
