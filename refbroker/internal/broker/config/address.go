package config

import (
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
)

// HostPort joins a host and a port. The host may be an IPv6 address in brackets, because Java
// needs them in brokerIP1 and brokerIP2.
func HostPort(host string, port uint16) string {
	return net.JoinHostPort(BareHost(host), strconv.Itoa(int(port)))
}

// BareHost returns a host without brackets.
func BareHost(host string) string {
	return strings.TrimSuffix(strings.TrimPrefix(host, "["), "]")
}

// localAddress returns the address at which other hosts most likely reach this one, in Java's
// form.
func localAddress() string {
	var likely, others []netip.Addr
	links, _ := net.Interfaces() // without any, chooseAddress returns the loopback address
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
	told, err := netip.ParseAddr(BareHost(c.BrokerIP1))
	listens, _ := netip.ParseAddr(BareHost(c.BindAddress)) // a host name does not count as loopback
	return err == nil && told.IsLoopback() && !listens.IsLoopback()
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

// chooseAddress returns the address to advertise. Among likely, the addresses of routable interfaces, it
// prefers the last public IPv4 address (as Java does), then the first private one, then the first IPv6 address.
// If there is none, for example because the network card is part of a bridge, it chooses among others. The last
// resort is the loopback address.
func chooseAddress(likely, others []netip.Addr) netip.Addr {
	best, rank := netip.AddrFrom4([4]byte{127, 0, 0, 1}), 0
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
