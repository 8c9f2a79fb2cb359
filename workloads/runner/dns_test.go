package runner

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
)

// hostNames has the IP addresses of the host names that the tests of this package can resolve, as []netip.Addr.
var hostNames sync.Map

// useFakeDNS replaces the resolver of the process, which is the only one that client-go uses.
func useFakeDNS() {
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go serveDNS(server)
		return client, nil
	}}
}

func setHostName(name string, ips ...string) {
	var addrs []netip.Addr
	for _, ip := range ips {
		addrs = append(addrs, netip.MustParseAddr(ip))
	}
	hostNames.Store(name, addrs)
}

// serveDNS responds to one query as over TCP, where each message has its length before it (RFC 1035, 4.2.2).
func serveDNS(conn net.Conn) {
	defer conn.Close()

	var length uint16
	if binary.Read(conn, binary.BigEndian, &length) != nil {
		return
	}
	query := make([]byte, length)
	if _, err := io.ReadFull(conn, query); err != nil {
		return
	}

	response := respondToQuery(query)
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(response))), response...))
}

func respondToQuery(query []byte) []byte {
	const headerSize, typeA, nameError = 12, 1, 3

	var labels []string
	end := headerSize
	for ; query[end] != 0; end += 1 + int(query[end]) {
		labels = append(labels, string(query[end+1:][:query[end]]))
	}
	typeAndClass := query[end+1 : end+5]

	// The response repeats the ID and the question, and says that recursion was desired and is available.
	response := slices.Concat(query[:2], []byte{0x81, 0x80, 0, 1, 0, 0, 0, 0, 0, 0}, query[headerSize:end+5])
	addrs, isKnown := hostNames.Load(strings.Join(labels, "."))
	if !isKnown {
		response[3] |= nameError
		return response
	}

	for _, ip := range addrs.([]netip.Addr) {
		if ip.Is4() == (typeAndClass[1] == typeA) {
			nameOfQuestion := []byte{0xc0, headerSize}
			ttlAndLength := []byte{0, 0, 0, 0, 0, byte(ip.BitLen() / 8)}
			response = slices.Concat(response, nameOfQuestion, typeAndClass, ttlAndLength, ip.AsSlice())
			response[7]++ // the number of answers
		}
	}
	return response
}
