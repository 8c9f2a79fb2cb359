// Package clientgrpc is the driver for the official client of RocketMQ 5, github.com/apache/rocketmq-clients/golang/v5.
// It measures what a Go application sees through a proxy. Each producer and consumer is a client with its own
// connections. The client's two log files are off, and consumers have the request timeout of the driver grpc.
//
// This behavior of the client is part of the measurement:
//   - A failed send is repeated until the proxy's grpcClientProducerMaxAttempts (3), whatever the client's options say.
//     Each attempt has the whole timeout. The driver reports every further attempt that gets a connection.
//   - A lost connection is dialed again for up to 5 s by one request at a time, so a send may outlast its timeouts.
//   - Starting takes 1 to 3 s, and a push consumer asks for its queues a second later.
//   - A push consumer holds 1,024 messages or 64 MiB, and pauses for 1 s when that is full. The proxy sets its batch size.
//   - An orderly consumer goes on with the messages that it holds while a failed one waits for its retry, out of order.
//   - A simple consumer asks one broker for one topic at a time, in at most 20 calls at once.
//   - Each message is acknowledged by a call of its own, on the goroutine that handled it.
//
// Unlike an application's, a consumer does not wait for its long polls when it is closed. Four goroutines of a client
// sleep for up to a minute after its start, even if it is closed earlier.
package clientgrpc

import (
	"strings"

	client "github.com/apache/rocketmq-clients/golang/v5"
	"github.com/apache/rocketmq-clients/golang/v5/credentials"

	"rmqbench/internal/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// Name is the driver's name on the command line.
const Name = "client-grpc"

// Spec describes the driver.
var Spec = driver.Spec{
	Name:      Name,
	Systems:   []string{"rocketmq"},
	Protocols: []driver.Protocol{driver.GRPC},
	Describe:  rocketmq.WithoutOptions(Name, Capabilities),
	New:       func(o driver.Options) (driver.Driver, error) { return New(o) },
}

// Capabilities declares what the client lacks, beyond what the protocol does.
var Capabilities = driver.Capabilities{
	Provider:    i18n.Sprintf("the driver %s", Name),
	CheckLimits: checkLimits,
	Unsupported: func(f workloads.Feature) i18n.Message {
		switch f {
		case workloads.Batches:
			return i18n.Sprintf("the client sends messages one by one; use --driver grpc")
		case workloads.ZlibBodies, workloads.LZ4AndZstdBodies:
			return i18n.Sprintf("the client does not compress; use --driver wire")
		}
		return grpcapi.Capabilities(Name).Unsupported(f)
	},
}

// maxTopics bounds the topics of a client. At its start it sends the list of all of them once for each of them.
const maxTopics = 1000

func checkLimits(plan *workloads.Plan) error {
	for _, t := range plan.Topics {
		if t.Count > maxTopics {
			return i18n.Errorf("the driver %s handles at most %d topics in a client, and `%s` has %d; use --driver grpc",
				Name, maxTopics, t.Name, t.Count)
		}
	}

	for _, c := range plan.Consumers {
		if c.PullBatch > 0 && (c.Mode == workloads.Push || c.Mode == workloads.Orderly) {
			return i18n.Errorf("consumer group %s: the proxy sets the batch size of the client's push consumers; "+
				"leave out `pullBatch`, or use --driver grpc", c.Name)
		}
	}

	return nil
}

// Driver makes producers and consumers of the official gRPC client. The checks before a load do not use the client.
type Driver struct{ *grpcapi.Proxies }

var _ driver.Driver = (*Driver)(nil)

// New returns a driver. The client has one setting for TLS in a process: that of the last New counts.
func New(o driver.Options) (*Driver, error) {
	proxies, err := grpcapi.New(o)
	if err != nil {
		return nil, err
	}
	installHooks()
	tlsConfig.Store(o.TLS)
	return &Driver{proxies}, nil
}

// config returns the settings of a client. group is empty for a producer.
func (d *Driver) config(group string) *client.Config {
	c := &client.Config{Endpoint: strings.Join(d.Addresses, ";"), NameSpace: d.Namespace, ConsumerGroup: d.Resource(group).Name}
	if d.User != "" {
		c.Credentials = &credentials.SessionCredentials{AccessKey: d.User, AccessSecret: d.Password}
	}
	return c
}
