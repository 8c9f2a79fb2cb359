// Package grpcapi has the knowledge of RocketMQ's gRPC protocol (apache.rocketmq.v2) that its drivers share: the
// meaning of status codes, a client's connections and sessions, and the checks before a load. It makes only
// requests that an ordinary account may make. All types are safe for concurrent use.
package grpcapi

import (
	"errors"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	v2 "github.com/apache/rocketmq-clients/golang/v5/protocol/v2"
	"google.golang.org/grpc"
	"google.golang.org/grpc/backoff"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Capabilities declares what a driver can do over gRPC.
func Capabilities(name string) driver.Capabilities {
	unsupported := func(f workloads.Feature) i18n.Message {
		why := map[workloads.Feature]i18n.Message{
			workloads.Requests:      i18n.Sprintf("the gRPC protocol has no replies"),
			workloads.OneWaySends:   i18n.Sprintf("over gRPC, every send gets a response"),
			workloads.Broadcasts:    i18n.Sprintf("over gRPC, the members of a group always share its messages"),
			workloads.SendsByBroker: i18n.Sprintf("over gRPC, the proxy chooses the broker of a send and does not name it"),
			workloads.Rewinds:       i18n.Sprintf("gRPC consumers use POP, and do not follow offsets"),
			workloads.LZ4AndZstdBodies: i18n.Sprintf(
				"the gRPC protocol has only one kind of compression, which `compression: zlib` selects"),
		}[f]
		if why.IsZero() {
			return i18n.None
		}

		return i18n.Sprintf("%s; use the remoting protocol, through the name servers or a proxy's remoting port", why)
	}

	provider := i18n.Sprintf("the driver %s over gRPC", name)
	return driver.Capabilities{Provider: provider, HandlesBatches: true, Crashes: true, Unsupported: unsupported}
}

const (
	// RequestTimeout limits every request except sends and long polls.
	RequestTimeout = 10 * time.Second
	// maxConnections limits the connections to one proxy. Further clients share them.
	maxConnections = 32
	// window is the size of the flow-control windows. Fixed windows spare the proxy gRPC's bandwidth probes.
	window = 16 << 20
)

// Proxies holds the connections to the proxies of a cluster. A driver embeds it for driver.Explainer, driver.Popper,
// driver.Preflight and driver.ErrorReporter.
type Proxies struct {
	driver.Options // Addresses are those of the proxies; without a User, requests are not signed
	Explainer

	clients   atomic.Int64
	bareNames atomic.Bool // see Resource
	report    atomic.Pointer[func(driver.ClientError)]

	mu    sync.Mutex
	conns map[connKey]*grpc.ClientConn // nil after Close
}

type connKey struct {
	addr string
	slot int
}

// New returns the Proxies of a cluster, which the caller must close. Nothing is connected yet.
func New(o driver.Options) (*Proxies, error) {
	if len(o.Addresses) == 0 {
		return nil, i18n.Errorf("no endpoint of a proxy is given: use %s HOST:PORT", option.Endpoint)
	}
	return &Proxies{Options: o, conns: map[connKey]*grpc.ClientConn{}}, nil
}

// ReportErrors implements driver.ErrorReporter.
func (p *Proxies) ReportErrors(report func(driver.ClientError)) { p.report.Store(&report) }

// Report reports the error, as Err returned it, of a request that no caller waits for.
func (p *Proxies) Report(op driver.Op, err error) {
	if report := p.report.Load(); report != nil {
		(*report)(clientError(op, err))
	}
}

// Close closes all connections.
func (p *Proxies) Close() (err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, conn := range p.conns {
		err = errors.Join(err, conn.Close())
	}
	p.conns = nil
	return err
}

// stub returns a stub on the connection of the client with this number.
func (p *Proxies) stub(addr string, client int) (v2.MessagingServiceClient, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	if p.conns == nil {
		return nil, i18n.Errorf("the driver is closed")
	}

	key := connKey{addr, client % maxConnections}
	if p.conns[key] == nil {
		transport := insecure.NewCredentials()
		if p.TLS != nil {
			transport = credentials.NewTLS(p.TLS)
		}

		redial := backoff.Config{BaseDelay: 100 * time.Millisecond, Multiplier: 1, MaxDelay: 100 * time.Millisecond}
		conn, err := grpc.NewClient("passthrough:///"+addr, grpc.WithTransportCredentials(transport),
			grpc.WithDisableRetry(), grpc.WithDisableServiceConfig(), grpc.WithNoProxy(),
			grpc.WithConnectParams(grpc.ConnectParams{Backoff: redial, MinConnectTimeout: RequestTimeout / 2}),
			grpc.WithStaticStreamWindowSize(window), grpc.WithStaticConnWindowSize(window),
			grpc.WithDefaultCallOptions(grpc.MaxCallRecvMsgSize(workloads.MaxSize+1<<20)))
		if err != nil {
			return nil, i18n.Errorf("endpoint %s: %w", addr, err)
		}

		p.conns[key] = conn
	}

	return v2.NewMessagingServiceClient(p.conns[key]), nil
}

// Resource returns a topic or group as requests name it. Apache's proxies ignore the namespace of a resource, so the
// name keeps its prefix "namespace%", unless a check has found that the cluster knows its topics only without it.
func (p *Proxies) Resource(name string) *v2.Resource {
	if p.bareNames.Load() {
		name = strings.TrimPrefix(name, p.Namespace+"%")
	}
	return &v2.Resource{ResourceNamespace: p.Namespace, Name: name}
}

// UsesBareNames reports whether Resource drops the prefix of the namespace.
func (p *Proxies) UsesBareNames() bool { return p.bareNames.Load() }

// TopicOf returns the topic of a received message as requests have to name it. Apache's proxies split the namespace
// off its name, and ignore the namespace in an acknowledgement or at the end of a transaction.
func (p *Proxies) TopicOf(received *v2.Resource) *v2.Resource {
	name := received.GetName()
	space := received.GetResourceNamespace()
	if space != "" && !strings.HasPrefix(name, space+"%") {
		name = space + "%" + name
	}
	return p.Resource(name)
}

// ReceivedTopic returns driver.Received.Topic for a message that names a topic, and was received from the subscribed
// one. A correct proxy names the same topic, perhaps without its namespace, or else a retry topic.
func ReceivedTopic(subscribed, named string) string {
	if strings.HasPrefix(named, "%RETRY%") || driver.BareName(named) == driver.BareName(subscribed) {
		return subscribed
	}
	return named
}

// ParseHandle returns the broker and queue of a received message, and whether it came through the group's retry topic.
// They are words of its receipt handle (Java: ReceiptHandle). For other formats it returns "" and -1.
func ParseHandle(handle string) (broker string, queue int32, retry bool) {
	const retryWord, brokerWord, queueWord = 4, 5, 6

	var words [queueWord + 1]string
	for i := range words {
		words[i], handle, _ = strings.Cut(handle, " ")
	}

	id, err := strconv.ParseInt(words[queueWord], 10, 32)
	if err != nil {
		return "", -1, false
	}
	return words[brokerWord], int32(id), words[retryWord] != "0"
}
