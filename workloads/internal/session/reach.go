package session

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"net"
	"slices"
	"strings"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/compat"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/usage"
)

// port is an address of an external target, and what was found there.
type port struct {
	key, address string // key is "namesrv" or "endpoint"
	want, found  wire.Service
	overTLS      bool
	err          error
}

// checkPorts returns an error if an address of an external RocketMQ leads to a different service than the run needs. An
// address with an unknown service is tolerated if another address of the same kind is correct. Addresses that cannot be
// reached are skipped.
func checkPorts(ctx context.Context, cfg *Config) error {
	if cfg.protocol() == "" { // the driver is for another system
		return nil
	}

	ports := identifyPorts(ctx, cfg)
	for _, p := range ports {
		if errors.Is(p.err, wire.ErrClientCertificate) {
			return usage.Wrap(access.Explain(p.err, cfg.Profile))
		}
		if p.err != nil { // connecting to the target or the first request reports the error
			continue
		}

		hasOther := slices.ContainsFunc(ports, func(other port) bool { return other.key == p.key && other.found == other.want })
		if advice := adviseOnPort(cfg, &p, hasOther); !advice.IsZero() && (p.found != wire.ServiceUnknown || !hasOther) {
			return usage.Errorf("%s %s is %s: %s", p.key, p.address, p.found, advice)
		}
	}

	return nil
}

// identifyPorts concurrently finds out what listens at each address of the profile.
func identifyPorts(ctx context.Context, cfg *Config) (ports []port) {
	for _, address := range cfg.Profile.NameServers {
		ports = append(ports, port{key: "namesrv", address: address, want: wire.ServiceNameServer})
	}
	for _, address := range cfg.Profile.Endpoints {
		ports = append(ports, port{key: "endpoint", address: address, want: cfg.proxyService()})
	}

	var all sync.WaitGroup
	for i := range ports {
		p := &ports[i]
		all.Go(func() {
			p.found, p.overTLS, p.err = cfg.Access.Load.Identify(ctx, p.address, p.want == wire.ServiceGRPC)
		})
	}
	all.Wait()

	return ports
}

// proxyService returns what the run's protocol needs at an endpoint.
func (c *Config) proxyService() wire.Service {
	if c.protocol() == profiles.GRPC {
		return wire.ServiceGRPC
	}
	return wire.ServiceProxy
}

// adviseOnPort returns what the user has to change about a port, or the zero Message if the port is correct.
// hasOther says that another address of the same kind is correct.
func adviseOnPort(cfg *Config, p *port, hasOther bool) (advice i18n.Message) {
	defaults := i18n.Sprintf("by default a name server listens on port 9876, and a proxy on 8080 (remoting) and 8081 (gRPC)")
	switch {
	case p.found == p.want, p.found == wire.ServiceSecured && p.want != wire.ServiceGRPC: // the first request reports the denial
	case p.key == "namesrv" && p.found == wire.ServiceGRPC:
		advice = i18n.Sprintf("use %s %s in place of namesrv, with %s %s",
			option.Endpoint, p.address, option.Driver, drivers.Speaking(profiles.GRPC))
	case p.key == "namesrv" && p.found == wire.ServiceProxy:
		advice = i18n.Sprintf("use %s %s in place of namesrv", option.Endpoint, p.address)
	case drivers.ProtocolOf(p.found) != "":
		advice = adviseOnProtocol(cfg, drivers.ProtocolOf(p.found), hasOther)
	case p.found == wire.ServiceNameServer:
		advice = i18n.Sprintf("use %s %s in place of endpoint, or give the address of a proxy", option.Namesrv, p.address)
	case p.key == "namesrv" && p.found == wire.ServiceHTTP:
		return i18n.Sprintf("give the HOST:PORT of a name server, or the whole URL of an address server, "+
			"as in http://%s/rocketmq/nsaddr; %s", p.address, defaults)
	default:
		return i18n.Sprintf("use %s HOST:PORT for a name server, or %s HOST:PORT for a proxy; %s",
			option.Namesrv, option.Endpoint, defaults)
	}

	switch {
	case p.overTLS == cfg.Profile.Access.TLS:
		return advice
	case !advice.IsZero():
		advice = i18n.Sprintf("%s; ", advice)
	}

	if p.overTLS {
		return i18n.Sprintf("%sit requires TLS, so add %s tls=true", advice, option.Set)
	}
	return i18n.Sprintf("%sit does not use TLS, so omit tls=true", advice)
}

// adviseOnProtocol returns what the user has to change about an endpoint that serves another protocol than the run's.
// isMixed says that another endpoint serves the run's protocol.
func adviseOnProtocol(cfg *Config, found profiles.Protocol, isMixed bool) i18n.Message {
	ownPort := i18n.Sprintf("the proxy's remoting port (8080 by default)")
	if cfg.protocol() == profiles.GRPC {
		ownPort = i18n.Sprintf("the proxy's gRPC port (8081 by default)")
	}

	switch {
	case isMixed:
		return i18n.Sprintf("another endpoint serves %s, and a run has one protocol; give the same kind of port of each proxy",
			cfg.protocol())
	case !drivers.Speaks(cfg.Driver, found):
		return i18n.Sprintf("use %s %s, or give the driver %s %s", option.Driver, drivers.Speaking(found), cfg.Driver.Name, ownPort)
	}
	return i18n.Sprintf("the run is set to %s, so give %s, or use %s protocol=%s",
		cfg.protocol(), ownPort, option.Set, strings.ToLower(string(found)))
}

// checkMasters returns a usage error if one of the masters, by broker name, accepts no connection from here.
func checkMasters(ctx context.Context, masters map[string]string) error {
	dialer := net.Dialer{Timeout: inspectTimeout / 2}
	for _, name := range slices.Sorted(maps.Keys(masters)) {
		conn, err := dialer.DialContext(ctx, "tcp", masters[name])
		if err != nil {
			return usage.Errorf("the name server advertises %s for %s, which cannot be reached from here (%w): start that broker, "+
				"set its brokerIP1 to an address that clients can reach, or go through a proxy with %s HOST:PORT and no namesrv",
				masters[name], name, cmp.Or(context.Cause(ctx), err), option.Endpoint)
		}
		_ = conn.Close()
	}

	return nil
}

// checkProxyRoutes returns a usage error if the routes that the profile's endpoints have for topics do not lead to a proxy.
// A route that cannot be fetched is left to the engine's checks, which report the server's reason.
func checkProxyRoutes(ctx context.Context, cfg *Config, client *wire.Inspector, topics []string) error {
	advertised := client.Advertised
	if cfg.proxyService() == wire.ServiceGRPC {
		advertised = func(ctx context.Context, endpoint, topic string) (map[string]string, error) {
			return advertisedOverGRPC(ctx, cfg.driverOptions([]string{endpoint}), topic)
		}
	}

	routes := firstRoutes(ctx, cfg.Profile.Endpoints, topics, advertised)
	for _, address := range slices.Compact(slices.Sorted(maps.Values(routes))) {
		if slices.Contains(cfg.Profile.Endpoints, address) { // checkPorts has seen it
			continue
		}
		if err := checkAdvertisedProxy(ctx, cfg, address); err != nil {
			return err
		}
	}

	return nil
}

func checkAdvertisedProxy(ctx context.Context, cfg *Config, address string) error {
	want := cfg.proxyService()
	found, _, err := cfg.Access.Load.Identify(ctx, address, want == wire.ServiceGRPC)
	switch {
	case err == nil && (found == want || found == wire.ServiceSecured):
		return nil
	case found == wire.ServiceGRPC:
		return usage.Errorf("the proxy sends remoting clients to its gRPC port, %s: %s", address, compat.LocalModeAdvice(cfg.Profile))
	case err == nil:
		err = i18n.Errorf("it is %s", found)
	}

	fix := i18n.Sprintf("set remotingAccessAddr in its rmq-proxy.json to a host that clients can reach, " +
		"and publish remotingListenPort under the same number")
	if want == wire.ServiceGRPC {
		fix = i18n.Sprintf("set useEndpointPortFromRequest=true in its rmq-proxy.json or, in local mode, " +
			"brokerIP1 and grpcServerPort to what clients can reach")
	}
	return usage.Errorf("the proxy advertises %s in its routes, which cannot be reached from here (%w): %s", address, err, fix)
}

// firstRoutes returns the addresses for the topics, by broker name, from the first server that advertises any.
func firstRoutes(ctx context.Context, servers, topics []string,
	advertised func(ctx context.Context, server, topic string) (map[string]string, error),
) map[string]string {
	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	all := map[string]string{}
	for i := 0; i < len(servers) && len(all) == 0; i++ {
		for _, topic := range topics {
			addresses, _ := advertised(ctx, servers[i], topic)
			maps.Copy(all, addresses)
		}
	}

	return all
}

func advertisedOverGRPC(ctx context.Context, options driver.Options, topic string) (map[string]string, error) {
	proxies, err := grpcapi.New(options)
	if err != nil {
		return nil, err
	}

	client := proxies.Producer(topic)
	all := map[string]string{}
	queues, err := client.Route(ctx, proxies.Resource(topic))
	for _, q := range queues {
		if address := client.Address(q); address != "" {
			all[q.GetBroker().GetName()] = address
		}
	}

	return all, errors.Join(err, proxies.Close())
}

// checkProxyFeatures returns an error if the remoting port of a proxy lacks a feature of the plan. It also warns that
// transactions commit slowly through Java's proxy, which is recognized by its lack of request-reply support.
func (s *Session) checkProxyFeatures(ctx context.Context, endpoints []string) error {
	if len(endpoints) == 0 || s.cfg.proxyService() == wire.ServiceGRPC {
		return nil
	}

	client := wire.NewInspector(s.cfg.Access.Load)
	defer client.Close()

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	lacks := func(f workloads.Feature) bool {
		return slices.ContainsFunc(endpoints, func(address string) bool { return client.ProxyLacks(ctx, address, f) })
	}
	if s.cfg.Plan.Uses(workloads.Transactions) && lacks(workloads.Requests) {
		s.warn(i18n.Coded("proxy.slowCommit", "Java's proxy discards the commits of remoting clients, so a transaction "+
			"ends only when the broker checks it: let the drain phase outlast transactionCheckInterval, or use the gRPC port"))
	}

	capabilities := compat.RemotingProxyCapabilities(s.cfg.Profile, i18n.Plain(strings.Join(endpoints, ", ")), lacks)
	return usage.Wrap(driver.CheckNeeds(s.cfg.Plan.Needs(), capabilities))
}

// handshakeTimeout is how long each address of an external target other than RocketMQ may take to accept a client.
const handshakeTimeout = 10 * time.Second

// checkHandshake returns an error that explains why a system other than RocketMQ does not accept a client. The client
// libraries' own errors are cryptic when the port is wrong.
func checkHandshake(ctx context.Context, cfg *Config, cluster profiles.Cluster) error {
	addresses := entryPoints(cfg, cluster)
	admin, err := cfg.Driver.NewAdmin(cfg.driverOptions(addresses))
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()

	pinger, ok := admin.(driver.Pinger)
	if !ok {
		return nil
	}

	limited, cancel := context.WithTimeout(ctx, handshakeTimeout*time.Duration(len(addresses)))
	defer cancel()

	if err = pinger.Ping(limited); err == nil || ctx.Err() != nil {
		return err
	}
	if explained := access.Explain(err, cfg.Profile); !errors.Is(err, explained) {
		return explained
	}

	return i18n.Errorf("%s accepts connections, but does not respond like a broker of %s: check that this is its port for clients "+
		"(%d by default), and whether it requires %s tls=true or %s accessKey=NAME (%w)",
		strings.Join(addresses, ", "), cfg.Profile.System, cfg.Driver.Port, option.Set, option.Set, err)
}
