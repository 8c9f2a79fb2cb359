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
	"strings"
	"time"

	"github.com/goccy/go-yaml"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// invocation is the state of one run of a command: its options, output and connections.
type invocation struct {
	options
	ctx             context.Context
	out             *bufio.Writer
	errOut          io.Writer
	jvmProperties   map[string]string // properties of the JVM that Java's tool would run in
	nameServers     []string          // see resolveNameServers
	firstNameServer int               // index of the one to try first
	client          *remoting.Client
	signer          *protocol.Credentials // nil: requests are not signed
}

// requestTimeout is the default timeout of a request. Tests raise it.
var requestTimeout = 5 * time.Second

func newInvocation(ctx context.Context, g options, out *bufio.Writer, errOut io.Writer) (*invocation, error) {
	if _, err := remoting.FrameLimit(); err != nil {
		return nil, usagef("%v", err)
	}

	java := remoting.JavaProperties()
	who, err := loadCredentials(cmp.Or(java["rocketmq.home.dir"], os.Getenv("ROCKETMQ_HOME")))
	if err != nil {
		return nil, err
	}

	encrypted, err := remoting.ToolTLSConfig(java)
	if err != nil {
		return nil, usagef("JAVA_OPT: %v", err)
	}

	names := split(cmp.Or(g["n"], java["rocketmq.namesrv.addr"], os.Getenv("NAMESRV_ADDR")), ";, ")
	for i, name := range names { // Java's tools take an address as the consoles of cloud services give it
		names[i] = strings.TrimPrefix(name, "http://")
	}

	client := remoting.NewClient(remoting.ClientOptions{
		Log:         slog.New(slog.DiscardHandler),
		Timeout:     requestTimeout,
		TLS:         encrypted,
		Credentials: who,
	})

	return &invocation{
		options:       g,
		ctx:           ctx,
		out:           out,
		errOut:        errOut,
		jvmProperties: java,
		nameServers:   names,
		signer:        who,
		client:        client,
	}, nil
}

// loadCredentials reads accessKey and secretKey from conf/tools.yml in RocketMQ's home directory, as Java's
// tool does. It returns nil if there are none.
func loadCredentials(home string) (*protocol.Credentials, error) {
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

func (c *invocation) printf(format string, args ...any) { fmt.Fprintf(c.out, format, args...) }

// confirm prints a message if err is nil, and returns err.
func (c *invocation) confirm(err error, format string, args ...any) error {
	if err == nil {
		c.printf(format, args...)
	}
	return err
}

// node returns a client for one node.
func (c *invocation) node(addr string) admin.Client { return c.slowNode(addr, requestTimeout) }

// slowNode is like node, with another timeout for each request.
func (c *invocation) slowNode(addr string, timeout time.Duration) admin.Client {
	return admin.New(func(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
		ctx, cancel := context.WithTimeout(ctx, timeout)
		defer cancel()
		return c.invoke(ctx, addr, request, successOnly)
	})
}

// successOnly is the only response code that administrative requests accept.
var successOnly = map[protocol.ResponseCode]string{protocol.RespSuccess: ""}

// invoke sends a request to one node. A response code that is not in expected yields a *protocol.ResponseError.
func (c *invocation) invoke(ctx context.Context, addr string, cmd *protocol.Command,
	expected map[protocol.ResponseCode]string) (*protocol.Command, error) {
	_ = c.out.Flush() // show the output so far while waiting; a write error is reported at the end
	resp, err := c.client.Invoke(ctx, addr, cmd)
	if err != nil {
		return nil, fmt.Errorf("request to %w", err) // err begins with the address
	}
	if _, ok := expected[resp.Status]; !ok {
		return nil, fmt.Errorf("%s responded with %w", addr, resp.Err())
	}

	return resp, c.signer.Unseal(resp)
}

// resolveNameServers queries the address server if no name servers were given, and fails if there are none.
func (c *invocation) resolveNameServers() error {
	if len(c.nameServers) > 0 {
		return nil
	}

	ctx, done := context.WithTimeout(c.ctx, requestTimeout)
	defer done()

	var err error
	if c.nameServers, err = remoting.ToolNameServers(ctx, c.jvmProperties); err != nil {
		return fmt.Errorf("fetching the name servers from rocketmq.namesrv.domain: %w", err)
	}
	if len(c.nameServers) == 0 {
		return usagef("no name server given: use -n HOST:PORT, or set NAMESRV_ADDR")
	}

	return nil
}

// namesrv returns a client that tries the name servers in turn until one responds. That one is tried first
// next time, because an unreachable host would cost seconds for each request.
func (c *invocation) namesrv() admin.Client { return admin.New(c.invokeNameServer) }

func (c *invocation) invokeNameServer(ctx context.Context, request *protocol.Command) (*protocol.Command, error) {
	if err := c.resolveNameServers(); err != nil {
		return nil, err
	}

	var failed error
	for range c.nameServers {
		resp, err := c.invoke(ctx, c.nameServers[c.firstNameServer], request, successOnly)
		if err == nil || protocol.IsResponseError(err) {
			return resp, err
		}
		failed = errors.Join(failed, err)
		c.firstNameServer = (c.firstNameServer + 1) % len(c.nameServers)
	}

	return nil, failed
}

// forEach calls f for all items, even if some calls fail, and joins the errors.
func forEach[T any](all []T, f func(T) error) error {
	var failed error
	for _, one := range all {
		failed = errors.Join(failed, f(one))
	}
	return failed
}

// sendToTargets sends a request to the target brokers. For each one that succeeds it prints done, with %s for
// the address.
func (c *invocation) sendToTargets(slaves bool, done string, request *protocol.Command) error {
	return c.forTargets(slaves, func(addr string) error { return c.confirm(c.exec(c.node(addr), request), done, addr) })
}

// exec sends a request for which package admin has no method.
func (c *invocation) exec(node admin.Client, request *protocol.Command) error {
	_, err := node.Do(c.ctx, request)
	return err
}

// repeatAtInterval calls f once, or with -i repeatedly.
func (c *invocation) repeatAtInterval(f func() error) error {
	if !c.has("i") {
		return f()
	}
	return c.runEvery(c.int64("i", 0), f)
}

// runEvery calls f until the command is interrupted. Errors are printed and do not end the loop, because the
// user may be waiting for a node to come back.
func (c *invocation) runEvery(seconds int64, f func() error) error {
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
