package wire

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Service is what listens on a port. Its value describes that in a sentence: "ADDRESS is a broker".
type Service string

// Translatable returns the service for a message.
func (s Service) Translatable() i18n.Message { return i18n.Phrase(string(s)) }

// The services that Identify tells apart.
const (
	ServiceNameServer Service = "a name server"
	ServiceBroker     Service = "a broker"
	ServiceProxy      Service = "the remoting port of a proxy"
	ServiceSecured    Service = "a broker or proxy with access control" // which denies what would tell them apart
	ServiceController Service = "a controller"
	ServiceGRPC       Service = "a gRPC proxy"
	ServiceHTTP       Service = "an HTTP server"
	ServiceUnknown    Service = "a service that responds to neither remoting nor gRPC"
)

// identifyTimeout bounds one attempt to identify a port.
const identifyTimeout = 5 * time.Second

// Identify finds out what listens at addr, and whether it responded over TLS. It first tries the TLS setting of a
// and then the other one. The remoting port of Java's proxy also serves gRPC; preferGRPC decides what it counts as.
// Identify sends only requests that any client may send. An error means that there is no connection, or that one
// side does not trust the other's certificate.
func (a Access) Identify(ctx context.Context, addr string, preferGRPC bool) (_ Service, overTLS bool, _ error) {
	other := Access{Credentials: a.Credentials}
	if a.TLS == nil {
		other.TLS = &tls.Config{InsecureSkipVerify: true} //nolint:gosec // only to learn that the port requires TLS
	}

	for _, access := range []Access{a, other} {
		askedForCertificate := access.watchCertificateRequests()
		service, isSilent, err := access.probeProtocols(ctx, addr, preferGRPC)

		switch {
		case err != nil:
			return "", false, err
		case service != ServiceUnknown:
			return service, access.TLS != nil, nil
		case !isSilent && askedForCertificate.Load():
			return "", true, i18n.Errorf("%s: %w", addr, ErrClientCertificate)
		case isSilent && access.TLS == nil: // a port that requires TLS would have closed the connection
			return ServiceUnknown, a.TLS != nil, nil
		}
	}

	return ServiceUnknown, a.TLS != nil, nil
}

// probeProtocols tries remoting and HTTP/2 with the TLS setting of a. isSilent says that both attempts timed out. It
// returns an error only if no further attempt can succeed.
func (a Access) probeProtocols(ctx context.Context, addr string, preferGRPC bool) (_ Service, isSilent bool, _ error) {
	probes := []func(context.Context, string) (Service, error){a.probeRemoting, a.probeHTTP2}
	if preferGRPC {
		slices.Reverse(probes)
	}

	isSilent = true
	for _, probe := range probes {
		attempt, cancel := context.WithTimeout(ctx, identifyTimeout)
		service, err := probe(attempt, addr)
		isSilent = isSilent && attempt.Err() != nil
		cancel()

		if err == nil {
			return service, false, nil
		}
		if isDialError(err) || isUntrusted(err) || ctx.Err() != nil {
			return "", false, err
		}
	}

	return ServiceUnknown, isSilent, nil
}

func isDialError(err error) bool {
	op, ok := errors.AsType[*net.OpError](err)
	return ok && op.Op == "dial"
}

// ErrClientCertificate says that a server has asked for the client's certificate, and has then closed the connection.
var ErrClientCertificate = i18n.Errorf("the server asked for a client certificate, and closed the connection")

// watchCertificateRequests gives a its own TLS configuration, which records whether a server has asked for a certificate. That is
// the only reliable sign, because with TLS 1.3 the handshake succeeds before the server refuses, and its alert may get lost.
func (a *Access) watchCertificateRequests() *atomic.Bool {
	asked := new(atomic.Bool)
	if a.TLS == nil {
		return asked
	}

	get := a.TLS.GetClientCertificate
	a.TLS = a.TLS.Clone()
	a.TLS.GetClientCertificate = func(request *tls.CertificateRequestInfo) (*tls.Certificate, error) {
		asked.Store(true)
		if get == nil {
			return new(tls.Certificate), nil
		}
		return get(request)
	}
	return asked
}

func isUntrusted(err error) bool {
	return errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.CertificateInvalidError))
}

// probeRemoting tells nodes apart by the requests that they do not implement: only name servers and proxies have
// routes, and only brokers and proxies have clients.
func (a Access) probeRemoting(ctx context.Context, addr string) (Service, error) {
	client := remoting.NewClient(remoting.ClientOptions{
		Credentials: a.Credentials,
		TLS:         a.TLS,
		DialTimeout: identifyTimeout,
		Log:         slog.New(slog.DiscardHandler),
	})
	defer client.Close()

	request := func(cmd *protocol.Command) func() (*protocol.Command, error) {
		call := sync.OnceValues(func() (*protocol.Command, error) { return client.Invoke(ctx, addr, cmd) })
		go call() //nolint:errcheck // the caller gets the result
		return call
	}

	routeResponse := request(protocol.NewRequest(protocol.CodeGetRouteInfoByTopic,
		&protocol.GetRouteInfoRequestHeader{Topic: protocol.TopicAutoCreate}))
	clientResponse := request(protocol.NewRequest(protocol.CodeUnregisterClient,
		&protocol.UnregisterClientRequestHeader{ClientID: clientID("rmqbench-identify")}))

	// Version 4 has no proxies, and its nodes do not respond to requests that they lack.
	isVersion4 := func(r *protocol.Command) bool {
		return r != nil && strings.HasPrefix(protocol.VersionName(r.Version), "V4_")
	}

	routeReply, err := routeResponse()
	if isVersion4(routeReply) && (routeReply.Status == protocol.RespSuccess || routeReply.Status == protocol.RespTopicNotExist) {
		return ServiceNameServer, nil
	}

	clientReply, clientErr := clientResponse()
	if routeReply == nil && isVersion4(clientReply) {
		return ServiceBroker, nil
	}
	if err = cmp.Or(err, clientErr); err != nil {
		return "", err
	}

	switch routes, clients := responseError(routeReply), responseError(clientReply); {
	case isUnsupported(routes) && isUnsupported(clients):
		return ServiceController, nil
	case isUnsupported(routes):
		return ServiceBroker, nil
	case isUnsupported(clients):
		return ServiceNameServer, nil
	case errors.Is(routes, driver.ErrUnauthenticated):
		return ServiceSecured, nil
	}

	return ServiceProxy, nil
}

func isUnsupported(err error) bool {
	return protocol.IsResponseError(err, protocol.RespRequestCodeNotSupported)
}

// probeHTTP2 sends the preface of HTTP/2 with empty settings (RFC 9113, 3.4). A gRPC server responds with its own
// settings, and an HTTP/1 server with an error.
func (a Access) probeHTTP2(ctx context.Context, addr string) (Service, error) {
	const emptySettings = "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	conn, err := new(net.Dialer).DialContext(ctx, "tcp", addr)
	if err != nil {
		return "", err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.SetDeadline(time.Now()) })()

	stream := io.ReadWriter(conn)
	if a.TLS != nil {
		config := a.TLS.Clone()
		config.NextProtos = []string{"h2", "http/1.1"}
		config.ServerName, _, _ = net.SplitHostPort(addr)
		stream = tls.Client(conn, config)
	}

	head := make([]byte, len(emptySettings))
	if _, err = io.WriteString(stream, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+emptySettings); err == nil {
		_, err = io.ReadFull(stream, head)
	}

	switch {
	case err != nil:
		return "", err
	case string(head[3:]) == emptySettings[3:]: // all but the length
		return ServiceGRPC, nil
	case bytes.HasPrefix(head, []byte("HTTP/")):
		return ServiceHTTP, nil
	}

	return "", i18n.Errorf("the response is not HTTP")
}

// Advertised returns the addresses that the route of a topic at addr gives for its masters, by broker name.
func (i *Inspector) Advertised(ctx context.Context, addr, topic string) (map[string]string, error) {
	data, err := nodeAt(i.client, addr).Route(ctx, topic)
	masters := map[string]string{}
	for _, b := range data.BrokerDatas {
		if master := b.BrokerAddrs[protocol.MasterID]; master != "" {
			masters[b.BrokerName] = master
		}
	}
	return masters, err
}

// proxyRequests has, for each feature that a proxy's remoting port may lack, a request that only proxies with the
// feature implement.
var proxyRequests = map[workloads.Feature]protocol.RequestCode{
	workloads.PopMode:    protocol.CodeQueryAssignment,
	workloads.Priorities: protocol.CodeQueryAssignment,
	workloads.Requests:   protocol.CodeSendReplyMessageV2,
}

// ProxyLacks reports whether the remoting port of the proxy at addr is known not to offer a feature. The request
// by which it finds out is empty, so it has no effect.
func (i *Inspector) ProxyLacks(ctx context.Context, addr string, f workloads.Feature) bool {
	code, optional := proxyRequests[f]
	if !optional {
		return false
	}
	_, err := invoke(ctx, i.client, addr, &protocol.Command{Code: code})
	return isUnsupported(err)
}
