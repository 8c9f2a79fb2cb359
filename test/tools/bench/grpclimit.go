package main

import (
	"context"
	"encoding/binary"
	"net"
	"sync"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/types/known/timestamppb"
)

// grpcLimit is the limit for a proxy: a grpc-go server that only responds. Each consumer group receives receiveMessages numbered
// messages of 1 KiB.
type grpcLimit struct {
	v2.UnimplementedMessagingServiceServer

	mu   sync.Mutex
	next map[string]int // the number of the next message, by group
}

// serveGRPCLimit starts a grpcLimit with the proxy's flow control and workers, and returns its address.
func serveGRPCLimit() (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	s := grpc.NewServer(grpc.StaticStreamWindowSize(64<<10), grpc.StaticConnWindowSize(16<<20), grpc.NumStreamWorkers(256))
	v2.RegisterMessagingServiceServer(s, &grpcLimit{next: map[string]int{}})
	go s.Serve(listener) //nolint:errcheck // the clients report that it has stopped
	return listener.Addr().String(), nil
}

func startGRPCLimit(ctx context.Context, b *bench) (*target, error) {
	t, err := startLimit(ctx, b, "grpc")
	if err == nil {
		err = t.useGRPC([]string{t.broker.Address})
	}
	return t, err
}

var grpcOK = &v2.Status{Code: v2.Code_OK, Message: "OK"}

func (*grpcLimit) QueryRoute(_ context.Context, r *v2.QueryRouteRequest) (*v2.QueryRouteResponse, error) {
	route := &v2.QueryRouteResponse{Status: grpcOK}
	for id := range int32(benchQueues) {
		route.MessageQueues = append(route.MessageQueues, &v2.MessageQueue{
			Topic:              r.Topic,
			Id:                 id,
			Permission:         v2.Permission_READ_WRITE,
			Broker:             &v2.Broker{Name: "limit", Endpoints: r.Endpoints},
			AcceptMessageTypes: []v2.MessageType{v2.MessageType_NORMAL},
		})
	}

	return route, nil
}

func (*grpcLimit) Telemetry(s v2.MessagingService_TelemetryServer) error {
	for {
		command, err := s.Recv()
		if err == nil {
			command.Status = grpcOK
			err = s.Send(command)
		}
		if err != nil {
			return err
		}
	}
}

func (*grpcLimit) Heartbeat(context.Context, *v2.HeartbeatRequest) (*v2.HeartbeatResponse, error) {
	return &v2.HeartbeatResponse{Status: grpcOK}, nil
}

func (*grpcLimit) NotifyClientTermination(
	context.Context, *v2.NotifyClientTerminationRequest,
) (*v2.NotifyClientTerminationResponse, error) {
	return &v2.NotifyClientTerminationResponse{Status: grpcOK}, nil
}

func (*grpcLimit) SendMessage(_ context.Context, r *v2.SendMessageRequest) (*v2.SendMessageResponse, error) {
	entry := &v2.SendResultEntry{Status: grpcOK, MessageId: r.Messages[0].GetSystemProperties().GetMessageId()}
	return &v2.SendMessageResponse{Status: grpcOK, Entries: []*v2.SendResultEntry{entry}}, nil
}

// limitProperties have about the size of those that a proxy delivers.
var limitProperties = &v2.SystemProperties{
	MessageId:      "7F00000100002A9F0000000000000000",
	ReceiptHandle:  proto.String("12345 1790000000000 21600000 3 0 broker-a 5 12345 123456789"),
	BodyDigest:     &v2.Digest{Type: v2.DigestType_MD5, Checksum: "0F343B0931126A20F133D67C2B018A3B"},
	Tag:            proto.String("small"),
	BornTimestamp:  timestamppb.Now(),
	BornHost:       "127.0.0.1",
	StoreTimestamp: timestamppb.Now(),
	StoreHost:      "127.0.0.1:10911",
}

func (l *grpcLimit) ReceiveMessage(r *v2.ReceiveMessageRequest, s v2.MessagingService_ReceiveMessageServer) error {
	l.mu.Lock()
	from := l.next[r.Group.Name]
	to := min(from+int(r.BatchSize), receiveMessages)
	l.next[r.Group.Name] = to
	l.mu.Unlock()

	if from == to {
		<-s.Context().Done()
		return nil
	}

	err := s.Send(&v2.ReceiveMessageResponse{Content: &v2.ReceiveMessageResponse_Status{Status: grpcOK}})
	m := &v2.Message{Topic: r.MessageQueue.Topic, SystemProperties: limitProperties, Body: make([]byte, 1024)}
	for number := from; number < to && err == nil; number++ {
		binary.BigEndian.PutUint32(m.Body, uint32(number))
		err = s.Send(&v2.ReceiveMessageResponse{Content: &v2.ReceiveMessageResponse_Message{Message: m}})
	}

	return err
}

func (*grpcLimit) AckMessage(_ context.Context, r *v2.AckMessageRequest) (*v2.AckMessageResponse, error) {
	response := &v2.AckMessageResponse{Status: grpcOK}
	for _, e := range r.Entries {
		response.Entries = append(response.Entries, &v2.AckMessageResultEntry{
			MessageId:     e.MessageId,
			ReceiptHandle: e.ReceiptHandle,
			Status:        grpcOK,
		})
	}

	return response, nil
}
