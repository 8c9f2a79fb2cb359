package runner

import (
	"log/slog"
	"slices"
	"strings"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/drivers/amqp"
	"rmqbench/workloads/internal/drivers/amqp091"
	"rmqbench/workloads/internal/drivers/clientgo"
	"rmqbench/workloads/internal/drivers/clientgrpc"
	"rmqbench/workloads/internal/drivers/grpc"
	"rmqbench/workloads/internal/drivers/kafka"
)

// DefaultDriver is the official Go client, which measures what applications see.
const DefaultDriver = clientgo.Name

// AutoDriver selects the driver by the profile's system. For RocketMQ it selects DefaultDriver, or the driver grpc if
// the target serves only gRPC.
const AutoDriver = "auto"

// drivers is the registry of all drivers. The last driver listed for a system must support every feature that the
// other drivers for the same system support.
var drivers = []driver.Spec{clientgo.Spec, clientgrpc.Spec, grpc.Spec, wire.Spec, amqp.Spec, amqp091.Spec, kafka.Spec}

// Drivers returns the names of all drivers, RocketMQ's first.
func Drivers() []string { return driverNames(func(driver.Spec) bool { return true }) }

// BuiltInDriver returns the driver that has one of the names of Drivers.
func BuiltInDriver(name string) (spec driver.Spec, ok bool) {
	spec = findDriver(name)
	return spec, spec.Name != ""
}

func driverNames(keep func(driver.Spec) bool) (names []string) {
	for _, d := range drivers {
		if keep(d) {
			names = append(names, d.Name)
		}
	}
	return names
}

// driversOf returns the names of the drivers that reach the system of p.
func driversOf(p *profiles.Profile) []string {
	return driverNames(func(d driver.Spec) bool { return slices.Contains(d.Systems, p.System.String()) })
}

// mostCapableDriver returns the name of the driver that supports the most features with p.
func mostCapableDriver(p *profiles.Profile) string {
	names := driversOf(p)
	return names[len(names)-1]
}

// findDriver returns the zero Spec if no driver has the name.
func findDriver(name string) driver.Spec {
	if i := slices.IndexFunc(drivers, func(d driver.Spec) bool { return d.Name == name }); i >= 0 {
		return drivers[i]
	}
	return driver.Spec{}
}

func (j *Job) driverSpec() driver.Spec     { return findDriver(j.Options.Driver) }
func (j *Job) protocol() profiles.Protocol { return profiles.Protocol(j.driverSpec().Protocol) }

func (j *Job) driverOptions(addresses []string, log *slog.Logger) driver.Options {
	p := j.Profile
	return driver.Options{
		System:     p.System.String(),
		Addresses:  addresses,
		User:       p.Access.AccessKey,
		Password:   p.Access.SecretKey,
		TLS:        j.access.TLS,
		Cluster:    p.Cluster,
		Namespace:  p.Namespace,
		Client:     p.Client,
		CompileSQL: compileSQL,
		Log:        log,
	}
}

// driverCapabilities returns what a driver supports with the client options of p, or an error if the driver cannot be
// used with p. The names "" and AutoDriver select the most capable driver of the system.
func driverCapabilities(name string, p *profiles.Profile) (driver.Capabilities, error) {
	if name == "" || name == AutoDriver {
		name = mostCapableDriver(p)
	}

	spec := findDriver(name)
	fitting := driversOf(p)
	if slices.Contains(fitting, name) {
		return spec.Describe((&Job{Profile: p}).driverOptions(nil, nil))
	}

	advice := []string{"--driver " + strings.Join(fitting, "|")}
	suffix := "-single"
	if p.Kind == profiles.External {
		suffix = "-external"
	}

	for _, system := range spec.Systems {
		if _, err := profiles.Load(system + suffix); err == nil {
			advice = append(advice, "--profile "+system+suffix)
		}
	}

	return driver.Capabilities{}, i18n.Errorf("profile %s runs %s, which the driver %s cannot reach: use %s",
		p.Name, p.System, name, i18n.Join(i18n.Plains(advice), " or "))
}

// driversFor lists the drivers that speak a protocol, for a message.
func driversFor(protocol profiles.Protocol) i18n.Message {
	return i18n.Join(i18n.Plains(driverNames(func(d driver.Spec) bool { return d.Protocol == string(protocol) })), " or ")
}

// chooseDriver resolves AutoDriver. For an external target, the protocol of the first endpoint that responds decides.
// A dry run and a job for a Remote must not connect, so they assume that an endpoint on the default gRPC port, 8081,
// serves only gRPC.
func (j *Job) chooseDriver() string {
	if names := driversOf(j.Profile); !slices.Contains(names, DefaultDriver) {
		return names[0]
	}

	onlyGRPC := j.Profile.ServesOnlyGRPC()
	for _, address := range j.Profile.Endpoints {
		if j.Options.DryRun || j.Options.Remote != nil {
			onlyGRPC = strings.HasSuffix(address, ":8081")
		} else if service, _, err := j.access.Identify(j.Options.Abort, address, false); err == nil {
			onlyGRPC = service == wire.ServiceGRPC
			break
		}
	}

	if onlyGRPC {
		return grpc.Name
	}
	return DefaultDriver
}

func checkDriver(name string) error {
	if !slices.Contains(Drivers(), name) && name != AutoDriver {
		return usagef("there is no driver %q: want one of %s", name, strings.Join(Drivers(), ", "))
	}
	return nil
}

// entryPoints returns the addresses to which the run's driver connects first.
func (r *run) entryPoints(cluster profiles.Cluster) []string {
	if !r.Profile.System.HasNameServers() {
		var addresses []string
		for _, n := range cluster.Nodes() {
			addresses = append(addresses, n.Address)
		}
		return addresses
	}

	if r.Profile.UsesProxy() {
		return cluster.Endpoints(r.protocol())
	}
	return cluster.NameServers()
}

// newClients returns the run's driver and an admin client. For RocketMQ the admin client always comes from the wire
// driver, and bypasses proxies. In client-only mode, an observer replaces the admin client.
func (r *run) newClients(cluster profiles.Cluster) (client driver.Driver, admin driver.Admin, err error) {
	admin = noAdmin{}
	options := r.driverOptions(r.entryPoints(cluster), r.log)
	if newAdmin := r.driverSpec().NewAdmin; newAdmin != nil {
		if admin, err = newAdmin(options); err != nil {
			return nil, nil, explainAuthError(err, r.Profile)
		}
	} else if r.Profile.ClientOnly() {
		if observer, err := r.newObserver(cluster); err != nil {
			return nil, nil, err
		} else if observer != nil {
			admin = observer
		}
	} else if names := cluster.NameServers(); len(names) > 0 {
		admin, err = wire.NewAdmin(wire.Options{NameServers: names, Log: r.log, Cluster: r.Profile.Cluster, Access: r.adminAccess})
		if err != nil {
			return nil, nil, err
		}
	}

	client, err = r.driverSpec().New(options)
	if err != nil {
		_ = admin.Close()
		return nil, nil, err
	}
	return client, admin, nil
}

// noAdmin implements none of the optional interfaces of driver.Admin.
type noAdmin struct{}

func (noAdmin) Close() error { return nil }
