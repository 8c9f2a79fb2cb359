package clientgo

import (
	"sync/atomic"

	"github.com/apache/rocketmq-client-go/v2/primitive"
	client "github.com/apache/rocketmq-client-go/v2/producer"
)

// traceResolver has the name servers of the latest producer with a trace. The client sends all traces of a process
// through one instance, which it never closes, and which refuses a resolver that disagrees with its first one.
var traceResolver sharedResolver

type sharedResolver struct {
	latest atomic.Pointer[nameServerResolver]
}

func (r *sharedResolver) Resolve() []string { return r.latest.Load().Resolve() }
func (*sharedResolver) Description() string { return "trace" }

// traceOptions returns the options for ProducerConfig.TraceTopic.
func (d *Driver) traceOptions(topic string) []client.Option {
	if topic == "" {
		return nil
	}
	traceResolver.latest.Store(new(d.resolver()))
	return []client.Option{
		client.WithTrace(&primitive.TraceConfig{TraceTopic: topic, Resolver: &traceResolver, Credentials: d.credentials}),
	}
}
