package session

import (
	"slices"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/drivers"
)

// Clients are the connections of one load to the target.
type Clients struct {
	Driver driver.Driver
	Admin  driver.Admin

	closers []func() // of the other clients that LoadTarget has opened
}

// Close closes all clients. Their errors do not matter, because the load is over.
func (c *Clients) Close() {
	for _, closeClient := range slices.Backward(c.closers) {
		closeClient()
	}
	_ = c.Driver.Close()
	_ = c.Admin.Close()
}

// Connect returns the run's driver and an admin client, which the caller must close.
func (s *Session) Connect() (*Clients, error) {
	options := s.cfg.driverOptions(s.Addresses())
	options.Cold = options.Cold || s.cfg.HasFleet
	return s.connect(options)
}

func (s *Session) connect(options driver.Options) (*Clients, error) {
	admin, err := s.newAdmin(options)
	if err != nil {
		return nil, err
	}

	client, err := s.cfg.Driver.New(options)
	if err != nil {
		_ = admin.Close()
		return nil, err
	}
	return &Clients{Driver: client, Admin: admin}, nil
}

// newAdmin returns the driver's own admin client. The drivers for RocketMQ have none.
func (s *Session) newAdmin(options driver.Options) (driver.Admin, error) {
	if s.cfg.Driver.NewAdmin == nil {
		return s.target.newAdmin(s.cluster)
	}
	admin, err := s.cfg.Driver.NewAdmin(options)
	return admin, access.Explain(err, s.cfg.Profile)
}

// newPreflight returns the checks that run before the load, or nil if there are none.
func (s *Session) newPreflight(clients *Clients) (driver.Preflight, error) {
	if !s.target.needsPreflight() {
		return nil, nil
	}
	if own, ok := clients.Driver.(driver.Preflight); ok || s.cfg.protocol() != profiles.Remoting {
		return own, nil
	}

	checker, err := newClientOnlyAdmin(s.cfg, s.Addresses())
	if err != nil {
		return nil, err
	}
	clients.closers = append(clients.closers, func() { _ = checker.Close() })
	return checker, nil
}

// Addresses returns the addresses to which the run's driver connects first.
func (s *Session) Addresses() []string { return entryPoints(s.cfg, s.cluster) }

func entryPoints(cfg *Config, cluster profiles.Cluster) (addresses []string) {
	switch {
	case !cfg.Profile.System.HasNameServers():
		for _, node := range cluster.Nodes() {
			addresses = append(addresses, node.Address)
		}
		return addresses
	case cfg.Profile.UsesProxy():
		return cluster.Endpoints(cfg.protocol())
	}
	return cluster.NameServers()
}

// remotingAddresses returns the addresses of the load if it uses the remoting protocol, and otherwise the name servers.
func remotingAddresses(cfg *Config, cluster profiles.Cluster) []string {
	if cfg.protocol() == profiles.Remoting {
		return entryPoints(cfg, cluster)
	}
	return cluster.NameServers()
}

func (c *Config) driverOptions(addresses []string) driver.Options {
	return drivers.Options(c.Profile, c.Access.Load, addresses, c.Log)
}

// newWireAdmin returns the admin client that all drivers for RocketMQ share. It bypasses proxies.
func newWireAdmin(cfg *Config, cluster profiles.Cluster) (driver.Admin, error) {
	nameServers := cluster.NameServers()
	if len(nameServers) == 0 {
		return noAdmin{}, nil
	}
	return wire.NewAdmin(wire.Options{
		NameServers:      nameServers,
		FetchNameServers: drivers.NameServerFetcher(cfg.Profile),
		Cluster:          cfg.Profile.Cluster,
		Access:           cfg.Access.Admin,
		Log:              cfg.Log,
	})
}

// newClientOnlyAdmin returns a client that observes the target with the rights of the load.
func newClientOnlyAdmin(cfg *Config, addresses []string) (*wire.ClientOnlyAdmin, error) {
	options := wire.Options{NameServers: addresses, Access: cfg.Access.Load, Log: cfg.Log}
	if slices.Equal(addresses, cfg.Profile.NameServers) { // otherwise they are those of proxies
		options.FetchNameServers = drivers.NameServerFetcher(cfg.Profile)
	}
	return wire.NewClientOnlyAdmin(options)
}

// noAdmin implements none of the optional interfaces of driver.Admin.
type noAdmin struct{}

func (noAdmin) Close() error { return nil }
