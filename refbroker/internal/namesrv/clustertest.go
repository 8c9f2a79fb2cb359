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

// outside is another environment. A name server with clusterTest=true asks its name servers
// about unknown topics. It finds them through an address server, by the name
// productEnvName.
type outside struct {
	log    *slog.Logger
	client *remoting.Client

	domain, environment string // of the address server
}

const outsideTimeout = 3 * time.Second

func newOutside(cfg Config, log *slog.Logger, encrypted *tls.Config) *outside {
	return &outside{
		log: log, domain: cfg.AddressServerDomain, environment: cfg.AddressServerSubGroup + "-" + cfg.ProductEnvName + "?nofix=1",
		client: remoting.NewClient(remoting.ClientOptions{Network: cfg.Hooks.Network, Log: log, Timeout: outsideTimeout, TLS: encrypted}),
	}
}

// route asks one name server after the other. It returns nil if none knows the topic.
func (o *outside) route(topic string) *protocol.TopicRouteData {
	ctx, cancel := context.WithTimeout(context.Background(), outsideTimeout)
	defer cancel()
	addrs, err := conf.AskAddressServer(ctx, o.domain, o.environment)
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

func (o *outside) query(addr, topic string) (*protocol.TopicRouteData, error) {
	h := &protocol.GetRouteInfoRequestHeader{Topic: topic, AcceptStandardJSONOnly: true}
	resp, err := admin.At(o.client, addr).Do(context.Background(), protocol.NewRequest(protocol.CodeGetRouteInfoByTopic, h))
	if err != nil {
		return nil, err
	}
	d := &protocol.TopicRouteData{}
	return d, protocol.Unmarshal(resp.Body, d)
}
