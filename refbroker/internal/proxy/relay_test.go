package proxy

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// relayInvoker returns a function that sends requests with the given fields to the relay of a proxy.
func relayInvoker(
	t *testing.T, client *remoting.Client, p *Proxy,
) func(code protocol.RequestCode, kv ...string) *protocol.Command {
	return func(code protocol.RequestCode, kv ...string) *protocol.Command {
		t.Helper()

		cmd := &protocol.Command{Code: code, Version: 449}
		for i := 0; i < len(kv); i += 2 {
			cmd.Fields.Set(kv[i], kv[i+1])
		}

		response, err := client.Invoke(t.Context(), p.RemotingAddr(), cmd)
		if err != nil {
			t.Fatal(err)
		}
		return response
	}
}

// What a broker sees of a remoting client that uses the proxy.
func TestRelay(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	f.kind = typeNormal
	p := startProxy(t, f.addr, nil)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)
	client.Handle(protocol.CodeGetConsumerRunningInfo, func(r *remoting.Request) { r.Reply(&protocol.Command{Remark: "running"}) })
	invoke := relayInvoker(t, client, p)

	// The client may have got its routes on another connection.
	for _, code := range []protocol.RequestCode{protocol.CodeHeartBeat, protocol.CodeCheckClientConfig, protocol.CodeGetMaxOffset} {
		go func() { f.next(code).Reply(&protocol.Command{Remark: "of the broker"}) }()
		if a := invoke(code); a.Status != protocol.RespSuccess || a.Remark != "of the broker" {
			t.Fatalf("%s before there was a route: %+v", code.Name(), a)
		}
	}

	if a := invoke(protocol.CodeGetMaxOffset, "topic", "wide"); a.Status != protocol.RespVersionNotSupported {
		t.Errorf("for one of two brokers without a name: %+v", a)
	}
	if a := invoke(protocol.CodeGetRouteInfoByTopic, "topic", "missing"); a.Status != protocol.RespTopicNotExist {
		t.Errorf("route of a topic that is missing: %+v", a)
	}
	if a := invoke(protocol.CodeGetRouteInfoByTopic, "topic", "T"); !strings.Contains(string(a.Body),
		`"brokerAddrs":{"0":"`+p.RemotingAddr()+`"}`) {
		t.Errorf("route %s", a.Body)
	}
	if a := invoke(protocol.CodeSendMessageV2, "b", "T", "n", "broker-a", "i",
		"DELAY\x011\x02"); a.Status != protocol.RespMessageIllegal {
		t.Errorf("a delayed message to a plain topic: %+v", a)
	}
	if a := invoke(protocol.CodeSendBatchMessage, "b", "T", "n", "broker-a", "i",
		"__SHARDINGKEY\x011\x02"); a.Status != protocol.RespMessageIllegal {
		t.Errorf("a FIFO batch to a plain topic: %+v", a)
	}

	for _, kv := range [][]string{{"topic", "T"}, {"topic", "T", "bname", "broker-a"}} { // it knows one broker by now
		go func() {
			f.next(protocol.CodeGetMaxOffset, "topic", "T").Reply(&protocol.Command{Status: 19, Remark: "so", Body: []byte("it is")})
		}()
		if a := invoke(protocol.CodeGetMaxOffset, kv...); a.Status != 19 || a.Remark != "so" || string(a.Body) != "it is" {
			t.Errorf("response %+v", a)
		}
	}

	if a := invoke(protocol.CodeGetMaxOffset, "bname", "missing"); a.Status != protocol.RespSystemError {
		t.Errorf("for a broker that is missing: %+v", a)
	}
	if err := client.Oneway(p.RemotingAddr(),
		&protocol.Command{Code: protocol.CodeEndTransaction, Fields: protocol.Fields{{Key: "bname", Value: "broker-a"}}}); err != nil {
		t.Fatal(err)
	}

	f.next(protocol.CodeEndTransaction)
	conns := make(chan *remoting.Conn, 1)
	go func() {
		r := f.next(protocol.CodeHeartBeat)
		conns <- r.Conn
		r.Reply(&protocol.Command{Fields: protocol.Fields{{Key: "IS_SUPPORT_HEART_BEAT_V2", Value: "true"}}})
	}()

	// What one broker has, another may lack.
	if a := invoke(protocol.CodeHeartBeat); a.Status != protocol.RespSuccess || len(a.Fields) > 0 {
		t.Errorf("heartbeat: %+v", a)
	}

	known := <-conns
	if a, err := known.Invoke(t.Context(), &protocol.Command{Code: protocol.CodeGetConsumerRunningInfo}); err != nil ||
		a.Remark != "running" {
		t.Errorf("the broker asks the client: %+v, %v", a, err)
	}

	ended := make(chan struct{})
	known.OnClose(func() { close(ended) })
	client.Close()
	ctx, cancel := context.WithTimeout(t.Context(), testTimeout)
	defer cancel()

	select {
	case <-ended:
	case <-ctx.Done():
		t.Error("the broker does not hear that the client is gone")
	}
}

// Clients are told the address of the machine if the settings have it: the proxy may be behind another one.
func TestRelayAddress(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)

	for want, access := range map[string]string{"192.0.2.1:": "", "192.0.2.2:": "192.0.2.2", `192.0.2.3:7"`: "192.0.2.3:7"} {
		p := startProxy(t, f.addr, func(c *Config) {
			c.LocalServeAddr = "192.0.2.1"
			c.RemotingAccessAddr = access
		})
		if a := relayInvoker(t, client, p)(protocol.CodeGetRouteInfoByTopic, "topic", "T"); !strings.Contains(string(a.Body),
			`{"0":"`+want) {
			t.Errorf("want %s in the route %s", want, a.Body)
		}
	}
}

// Members of a group get the same list, although some brokers know only one of them.
func TestConsumerList(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	names, _ := startNames(t, map[string]string{"broker-a": f.addr, "broker-b": f.addr})
	p := startProxy(t, names, nil)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)
	invoke := relayInvoker(t, client, p)
	invoke(protocol.CodeGetRouteInfoByTopic, "topic", "T") // now the client knows both brokers

	for want, lists := range map[string][][]string{
		"[here there]": {{"here"}, {"here", "there"}}, "[there]": {nil, {"there"}}, "[]": {nil, nil},
	} {
		go func() {
			for _, ids := range lists {
				r := <-f.requests
				if ids == nil {
					r.Error(protocol.RespSystemError, "no consumer for this group, g")
					continue
				}
				r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ConsumerList{ConsumerIDList: ids})})
			}
		}()

		a := invoke(protocol.CodeGetConsumerListByGroup, "consumerGroup", "g")
		var got protocol.ConsumerList
		if a.Status == protocol.RespSuccess {
			if err := protocol.Unmarshal(a.Body, &got); err != nil {
				t.Fatal(err)
			}
		}

		if fmt.Sprint(got.ConsumerIDList) != want || (want == "[]") != (a.Status == protocol.RespSystemError) {
			t.Errorf("members %v, want %s: %+v", got.ConsumerIDList, want, a)
		}
	}
}

// client-go's END_TRANSACTION after a transaction check does not name the broker.
func TestRelayedTransaction(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, nil)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)
	started := make(chan struct{})
	client.Handle(protocol.CodeCheckTransactionState, func(r *remoting.Request) {
		r.Ignore()
		close(started)
	})

	invoke := relayInvoker(t, client, p)
	conns := make(chan *remoting.Conn, 2)
	served := func(code protocol.RequestCode, kv ...string) {
		t.Helper()

		go func() {
			r := <-f.requests
			conns <- r.Conn
			r.Reply(&protocol.Command{Remark: "of the broker"})
		}()

		if a := invoke(code, kv...); a.Remark != "of the broker" {
			t.Fatalf("%s: %+v", code.Name(), a)
		}
	}

	invoke(protocol.CodeGetRouteInfoByTopic, "topic", "wide") // now the client knows two brokers
	served(protocol.CodeSendMessageV2, "b", "T", "n", "broker-a")

	question := &protocol.Command{
		Code: protocol.CodeCheckTransactionState, Fields: protocol.Fields{
			{Key: "transactionId", Value: "id"}, {Key: "bname", Value: "broker-a"},
		},
	}
	if err := (<-conns).Oneway(question); err != nil {
		t.Fatal(err)
	}

	<-started
	served(protocol.CodeEndTransaction, "transactionId", "id", "bname", "")
}

// A restarted broker or a new master gets the client's heartbeat before its pull.
func TestRelayReplaysHeartbeat(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, nil)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)
	invoke := relayInvoker(t, client, p)
	served := func(code protocol.RequestCode) *remoting.Conn {
		t.Helper()

		conns := make(chan *remoting.Conn, 1)
		go func() {
			r := f.next(code)
			conns <- r.Conn
			done(r)
		}()

		invoke(code)
		return <-conns
	}

	for _, tc := range []struct {
		last protocol.RequestCode // request before the broker starts again
		want []protocol.RequestCode
	}{
		{protocol.CodeHeartBeat, []protocol.RequestCode{protocol.CodeHeartBeat, protocol.CodePullMessage}},
		{protocol.CodeUnregisterClient, []protocol.RequestCode{protocol.CodePullMessage}},
	} {
		old := served(tc.last)
		old.Close()
		pulled := make(chan *protocol.Command, 1)
		pull := func() { pulled <- invoke(protocol.CodePullMessage, "bname", "broker-a") }
		go pull()

		var got []protocol.RequestCode
		for over := false; !over; {
			select {
			case r := <-f.requests:
				if r.Conn != old { // its reader may deliver one more request, which a stopped broker would not get
					got = append(got, r.Code)
				}
				done(r)
			case a := <-pulled:
				over = a.Status == protocol.RespSuccess
				if !over { // it was sent before the proxy noticed the end of the connection
					go pull()
				}
			}
		}

		if !slices.Equal(got, tc.want) {
			t.Errorf("after the request %d the broker gets %v, want %v", tc.last, got, tc.want)
		}
	}
}

// After a broker has said that it is no master any more, requests go to its successor.
func TestRelayToOldMaster(t *testing.T) {
	t.Parallel()

	old := startFake(t)
	successor := startFake(t)
	before, _ := startNames(t, map[string]string{"broker-a": old.addr})
	now, _ := startNames(t, map[string]string{"broker-a": successor.addr})
	p := startProxy(t, before, func(c *Config) { c.RouteRefreshSeconds = 3600 })
	if _, err := p.routes.get(t.Context(), "broker-a"); err != nil {
		t.Fatal(err)
	}

	p.nameServers.Store(&[]string{now})
	go func() {
		for {
			select {
			case r := <-old.requests:
				r.Error(protocol.RespServiceNotAvailable, "service not available now")
			case r := <-successor.requests:
				done(r)
			case <-t.Context().Done():
				return
			}
		}
	}()

	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)

	invoke := relayInvoker(t, client, p)
	for end := time.Now().Add(testTimeout); invoke(protocol.CodeSendMessageV2, "b", "T", "n",
		"broker-a").Status != protocol.RespSuccess; {
		if time.Now().After(end) {
			t.Fatal("the old master still gets the messages")
		}
	}
}

// A request without a broker name gets another error if the name servers do not respond.
func TestRelayWithoutRoutes(t *testing.T) {
	t.Parallel()

	names, down := startNames(t, nil)
	down.Store(int32(protocol.RespSystemError))
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)
	cmd := &protocol.Command{Code: protocol.CodeGetMaxOffset, Fields: protocol.Fields{{Key: "topic", Value: "T"}}}
	a, err := client.Invoke(t.Context(), startProxy(t, names, nil).RemotingAddr(), cmd)
	if err != nil || a.Status != protocol.RespSystemError || !strings.Contains(a.Remark, "so it is") {
		t.Errorf("%+v, %v", a, err)
	}
}

// The proxy stops looking up routes for a heartbeat that has timed out.
func TestLongHeartbeat(t *testing.T) {
	t.Parallel()

	started := 0
	p := &Proxy{}
	p.routes = cache[*route]{spawn: func(func()) { started++ }} // the fetch never ends
	beat := protocol.HeartbeatData{
		ConsumerDataSet: []protocol.ConsumerData{{SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "A"}, {Topic: "B"}}}},
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	r := &remoting.Request{Command: protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&beat)}}
	(&session{p: p}).addSubscribedBrokers(ctx, r)
	if started > 0 {
		t.Errorf("it asks for %d routes", started)
	}
}

// If a broker does not respond, clients still get a response in time, and requests to other brokers do not
// wait.
func TestRelayToSilentBroker(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)

	p := startProxy(t, f.addr, nil)
	beats := make(chan error, 100)
	for range cap(beats) {
		err := client.Go(p.RemotingAddr(), &protocol.Command{Code: protocol.CodeHeartBeat}, func(_ *protocol.Command, err error) {
			beats <- err
		})
		if err != nil {
			t.Fatal(err)
		}
	}

	answered := make(chan error, 1)
	err := client.Go(p.RemotingAddr(), &protocol.Command{Code: protocol.CodeGetMaxOffset}, func(_ *protocol.Command, err error) {
		answered <- err
	})
	if err != nil {
		t.Fatal(err)
	}

	var waiting []*remoting.Request
	for over := false; !over; {
		select {
		case r := <-f.requests:
			if r.Code == protocol.CodeGetMaxOffset {
				done(r)
				continue
			}
			waiting = append(waiting, r)
		case err := <-answered:
			over = true
			if err != nil {
				t.Error(err)
			}
		case <-beats:
			t.Fatal("a request waited for others until they were given up")
		}
	}

	for ended := 0; ended < cap(beats); {
		for _, r := range waiting {
			done(r)
		}

		waiting = nil
		select {
		case r := <-f.requests:
			waiting = append(waiting, r)
		case <-beats:
			ended++
		}
	}

	impatient := startProxy(t, f.addr, nil, func(p *Proxy) { p.relayTimeout = 50 * time.Millisecond })
	for _, code := range []protocol.RequestCode{
		protocol.CodeGetMaxOffset, protocol.CodeLockBatchMQ, protocol.CodeHeartBeat, protocol.CodeGetConsumerListByGroup,
	} {
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		body := protocol.Marshal(&protocol.LockBatchBody{MQSet: []protocol.MessageQueue{{BrokerName: "broker-a"}}})
		if a, err := client.Invoke(ctx, impatient.RemotingAddr(), &protocol.Command{Code: code, Body: body}); err != nil ||
			a.Status != protocol.RespSystemError {
			t.Errorf("%s, without a response: %+v, %v", code.Name(), a, err)
		}
		cancel()
	}
}

// A group's connection list has the gRPC clients, which only the proxy knows, and the remoting clients.
func TestConnections(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, nil)
	dial(t, p.Addr(), "push-1").sendSettings(consumer(v2.ClientType_PUSH_CONSUMER, "g", "T", "a||b"))
	dial(t, p.Addr(), "other").sendSettings(consumer(v2.ClientType_SIMPLE_CONSUMER, "other", "U", "*"))
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	t.Cleanup(client.Close)

	list := func(group string, broker *protocol.Command) protocol.ConsumerConnection {
		t.Helper()

		go func() { f.next(protocol.CodeGetConsumerConnectionList, "consumerGroup", group).Reply(broker) }()
		cmd := &protocol.Command{
			Code: protocol.CodeGetConsumerConnectionList, Fields: protocol.Fields{{Key: "consumerGroup", Value: group}},
		}
		response, err := client.Invoke(t.Context(), p.RemotingAddr(), cmd)
		if err != nil || (response.Status != broker.Status && response.Status != protocol.RespSuccess) {
			t.Fatalf("%+v, %v", response, err)
		}

		var body protocol.ConsumerConnection
		if response.Status == protocol.RespSuccess {
			if err := protocol.Unmarshal(response.Body, &body); err != nil {
				t.Fatal(err)
			}
		}

		return body
	}

	offline := &protocol.Command{Status: protocol.RespConsumerNotOnline}
	got := list("g", offline)
	if len(got.ConnectionSet) != 1 || got.ConnectionSet[0].ClientID != "push-1" ||
		got.ConnectionSet[0].Language != protocol.LanguageJava ||
		got.ConsumeType != "CONSUME_PASSIVELY" || got.SubscriptionTable["T"].SubString != "a||b" || len(got.SubscriptionTable) != 1 {
		t.Errorf("one gRPC consumer: %+v", got)
	}

	theirs := protocol.Marshal(&protocol.ConsumerConnection{ConnectionSet: []protocol.Connection{{ClientID: "remoting-1"}}})
	if got := list("g", &protocol.Command{Body: theirs}); len(got.ConnectionSet) != 2 {
		t.Errorf("consumers of both kinds: %+v", got)
	}
	if got := list("nobody", offline); len(got.ConnectionSet) != 0 {
		t.Errorf("nobody: %+v", got)
	}
}

// client-go commits its offsets with one-way requests, and then closes its connection at once.
func TestRelayForwardsOnewaysOfClosedClient(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	p := startProxy(t, f.addr, nil, func(p *Proxy) { p.relayTimeout = testTimeout })
	const commits = 16
	frame, err := protocol.AppendCommand(nil, &protocol.Command{Code: protocol.CodeUpdateConsumerOffset, Flag: protocol.FlagOneway,
		Fields: protocol.Fields{{Key: "bname", Value: "broker-a"}}}, 1<<20)
	if err != nil {
		t.Fatal(err)
	}

	c, err := net.Dial("tcp", p.RemotingAddr())
	if err != nil {
		t.Fatal(err)
	}
	if _, err = c.Write(bytes.Repeat(frame, commits)); errors.Join(err, c.Close()) != nil {
		t.Fatal("writing and closing:", err)
	}

	var last *remoting.Request
	for range commits {
		last = f.next(protocol.CodeUpdateConsumerOffset)
	}

	select {
	case <-last.Conn.Done():
	case <-time.After(testTimeout):
		t.Error("the broker does not hear that the client is gone")
	}
}

// A client's connections to brokers outlive it while its one-way requests are forwarded. Messages that its pops
// get in that time are released.
func TestRelayReleasesPopOfClosedClient(t *testing.T) {
	t.Parallel()

	f := startFake(t)
	sessions := make(chan *session, 1)
	interceptors := new(remoting.Interceptors)
	interceptors.Add(protocol.CodePopMessage, func(r *remoting.Request) bool {
		sessions <- r.Conn.Value().(*session)
		return false
	})

	p := startProxy(t, f.addr, func(c *Config) { c.Hooks.Interceptors = interceptors })
	client := remoting.NewClient(remoting.ClientOptions{Timeout: testTimeout})
	h := &protocol.PopMessageRequestHeader{ConsumerGroup: "g", Topic: "T", InvisibleTime: 600_000, BrokerName: "broker-a"}
	if err := client.Go(p.RemotingAddr(), protocol.NewRequest(protocol.CodePopMessage, h),
		func(*protocol.Command, error) {}); err != nil {
		t.Fatal(err)
	}

	pop := f.next(protocol.CodePopMessage)
	s := <-sessions
	s.oneways.Add(1)
	defer s.oneways.Add(-1)

	client.Close()
	<-s.down.Done()
	f.give(pop, popNow(), nil)
	renewed(f.next(protocol.CodeChangeMessageInvisibleTime, "consumerGroup", "g", "invisibleTime", "1000", "suspend", "true"),
		popNow())
}
