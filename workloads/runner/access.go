package runner

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log/slog"
	"net"
	"strings"
	"syscall"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/language"
)

// SecretKeyEnv is the environment variable from which rmqbench fills Credentials.SecretKey, and which
// error messages recommend. A command line would be visible to all users of the machine.
const SecretKeyEnv = "RMQBENCH_SECRET_KEY"

// Credentials identify the user on a target with access control. The profile and Options.Set take
// precedence. SecretKey is ignored if there is no access key.
type Credentials struct{ AccessKey, SecretKey string }

// resolve completes the credentials in p, so that the brokers that the run starts know the user, and returns the access
// settings for clients. broker holds the overrides of broker settings.
func (c Credentials) resolve(p *profiles.Profile, broker map[string]string) (access wire.Access, err error) {
	if err := wire.CheckFrameLimit(); err != nil {
		return access, err
	}

	a := &p.Access
	a.AccessKey = cmp.Or(a.AccessKey, c.AccessKey)
	if a.AccessKey != "" {
		a.SecretKey = cmp.Or(a.SecretKey, c.SecretKey)
	}

	switch {
	case a.AccessKey != "" && a.SecretKey == "":
		return access, i18n.Errorf("the secret key of %s is missing: put it into the environment variable %s, "+
			"or into a profile file as secretKey", a.AccessKey, SecretKeyEnv)
	case a.AccessKey == "" && a.SecretKey != "":
		return access, i18n.Errorf("there is a secretKey without an accessKey: add --set accessKey=NAME")
	case a.CA != "" && !a.TLS:
		return access, i18n.Errorf("tlsCA needs TLS: add --set tls=true")
	case (a.Cert == "") != (a.Key == ""):
		return access, i18n.Errorf("a client certificate needs both tlsCert=FILE and tlsKey=FILE")
	case a.Cert != "" && !a.TLS:
		return access, i18n.Errorf("tlsCert needs TLS: add --set tls=true")
	}

	if err := p.CheckUser(broker); errors.Is(err, target.ErrNoUser) {
		return access, i18n.Errorf("%w: add --set accessKey=NAME, and a secret key in %s; the brokers are started with that user",
			err, SecretKeyEnv)
	} else if err != nil {
		return access, err
	}

	return newAccess(*a)
}

// newAccess loads the TLS files that a names, and returns the access settings for clients.
func newAccess(a profiles.Access) (wire.Access, error) {
	access, err := wire.NewAccess(a.AccessKey, a.SecretKey, a.TLS, a.CA)
	if err != nil {
		return access, i18n.Errorf("tlsCA: %w", err)
	} else if a.Cert == "" {
		return access, nil
	}

	pair, err := tls.LoadX509KeyPair(a.Cert, a.Key)
	if err != nil {
		return access, i18n.Errorf("tlsCert and tlsKey must be PEM files with a certificate and its unencrypted key: %w", err)
	}

	// With Config.Certificates, the client would withhold a certificate whose issuer the server does not list, and the
	// server would report that the client has no certificate.
	access.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return access, nil
}

// adminAccess returns how admin clients connect. The credentials of p must be resolved.
func adminAccess(p *profiles.Profile) (wire.Access, error) {
	a := p.Access
	if p.AdminAccess.AccessKey != "" && !p.ClientOnly() {
		a.AccessKey = p.AdminAccess.AccessKey
		a.SecretKey = p.AdminAccess.SecretKey
	}
	return newAccess(a)
}

// connectAdmin returns an admin client for the cluster that o.Profile and o.Set describe. The caller must close the client.
// If the target is not an external RocketMQ cluster with known name servers, the argument unsuitable is returned as the
// error.
func connectAdmin(o Options, unsuitable error) (*Job, *wire.Admin, error) {
	if p, err := profiles.Load(cmp.Or(o.Profile, profiles.DefaultName)); err == nil &&
		(p.Kind != profiles.External || !p.System.HasNameServers()) {
		return nil, nil, unsuitable
	}

	o.Workload, o.Driver = language.LibraryPrefix+"smoke", wire.Name // required by Prepare, but never run
	j, err := Prepare(o)
	if err != nil {
		return nil, nil, err
	} else if len(j.Profile.NameServers) == 0 {
		return nil, nil, unsuitable
	}

	admin, err := wire.NewAdmin(wire.Options{
		NameServers: j.Profile.NameServers,
		Cluster:     j.Profile.Cluster,
		Access:      j.adminAccess,
		Log:         slog.New(slog.DiscardHandler),
	})
	return j, admin, err
}

// explainAuthError prefixes an authentication, authorization or TLS error with advice. It returns other errors
// unchanged.
func explainAuthError(err error, p *profiles.Profile) error {
	a := &p.Access
	var help i18n.Message
	switch {
	case errors.Is(err, driver.ErrUnauthenticated) && a.AccessKey == "":
		help = i18n.Sprintf("the target has access control: add --set accessKey=NAME, and put the secret key of that user into %s",
			SecretKeyEnv)
	case errors.Is(err, driver.ErrUnauthenticated):
		help = i18n.Sprintf("access control does not know the user: check accessKey, and the secret key in %s or the profile",
			SecretKeyEnv)
	case errors.Is(err, driver.ErrForbidden) && !p.IsRocketMQ():
		help = i18n.Sprintf(
			"access control denies the request: the user must be allowed to create, use and delete topics named rmqbench-…")
	case errors.Is(err, driver.ErrForbidden) && p.ClientOnly():
		help = i18n.Sprintf(
			"access control denies the request: producers need Pub on their topic, and consumers Sub on their topic and group")
	case errors.Is(err, driver.ErrForbidden):
		help = i18n.Sprintf(
			"access control denies the request: docs/reference/security.md lists the permissions that rmqbench needs; an " +
				"account that may " +
				"only publish and subscribe can use existing topics and groups in client-only mode, with --set provision=false")
	case isCertificateRefused(err) && a.Cert != "":
		help = i18n.Sprintf("the target does not accept the certificate in tlsCert: check its issuer and its validity")
	case isCertificateRefused(err):
		help = i18n.Sprintf("the target requires a client certificate: add --set tls=true --set tlsCert=FILE --set tlsKey=FILE")
	case errors.As(err, new(x509.UnknownAuthorityError)):
		help = i18n.Sprintf("no authority in tlsCA has signed the target's certificate")
	case a.TLS && (errors.As(err, new(tls.RecordHeaderError)) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		help = i18n.Sprintf("the target does not use TLS: omit tls=true")
	case !a.TLS && errors.Is(err, wire.ErrConnectionClosed):
		help = i18n.Sprintf("the target closes connections: if it requires TLS, add --set tls=true")
	default:
		return err
	}

	return i18n.Errorf("%s (%w)", help, err)
}

// isCertificateRefused reports whether a server has ended the handshake because of the client's certificate or the lack of a
// certificate. Package tls has no exported type for the alerts that a peer sends.
func isCertificateRefused(err error) bool {
	alert, ok := errors.AsType[*net.OpError](err)
	return errors.Is(err, wire.ErrClientCertificate) ||
		(ok && alert.Op == "remote error" && strings.Contains(alert.Err.Error(), "certificate"))
}
