// Package wire is rmqbench's own driver. It speaks the remoting protocol directly, with many requests in
// flight, so that it measures the broker and not a client library. Its Admin serves the engine with every
// driver.
//
// A producer has one connection to each broker. It sends V2 requests, does not allocate for them in either
// header encoding, and never retries: each message gets exactly one result. After a failed send it refreshes the route
// at once. Results are reported on the connection's reader, so callbacks must not block.
//
// A consumer is a full member of its group, and can share one with Java's consumers. It sends heartbeats,
// rebalances, pulls with long polling, commits offsets and sends failed messages back. It never commits beyond
// an unfinished message, and reads from a slave when Java's consumer would (see replicaSet). Ordered, broadcast, pull
// and POP modes are supported too, each also with a handler that takes batches.
//
// Driver and Admin are safe for concurrent use.
package wire

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// Options configure a Driver or an Admin. NameServers is required.
type Options struct {
	NameServers []string // host:port; a host name is resolved at each connection
	// FetchNameServers replaces NameServers when none of them responds. It may be nil; see driver.Options.FetchAddresses.
	FetchNameServers func(context.Context) ([]string, error)

	Log         *slog.Logger
	DialTimeout time.Duration // default 3 s
	// PullBackoff is how long a consumer waits at least after a failed pull or pop. The default is 20 ms, because a late
	// consumer would look like a slow broker (Java: pullTimeDelayMillsWhenException, 3 s).
	PullBackoff time.Duration
	// Cluster is where topics and groups are created. It may be "" if the name servers
	// know only one cluster.
	Cluster string
	Access  Access
	Network remoting.Network // nil: TCP
	// JSONHeaders selects the header encoding that Java's client and client-go use by default. Otherwise headers are
	// binary, which costs both sides less, except those of POP consumers.
	JSONHeaders bool
}

// Name is what the driver is called on the command line.
const Name = "wire"

// Spec describes the driver on the remoting protocol. The built-in driver of this name also speaks gRPC.
var Spec = driver.Spec{
	Name:       Name,
	Systems:    []string{"rocketmq"},
	Protocols:  []driver.Protocol{driver.Remoting},
	ClientKeys: []string{serializeTypeOption},
	Describe:   describe,
	New: func(o driver.Options) (driver.Driver, error) {
		return New(Options{
			NameServers:      o.Addresses,
			FetchNameServers: o.FetchAddresses,
			Log:              o.Log,
			Cluster:          o.Cluster,
			Access:           Access{newCredentials(o.User, o.Password), o.TLS},
			JSONHeaders:      o.Client[serializeTypeOption] == "JSON",
		})
	},
}

// serializeTypeOption is the client option that selects the header encoding (Java: rocketmq.serialize.type).
const serializeTypeOption = "serializeType"

func describe(o driver.Options) (driver.Capabilities, error) {
	for _, key := range slices.Sorted(maps.Keys(o.Client)) {
		switch value := o.Client[key]; {
		case key != serializeTypeOption:
			return Capabilities, i18n.Errorf("client.%s: the only option of the driver wire is %s; "+
				"use %s client-java for the settings of Java's client", key, serializeTypeOption, option.Driver)
		case value != "JSON" && value != "ROCKETMQ":
			return Capabilities, i18n.Errorf("client.%s: want JSON or ROCKETMQ (binary), not %q", key, value)
		}
	}

	return Capabilities, nil
}

// Driver makes producers and consumers that use the protocol directly.
type Driver struct {
	rocketmq.Explainer

	opts        Options
	nameServers *nameServers
}

var _ driver.Driver = (*Driver)(nil)

// Capabilities declares that the driver supports every feature.
var Capabilities = driver.Capabilities{Provider: i18n.Sprintf("the driver %s", Name), HandlesBatches: true, Crashes: true}

// New returns a driver. Nothing is connected yet.
func New(opts Options) (*Driver, error) {
	names, err := newNameServers(&opts)
	if err != nil {
		return nil, err
	}
	return &Driver{opts: opts, nameServers: names}, nil
}

// Close ends the connections to the name servers. It does not close producers and
// consumers.
func (d *Driver) Close() error {
	d.nameServers.client.Close()
	return nil
}

// ConnectionsPerClient implements driver.ConnectionCounter. The clients share their connections to the name servers.
func (d *Driver) ConnectionsPerClient(servers int) int { return servers }

// ReportErrors implements driver.ErrorReporter.
func (d *Driver) ReportErrors(report func(driver.ClientError)) { d.nameServers.report.Store(&report) }

// reportError logs and reports the error of a request that no caller waits for. It ignores nil.
func (n *nameServers) reportError(op driver.Op, err error) {
	if err == nil {
		return
	}

	n.log.Debug("a request failed", "request", op, "error", err)
	failure := driver.ClientError{Op: op, Text: err.Error()}
	if r, ok := errors.AsType[*protocol.ResponseError](err); ok {
		failure.Code = int32(r.Code)
		failure.Text = r.Remark
	}
	if report := n.report.Load(); report != nil {
		(*report)(failure)
	}
}

func (o *Options) newClient(inFlight int) *remoting.Client {
	encoding := protocol.Binary
	if o.JSONHeaders {
		encoding = protocol.JSON
	}

	return remoting.NewClient(remoting.ClientOptions{
		Network:     o.Network,
		Log:         o.Log,
		DialTimeout: o.DialTimeout,
		Encoding:    encoding,
		MaxInFlight: inFlight,
		Credentials: o.Access.Credentials,
		TLS:         o.Access.TLS,
	})
}

// invoke sends a request to addr. Any response code but success is an error.
func invoke(ctx context.Context, cl *remoting.Client, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	resp, err := cl.Invoke(ctx, addr, cmd)
	if errors.Is(err, remoting.ErrTimeout) {
		go closeIfMoved(cl, addr)
	}
	if err != nil {
		return nil, i18n.Errorf("request to %s: %w", addr, err)
	}
	if err := responseError(resp); err != nil {
		return nil, i18n.Errorf("%s responded with %w", addr, err)
	}
	return resp, nil
}

// closeIfMoved closes the connection to addr if the host name in addr now stands for other IP addresses. A pod that is lost
// with its machine does not close its connections, and the kernel would take a quarter of an hour to give up on them.
func closeIfMoved(cl *remoting.Client, addr string) {
	host, _, err := net.SplitHostPort(addr)
	if err != nil || net.ParseIP(host) != nil {
		return
	}

	conn, err := cl.Conn(addr)
	if err != nil || !conn.Peer().IsValid() { // the next connection resolves the name anyway
		return
	}

	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()

	current, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	isPeer := func(ip netip.Addr) bool { return ip.Unmap() == conn.Peer().Addr().Unmap() }
	if err == nil && !slices.ContainsFunc(current, isPeer) {
		conn.Close()
	}
}

// nodeAt returns a client for the node at addr whose errors are those of invoke.
func nodeAt(cl *remoting.Client, addr string) admin.Client {
	return admin.New(func(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
		return invoke(ctx, cl, addr, cmd)
	})
}

// clientID returns the name of a client in the form of RocketMQ's clients:
// address@instance.
func clientID(instance string) string { return protocol.LocalIPv4().String() + "@" + instance }

// staggeredTicks is like time.Tick until ctx ends, but the first tick comes early by the share stagger of the period.
// Like time.Tick, it drops ticks for a slow receiver.
func staggeredTicks(ctx context.Context, period time.Duration, stagger float64) <-chan struct{} {
	ticks := make(chan struct{}, 1)
	go func() {
		for wait := period - time.Duration(stagger*float64(period)); driver.Sleep(ctx, wait); wait = period {
			driver.Notify(ticks)
		}
	}()
	return ticks
}
