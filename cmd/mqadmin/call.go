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

// each runs f for all items, even if it fails for some.
func each[T any](all []T, f func(T) error) error {
	var failed error
	for _, one := range all {
		failed = errors.Join(failed, f(one))
	}
	return failed
}

// tell sends a request to the chosen brokers. It prints done, with %s for the address,
// for each broker that succeeds.
func (c *call) tell(slaves bool, done string, request *protocol.Command) error {
	return c.forChosen(slaves, func(addr string) error { return c.confirm(c.exec(c.node(addr), request), done, addr) })
}

// exec sends a request for which package admin has no method.
func (c *call) exec(node admin.Client, request *protocol.Command) error {
	_, err := node.Do(c.ctx, request)
	return err
}

// repeat runs f, with -i again each so many seconds.
func (c *call) repeat(f func() error) error {
	if !c.has("i") {
		return f()
	}
	return c.every(c.number("i", 0), f)
}

// every runs f until the command is interrupted. That a node does not answer is no
// reason to end: it may be what is waited for.
func (c *call) every(seconds int64, f func() error) error {
	for c.ctx.Err() == nil {
		err := f()
		if flushed := c.out.Flush(); flushed != nil || errors.Is(err, errUsage) {
			return errors.Join(err, flushed)
		}
		if err != nil && c.ctx.Err() == nil {
			fmt.Fprintf(c.errOut, "mqadmin: %v\n", err)
		}
		select {
		case <-c.ctx.Done():
		case <-time.After(time.Duration(max(1, seconds)) * time.Second):
		}
	}
	return nil
}
