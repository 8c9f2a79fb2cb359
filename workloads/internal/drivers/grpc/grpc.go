// Package grpc is the driver wire on the gRPC port of a proxy. It is built on the bare protocol, because the
// official clients retry sends on their own: here each message is sent once, and gets exactly one result.
//
// Sends use a small HTTP/2 client (conn.go) and do not allocate. All other requests use the generated stubs. A
// client refreshes its routes and its sessions periodically, and at once after a failure.
//
// Driver is safe for concurrent use.
package grpc

import (
	"cmp"
	"context"
	"errors"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// name is that of the driver whose other half is package wire.
const name = "wire"

// Spec describes the driver on the gRPC protocol. It supports all that the protocol does.
var Spec = driver.Spec{
	Name:      name,
	Systems:   []string{"rocketmq"},
	Protocols: []driver.Protocol{driver.GRPC},
	Describe:  rocketmq.WithoutOptions(grpcapi.Capabilities(name)),
	New:       func(o driver.Options) (driver.Driver, error) { return New(o) },
}

const (
	heartbeatInterval = 10 * time.Second
	// retryDelay is the pause before a request other than a send is repeated.
	retryDelay = 200 * time.Millisecond
)

// Driver makes producers and consumers that use the gRPC protocol directly.
type Driver struct{ *grpcapi.Proxies }

// New returns a driver. Nothing is connected yet.
func New(o driver.Options) (*Driver, error) {
	p, err := grpcapi.New(o)
	return &Driver{Proxies: p}, err
}

// client keeps a producer or consumer registered at the proxies of its routes.
type client struct {
	*grpcapi.Client

	driver    *Driver
	ctx       context.Context // ends all requests
	cancel    context.CancelFunc
	onRoutes  func([][]queue) // gets the usable queues of each topic
	onCommand func(*grpcapi.Session, *v2.TelemetryCommand)
	outdated  chan struct{}
	stopped   chan struct{}

	// These belong to maintain while it runs.
	routes   [][]*v2.MessageQueue
	sessions map[string]*grpcapi.Session
}

// queue is a queue with the proxy that serves it.
type queue struct {
	*v2.MessageQueue

	addr    string
	session *grpcapi.Session
}

// start registers the client, and keeps it so until close.
func (c *client) start(ctx context.Context, stagger float64) error {
	c.ctx, c.cancel = context.WithCancel(context.Background())
	c.outdated = make(chan struct{}, 1)
	c.stopped = make(chan struct{})
	c.routes = make([][]*v2.MessageQueue, len(c.Topics))

	if err := c.updateRoutes(ctx); err != nil {
		close(c.stopped)
		_ = c.close(ctx) // err says what matters
		return err
	}

	go c.maintain(heartbeatInterval - time.Duration(stagger*float64(heartbeatInterval)))
	return nil
}

func (c *client) maintain(first time.Duration) {
	defer close(c.stopped)

	for wait := first; ; wait = heartbeatInterval {
		select {
		case <-time.After(wait):
		case <-c.outdated:
		case <-c.ctx.Done():
			return
		}

		began := time.Now()
		c.reportFailure(driver.OpMembership, c.updateRoutes(c.ctx))
		if len(c.Topics) > 1 { // so many routes take time, and must not be queried without a break
			driver.Sleep(c.ctx, min(time.Since(began), heartbeatInterval))
		}

		driver.Sleep(c.ctx, retryDelay)
	}
}

// updateRoutes queries the routes, sends a heartbeat in each session or opens a new one, and passes the result on. A topic
// whose query fails keeps its route.
func (c *client) updateRoutes(ctx context.Context) (failure error) {
	for i, topic := range c.Topics {
		route, err := c.Route(ctx, topic)
		if err != nil {
			failure = i18n.Errorf("route of topic %s: %w", topic.Name, err)
			break
		}
		c.routes[i] = route
	}

	sessions := map[string]*grpcapi.Session{}
	usable := make([][]queue, len(c.routes))
	for i, route := range c.routes {
		for _, q := range route {
			addr := c.Address(q)
			s, tried := sessions[addr]
			if !tried {
				var err error
				s, err = c.renewSession(ctx, addr)
				sessions[addr] = s
				failure = cmp.Or(failure, err)
			}

			if s != nil {
				usable[i] = append(usable[i], queue{q, addr, s})
			}
		}
	}

	for addr, s := range c.sessions {
		if s != nil && s != sessions[addr] {
			s.Close()
		}
	}

	c.sessions = sessions
	c.onRoutes(usable)
	return failure
}

// renewSession returns the session at addr, which is nil only with an error.
func (c *client) renewSession(ctx context.Context, addr string) (*grpcapi.Session, error) {
	if s := c.sessions[addr]; s != nil && s.Ended.Err() == nil {
		if err := s.KeepAlive(ctx); grpcapi.CodeOf(err) != v2.Code_UNRECOGNIZED_CLIENT_TYPE {
			return s, err
		}
	}

	s, err := c.Open(ctx, addr, c.onCommand)
	if err == nil {
		context.AfterFunc(s.Ended, c.requestUpdate)
	}
	return s, err
}

// requestUpdate makes the client update its routes and sessions soon.
func (c *client) requestUpdate() { driver.Notify(c.outdated) }

// reportFailure reports the error of a request that no caller waits for, and refreshes. It ignores nil.
func (c *client) reportFailure(op driver.Op, err error) {
	if err == nil || c.ctx.Err() != nil {
		return
	}
	c.requestUpdate()
	c.driver.Report(op, err)
}

// close ends all requests and leaves the proxies.
func (c *client) close(ctx context.Context) (err error) {
	c.cancel()
	<-c.stopped
	for _, s := range c.sessions {
		if s != nil && s.Ended.Err() == nil {
			err = errors.Join(err, s.Leave(ctx))
		}
	}
	return err
}
