package proxy

import (
	"cmp"
	"net/netip"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// fake is a name server and a broker in one. It passes sends, pops and acknowledgements to the test, which
// replies to them.
type fake struct {
	t            testing.TB
	addr         string
	second       string // address of the broker that the topic "wide" has as well; empty: addr
	requests     chan *remoting.Request
	cannotCancel atomic.Bool // it does not know CANCEL_POP, as in Java
	kind         string      // of messages that topics accept
	group        protocol.SubscriptionGroupConfig
}

func startFake(t testing.TB) *fake {
	t.Helper()

	f := &fake{t: t, requests: make(chan *remoting.Request, 100), kind: typeMixed, group: protocol.NewSubscriptionGroupConfig("g")}
	s := remoting.NewServer(remoting.ServerOptions{})
	s.Handle(protocol.CodeGetRouteInfoByTopic, f.route)

	s.Handle(protocol.CodeGetTopicConfig, func(r *remoting.Request) {
		c := protocol.NewTopicConfig("T")
		c.Attributes["message.type"] = f.kind
		r.Reply(&protocol.Command{Body: protocol.Marshal(&c)})
	})

	s.Handle(protocol.CodeGetSubscriptionGroupConfig, func(r *remoting.Request) {
		r.Reply(&protocol.Command{Body: protocol.Marshal(&f.group)})
	})

	s.Handle(protocol.CodeCancelPop, func(r *remoting.Request) {
		if f.cannotCancel.Load() {
			r.Error(protocol.RespRequestCodeNotSupported, "")
			return
		}
		done(r)
	})

	s.HandleDefault(func(r *remoting.Request) { f.requests <- r })
	addr, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	f.addr = addr.String()
	t.Cleanup(func() { _ = s.Close() })
	return f
}

func (f *fake) route(r *remoting.Request) {
	if topic, _ := r.Fields.Get("topic"); topic == "missing" {
		r.Error(protocol.RespTopicNotExist, "No topic route info in name server for the topic: missing")
		return
	}

	var data protocol.TopicRouteData
	addr := f.addr
	for _, name := range []string{"broker-a", "broker-b"} {
		data.QueueDatas = append(data.QueueDatas, protocol.QueueData{BrokerName: name, ReadQueueNums: 1, WriteQueueNums: 1, Perm: 6})
		data.BrokerDatas = append(data.BrokerDatas,
			protocol.BrokerData{Cluster: "DefaultCluster", BrokerName: name, BrokerAddrs: map[int64]string{0: addr}})
		if topic, _ := r.Fields.Get("topic"); topic != "wide" { // the one that both have
			break
		}
		addr = cmp.Or(f.second, f.addr)
	}

	r.Reply(&protocol.Command{Body: protocol.Marshal(&data)})
}

// next returns the next request, which must have a code, and fields with these values.
func (f *fake) next(code protocol.RequestCode, kv ...string) *remoting.Request {
	f.t.Helper()

	select {
	case r := <-f.requests:
		if r.Code != code {
			f.t.Fatalf("got %s %v, want %s", r.Code.Name(), r.Fields, code.Name())
		}

		for i := 0; i < len(kv); i += 2 {
			if v, _ := r.Fields.Get(kv[i]); v != kv[i+1] {
				f.t.Errorf("%s has %s %q, want %q", code.Name(), kv[i], v, kv[i+1])
			}
		}

		return r
	case <-time.After(testTimeout):
		f.t.Fatalf("no %s came", code.Name())
		return nil
	}
}

// popNow is the time of a pop that happens now, in ms.
func popNow() int64 { return time.Now().UnixMilli() }

// give replies to a pop with messages, whose properties are name, value, name, value, …
func (f *fake) give(r *remoting.Request, at int64, messages ...[]string) {
	r.Reply(f.popped(r, at, messages...))
}

func (f *fake) popped(r *remoting.Request, at int64, messages ...[]string) *protocol.Command {
	var body []byte
	for i, kv := range messages {
		var text []byte
		for j := 0; j < len(kv); j += 2 {
			text = protocol.AppendProperty(text, kv[j], kv[j+1])
		}

		m := &protocol.Message{
			Topic: "T", Body: []byte(strconv.Itoa(i)), Properties: string(text), StoreHost: netip.MustParseAddrPort(f.addr),
		}
		if n, ok := protocol.Property(m.Properties, "times"); ok {
			times, _ := strconv.Atoi(n)
			m.ReconsumeTimes = int32(times)
		}

		from := len(body)
		body = protocol.AppendMessage(body, m)
		protocol.PatchMessage(body[from:], int64(i), int64(1000+i), at)
	}

	invisible, _ := r.Fields.Get("invisibleTime")
	return &protocol.Command{Body: body, Fields: protocol.Fields{
		{Key: "popTime", Value: strconv.FormatInt(at, 10)}, {Key: "invisibleTime", Value: invisible}, {Key: "reviveQid", Value: "3"},
		{Key: "restNum", Value: "0"}, {Key: "startOffsetInfo", Value: "0 0 0"}, {Key: "msgOffsetInfo", Value: "0 0 0"},
	}}
}

// renewed replies to a CHANGE_MESSAGE_INVISIBLETIME with a new pop time.
func renewed(r *remoting.Request, at int64) {
	invisible, _ := r.Fields.Get("invisibleTime")
	r.Reply(&protocol.Command{Fields: protocol.Fields{
		{Key: "popTime", Value: strconv.FormatInt(at, 10)}, {Key: "invisibleTime", Value: invisible}, {Key: "reviveQid", Value: "4"},
	}})
}

func done(r *remoting.Request) { r.Reply(&protocol.Command{}) }
