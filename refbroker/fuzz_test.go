package refbroker_test

import (
	"context"
	"log/slog"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/emptypb"

	"rmqbench/refbroker"
	"rmqbench/refbroker/internal/proxy/proxytest"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// panicLog keeps the first log line about a panic. Nodes survive a panic in a handler, but it is still a defect.
type panicLog struct{ line atomic.Pointer[string] }

func (l *panicLog) Write(line []byte) (int, error) {
	if text := string(line); strings.Contains(text, ` panicked" `) {
		l.line.CompareAndSwap(nil, &text)
	}
	return len(line), nil
}

func (l *panicLog) check(t *testing.T) {
	if line := l.line.Swap(nil); line != nil {
		t.Fatal(*line)
	}
}

// closedNetwork lets nodes reach only each other, whatever address a request names.
type closedNetwork struct{ listeners sync.Map }

func (n *closedNetwork) Listen(addr string) (net.Listener, error) {
	l, err := vnet.OrTCP(nil).Listen(addr)
	if err == nil {
		n.listeners.Store(l.Addr().String(), true)
	}
	return l, err
}

func (n *closedNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	if _, ok := n.listeners.Load(addr); !ok {
		return nil, net.ErrClosed
	}
	return vnet.OrTCP(nil).Dial(ctx, addr)
}

// startFuzzCluster starts a node of each kind, with the topic T.
func startFuzzCluster(f *testing.F) (*refbroker.Cluster, *panicLog) {
	log := new(panicLog)
	c, err := refbroker.Start(f.Context(), refbroker.Config{
		Controllers: 1, Proxy: true, Network: &closedNetwork{},
		Log: slog.New(slog.NewTextHandler(log, &slog.HandlerOptions{Level: slog.LevelError})),
	})
	if err != nil {
		f.Fatal(err)
	}

	f.Cleanup(func() { _ = c.Stop() }) // the requests may have broken the cluster
	if err := c.CreateTopic(f.Context(), "T", 2); err != nil {
		f.Fatal(err)
	}
	return c, log
}

// fuzzTimeout ends the wait for a request that is held, such as a long poll. A later input then reports its panic.
const fuzzTimeout = 100 * time.Millisecond

// FuzzRemotingPorts sends any request to the name server, the controller, the broker and the proxy. Its fields have the
// form "key=value,key=value". FuzzFrameReader and FuzzDecodeCommand cover the bytes of frames.
func FuzzRemotingPorts(f *testing.F) {
	const (
		node   = "clusterName=c,brokerName=b,brokerAddr=127.0.0.1:1,brokerAddress=127.0.0.1:1,haServerAddr=h,brokerId=1,"
		client = "topic=T,consumerGroup=g,producerGroup=p,queueId=0,queueOffset=0,offset=0,commitOffset=0,maxMsgNums=1,sysFlag=0,"
	)
	for code, seed := range map[protocol.RequestCode][2]string{
		protocol.CodeRegisterBroker: {node + "compressed=false",
			`{"topicConfigSerializeWrapper":{"topicConfigTable":{"U":{"topicName":"U"},"V":null}}}`},
		protocol.CodeRegisterTopicInNamesrv:  {"topic=U", `{"queueDatas":[{"brokerName":"broker-a","readQueueNums":-1},null]}`},
		protocol.CodeBrokerHeartbeat:         {node + "epoch=1,maxOffset=-1,heartbeatTimeoutMills=1"},
		protocol.CodeControllerApplyBrokerID: {node + "appliedBrokerId=1,registerCheckCode=a;1"},
		protocol.CodeControllerElectMaster:   {node + "designateElect=true"},
		protocol.CodeControllerAlterSyncStateSet: {node + "masterBrokerId=1,masterEpoch=1",
			`{"syncStateSet":[1,2],"syncStateSetEpoch":1}`},
		protocol.CodeSendMessageV2:  {"a=p,b=T,c=TBW102,d=4,e=0,f=0,g=1,h=0,i=TAGS\x01a\x02DELAY\x011", "m"},
		protocol.CodePullMessage:    {client + "suspendTimeoutMillis=0,subVersion=0,subscription=*,expressionType=TAG"},
		protocol.CodePopMessage:     {client + "invisibleTime=1000,pollTime=0,bornTime=1,initMode=0"},
		protocol.CodeAckMessage:     {client + "extraInfo=0 1 1000 0 0 broker-a 0 0"},
		protocol.CodeEndTransaction: {client + "tranStateTableOffset=0,commitLogOffset=0,commitOrRollback=8,msgId=m"},
		protocol.CodeHeartBeat: {"",
			`{"clientID":"c","consumerDataSet":[{"groupName":"g","subscriptionDataSet":[{"topic":"T"},null]}]}`},
		protocol.CodeLockBatchMQ: {"",
			`{"consumerGroup":"g","clientId":"c","mqSet":[{"topic":"T","brokerName":"broker-a"},null]}`},
	} {
		f.Add(int16(code), seed[0], seed[1])
	}

	for code := range protocol.RequestCode(4000) {
		if !strings.Contains(code.String(), "(") { // it has a name
			f.Add(int16(code), node+client, "{}")
		}
	}

	c, log := startFuzzCluster(f)
	conn := remoting.NewClient(remoting.ClientOptions{Log: slog.New(slog.DiscardHandler), Timeout: fuzzTimeout})
	f.Cleanup(conn.Close)

	f.Fuzz(func(t *testing.T, code int16, fields, body string) {
		cmd := &protocol.Command{Code: protocol.RequestCode(code), Body: []byte(body)}
		switch cmd.Code {
		case protocol.CodeUpdateBrokerConfig, protocol.CodeUpdateNamesrvConfig, protocol.CodeUpdateControllerConfig:
			t.Skip("settings name files and hosts outside the test")
		}

		for field := range strings.SplitSeq(fields, ",") {
			key, value, _ := strings.Cut(field, "=")
			cmd.Fields.Set(key, value)
		}

		for _, addr := range []string{c.NameServer(), c.Controllers()[0], c.Brokers()[0].Addr, c.RemotingProxy()} {
			_, _ = conn.Invoke(t.Context(), addr, cmd) // any response will do
		}

		log.check(t)
	})
}

// FuzzGRPCPort sends any message to a method of the proxy.
func FuzzGRPCPort(f *testing.F) {
	var methods []string
	for _, m := range v2.MessagingService_ServiceDesc.Methods {
		methods = append(methods, m.MethodName)
	}

	for _, s := range v2.MessagingService_ServiceDesc.Streams {
		methods = append(methods, s.StreamName)
	}

	topic := &v2.Resource{Name: "T"}
	group := &v2.Resource{Name: "g"}
	for _, seed := range []proto.Message{
		&emptypb.Empty{}, proxytest.SendRequest("T", "m", nil),
		&v2.AckMessageRequest{
			Group: group, Topic: topic, Entries: []*v2.AckMessageEntry{{ReceiptHandle: "0 1 1000 0 0 broker-a 0 0 0"}},
		},
		&v2.ReceiveMessageRequest{Group: group, MessageQueue: &v2.MessageQueue{Topic: topic}, BatchSize: 1, AutoRenew: true},
		&v2.TelemetryCommand{Command: &v2.TelemetryCommand_Settings{Settings: &v2.Settings{PubSub: &v2.Settings_Subscription{}}}},
	} {
		message, err := proto.Marshal(seed)
		if err != nil {
			f.Fatal(err)
		}
		for method := range methods {
			f.Add(uint8(method), message)
		}
	}

	c, log := startFuzzCluster(f)
	_, conn := proxytest.Dial(f, c.Proxy(), "fuzz")
	f.Fuzz(func(t *testing.T, method uint8, message []byte) {
		ctx, cancel := context.WithTimeout(t.Context(), fuzzTimeout)
		defer cancel()
		request := &emptypb.Empty{}
		request.ProtoReflect().SetUnknown(message) // which is sent as it is
		name := "/" + v2.MessagingService_ServiceDesc.ServiceName + "/" + methods[int(method)%len(methods)]
		_ = conn.Invoke(ctx, name, request, &emptypb.Empty{}) // any response will do
		log.check(t)
	})
}
