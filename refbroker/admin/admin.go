// Package admin is a typed client for the administrative requests of RocketMQ's name servers, brokers and
// controllers (Java: the administrative half of MQClientAPIImpl). It works with Java's nodes and with refbroker's.
//
// Each method sends one request to one node, without retries, and waits as long as its context or the transport
// allows. A response code other than success yields an error that wraps a *protocol.ResponseError; test for it with
// protocol.IsResponseError. If a request fails, the other results are zero.
//
// A Client holds no state. It is safe for concurrent use if its transport is.
package admin

import (
	"context"
	"fmt"
	"strings"

	"rmqbench/refbroker/protocol"
)

// Invoker sends a request to an address and waits for the response. *remoting.Client implements it.
type Invoker interface {
	Invoke(ctx context.Context, addr string, request *protocol.Command) (*protocol.Command, error)
}

// InvokeFunc sends a request to one node and waits for the response, like the method Invoke of remoting.Conn.
type InvokeFunc func(ctx context.Context, request *protocol.Command) (*protocol.Command, error)

// Client sends administrative requests to one node.
type Client struct{ invoke InvokeFunc }

// New returns a client that sends its requests with invoke, which may add timeouts or choose among name servers.
func New(invoke InvokeFunc) Client { return Client{invoke} }

// At returns a client for the node at addr. Error responses are prefixed with addr.
func At(transport Invoker, addr string) Client {
	return New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		resp, err := transport.Invoke(ctx, addr, request)
		if err == nil && resp.Status != protocol.RespSuccess {
			return nil, fmt.Errorf("%s responded with %w", addr, resp.Err())
		}
		return resp, err
	})
}

// Do sends any request, and returns the response if it reports success.
func (c Client) Do(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
	resp, err := c.invoke(ctx, request)
	if err == nil {
		err = resp.Err()
	}
	if err != nil {
		return nil, err
	}
	return resp, nil
}

// exec sends a request whose response has nothing but a code.
func (c Client) exec(ctx context.Context, code protocol.RequestCode, header protocol.Header, body []byte) error {
	_, err := c.Do(ctx, &protocol.Command{Code: code, Header: header, Body: body})
	return err
}

// query sends a request and decodes the JSON body of the response.
func query[T any](ctx context.Context, c Client, code protocol.RequestCode, header protocol.Header) (T, error) {
	return decodeBody[T](c.Do(ctx, protocol.NewRequest(code, header)))
}

// queryOptional is like query, but returns the zero value for an empty body.
func queryOptional[T any](ctx context.Context, c Client, code protocol.RequestCode, header protocol.Header) (body T, _ error) {
	resp, err := c.Do(ctx, protocol.NewRequest(code, header))
	if err != nil || len(resp.Body) == 0 {
		return body, err
	}
	return decodeBody[T](resp, nil)
}

func decodeBody[T any](resp *protocol.Command, err error) (zero T, _ error) {
	if err != nil {
		return zero, err
	}
	var body T
	if err := protocol.Unmarshal(resp.Body, &body); err != nil {
		return zero, fmt.Errorf("malformed response body: %w", err)
	}
	return body, nil
}

// queryHeader sends a request, and decodes the header of the response into result.
func (c Client) queryHeader(ctx context.Context, code protocol.RequestCode, header protocol.Header,
	result protocol.HeaderDecoder) (*protocol.Command, error) {
	resp, err := c.Do(ctx, protocol.NewRequest(code, header))
	if err != nil {
		return nil, err
	}
	return resp, result.Decode(resp.Fields)
}

// NodeKind selects the request codes with which a node's configuration is read and changed.
type NodeKind struct{ get, update protocol.RequestCode }

// The kinds of nodes.
var (
	Broker     = NodeKind{protocol.CodeGetBrokerConfig, protocol.CodeUpdateBrokerConfig}
	NameServer = NodeKind{protocol.CodeGetNamesrvConfig, protocol.CodeUpdateNamesrvConfig}
	Controller = NodeKind{protocol.CodeGetControllerConfig, protocol.CodeUpdateControllerConfig}
)

// Config returns all settings of a node.
func (c Client) Config(ctx context.Context, kind NodeKind) (map[string]string, error) {
	resp, err := c.Do(ctx, protocol.NewRequest(kind.get, nil))
	if err != nil {
		return nil, err
	}

	settings := map[string]string{}
	for line := range strings.Lines(string(resp.Body)) {
		if key, value, ok := strings.Cut(strings.TrimRight(line, "\r\n"), "="); ok {
			settings[key] = value
		}
	}

	return settings, nil
}

// UpdateConfig changes one setting of a node. Nodes also report success for a key that they do not know.
func (c Client) UpdateConfig(ctx context.Context, kind NodeKind, key, value string) error {
	return c.exec(ctx, kind.update, nil, []byte(key+"="+value+"\n"))
}
