package namesrv

import (
	"context"
	"crypto/tls"
	"log/slog"
	"time"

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

func (o *outside) close() {
	o.client.Close()
}

// route asks one name server after the other. It returns nil if none knows the topic.
func (o *outside) route(topic string) *protocol.TopicRouteData {
	addrs, err := o.addresses()
	if err != nil {
		o.log.Warn("other environment not found", "err", err)
	}
	for _, addr := range addrs {
		d, err := o.ask(addr, topic)
		if err == nil {
			return d
		}
		o.log.Info("route not found in the other environment", "topic", topic, "namesrv", addr, "err", err)
	}
	return nil
}

// addresses asks the address server.
func (o *outside) addresses() ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), outsideTimeout)
	defer cancel()
	return conf.AskAddressServer(ctx, o.domain, o.environment)
}

func (o *outside) ask(addr, topic string) (*protocol.TopicRouteData, error) {
	resp, err := o.client.Invoke(context.Background(), addr, &protocol.Command{
		Code:   protocol.CodeGetRouteInfoByTopic,
		Fields: protocol.Fields{{Key: "topic", Value: topic}, {Key: "acceptStandardJsonOnly", Value: "true"}},
	})
	if err != nil {
		return nil, err
	}
	if err := resp.Err(); err != nil {
		return nil, err
	}
	d := &protocol.TopicRouteData{}
	return d, protocol.Unmarshal(resp.Body, d)
}
