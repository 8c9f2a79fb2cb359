package proxy

import (
	"context"
	"strconv"
	"time"

	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/peer"

	"rmqbench/refbroker/internal/budget"
	"rmqbench/refbroker/internal/proxy/v2"
	"rmqbench/refbroker/protocol"
)

// caller is the client that makes a request, from the metadata.
type caller struct {
	id       string          // identifies the client in the proxy: its user, if any, and clientID, so that users cannot act as each other's clients
	clientID string          // x-mq-client-id
	version  string          // x-mq-client-version
	language string          // x-mq-language
	remote   string          // host:port
	account  *budget.Account // of its connection
}

// longestClientID limits client ids, in bytes. Up to mostClients of them outlive their connections.
const longestClientID = 512

// callerOf returns the client that makes a request. It returns an error if the client has
// no id, or if access control has refused the request.
func callerOf(ctx context.Context) (caller, error) {
	if err, refused := ctx.Value(verdict{}).(error); refused {
		return caller{}, err
	}
	fields, _ := metadata.FromIncomingContext(ctx)
	first := func(key string) string {
		if values := fields.Get(key); len(values) > 0 {
			return values[0]
		}
		return ""
	}
	c := caller{clientID: first("x-mq-client-id"), version: first("x-mq-client-version"), language: first("x-mq-language")}
	if from, ok := peer.FromContext(ctx); ok {
		c.remote = from.Addr.String()
	}
	if conn := connOf(ctx); conn != nil {
		c.account = conn.account
	}
	if len(c.clientID) > longestClientID {
		return c, refuse(v2.Code_BAD_REQUEST, "the client id has %d bytes, at most %d are allowed", len(c.clientID), longestClientID)
	}
	if protocol.IsBlank(c.clientID) {
		return c, refuse(v2.Code_CLIENT_ID_REQUIRED, "client id cannot be empty")
	}
	c.id = c.clientID
	if proof, err := proofIn(fields); err == nil && proof.User != "" {
		c.id = strconv.Quote(proof.User) + c.clientID
	}
	return c, nil
}

// timeLeft returns how long the caller waits for its answer, or most if it has set no deadline.
func timeLeft(ctx context.Context, most time.Duration) time.Duration {
	if end, ok := ctx.Deadline(); ok {
		return ms(time.Until(end).Milliseconds()) // limited, because callers add to it
	}
	return most
}
