package drivers

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/clientgo"
)

// Choose returns the driver and the protocol of a run on p. requested is the user's driver, or the zero Spec for Auto.
//
// The first endpoint that responds like a proxy decides the protocol, unless the profile names one or the driver has only
// one. Choose refuses nothing: package compat checks its result against the profile, and package session against what
// listens at each endpoint.
func Choose(
	ctx context.Context, requested driver.Spec, p *profiles.Profile, access wire.Access,
) (driver.Spec, profiles.Protocol) {
	return choose(requested, p, func() profiles.Protocol {
		return cmp.Or(identifyProtocol(ctx, p.Endpoints, access), guessProtocol(p))
	})
}

// Guess is Choose without a connection. It takes an endpoint on the default gRPC port for a gRPC endpoint.
func Guess(requested driver.Spec, p *profiles.Profile) (driver.Spec, profiles.Protocol) {
	return choose(requested, p, func() profiles.Protocol { return guessProtocol(p) })
}

// choose calls ofEndpoint only if the choice depends on it.
func choose(spec driver.Spec, p *profiles.Profile, ofEndpoint func() profiles.Protocol) (driver.Spec, profiles.Protocol) {
	var protocol profiles.Protocol
	switch {
	case !p.IsRocketMQ():
	case p.Protocol != "":
		protocol = p.Protocol
	case len(spec.Protocols) == 1:
		protocol = profiles.Protocol(spec.Protocols[0])
	default:
		protocol = ofEndpoint()
	}

	if spec.Name == "" {
		spec = defaultDriver(p, protocol)
	}
	return spec, protocol
}

// defaultDriver resolves Auto, to a driver that needs nothing but this program.
func defaultDriver(p *profiles.Profile, protocol profiles.Protocol) driver.Spec {
	switch protocol {
	case profiles.Remoting:
		return clientgo.Spec
	case profiles.GRPC:
		return wireSpec()
	}
	return reaching(p)[0]
}

// identifyProtocol returns the protocol of the first endpoint that responds like a proxy, or "" if none does. A port that
// serves both protocols counts as a remoting port.
func identifyProtocol(ctx context.Context, endpoints []string, access wire.Access) profiles.Protocol {
	for _, address := range endpoints {
		service, _, _ := access.Identify(ctx, address, false) // the session reports an endpoint that cannot be reached
		if protocol := ProtocolOf(service); protocol != "" {
			return protocol
		}
	}
	return ""
}

// ProtocolOf returns the protocol of the endpoint at which a service was found, or "" if that service is no proxy.
func ProtocolOf(service wire.Service) profiles.Protocol {
	switch service {
	case wire.ServiceGRPC:
		return profiles.GRPC
	case wire.ServiceProxy, wire.ServiceSecured:
		return profiles.Remoting
	}
	return ""
}

// guessProtocol returns the protocol that the profile alone suggests.
func guessProtocol(p *profiles.Profile) profiles.Protocol {
	isGRPCPort := func(address string) bool { return strings.HasSuffix(address, ":8081") }
	if p.ServesOnlyGRPC() || slices.ContainsFunc(p.Endpoints, isGRPCPort) {
		return profiles.GRPC
	}
	return profiles.Remoting
}
