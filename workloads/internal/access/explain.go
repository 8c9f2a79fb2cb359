package access

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"net"
	"strings"
	"syscall"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// Explain prefixes an authentication, authorization or TLS error with advice. It returns other errors unchanged.
func Explain(err error, p *profiles.Profile) error {
	advice := i18n.Or(adviseOnCredentials(err, p), adviseOnTLS(err, &p.Access))
	if advice.IsZero() {
		return err
	}
	return i18n.Errorf("%s (%w)", advice, err)
}

func adviseOnCredentials(err error, p *profiles.Profile) i18n.Message {
	switch {
	case errors.Is(err, driver.ErrUnauthenticated) && p.Access.AccessKey == "":
		return i18n.Sprintf("the cluster has access control: add %s accessKey=NAME, and put the secret key of that "+
			"user into %s", option.Set, option.SecretKey)
	case errors.Is(err, driver.ErrUnauthenticated):
		return i18n.Sprintf("access control does not know the user: check accessKey, and the secret key in %s or the profile",
			option.SecretKey)
	case !errors.Is(err, driver.ErrForbidden):
		return i18n.None
	case !p.IsRocketMQ():
		return i18n.Sprintf("access control denies the request: " +
			"the user must be allowed to create, use and delete topics named rmqbench-…")
	case p.ClientOnly():
		return i18n.Sprintf("access control denies the request: " +
			"producers need Pub on their topic, and consumers Sub on their topic and group")
	}

	return i18n.Sprintf("access control denies the request: docs/reference/security.md lists the permissions that rmqbench "+
		"needs; an account that may only publish and subscribe can use existing topics and groups in client-only mode, "+
		"with %s provision=false", option.Set)
}

func adviseOnTLS(err error, a *profiles.Access) i18n.Message {
	switch {
	case isCertificateRefused(err) && a.Cert != "":
		return i18n.Sprintf("the cluster does not accept the certificate in tlsCert: check its issuer and its validity")
	case isCertificateRefused(err):
		return i18n.Sprintf("the cluster requires a client certificate: add %s tls=true %s tlsCert=FILE %s tlsKey=FILE",
			option.Set, option.Set, option.Set)
	case errors.As(err, new(x509.UnknownAuthorityError)):
		return i18n.Sprintf("no authority in tlsCA has signed the cluster's certificate")
	case a.TLS && (errors.As(err, new(tls.RecordHeaderError)) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		return i18n.Sprintf("the cluster does not use TLS: omit tls=true")
	case !a.TLS && errors.Is(err, wire.ErrConnectionClosed):
		return i18n.Sprintf("the cluster closes connections: if it requires TLS, add %s tls=true", option.Set)
	}
	return i18n.None
}

// isCertificateRefused reports whether a server has ended the handshake because of the client's certificate or the lack of a
// certificate. Package tls has no exported type for the alerts that the other side sends.
func isCertificateRefused(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, wire.ErrClientCertificate) ||
		(ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate"))
}
