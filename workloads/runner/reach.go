package runner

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
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/grpcapi"
)

// port is an address of an external target, and what was found there.
type port struct {
	key, address string // key is "namesrv" or "endpoint"
	want, found  wire.Service
	overTLS      bool
	err          error
}

// checkPorts returns an error if an address of an external target leads to a different service than the run needs. An
// address with an unknown service is tolerated if another address of the same kind is correct. Addresses that cannot be
// reached are skipped.
func (r *run) checkPorts(ctx context.Context) error {
	var ports []port
	for _, address := range r.Profile.NameServers {
		ports = append(ports, port{key: "namesrv", address: address, want: wire.ServiceNameServer})
	}

	for _, address := range r.Profile.Endpoints {
		ports = append(ports, port{key: "endpoint", address: address, want: r.proxyService()})
	}

	var all sync.WaitGroup
	for i := range ports {
		p := &ports[i]
		all.Go(func() { p.found, p.overTLS, p.err = r.access.Identify(ctx, p.address, p.want == wire.ServiceGRPC) })
	}

	all.Wait()

	for _, p := range ports {
		if errors.Is(p.err, wire.ErrClientCertificate) {
			return UsageError(explainAuthError(p.err, r.Profile))
		} else if p.err != nil { // connecting to the target or the first request reports the error
			continue
		}

		hasOther := slices.ContainsFunc(ports, func(other port) bool { return other.key == p.key && other.found == other.want })
		if advice := r.adviseOn(&p); !advice.IsZero() && (p.found != wire.ServiceUnknown || !hasOther) {
			return usagef("%s %s is %s: %s", p.key, p.address, p.found, advice)
		}
	}

	return nil
}

// proxyService returns what the run's driver needs at an endpoint.
func (j *Job) proxyService() wire.Service {
	if j.protocol() == profiles.GRPC {
		return wire.ServiceGRPC
	}
	return wire.ServiceProxy
}

// adviseOn returns what the user has to change about a port, or the zero Message if the port is correct.
func (j *Job) adviseOn(p *port) (advice i18n.Message) {
	defaults := i18n.Sprintf("by default a name server listens on port 9876, and a proxy on 8080 (remoting) and 8081 (gRPC)")
	switch {
	case p.found == p.want, p.found == wire.ServiceSecured && p.want != wire.ServiceGRPC: // the first request reports the denial
	case p.found == wire.ServiceGRPC && p.key == "namesrv":
		advice = i18n.Sprintf("use --endpoint %s in place of namesrv, with --driver %s", p.address, driversFor(profiles.GRPC))
	case p.found == wire.ServiceGRPC:
		advice = i18n.Sprintf("use --driver %s, or give the driver %s the proxy's remoting port (8080 by default)",
			driversFor(profiles.GRPC), j.Options.Driver)
	case p.found == wire.ServiceProxy && p.key == "namesrv":
		advice = i18n.Sprintf("use --endpoint %s in place of namesrv", p.address)
	case p.found == wire.ServiceProxy:
		advice = i18n.Sprintf("use --driver %s, or give the driver %s the proxy's gRPC port (8081 by default)",
			driversFor(profiles.Remoting), j.Options.Driver)
	case p.found == wire.ServiceNameServer:
		advice = i18n.Sprintf("use --namesrv %s in place of endpoint, with --driver %s, or give the address of a proxy",
			p.address, driversFor(profiles.Remoting))
	default:
		return i18n.Sprintf("use --namesrv HOST:PORT for a name server, or --endpoint HOST:PORT for a proxy; %s", defaults)
	}

	switch {
	case p.overTLS == j.Profile.Access.TLS:
		return advice
	case !advice.IsZero():
		advice = i18n.Sprintf("%s; ", advice)
	}

	if p.overTLS {
		return i18n.Sprintf("%sit requires TLS, so add --set tls=true", advice)
	}
	return i18n.Sprintf("%sit does not use TLS, so omit tls=true", advice)
}

// checkRoutes returns an error if the routes of an external target name a master or a proxy that cannot be reached
// from here. A route that cannot be fetched is left to the engine's checks, which report the server's reason.
func (r *run) checkRoutes(ctx context.Context) error {
	client := wire.NewInspector(r.access)
	defer client.Close()

	topics := []string{}
	masters := map[string]string{}
	if r.Profile.ClientOnly() {
		for _, t := range r.Plan.Topics {
			topics = append(topics, r.existingName(t))
		}
	} else { // the run's topics do not exist yet, but every broker has a topic named after itself
		lookup, cancel := context.WithTimeout(ctx, inspectTimeout)
		defer cancel()
		for name, replicas := range client.Brokers(lookup, r.Profile.NameServers, r.Profile.Cluster) {
			topics = append(topics, name)
			if replicas[0] != "" {
				masters[name] = replicas[0]
			}
		}
	}

	if r.Profile.ClientOnly() && !r.Profile.UsesProxy() {
		masters = firstRoutes(ctx, r.Profile.NameServers, topics, client.Advertised)
	}

	if name, err := findUnreachable(ctx, masters); err != nil {
		return usagef("the name server advertises %s for %s, which cannot be reached from here (%w): start that broker, set its "+
			"brokerIP1 to an address that clients can reach, or go through a proxy with --endpoint HOST:PORT and no namesrv",
			masters[name], name, err)
	}

	advertised := client.Advertised
	if r.proxyService() == wire.ServiceGRPC {
		advertised = r.advertisedOverGRPC
	}
	return r.checkAdvertised(ctx, firstRoutes(ctx, r.Profile.Endpoints, topics, advertised))
}

// checkProxyFeatures returns an error if the remoting port of a proxy lacks a feature of the plan. It also warns that
// transactions commit slowly through Java's proxy, which is recognized by its lack of request-reply support.
func (r *run) checkProxyFeatures(ctx context.Context, endpoints []string) error {
	if len(endpoints) == 0 || r.proxyService() == wire.ServiceGRPC {
		return nil
	}

	client := wire.NewInspector(r.access)
	defer client.Close()

	ctx, cancel := context.WithTimeout(ctx, inspectTimeout)
	defer cancel()

	lacks := func(f workloads.Feature) bool {
		return slices.ContainsFunc(endpoints, func(address string) bool { return client.ProxyLacks(ctx, address, f) })
	}
	if r.Plan.Uses(workloads.Transactions) && lacks(workloads.Requests) {
		r.warn(i18n.Coded("proxy.slowCommit", "Java's proxy discards the commits of remoting clients, so a transaction "+
			"ends only when the broker checks it: let the drain phase outlast transactionCheckInterval, or use a gRPC driver"))
	}
	return UsageError(driver.CheckNeeds(r.Plan.Needs(), remotingProxyCapabilities(i18n.Plain(strings.Join(endpoints, ", ")), lacks)))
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

func (r *run) advertisedOverGRPC(ctx context.Context, endpoint, topic string) (map[string]string, error) {
	proxies, err := grpcapi.New(r.driverOptions([]string{endpoint}, r.log))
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

// checkAdvertised returns an error if the addresses in a proxy's routes do not lead to a proxy.
func (r *run) checkAdvertised(ctx context.Context, addresses map[string]string) error {
	for _, address := range slices.Compact(slices.Sorted(maps.Values(addresses))) {
		if slices.Contains(r.Profile.Endpoints, address) {
			continue
		}

		found, _, err := r.access.Identify(ctx, address, r.proxyService() == wire.ServiceGRPC)
		switch {
		case err == nil && (found == r.proxyService() || found == wire.ServiceSecured):
			continue
		case found == wire.ServiceGRPC:
			return usagef("the proxy sends remoting clients to its gRPC port, %s: %s", address, localModeAdvice())
		case err == nil:
			err = i18n.Errorf("it is %s", found)
		}

		fix := i18n.Sprintf(
			"set remotingAccessAddr in its rmq-proxy.json to a host that clients can reach, and publish remotingListenPort " +
				"under the same number")
		if r.proxyService() == wire.ServiceGRPC {
			fix = i18n.Sprintf(
				"set useEndpointPortFromRequest=true in its rmq-proxy.json or, in local mode, brokerIP1 and grpcServerPort to " +
					"what clients can reach")
		}

		return usagef("the proxy advertises %s in its routes, which cannot be reached from here (%w): %s", address, err, fix)
	}

	return nil
}

// findUnreachable returns the first name whose address accepts no connection.
func findUnreachable(ctx context.Context, addresses map[string]string) (name string, err error) {
	dialer := net.Dialer{Timeout: inspectTimeout / 2}
	for _, name := range slices.Sorted(maps.Keys(addresses)) {
		conn, err := dialer.DialContext(ctx, "tcp", addresses[name])
		if err != nil {
			return name, cmp.Or(context.Cause(ctx), err)
		}
		_ = conn.Close()
	}

	return "", nil
}

func localModeAdvice() i18n.Message {
	return i18n.Sprintf("in local mode Java's proxy serves only gRPC clients; use --driver %s, or a proxy in cluster mode",
		driversFor(profiles.GRPC))
}

// remotingProxyCapabilities describes the remoting port of a proxy that lacks some features.
func remotingProxyCapabilities(proxy i18n.Message, lacks func(workloads.Feature) bool) driver.Capabilities {
	return driver.Capabilities{Provider: i18n.Sprintf("the remoting port of the proxy %s", proxy),
		Unsupported: func(f workloads.Feature) i18n.Message {
			switch {
			case !lacks(f):
				return i18n.None
			case f == workloads.PopMode || f == workloads.Priorities:
				return i18n.Sprintf("use --driver %s with its gRPC port, or run without the proxy", driversFor(profiles.GRPC))
			}
			return i18n.Sprintf("run without the proxy")
		}}
}

// checkProxies returns an error if the proxies that a profile starts cannot serve a plan through the driver.
func checkProxies(plan *workloads.Plan, p *profiles.Profile, driverName string) error {
	switch protocol := profiles.Protocol(findDriver(driverName).Protocol); {
	case protocol == profiles.GRPC && !p.UsesProxy():
		return i18n.Errorf("the driver %s needs a proxy, and profile %s has none: use --profile go-proxy, "+
			"or --endpoint HOST:PORT for a running one", driverName, p.Name)
	case protocol != profiles.Remoting:
		return nil
	case p.ServesOnlyGRPC():
		return i18n.Errorf("profile %s cannot serve the driver %s: %s", p.Name, driverName, localModeAdvice())
	}

	return driver.CheckNeeds(plan.Needs(),
		remotingProxyCapabilities(i18n.Coded("proxy.ofProfile", "of %s", p.Name), func(f workloads.Feature) bool {
			return p.HasJavaProxy() && (f == workloads.PopMode || f == workloads.Priorities || f == workloads.Requests)
		}))
}

// handshakeTimeout is how long each address of an external target other than RocketMQ may take to accept a client.
const handshakeTimeout = 10 * time.Second

// checkHandshake returns an error that explains why an external target other than RocketMQ does not accept a
// client. The client libraries' own errors are cryptic when the port is wrong.
func (r *run) checkHandshake(ctx context.Context, cluster profiles.Cluster) error {
	d := r.driverSpec()
	options := r.driverOptions(r.entryPoints(cluster), r.log)
	admin, err := d.NewAdmin(options)
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()

	limited, cancel := context.WithTimeout(ctx, handshakeTimeout*time.Duration(len(options.Addresses)))
	defer cancel()

	if err = admin.(driver.Pinger).Ping(limited); err == nil || ctx.Err() != nil {
		return err
	} else if explained := explainAuthError(err, r.Profile); !errors.Is(err, explained) {
		return explained
	}

	return i18n.Errorf("%s accepts connections, but does not respond like a broker of %s: check that this is its port for clients "+
		"(%d by default), and whether it requires --set tls=true or --set accessKey=NAME (%w)",
		strings.Join(options.Addresses, ", "), r.Profile.System, d.Port, err)
}
