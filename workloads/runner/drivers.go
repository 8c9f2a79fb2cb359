package runner

import (
	"cmp"
	"log/slog"
	"maps"
	"slices"
	"strings"

	"rmqbench/profiles"
	"rmqbench/results/i18n"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/clientgo"
	"rmqbench/workloads/driver/clientgrpc"
	"rmqbench/workloads/driver/grpc"
	"rmqbench/workloads/driver/grpcapi"
	"rmqbench/workloads/driver/wire"
)

// DefaultDriver is the official Go client, which measures what applications see.
const DefaultDriver = clientgo.Name

// AutoDriver stands for the driver of the profile's system. RocketMQ's is DefaultDriver or, if the target serves only
// gRPC, the driver grpc.
const AutoDriver = "auto"

// driverSpec describes a driver for RocketMQ. The zero value, for "any driver", supports everything.
type driverSpec struct {
	capabilities driver.Capabilities
	protocol     profiles.Protocol
	create       func(driverOptions) (driver.Driver, error)
}

// driverOptions say how a driver reaches the target.
type driverOptions struct {
	addresses []string          // of the proxies for the driver's protocol, or else of the name servers or a peer's brokers
	profile   *profiles.Profile // with the credentials filled in
	access    wire.Access       // the profile's credentials and TLS settings, ready for use
	log       *slog.Logger
}

func (o *driverOptions) grpcOptions() grpcapi.Options {
	user := &o.profile.Access
	return grpcapi.Options{
		Endpoints: o.addresses, Namespace: o.profile.Namespace, AccessKey: user.AccessKey, SecretKey: user.SecretKey, TLS: o.access.TLS,
	}
}

// drivers has the drivers for RocketMQ by name; see also peerDrivers.
var drivers = map[string]driverSpec{
	wire.Name: {wire.Capabilities, profiles.Remoting, func(o driverOptions) (driver.Driver, error) {
		return wire.New(wire.Options{
			NameServers: o.addresses, Log: o.log, Cluster: o.profile.Cluster, Access: o.access,
			JSONHeaders: o.profile.Client[serializeTypeOption] == "JSON",
		})
	}},
	grpc.Name: {grpc.Capabilities, profiles.GRPC, func(o driverOptions) (driver.Driver, error) { return grpc.New(o.grpcOptions()) }},
	clientgrpc.Name: {clientgrpc.Capabilities, profiles.GRPC, func(o driverOptions) (driver.Driver, error) {
		return clientgrpc.New(o.grpcOptions())
	}},
	clientgo.Name: {clientgo.Capabilities, profiles.Remoting, func(o driverOptions) (driver.Driver, error) {
		user := &o.profile.Access
		return clientgo.New(clientgo.Options{
			NameServers: o.addresses, Log: o.log, AccessKey: user.AccessKey, SecretKey: user.SecretKey, TLS: user.TLS,
		})
	}},
}

// Drivers returns the names of all drivers, RocketMQ's first.
func Drivers() []string { return append(slices.Sorted(maps.Keys(drivers)), peerDriverNames...) }

// driverCapabilities returns what a driver supports with the client options of p. The error says that it cannot be
// used with p. "" and AutoDriver stand for a peer's driver, and with RocketMQ for any driver.
func driverCapabilities(name string, p *profiles.Profile) (driver.Capabilities, error) {
	fitting := slices.Sorted(maps.Keys(drivers))
	if p.IsPeer() {
		fitting = []string{peerDrivers[p.System].name}
	}
	switch {
	case name != "" && name != AutoDriver && !slices.Contains(fitting, name):
		advice, suffix := []string{"--driver " + strings.Join(fitting, "|")}, "-single"
		if p.Kind == profiles.External {
			suffix = "-external"
		}
		for system, d := range peerDrivers {
			if d.name == name {
				advice = append(advice, "--profile "+system.String()+suffix)
			}
		}
		slices.Sort(advice)
		return driver.Capabilities{}, i18n.Errorf("profile %s runs %s, which the driver %s cannot reach: use %s",
			p.Name, p.System, name, i18n.Join(i18n.Plains(advice), " or "))
	case p.IsPeer():
		return peerDrivers[p.System].describe((&driverOptions{profile: p}).peerOptions())
	}
	if err := checkClientOptions(name, p.Client); err != nil {
		return driver.Capabilities{}, err
	}
	c := drivers[name].capabilities
	c.CheckLimits = func(plan *workloads.Plan) error { // the rule for priorities holds with every driver for RocketMQ
		return cmp.Or(plan.CheckPriorityQueues(), driver.CheckPlan(plan, drivers[name].capabilities))
	}
	return c, nil
}

// serializeTypeOption is the client option that selects the header encoding of the driver wire (Java: rocketmq.serialize.type).
const serializeTypeOption = "serializeType"

// checkClientOptions returns an error unless the driver for RocketMQ with this name has the options.
func checkClientOptions(name string, options map[string]string) error {
	for _, key := range slices.Sorted(maps.Keys(options)) {
		switch value := options[key]; {
		case key != serializeTypeOption:
			return i18n.Errorf("client.%s: the only option of the drivers for RocketMQ is %s", key, serializeTypeOption)
		case value != "JSON" && value != "ROCKETMQ":
			return i18n.Errorf("client.%s: want JSON or ROCKETMQ (binary), not %q", key, value)
		case name != wire.Name && name != "" && name != AutoDriver:
			return i18n.Errorf("client.%s: the driver %s has no options; leave it out, or use --driver wire", key, name)
		}
	}
	return nil
}

// newDriver returns the driver with a name.
func newDriver(name string, o driverOptions) (driver.Driver, error) {
	if o.profile.IsPeer() {
		return peerDrivers[o.profile.System].newDriver(o.peerOptions())
	}
	return drivers[name].create(o)
}

// driversFor lists the drivers that speak a protocol, for a message.
func driversFor(protocol profiles.Protocol) i18n.Message {
	names := slices.DeleteFunc(Drivers(), func(name string) bool { return drivers[name].protocol != protocol })
	return i18n.Join(i18n.Plains(names), " or ")
}

// chooseDriver resolves AutoDriver. It asks the first endpoint of an external target that responds. A dry run
// and a job for a Remote connect to nothing, and go by the default port of gRPC proxies.
func (j *Job) chooseDriver() string {
	if j.Profile.IsPeer() {
		return peerDrivers[j.Profile.System].name
	}
	onlyGRPC := j.Profile.ServesOnlyGRPC()
	for _, address := range j.Profile.Endpoints {
		if j.Options.DryRun || j.Options.Remote != nil {
			onlyGRPC = strings.HasSuffix(address, ":8081")
		} else if service, _, err := new(wire.Access).Identify(j.Options.Abort, address, false); err == nil {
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
	if r.Profile.IsPeer() {
		var addresses []string
		for _, n := range cluster.Nodes() {
			addresses = append(addresses, n.Address)
		}
		return addresses
	}
	if r.Profile.UsesProxy() {
		return cluster.Endpoints(drivers[r.Options.Driver].protocol)
	}
	return cluster.NameServers()
}

// newClients returns the run's driver and an admin client. For RocketMQ that is always the wire driver's, and bypasses
// proxies. In client-only mode an observer takes its place.
func (r *run) newClients(cluster profiles.Cluster) (client driver.Driver, admin driver.Admin, err error) {
	admin, options := noAdmin{}, driverOptions{r.entryPoints(cluster), r.Profile, r.access, r.log}
	if r.Profile.IsPeer() {
		if admin, err = peerDrivers[r.Profile.System].newAdmin(options.peerOptions()); err != nil {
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
	client, err = newDriver(r.Options.Driver, options)
	if err != nil {
		_ = admin.Close()
		return nil, nil, err
	}
	return client, admin, nil
}

// noAdmin implements none of the optional interfaces of driver.Admin.
type noAdmin struct{}

func (noAdmin) Close() error { return nil }
