package compat

import (
	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers"
)

// checkProxies returns an error if the target has no port for the run's protocol, or if the proxies that a profile starts
// cannot serve a plan over it.
func checkProxies(plan *workloads.Plan, p *profiles.Profile) error {
	switch {
	case p.Protocol == profiles.GRPC && !p.UsesProxy():
		return i18n.Errorf("gRPC needs a proxy, and profile %s has none: use %s go-proxy, "+
			"or %s HOST:PORT for a running one", p.Name, option.Profile, option.Endpoint)
	case p.Protocol != profiles.Remoting:
		return nil
	case p.ServesOnlyGRPC():
		return i18n.Errorf("profile %s cannot serve a remoting client: %s", p.Name, LocalModeAdvice(p))
	}

	lacks := func(f workloads.Feature) bool {
		return p.HasJavaProxy() && (f == workloads.PopMode || f == workloads.Priorities || f == workloads.Requests)
	}
	return driver.CheckNeeds(plan.Needs(), RemotingProxyCapabilities(p, i18n.Coded("proxy.ofProfile", "of %s", p.Name), lacks))
}

// LocalModeAdvice says what to do about a proxy of p that forwards no remoting request.
func LocalModeAdvice(p *profiles.Profile) i18n.Message {
	return i18n.Sprintf("in local mode Java's proxy serves only gRPC clients; %s, or use a proxy in cluster mode", GRPCAdvice(p))
}

// GRPCAdvice says how to send the load through the gRPC port of p's proxy.
func GRPCAdvice(p *profiles.Profile) i18n.Message {
	speakers := drivers.Speaking(profiles.GRPC)
	if p.StartsNodes() {
		return i18n.Sprintf("use %s protocol=grpc with %s %s", option.Set, option.Driver, speakers)
	}
	return i18n.Sprintf("use the proxy's gRPC port (8081 by default) as the endpoint, with %s %s", option.Driver, speakers)
}

// RemotingProxyCapabilities describes the remoting port of a proxy of p that lacks some features.
func RemotingProxyCapabilities(p *profiles.Profile, proxy i18n.Message, lacks func(workloads.Feature) bool) driver.Capabilities {
	return driver.Capabilities{Provider: i18n.Sprintf("the remoting port of the proxy %s", proxy),
		Unsupported: func(f workloads.Feature) i18n.Message {
			switch {
			case !lacks(f):
				return i18n.None
			case f == workloads.PopMode || f == workloads.Priorities:
				return i18n.Sprintf("%s, or run without the proxy", GRPCAdvice(p))
			}
			return i18n.Sprintf("run without the proxy")
		}}
}
