// Package drivers is the registry of the built-in drivers, which are the packages below it and wire. It knows which
// driver reaches which system, chooses the driver and the protocol of a run, and gives the driver its options.
//
// The registry never changes, so the package is safe for concurrent use.
package drivers

import (
	"context"
	"log/slog"
	"slices"
	"strings"

	"rmqbench/internal/filter"
	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/amqp"
	"rmqbench/workloads/internal/drivers/amqp091"
	"rmqbench/workloads/internal/drivers/clientgo"
	"rmqbench/workloads/internal/drivers/clientjava"
	"rmqbench/workloads/internal/drivers/grpc"
	"rmqbench/workloads/internal/drivers/kafka"
	"rmqbench/workloads/internal/drivers/rocketmq"
	"rmqbench/workloads/internal/usage"
)

const (
	// Default is the official Go client, which measures what applications see.
	Default = clientgo.Name
	// Auto is the name that leaves the choice to Choose.
	Auto = "auto"
)

// builtIn lists the drivers. The last driver of a system must support every feature that its other drivers support.
var builtIn = []driver.Spec{clientgo.Spec, clientjava.Spec, wireSpec(), amqp.Spec, amqp091.Spec, kafka.Spec}

// wireSpec joins the two packages of the driver wire, each of which speaks one protocol.
func wireSpec() driver.Spec {
	specOf := func(o driver.Options) driver.Spec {
		if o.Protocol == driver.GRPC {
			return grpc.Spec
		}
		return wire.Spec
	}

	joined := wire.Spec
	joined.Protocols = []driver.Protocol{driver.Remoting, driver.GRPC}
	joined.Describe = func(o driver.Options) (driver.Capabilities, error) { return specOf(o).Describe(o) }
	joined.New = func(o driver.Options) (driver.Driver, error) { return specOf(o).New(o) }
	return joined
}

// Names returns the names of the built-in drivers, RocketMQ's first.
func Names() []string { return namesOf(builtIn) }

func namesOf(specs []driver.Spec) (names []string) {
	for _, spec := range specs {
		names = append(names, spec.Name)
	}
	return names
}

// Find returns the driver with a name, from the built-in drivers or the caller's own. For Auto it returns the zero Spec,
// which stands for any driver. An unknown name is a usage error.
func Find(name string, own ...driver.Spec) (driver.Spec, error) {
	for _, spec := range own {
		if err := checkOwn(spec); err != nil {
			return driver.Spec{}, err
		}
	}

	all := slices.Concat(builtIn, own)
	if i := slices.Index(namesOf(all), name); i >= 0 {
		return all[i], nil
	}

	switch name {
	case Auto:
		return driver.Spec{}, nil
	case "grpc":
		return driver.Spec{}, removedError(name, wire.Name)
	case "client-grpc":
		return driver.Spec{}, removedError(name, "client-java")
	}
	return driver.Spec{}, usage.Errorf("there is no driver %q: want one of %s", name, strings.Join(namesOf(all), ", "))
}

// removedError explains how to get what a former driver for gRPC did.
func removedError(name, successor string) error {
	return usage.Errorf("there is no driver %s any more, because the endpoint decides the protocol: use %s %s, "+
		"and give %s a proxy's gRPC port, or add %s protocol=grpc if the profile starts the proxy",
		name, option.Driver, successor, option.Endpoint, option.Set)
}

// checkOwn returns a usage error if the Spec of a caller's driver lacks what a run needs.
func checkOwn(spec driver.Spec) error {
	reachesRocketMQ := slices.Contains(spec.Systems, target.RocketMQ.String())
	reachesOthers := slices.ContainsFunc(spec.Systems, func(system string) bool { return system != target.RocketMQ.String() })
	hasProtocol := Speaks(spec, profiles.Remoting) || Speaks(spec, profiles.GRPC)

	switch {
	case spec.Name == "" || spec.Name == Auto || IsBuiltIn(spec.Name): // runs are compared by the names of their drivers
		return usage.Errorf("the driver %q needs a name of its own in Spec.Name", spec.Name)
	case len(spec.Systems) == 0 || spec.Describe == nil || spec.New == nil:
		return usage.Errorf("the driver %s needs %s", spec.Name, "Spec.Systems, Spec.Describe, Spec.New")
	case reachesRocketMQ && !hasProtocol:
		return usage.Errorf("the driver %s needs %s", spec.Name, "Spec.Protocols (driver.Remoting, driver.GRPC)")
	case reachesOthers && spec.NewAdmin == nil:
		return usage.Errorf("the driver %s needs %s", spec.Name, "Spec.NewAdmin")
	}
	return nil
}

// IsBuiltIn reports whether every build of this module has a driver of that name.
func IsBuiltIn(name string) bool { return slices.Contains(Names(), name) }

// Speaks reports whether a driver can speak a protocol.
func Speaks(spec driver.Spec, protocol profiles.Protocol) bool {
	return slices.Contains(spec.Protocols, driver.Protocol(protocol))
}

// Speaking lists the built-in drivers that speak a protocol, for a message.
func Speaking(protocol profiles.Protocol) i18n.Message {
	speaking := slices.DeleteFunc(slices.Clone(builtIn), func(spec driver.Spec) bool { return !Speaks(spec, protocol) })
	return i18n.Join(i18n.Plains(namesOf(speaking)), " or ")
}

// reaching returns the built-in drivers that reach the system of p. There is at least one.
func reaching(p *profiles.Profile) []driver.Spec {
	return slices.DeleteFunc(slices.Clone(builtIn), func(spec driver.Spec) bool { return !reaches(spec, p) })
}

func reaches(spec driver.Spec, p *profiles.Profile) bool {
	return slices.Contains(spec.Systems, p.System.String())
}

// ClientKeys returns the client options of the built-in drivers that reach the system of p.
func ClientKeys(p *profiles.Profile) (keys []string) {
	for _, spec := range reaching(p) {
		keys = append(keys, spec.ClientKeys...)
	}
	return keys
}

// MostCapable returns the built-in driver that supports the most features with p.
func MostCapable(p *profiles.Profile) driver.Spec {
	all := reaching(p)
	return all[len(all)-1]
}

// Options returns the options with which a driver reaches the target of p at addresses.
func Options(p *profiles.Profile, access wire.Access, addresses []string, log *slog.Logger) driver.Options {
	options := driver.Options{
		System:     p.System.String(),
		Protocol:   driver.Protocol(p.Protocol),
		Addresses:  addresses,
		User:       p.Access.AccessKey,
		Password:   p.Access.SecretKey,
		TLS:        access.TLS,
		TLSFiles:   driver.TLSFiles{CA: p.Access.CA, Cert: p.Access.Cert, Key: p.Access.Key, KeyPEM: p.Access.KeyPEM},
		Cold:       p.Java.Cold,
		Cluster:    p.Cluster,
		Namespace:  p.Namespace,
		Client:     p.Client,
		CompileSQL: CompileSQL,
		Log:        log,
	}
	if !p.UsesProxy() {
		options.FetchAddresses = NameServerFetcher(p)
	}
	return options
}

// NameServerFetcher returns the function that asks the address server of p for the name servers, or nil if p has none.
func NameServerFetcher(p *profiles.Profile) func(context.Context) ([]string, error) {
	if p.AddressServer == "" {
		return nil
	}
	return p.FetchNameServers
}

// Capabilities returns what a driver supports with the protocol and the client options of p, or an error if the driver
// cannot be used with p. The zero Spec stands for the most capable driver of the system.
func Capabilities(spec driver.Spec, p *profiles.Profile) (driver.Capabilities, error) {
	if spec.Name == "" {
		spec = MostCapable(p)
	}
	if !reaches(spec, p) {
		return driver.Capabilities{}, unreachableError(spec, p)
	}
	if p.Protocol != "" && !Speaks(spec, p.Protocol) {
		return driver.Capabilities{}, i18n.Errorf("the driver %s does not speak %s: use %s %s",
			spec.Name, p.Protocol, option.Driver, Speaking(p.Protocol))
	}

	return spec.Capabilities(Options(p, wire.Access{}, nil, nil))
}

// unreachableError suggests the drivers that fit p, and the profiles like p that fit spec.
func unreachableError(spec driver.Spec, p *profiles.Profile) error {
	suffix := "-external"
	if p.StartsNodes() {
		suffix = "-single"
	}

	advice := []i18n.Message{i18n.Sprintf("%s %s", option.Driver, strings.Join(namesOf(reaching(p)), "|"))}
	for _, system := range spec.Systems {
		if _, err := profiles.Load(system + suffix); err == nil {
			advice = append(advice, i18n.Sprintf("%s %s", option.Profile, system+suffix))
		}
	}

	return i18n.Errorf("profile %s runs %s, which the driver %s cannot reach: use %s",
		p.Name, p.System, spec.Name, i18n.Join(advice, " or "))
}

// CompileSQL compiles an SQL92 filter as RocketMQ's brokers do.
func CompileSQL(expression string) (driver.Selector, error) {
	compiled, err := filter.Compile(expression)
	if err != nil {
		return nil, err
	}
	return rocketmq.NewSelector(compiled), nil
}
