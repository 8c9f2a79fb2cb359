package namesrv

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// remoteEnv is the environment productEnvName, whose name servers are queried for unknown topics if clusterTest
// is true (Java: ClusterTestRequestProcessor). An address server lists them.
type remoteEnv struct {
	log     *slog.Logger
	client  *remoting.Client
	network remoting.Network

	domain, environment string // of the address server
}

const remoteEnvTimeout = 3 * time.Second

func newRemoteEnv(cfg Config, log *slog.Logger, clientTLS *tls.Config) *remoteEnv {
	return &remoteEnv{
		log: log, network: cfg.Hooks.Network,
		domain: cfg.AddressServerDomain, environment: cfg.AddressServerSubGroup + "-" + cfg.ProductEnvName + "?nofix=1",
		client: remoting.NewClient(remoting.ClientOptions{Network: cfg.Hooks.Network, Log: log, Timeout: remoteEnvTimeout, TLS: clientTLS}),
	}
}

// route queries the name servers in order. It returns nil if none knows the topic.
func (o *remoteEnv) route(topic string) *protocol.TopicRouteData {
	ctx, cancel := context.WithTimeout(context.Background(), remoteEnvTimeout)
	defer cancel()
	addrs, err := conf.FetchNameServers(ctx, o.network, o.domain, o.environment)
	if err != nil {
		o.log.Warn("other environment not found", "err", err)
	}
	for _, addr := range addrs {
		d, err := o.query(addr, topic)
		if err == nil {
			return d
		}
		o.log.Info("route not found in the other environment", "topic", topic, "namesrv", addr, "err", err)
	}
	return nil
}

func (o *remoteEnv) query(addr, topic string) (*protocol.TopicRouteData, error) {
	h := &protocol.GetRouteInfoRequestHeader{Topic: topic, AcceptStandardJSONOnly: true}
	resp, err := admin.At(o.client, addr).Do(context.Background(), protocol.NewRequest(protocol.CodeGetRouteInfoByTopic, h))
	if err != nil {
		return nil, err
	}
	d := &protocol.TopicRouteData{}
	return d, protocol.Unmarshal(resp.Body, d)
}
