package config

import (
	"cmp"
	"context"
	"errors"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"

	"rmqbench/refbroker/internal/conf"
	"rmqbench/refbroker/protocol"
)

// HostPort joins a host and a port. The host may be an IPv6 address in brackets, because Java needs the brackets in
// brokerIP1 and brokerIP2.
func HostPort(host string, port uint16) string {
	return net.JoinHostPort(BareHost(host), strconv.Itoa(int(port)))
}

// BareHost returns a host without brackets.
func BareHost(host string) string {
	return strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
}

// localAddress returns the address at which other hosts most likely reach this host, in Java's form.
func localAddress() string {
	var likely, others []netip.Addr
	links, _ := net.Interfaces() // without interfaces, chooseAddress returns the loopback address
	for _, link := range links {
		_, err := os.Stat("/sys/class/net/" + link.Name + "/bridge")
		switch {
		case link.Flags&net.FlagUp == 0:
		case isRoutable(link.Flags, err == nil):
			likely = append(likely, addressesOf(&link)...)
		default:
			others = append(others, addressesOf(&link)...)
		}
	}

	best := chooseAddress(likely, others)
	if best.Is6() {
		return "[" + best.String() + "]"
	}
	return best.String()
}

// isRoutable reports whether an interface is likely to lead to other hosts. Most bridges lead only
// to containers, and a point-to-point link only to one peer.
func isRoutable(flags net.Flags, bridge bool) bool {
	return flags&net.FlagPointToPoint == 0 && !bridge
}

// AdvertisesLoopback reports whether the broker listens on external addresses but advertises a loopback
// address, which other hosts cannot use.
func (c *Config) AdvertisesLoopback() bool {
	advertised, err := netip.ParseAddr(BareHost(c.BrokerIP1))
	bound, _ := netip.ParseAddr(BareHost(c.BindAddress)) // a host name does not count as loopback
	return err == nil && advertised.IsLoopback() && !bound.IsLoopback()
}

func addressesOf(link *net.Interface) []netip.Addr {
	var all []netip.Addr
	found, _ := link.Addrs() // an interface without addresses is skipped
	for _, a := range found {
		if n, ok := a.(*net.IPNet); ok {
			addr, _ := netip.AddrFromSlice(n.IP)
			all = append(all, addr.Unmap())
		}
	}

	return all
}

// chooseAddress returns the address to advertise. Among likely, the addresses of routable interfaces, it prefers the last
// public IPv4 address (as Java does), then the first private IPv4 address, then the first IPv6 address. If likely has no
// usable address, for example because the network card is part of a bridge, it chooses among others. The last resort is
// the loopback address.
func chooseAddress(likely, others []netip.Addr) netip.Addr {
	best := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	rank := 0
	for _, a := range likely {
		r := 1
		switch {
		case !a.IsGlobalUnicast():
			continue
		case a.Is4() && a.IsPrivate():
			r = 2
		case a.Is4():
			r = 3
		}

		if r > rank || r == 3 {
			best, rank = a, r
		}
	}

	if rank == 0 && len(others) > 0 {
		return chooseAddress(others, nil)
	}
	return best
}

// LocateSettings configure the discovery of name servers and controllers by DNS or by an address server.
type LocateSettings struct {
	ByDNS             bool   `conf:"fetchNameSrvAddrByDnsLookup"`     // all addresses of the names in namesrvAddr
	ControllersByDNS  bool   `conf:"fetchControllerAddrByDnsLookup"`  // all addresses of the names in controllerAddr
	ByAddressServer   bool   `conf:"fetchNamesrvAddrByAddressServer"` // if namesrvAddr is empty
	LocateInterval    int64  `conf:"fetchNamesrvAddrInterval"`        // ms between two look-ups of any kind
	AddressServer     string `conf:"rmqAddressServerDomain"`          // host or host:port
	AddressServerPage string `conf:"rmqAddressServerSubGroup"`        // the page with the list

	// Java's system properties, which apply where the two settings above are empty.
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

// FindNameServers returns the addresses of the name servers, and an error if some could not be resolved. known caches the
// last addresses of each name, which are used while the name's lookup fails.
func (c *Config) FindNameServers(ctx context.Context, find Resolver, known map[string][]string) ([]string, error) {
	named := protocol.SplitList(c.NamesrvAddr, ";")
	switch {
	case len(named) == 0 && c.ByAddressServer:
		server, page := c.ListedAt()
		return conf.FetchNameServers(ctx, c.Hooks.Network, server, page)
	case !c.ByDNS:
		return named, nil
	}

	return find.resolveAll(ctx, named, known)
}

// FindControllers is FindNameServers for the controllers. The result is sorted and has no duplicates.
func (c *Config) FindControllers(ctx context.Context, find Resolver, known map[string][]string) ([]string, error) {
	all := c.controllerAddrs()
	var err error
	if c.ControllersByDNS {
		all, err = Resolver(find.preferIPv4).resolveAll(ctx, all, known)
	}
	slices.Sort(all)
	return slices.Compact(all), err
}

// Resolver returns the addresses of a host.
type Resolver func(ctx context.Context, host string) ([]string, error)

// preferIPv4 returns only the IPv4 addresses of a host that has both kinds. A master needs responses from a majority of
// the controllers, so each controller must count only once.
func (resolve Resolver) preferIPv4(ctx context.Context, host string) ([]string, error) {
	all, err := resolve(ctx, host)
	if v4 := slices.DeleteFunc(slices.Clone(all), func(ip string) bool { return strings.Contains(ip, ":") }); len(v4) > 0 {
		all = v4
	}
	return all, err
}

// resolveAll resolves a list of host:port. FindNameServers describes known and the error.
func (resolve Resolver) resolveAll(ctx context.Context, named []string, known map[string][]string) ([]string, error) {
	found := make([][]string, len(named))
	errs := make([]error, len(named))
	var wg sync.WaitGroup
	for i, addr := range named { // concurrently, so that a slow look-up does not delay the others
		wg.Go(func() { found[i], errs[i] = resolve.resolve(ctx, addr) })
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

// resolve returns all addresses of host:port.
func (resolve Resolver) resolve(ctx context.Context, addr string) ([]string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return nil, err
	}

	ips, err := resolve(ctx, host)
	var all []string
	for _, ip := range ips {
		all = append(all, net.JoinHostPort(ip, port))
	}

	return all, err
}

// IsStandalone reports whether no name server is configured.
func (c *Config) IsStandalone() bool {
	return len(protocol.SplitList(c.NamesrvAddr, ";")) == 0 && !c.ByAddressServer
}
