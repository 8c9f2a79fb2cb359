// Package wire is rmqbench's own driver. It uses the remoting protocol directly, with
// many requests in flight, and so measures the broker and not a client library. It also
// has the Admin that the engine uses with every driver.
//
// A producer has one connection to each broker. It sends V2 requests with the binary
// header, keeps many in flight, and never repeats one. When a send fails, it looks up
// the route at once.
//
// A consumer is a full member of its group. It sends heartbeats, takes part in
// rebalancing, pulls with long polling, commits offsets, and sends failed messages
// back. It can also consume in order, by broadcasting, in batches, or by popping.
package wire

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/rocketmq"
)

// Options configure a Driver or an Admin. NameServers is required.
type Options struct {
	NameServers []string // host:port
	Log         *slog.Logger
	DialTimeout time.Duration // default 3 s
	// Cluster is where topics and groups are created. It may be "" if the name servers
	// know only one cluster.
	Cluster string
	Access  Access
}

// Name is what the driver is called on the command line.
const Name = "wire"

// Driver makes producers and consumers that use the protocol directly.
type Driver struct {
	rocketmq.Protocol

	opts  Options
	names *nameServers
}

var _ driver.Driver = (*Driver)(nil)

// Capabilities declares that the driver supports every feature.
var Capabilities = driver.Capabilities{Provider: "the driver " + Name}

// New returns a driver. Nothing is connected yet.
func New(opts Options) (*Driver, error) {
	names, err := newNameServers(&opts)
	if err != nil {
		return nil, err
	}
	return &Driver{opts: opts, names: names}, nil
}

// Close ends the connections to the name servers. It does not close producers and
// consumers.
func (d *Driver) Close() error {
	d.names.client.Close()
	return nil
}

// ReportErrors implements driver.ErrorReporter.
func (d *Driver) ReportErrors(report func(driver.ClientError)) { d.names.report.Store(&report) }

// failed logs and reports the error of a request that no caller waits for. It ignores nil.
func (n *nameServers) failed(op driver.Op, err error) {
	if err == nil {
		return
	}
	n.log.Debug("a request failed", "request", op, "error", err)
	failure := driver.ClientError{Op: op, Text: err.Error()}
	if r := (*protocol.ResponseError)(nil); errors.As(err, &r) {
		failure.Code, failure.Text = int32(r.Code), r.Remark
	}
	if report := n.report.Load(); report != nil {
		(*report)(failure)
	}
}

// nameServers asks the name servers, one after the other until one answers.
type nameServers struct {
	addrs  []string
	client *remoting.Client
	log    *slog.Logger
	next   atomic.Uint32
	within string // name of the cluster; "" for the only one

	watchers watchers
	report   atomic.Pointer[func(driver.ClientError)] // nil: errors are only logged
}

func newNameServers(opts *Options) (*nameServers, error) {
	if len(opts.NameServers) == 0 {
		return nil, errors.New("wire: no name server given")
	}
	for _, a := range opts.NameServers {
		if _, _, err := net.SplitHostPort(a); err != nil {
			return nil, fmt.Errorf("wire: name server %q: %w", a, err)
		}
	}
	if opts.Log == nil {
		opts.Log = slog.Default()
	}
	return &nameServers{addrs: opts.NameServers, client: opts.client(0), log: opts.Log, within: opts.Cluster}, nil
}

func (o *Options) client(inFlight int) *remoting.Client {
	return o.clientIn(protocol.Binary, inFlight)
}

func (o *Options) clientIn(e protocol.Encoding, inFlight int) *remoting.Client {
	return remoting.NewClient(remoting.ClientOptions{
		Log: o.Log, DialTimeout: o.DialTimeout, Encoding: e, MaxInFlight: inFlight,
		Credentials: o.Access.Credentials, TLS: o.Access.TLS,
	})
}

// invoke sends a request to addr. Any answer but success is an error.
func invoke(ctx context.Context, cl *remoting.Client, addr string, cmd *protocol.Command) (*protocol.Command, error) {
	resp, err := cl.Invoke(ctx, addr, cmd)
	if err != nil {
		return nil, fmt.Errorf("asking %s: %w", addr, err)
	}
	if err := refusal(resp); err != nil {
		return nil, fmt.Errorf("%s answered: %w", addr, err)
	}
	return resp, nil
}

// nodeAt returns a client for the node at addr whose errors are those of invoke.
func nodeAt(cl *remoting.Client, addr string) admin.Client {
	return admin.New(func(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
		return invoke(ctx, cl, addr, cmd)
	})
}

// ask sends a request to one name server after the other, until one answers. A refusal
// is an answer as well. A name server that does not answer is asked last from then on.
func (n *nameServers) ask(ctx context.Context, cmd *protocol.Command) (*protocol.Command, error) {
	var failed error
	for left := len(n.addrs); left > 0 && (failed == nil || ctx.Err() == nil); left-- {
		k := n.next.Load()
		resp, err := n.askOne(ctx, n.addrs[k], left, cmd)
		if err == nil || protocol.IsResponseError(err) {
			return resp, err
		}
		n.next.CompareAndSwap(k, (k+1)%uint32(len(n.addrs)))
		failed = errors.Join(failed, err)
	}
	return nil, failed
}

// askOne asks one name server. It may take its share of the remaining time, so that the
// others can be asked as well.
func (n *nameServers) askOne(ctx context.Context, addr string, left int, cmd *protocol.Command) (*protocol.Command, error) {
	if left > 1 {
		limit := stepTimeout
		if end, ok := ctx.Deadline(); ok {
			limit = min(limit, time.Until(end)/time.Duration(left))
		}
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, limit)
		defer cancel()
	}
	return invoke(ctx, n.client, addr, cmd)
}

// route asks for the route of a topic.
func (n *nameServers) route(ctx context.Context, topic string) (*route, error) {
	data, err := admin.New(n.ask).Route(ctx, topic)
	if err != nil {
		return nil, fmt.Errorf("route of topic %s: %w", topic, err)
	}
	r := newRoute(topic, &data)
	n.watchers.see(topic, r)
	return r, nil
}

// BrokersOf returns the brokers of a cluster by name. With cluster "" it takes the only
// cluster, and returns an error if there are several. It also returns an error if there
// are clusters, but none with this name.
func BrokersOf(info *protocol.ClusterInfo, cluster string) (map[string]protocol.BrokerData, error) {
	found := map[string]map[string]protocol.BrokerData{}
	for name, b := range info.BrokerAddrTable {
		if found[b.Cluster] == nil {
			found[b.Cluster] = map[string]protocol.BrokerData{}
		}
		found[b.Cluster][name] = b
	}
	names := strings.Join(slices.Sorted(maps.Keys(found)), ", ")
	switch {
	case len(found) == 0:
		return nil, nil
	case cluster == "" && len(found) > 1:
		return nil, fmt.Errorf("the name server knows several clusters, %s: say which one is meant", names)
	case cluster == "":
		cluster = names
	case found[cluster] == nil:
		return nil, fmt.Errorf("the name server knows no cluster %s, only %s", cluster, names)
	}
	return found[cluster], nil
}

// masters returns the addresses of all masters of the cluster by broker name.
func (n *nameServers) masters(ctx context.Context) (map[string]string, error) {
	info, err := admin.New(n.ask).ClusterInfo(ctx)
	if err != nil {
		return nil, fmt.Errorf("brokers of the cluster: %w", err)
	}
	brokers, err := BrokersOf(&info, n.within)
	if err != nil {
		return nil, err
	}
	out := map[string]string{}
	for name, b := range brokers {
		if addr := b.BrokerAddrs[masterID]; addr != "" {
			out[name] = addr
		}
	}
	if len(out) == 0 {
		return nil, fmt.Errorf("brokers of the cluster: %w", driver.ErrNoBroker)
	}
	return out, nil
}

// clientID returns the name of a client in the form of RocketMQ's clients:
// address@instance.
func clientID(instance string) string {
	ip := "127.0.0.1"
	if addrs, err := net.InterfaceAddrs(); err == nil {
		for _, a := range addrs {
			if n, ok := a.(*net.IPNet); ok && n.IP.To4() != nil && !n.IP.IsLoopback() {
				ip = n.IP.String()
				break
			}
		}
	}
	return ip + "@" + instance
}
