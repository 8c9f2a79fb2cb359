// Package proxytest provides a gRPC client of the proxy for tests.
package proxytest

import (
	"context"
	"crypto/hmac"
	"crypto/sha1"
	"crypto/tls"
	"encoding/hex"
	"fmt"
	"strings"
	"testing"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/metadata"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
)

// Dial connects to a proxy as the official clients do, over TLS unless more overrides that. With an empty id it
// sends no client metadata.
func Dial(t testing.TB, addr, id string, more ...grpc.DialOption) (v2.MessagingServiceClient, *grpc.ClientConn) {
	t.Helper()

	withMetadata := func(ctx context.Context) context.Context {
		if id == "" {
			return ctx
		}
		return metadata.AppendToOutgoingContext(ctx, "x-mq-client-id", id, "x-mq-language", "JAVA", "x-mq-client-version", "5.0.8")
	}

	conn, err := grpc.NewClient(addr, append([]grpc.DialOption{
		grpc.WithTransportCredentials(credentials.NewTLS(&tls.Config{InsecureSkipVerify: true})),
		grpc.WithUnaryInterceptor(
			func(ctx context.Context, method string, r, reply any, c *grpc.ClientConn, call grpc.UnaryInvoker,
				opts ...grpc.CallOption) error {
				return call(withMetadata(ctx), method, r, reply, c, opts...)
			}),
		grpc.WithStreamInterceptor(
			func(ctx context.Context, d *grpc.StreamDesc, c *grpc.ClientConn, method string, call grpc.Streamer,
				opts ...grpc.CallOption) (grpc.ClientStream, error) {
				return call(withMetadata(ctx), d, c, method, opts...)
			}),
	}, more...)...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() }) //nolint:errcheck // of a test
	return v2.NewMessagingServiceClient(conn), conn
}

// SendRequest returns a request that sends one message. change, if not nil, may alter its system properties.
func SendRequest(topic, body string, change func(*v2.SystemProperties)) *v2.SendMessageRequest {
	system := &v2.SystemProperties{MessageId: protocol.NewUniqKey(), MessageType: v2.MessageType_NORMAL}
	if change != nil {
		change(system)
	}
	return &v2.SendMessageRequest{
		Messages: []*v2.Message{{Topic: &v2.Resource{Name: topic}, Body: []byte(body), SystemProperties: system}},
	}
}

// SendUntilStored retries a send until a broker has stored it, because the proxy gives each attempt only two
// seconds.
func SendUntilStored(t testing.TB, client v2.MessagingServiceClient, topic string) {
	t.Helper()

	eventually.NoError(t, func() error {
		sent, err := client.SendMessage(t.Context(), SendRequest(topic, "x", nil))
		if err != nil {
			t.Fatal(err)
		}
		if sent.GetStatus().GetCode() != v2.Code_OK || len(sent.GetEntries()) != 1 {
			return fmt.Errorf("the message is not stored: %v", sent)
		}
		return nil
	})
}

// Signed returns an option that signs all calls as a user.
func Signed(user, secret string) grpc.DialOption {
	return grpc.WithPerRPCCredentials(signer{user, secret})
}

type signer struct{ user, secret string }

// GetRequestMetadata implements credentials.PerRPCCredentials.
func (s signer) GetRequestMetadata(context.Context, ...string) (map[string]string, error) {
	const now = "20250101T000000Z"
	mac := hmac.New(sha1.New, []byte(s.secret))
	mac.Write([]byte(now))
	return map[string]string{"x-mq-date-time": now, "authorization": "MQv2-HMAC-SHA1 Credential=" + s.user +
		", SignedHeaders=x-mq-date-time, Signature=" + strings.ToUpper(hex.EncodeToString(mac.Sum(nil)))}, nil
}

// RequireTransportSecurity implements credentials.PerRPCCredentials.
func (signer) RequireTransportSecurity() bool { return false }
