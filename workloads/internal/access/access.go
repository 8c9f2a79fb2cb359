// Package access turns the credentials and TLS files of a profile into the settings of clients, and explains the errors
// with which a target refuses them. It keeps no state.
package access

import (
	"cmp"
	"crypto/tls"
	"errors"
	"os"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/usage"
)

// SecretKeyEnv is the environment variable from which rmqbench fills Credentials.SecretKey, and which
// error messages recommend. A command line would be visible to all users of the machine.
const SecretKeyEnv = option.SecretKeyEnv

// Access says how the clients of a run sign and encrypt their requests.
type Access struct {
	Load  wire.Access // for producers and consumers
	Admin wire.Access // for all other requests
}

// Resolve completes the credentials in p, so that the brokers that the run starts know the user, and returns the Access
// for them. accessKey and secretKey apply where p has none. broker holds the overrides of broker settings. Every error
// wraps usage.Err.
func Resolve(p *profiles.Profile, accessKey, secretKey string, broker map[string]string) (Access, error) {
	p.Access.AccessKey = cmp.Or(p.Access.AccessKey, accessKey)
	if p.Access.AccessKey != "" {
		p.Access.SecretKey = cmp.Or(p.Access.SecretKey, secretKey)
	}

	if err := cmp.Or(wire.CheckFrameLimit(), checkComplete(&p.Access)); err != nil {
		return Access{}, usage.Wrap(err)
	}
	if err := checkUser(p, broker); err != nil {
		return Access{}, usage.Wrap(err)
	}

	resolved, err := New(p)
	return resolved, usage.Wrap(err)
}

// checkComplete returns an error if a setting lacks another one that it needs.
func checkComplete(a *profiles.Access) error {
	switch {
	case a.AccessKey != "" && a.SecretKey == "":
		return i18n.Errorf("the secret key of %s is missing: put it into the environment variable %s, "+
			"or into a profile file as secretKey", a.AccessKey, option.SecretKey)
	case a.AccessKey == "" && a.SecretKey != "":
		return i18n.Errorf("there is a secretKey without an accessKey: add %s accessKey=NAME", option.Set)
	case a.CA != "" && !a.TLS:
		return i18n.Errorf("tlsCA needs TLS: add %s tls=true", option.Set)
	case (a.Cert == "") != (a.Key == ""):
		return i18n.Errorf("a client certificate needs both tlsCert=FILE and tlsKey=FILE")
	case a.Cert != "" && !a.TLS:
		return i18n.Errorf("tlsCert needs TLS: add %s tls=true", option.Set)
	}
	return nil
}

func checkUser(p *profiles.Profile, broker map[string]string) error {
	err := p.CheckUser(broker)
	if errors.Is(err, target.ErrNoUser) {
		return i18n.Errorf("%w: add %s accessKey=NAME, and a secret key in %s; the brokers are started with that user",
			err, option.Set, option.SecretKey)
	}
	return err
}

// New returns the Access of a profile whose credentials are complete. A client-only run never acts as the admin user.
func New(p *profiles.Profile) (Access, error) {
	ofLoad, err := newClientAccess(p.Access)
	if err != nil {
		return Access{}, err
	}

	admin := p.Access
	if p.AdminAccess.AccessKey != "" && !p.ClientOnly() {
		admin.AccessKey = p.AdminAccess.AccessKey
		admin.SecretKey = p.AdminAccess.SecretKey
	}

	ofAdmin, err := newClientAccess(admin)
	return Access{Load: ofLoad, Admin: ofAdmin}, err
}

// newClientAccess loads the TLS files that a names, and returns the access settings for clients.
func newClientAccess(a profiles.Access) (wire.Access, error) {
	access, err := wire.NewAccess(a.AccessKey, a.SecretKey, a.TLS, a.CA)
	if err != nil {
		return access, i18n.Errorf("tlsCA: %w", err)
	}
	if a.Cert == "" {
		return access, nil
	}

	pair, err := loadKeyPair(a)
	if err != nil {
		return access, i18n.Errorf("tlsCert and tlsKey must be PEM files with a certificate and its unencrypted key: %w", err)
	}

	// With Config.Certificates, the client would withhold a certificate whose issuer the server does not list, and the
	// server would report that the client has no certificate.
	access.TLS.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &pair, nil }
	return access, nil
}

func loadKeyPair(a profiles.Access) (tls.Certificate, error) {
	chain, err := os.ReadFile(a.Cert)
	if err != nil {
		return tls.Certificate{}, err
	}
	key, err := a.ReadKey()
	if err != nil {
		return tls.Certificate{}, err
	}
	return tls.X509KeyPair(chain, []byte(key))
}

// CheckDriver returns a usage error if p has TLS files that the driver with a name and these capabilities would ignore.
func CheckDriver(p *profiles.Profile, name string, capabilities driver.Capabilities) error {
	switch {
	case !capabilities.SkipsTLSVerification:
	case p.Access.CA != "":
		return usage.Errorf("tlsCA: the driver %s does not verify certificates; omit tlsCA, or use %s wire", name, option.Driver)
	case p.Access.Cert != "":
		return usage.Errorf("tlsCert: the driver %s cannot present a certificate; use %s wire", name, option.Driver)
	}
	return nil
}
