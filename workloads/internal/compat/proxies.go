package compat

import (
	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers"
)

// checkProxies returns an error if the proxies that a profile starts cannot serve a plan through the driver.
func checkProxies(plan *workloads.Plan, p *profiles.Profile, spec driver.Spec) error {
	switch {
	case spec.Name == "" || !p.IsRocketMQ():
		return nil
	case p.Protocol != "" && !drivers.Speaks(spec, p.Protocol):
		return i18n.Errorf("profile %s cannot serve the driver %s: %s", p.Name, spec.Name, LocalModeAdvice())
	case p.Protocol == profiles.GRPC && !p.UsesProxy():
		return i18n.Errorf("the driver %s needs a proxy, and profile %s has none: use --profile go-proxy, "+
			"or --endpoint HOST:PORT for a running one", spec.Name, p.Name)
	case p.Protocol != profiles.Remoting:
		return nil
	case p.ServesOnlyGRPC():
		return i18n.Errorf("profile %s cannot serve the driver %s: %s", p.Name, spec.Name, LocalModeAdvice())
	}

	lacks := func(f workloads.Feature) bool {
		return p.HasJavaProxy() && (f == workloads.PopMode || f == workloads.Priorities || f == workloads.Requests)
	}
	return driver.CheckNeeds(plan.Needs(), RemotingProxyCapabilities(i18n.Coded("proxy.ofProfile", "of %s", p.Name), lacks))
}

// LocalModeAdvice says what to do about a proxy that forwards no remoting request.
func LocalModeAdvice() i18n.Message {
	return i18n.Sprintf("in local mode Java's proxy serves only gRPC clients; use --driver %s, or a proxy in cluster mode",
		drivers.Speaking(profiles.GRPC))
}

// RemotingProxyCapabilities describes the remoting port of a proxy that lacks some features.
func RemotingProxyCapabilities(proxy i18n.Message, lacks func(workloads.Feature) bool) driver.Capabilities {
	return driver.Capabilities{Provider: i18n.Sprintf("the remoting port of the proxy %s", proxy),
		Unsupported: func(f workloads.Feature) i18n.Message {
			switch {
			case !lacks(f):
				return i18n.None
			case f == workloads.PopMode || f == workloads.Priorities:
				return i18n.Sprintf("use --driver %s with its gRPC port, or run without the proxy", drivers.Speaking(profiles.GRPC))
			}
			return i18n.Sprintf("run without the proxy")
		}}
}
