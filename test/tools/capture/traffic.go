package main

import (
	"context"
	_ "embed"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"time"

	rocketmq "github.com/apache/rocketmq-client-go/v2"
	"github.com/apache/rocketmq-client-go/v2/admin"
	"github.com/apache/rocketmq-client-go/v2/consumer"
	"github.com/apache/rocketmq-client-go/v2/primitive"
	"github.com/apache/rocketmq-client-go/v2/producer"

	"rmqbench/refbroker/protocol"
)

const goTopic = "capture-go"

// runClientGo sends, consumes and queries with the official Go client.
func (s *session) runClientGo(ctx context.Context) error {
	if err := s.goAdmin(ctx); err != nil {
		return fmt.Errorf("admin: %w", err)
	}
	if err := s.goProduce(ctx); err != nil {
		return fmt.Errorf("producer: %w", err)
	}

	for _, orderly := range []bool{false, true} {
		if err := s.goConsume(ctx, orderly); err != nil {
			return fmt.Errorf("consumer, orderly %v: %w", orderly, err)
		}
	}

	return nil
}

func (s *session) goAdmin(ctx context.Context) error {
	a, err := admin.NewAdmin(admin.WithResolver(primitive.NewPassthroughResolver([]string{s.namesrv})))
	if err != nil {
		return err
	}
	defer a.Close()

	if err := a.CreateTopic(ctx, admin.WithTopicCreate(goTopic), admin.WithBrokerAddrCreate(s.broker)); err != nil {
		return err
	}
	if _, err := a.FetchAllTopicList(ctx); err != nil {
		return err
	}
	if s.encoding == "JSON" { // client-go cannot decode the binary response in time
		_, err = a.GetAllSubscriptionGroup(ctx, s.broker, 3*time.Second)
	}

	return err
}

func (s *session) goProduce(ctx context.Context) error {
	p, err := rocketmq.NewProducer(producer.WithNameServer([]string{s.namesrv}),
		producer.WithGroupName("capture-go-producer"), producer.WithRetry(0))
	if err != nil {
		return err
	}
	if err := p.Start(); err != nil {
		return err
	}
	defer p.Shutdown()

	if err := waitFor(ctx, "route of the topic", func() bool {
		_, err := p.SendSync(ctx, primitive.NewMessage(goTopic, []byte("first")))
		return err == nil
	}); err != nil {
		return err
	}

	message := primitive.NewMessage(goTopic, []byte(strings.Repeat("compress me ", 600))).WithTag("tag-é").WithKeys([]string{
		"k1", "k2",
	})
	message.WithShardingKey("shard").WithProperty("user", `quote " and \ and <`)
	if _, err := p.SendSync(ctx, message); err != nil {
		return err
	}

	batch := []*primitive.Message{primitive.NewMessage(goTopic, []byte("b1")), primitive.NewMessage(goTopic, []byte("b2"))}
	if _, err := p.SendSync(ctx, batch...); err != nil {
		return err
	}
	return p.SendOneWay(ctx, primitive.NewMessage(goTopic, []byte("one way")))
}

// goConsume consumes a few messages, and sends one back for a retry.
func (s *session) goConsume(ctx context.Context, orderly bool) error {
	c, err := rocketmq.NewPushConsumer(consumer.WithNameServer([]string{s.namesrv}),
		consumer.WithGroupName(fmt.Sprintf("capture-go-%v", orderly)), consumer.WithConsumerOrder(orderly),
		consumer.WithConsumeFromWhere(consumer.ConsumeFromFirstOffset))
	if err != nil {
		return err
	}

	var taken atomic.Int64
	take := func(_ context.Context, m ...*primitive.MessageExt) (consumer.ConsumeResult, error) {
		if n := taken.Add(int64(len(m))); n == 1 && !orderly {
			return consumer.ConsumeRetryLater, nil
		}
		return consumer.ConsumeSuccess, nil
	}

	all := consumer.MessageSelector{Type: consumer.TAG, Expression: "*"}
	if err := c.Subscribe(goTopic, all, take); err != nil {
		return err
	}
	if err := c.Start(); err != nil {
		return err
	}
	defer c.Shutdown()

	return waitFor(ctx, "messages", func() bool { return taken.Load() >= 4 })
}

//go:embed Driver.java
var driverSource []byte

// call sends one request and waits for its response.
func call(addr string, c *protocol.Command) (*protocol.Command, error) {
	conn, err := net.DialTimeout("tcp", addr, time.Second)
	if err != nil {
		return nil, err
	}
	defer conn.Close()

	frame, err := protocol.AppendCommand(nil, c, protocol.MaxFrame)
	if err != nil {
		return nil, err
	}

	_ = conn.SetDeadline(time.Now().Add(5 * time.Second))
	if _, err := conn.Write(frame); err != nil {
		return nil, err
	}
	if frame, err = readFrame(conn); err != nil {
		return nil, err
	}

	response := new(protocol.Command)
	return response, protocol.DecodeCommand(frame[4:], response)
}

// registered reports whether the name server knows the broker and its topics.
func (s *session) registered() bool {
	c, err := call(s.namesrv,
		request(protocol.CodeGetRouteInfoByTopic, protocol.Version, protocol.Fields{{Key: "topic", Value: "TBW102"}}))
	return err == nil && c.Status == protocol.RespSuccess
}

func request(code protocol.RequestCode, version int32, fields protocol.Fields) *protocol.Command {
	return &protocol.Command{Code: code, Language: protocol.LanguageGo, Version: version, Opaque: 1, Fields: fields}
}

// oldVersion is the version that client-go reports.
const oldVersion = 317

// runRaw sends the requests that no available client sends. Their fields are written out, so that the frames do
// not depend on the header codecs that they test.
func (s *session) runRaw(context.Context) error {
	none := protocol.Fields{}
	topic := protocol.Fields{{Key: "topic", Value: "TBW102"}}
	queue := protocol.Fields{{Key: "topic", Value: "TBW102"}, {Key: "queueId", Value: "0"}}
	members := protocol.Fields{{Key: "clusterName", Value: "DefaultCluster"}, {Key: "brokerName", Value: "broker-a"}}
	requests := []struct {
		addr    string
		command *protocol.Command
	}{
		{s.namesrv, request(protocol.CodeGetRouteInfoByTopic, oldVersion, topic)},
		{s.namesrv, request(protocol.CodeGetRouteInfoByTopic, protocol.Version, topic)},
		{s.namesrv, request(protocol.CodeGetBrokerClusterInfo, protocol.Version, nil)},
		{s.namesrv, request(protocol.CodeGetBrokerMemberGroup, protocol.Version, members)},
		{s.namesrv, request(protocol.CodeGetSystemTopicListFromNS, protocol.Version, nil)},
		{s.broker, request(protocol.CodeGetAllConsumerOffset, protocol.Version, nil)},
		{s.broker, request(protocol.CodeGetAllDelayOffset, protocol.Version, nil)},
		{s.broker, request(protocol.CodeGetAllMessageRequestMode, protocol.Version, nil)},
		{s.broker, request(protocol.CodeGetTimerCheckPoint, protocol.Version, nil)},
		{s.broker, request(protocol.CodeGetTimerMetrics, protocol.Version, nil)},
		{s.broker, request(protocol.CodeGetSystemTopicListFromBroker, protocol.Version, nil)},
		{s.broker, request(protocol.CodeExchangeBrokerHAInfo, protocol.Version, none)},
		{s.broker, request(protocol.CodeGetEarliestMsgStoreTime, protocol.Version, queue)},
		{s.broker, request(9999, protocol.Version, nil)},
	}

	for _, r := range requests {
		if _, err := call(r.addr, r.command); err != nil {
			return fmt.Errorf("request %d: %w", r.command.Code, err)
		}
	}

	return nil
}
