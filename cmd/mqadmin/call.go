package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// call is one use of a command.
type call struct {
	given
	ctx    context.Context
	out    *bufio.Writer
	errOut io.Writer
	java   map[string]string // properties of the JVM that Java's tool would run in
	names  []string          // name servers; see namesKnown
	first  int               // the one of them that is asked first
	client *remoting.Client
	who    *protocol.Credentials // nil: requests are not signed
}

// askTimeout is how long a node may take to answer. Tests raise it.
var askTimeout = 5 * time.Second

func newCall(ctx context.Context, g given, out *bufio.Writer, errOut io.Writer) (*call, error) {
	if _, err := remoting.FrameLimit(); err != nil {
		return nil, usagef("%v", err)
	}
	java := remoting.JavaProperties()
	who, err := credentials(cmp.Or(java["rocketmq.home.dir"], os.Getenv("ROCKETMQ_HOME")))
	if err != nil {
		return nil, err
	}
	encrypted, err := remoting.TLSOfTool(java)
	if err != nil {
		return nil, usagef("JAVA_OPT: %v", err)
	}
	names := split(cmp.Or(g["n"], java["rocketmq.namesrv.addr"], os.Getenv("NAMESRV_ADDR")), ";, ")
	return &call{given: g, ctx: ctx, out: out, errOut: errOut, java: java, names: names, who: who, client: remoting.NewClient(remoting.ClientOptions{
		Log: slog.New(slog.DiscardHandler), Timeout: askTimeout, TLS: encrypted, Credentials: who,
	})}, nil
}

// credentials reads accessKey and secretKey from conf/tools.yml of RocketMQ's
// folder, as Java's tool does. Without them requests are not signed.
func credentials(home string) (*protocol.Credentials, error) {
	if home == "" {
		return nil, nil
	}
	path := filepath.Join(home, "conf", "tools.yml")
	text, err := os.ReadFile(path)
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("reading the credentials: %w", err)
	}
	var file struct {
		AccessKey string `yaml:"accessKey"`
		SecretKey string `yaml:"secretKey"`
	}
	if err := yaml.Unmarshal(text, &file); err != nil {
		return nil, usagef("%s: %v", path, err)
	}
	if file.AccessKey == "" || file.SecretKey == "" {
		return nil, nil
	}
	return &protocol.Credentials{AccessKey: file.AccessKey, SecretKey: file.SecretKey, Bound: true}, nil
}

// printf writes to standard output.
func (c *call) printf(format string, args ...any) { fmt.Fprintf(c.out, format, args...) }

// or returns the value of a flag, or a default if the flag is not given.
func (g given) or(short, def string) string {
	if v, ok := g[short]; ok {
		return v
	}
	return def
}

// number returns the value of a flag that takes a number.
func (g given) number(short string, def int64) int64 {
	if n, err := strconv.ParseInt(g[short], 10, 64); err == nil {
		return n
	}
	return def
}

// int32 returns the value of a flag that takes a 32-bit number.
func (g given) int32(short string, def int32) int32 { return int32(g.number(short, int64(def))) }

// moment returns the value of a flag that takes a time, in ms since 1970.
func (g given) moment(short string) int64 {
	ms, _ := parseTime(g[short])
	return ms
}

// yes returns the value of a flag that takes true or false.
func (g given) yes(short string, def bool) bool {
	if v, ok := g[short]; ok {
		return strings.EqualFold(v, "true")
	}
	return def
}

// confirm prints a message if err is nil, and returns err.
func (c *call) confirm(err error, format string, args ...any) error {
	if err == nil {
		c.printf(format, args...)
	}
	return err
}

// node returns a client for one node.
func (c *call) node(addr string) admin.Client { return c.slowNode(addr, askTimeout) }

// slowNode is like node, with another timeout for each request.
func (c *call) slowNode(addr string, timeout time.Duration) admin.Client {
	return admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return c.invoke(ctx, addr, request, succeeded)
	})
}

// succeeded is the only response code that administrative requests accept.
var succeeded = map[protocol.ResponseCode]string{protocol.RespSuccess: ""}

// invoke sends a command to one node. An answer with an unexpected code is a *protocol.ResponseError.
func (c *call) invoke(ctx context.Context, addr string, cmd *protocol.Command, expected map[protocol.ResponseCode]string) (*protocol.Command, error) {
	_ = c.out.Flush() // whoever waits sees what is known so far; an error is still there at the end
	resp, err := c.client.Invoke(ctx, addr, cmd)
	if err != nil {
		return nil, fmt.Errorf("asking %w", err) // it begins with the address
	}
	if _, ok := expected[resp.Status]; !ok {
		return nil, fmt.Errorf("%s refuses with %w", addr, resp.Err())
	}
	return resp, c.who.Unseal(resp)
}

// namesKnown asks an address server for the name servers if nobody has named them, and
// fails if there are none.
func (c *call) namesKnown() error {
	if len(c.names) > 0 {
		return nil
	}
	ctx, done := context.WithTimeout(c.ctx, askTimeout)
	defer done()
	var err error
	if c.names, err = remoting.NameServersOfTool(ctx, c.java); err != nil {
		return fmt.Errorf("asking rocketmq.namesrv.domain for the name servers: %w", err)
	}
	if len(c.names) == 0 {
		return usagef("say where the name servers are: -n HOST:PORT, or NAMESRV_ADDR in the environment")
	}
	return nil
}

// namesrv returns a client that tries the name servers in turn until one responds. That one is tried first
// next time, because an unreachable host would cost seconds for each request.
func (c *call) namesrv() admin.Client { return admin.New(c.askNames) }

func (c *call) askNames(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
	if err := c.namesKnown(); err != nil {
		return nil, err
	}
	var failed error
	for range c.names {
		resp, err := c.invoke(ctx, c.names[c.first], request, succeeded)
		if err == nil || protocol.IsResponseError(err) {
			return resp, err
		}
		failed = errors.Join(failed, err)
		c.first = (c.first + 1) % len(c.names)
	}
	return nil, failed
}

// replica is one broker of a cluster.
type replica struct {
	name string
	id   int64 // 0: the master
	addr string
}

// replicasOf returns the brokers with some names, sorted by name and id, so that each
// master comes before its slaves.
func replicasOf(info *protocol.ClusterInfo, names ...string) []replica {
	var all []replica
	for _, name := range names {
		for id, addr := range info.BrokerAddrTable[name].BrokerAddrs {
			all = append(all, replica{name, id, addr})
		}
	}
	slices.SortFunc(all, func(a, b replica) int { return cmp.Or(cmp.Compare(a.name, b.name), cmp.Compare(a.id, b.id)) })
	return all
}

// replicas returns the brokers of a cluster as replicasOf does.
func (c *call) replicas(cluster string) ([]replica, error) {
	info, err := c.namesrv().ClusterInfo(c.ctx)
	if err != nil {
		return nil, err
	}
	names, ok := info.ClusterAddrTable[cluster]
	if !ok {
		return nil, fmt.Errorf("the name servers know no cluster %s; `mqadmin clusterList` shows them", cluster)
	}
	return replicasOf(&info, names...), nil
}

// forChosen calls f for each broker that chosen returns, even if some calls fail.
func (c *call) forChosen(slaves bool, f func(addr string) error) error {
	addrs, err := c.chosen(slaves)
	return errors.Join(err, each(addrs, f))
}

// masters returns the masters of the cluster of -c.
func (c *call) masters() ([]replica, error) {
	all, err := c.replicas(c.given["c"])
	return slices.DeleteFunc(all, func(r replica) bool { return r.id != 0 }), err
}

// chosen returns the addresses for -b and -c: that broker, or all brokers of that
// cluster. If slaves is false, it returns only the masters.
func (c *call) chosen(slaves bool) ([]string, error) {
	if c.has("b") {
		return []string{c.given["b"]}, nil
	}
	all, err := c.replicas(c.given["c"])
	var addrs []string
	for _, r := range all {
		if slaves || r.id == 0 {
			addrs = append(addrs, r.addr)
		}
	}
	if err == nil && len(addrs) == 0 {
		err = fmt.Errorf("cluster %s has no master", c.given["c"])
	}
	return addrs, err
}
