package broker

import (
	"cmp"
	"context"
	"errors"
	"net"
	"slices"
	"strings"
	"sync"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/internal/task"
)

// LocateSettings say how the broker finds name servers and controllers other than by the addresses
// in namesrvAddr and controllerAddr.
type LocateSettings struct {
	ByDNS             bool   `conf:"fetchNameSrvAddrByDnsLookup"`     // all addresses of the names in namesrvAddr
	ControllersByDNS  bool   `conf:"fetchControllerAddrByDnsLookup"`  // all addresses of the names in controllerAddr
	ByAddressServer   bool   `conf:"fetchNamesrvAddrByAddressServer"` // if namesrvAddr is empty
	LocateInterval    int64  `conf:"fetchNamesrvAddrInterval"`        // ms between two look-ups of any kind
	AddressServer     string `conf:"rmqAddressServerDomain"`          // host or host:port
	AddressServerPage string `conf:"rmqAddressServerSubGroup"`        // the page with the list

	// What Java takes from the options of its JVM. They count where the two above are empty.
	DomainOption   string `conf:"rocketmq.namesrv.domain"`
	SubgroupOption string `conf:"rocketmq.namesrv.domain.subgroup"`
}

func defaultLocateSettings() LocateSettings {
	return LocateSettings{LocateInterval: 10_000, DomainOption: "jmenv.tbsite.net", SubgroupOption: "nsaddr"}
}

// ListedAt returns the address server, and its page with the name servers.
func (s *LocateSettings) ListedAt() (server, page string) {
	return cmp.Or(s.AddressServer, s.DomainOption), cmp.Or(s.AddressServerPage, s.SubgroupOption)
}

// lookup returns the addresses of a host.
type lookup func(ctx context.Context, host string) ([]string, error)

// locator returns a function that finds the current name servers. It must not be called
// concurrently.
func (b *Broker) locator() func(context.Context) ([]string, error) {
	known := map[string][]string{}
	return func(ctx context.Context) ([]string, error) {
		return b.config().locate(ctx, net.DefaultResolver.LookupHost, known)
	}
}

// locate returns the name servers, and an error if some were not found; for known see each.
func (c *Config) locate(ctx context.Context, find lookup, known map[string][]string) ([]string, error) {
	named := addresses(c.NamesrvAddr)
	switch {
	case len(named) == 0 && c.ByAddressServer:
		server, page := c.ListedAt()
		return conf.AskAddressServer(ctx, server, page)
	case !c.ByDNS:
		return named, nil
	}
	return find.each(ctx, named, known)
}

// locateControllers returns the controllers, each once, and an error if some were not found; for
// known see each.
func (c *Config) locateControllers(ctx context.Context, find lookup, known map[string][]string) ([]string, error) {
	all := c.controllers()
	var err error
	if c.ControllersByDNS {
		all, err = lookup(find.preferIPv4).each(ctx, all, known)
	}
	slices.Sort(all)
	return slices.Compact(all), err
}

// preferIPv4 returns only the IPv4 addresses of a host that has both kinds. A master needs the
// answers of most controllers, so each has to count once.
func (find lookup) preferIPv4(ctx context.Context, host string) ([]string, error) {
	all, err := find(ctx, host)
	if v4 := slices.DeleteFunc(slices.Clone(all), func(ip string) bool { return strings.Contains(ip, ":") }); len(v4) > 0 {
		all = v4
	}
	return all, err
}

// each returns all addresses of the names in a list of host:port, and an error if some were not
// found. known has the last addresses of each name, which are used while the name is not found.
func (find lookup) each(ctx context.Context, named []string, known map[string][]string) ([]string, error) {
	found, errs := make([][]string, len(named)), make([]error, len(named))
	var wg sync.WaitGroup
	for i, addr := range named { // concurrently, so that a slow look-up does not delay the others
		wg.Go(func() { found[i], errs[i] = find.all(ctx, addr) })
	}
	wg.Wait()
	var all []string
	for i, addr := range named {
		if errs[i] == nil {
			known[addr] = found[i]
		}
		all = append(all, known[addr]...)
	}
	return all, errors.Join(errs...)
}

// all returns all addresses of host:port.
func (find lookup) all(ctx context.Context, addr string) ([]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}
	ips, err := find(ctx, host)
	var all []string
	for _, ip := range ips {
		all = append(all, net.JoinHostPort(ip, port))
	}
	return all, err
}

// alone reports whether the settings name no name server.
func (c *Config) alone() bool { return len(addresses(c.NamesrvAddr)) == 0 && !c.ByAddressServer }

// update finds the current name servers and registers with them. If it finds none, the
// earlier ones stay.
func (n *nameServers) update(stop <-chan struct{}) {
	n.locating.Lock()
	defer n.locating.Unlock()
	ctx, cancel := task.Until(stop)
	defer cancel()
	ctx, cancel = context.WithTimeout(ctx, askTimeout)
	defer cancel()
	addrs, err := n.locate(ctx)
	if err != nil {
		n.log.Warn("name servers not found", "err", err)
		if len(addrs) == 0 {
			return
		}
	}
	n.open(addrs, stop)
}

// addresses returns the current name servers.
func (n *nameServers) addresses() []string {
	var all []string
	for _, l := range n.current() {
		all = append(all, l.addr)
	}
	return all
}
