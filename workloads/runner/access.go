package runner

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"strings"
	"syscall"

	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/results/i18n"
	"rmqbench/results/secret"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// SecretKeyEnv is the environment variable from which rmqbench fills Credentials.SecretKey, and which
// error messages recommend. A command line would be visible to all users of the machine.
const SecretKeyEnv = "RMQBENCH_SECRET_KEY"

// Credentials identify the user on a target with access control. The profile and Options.Set take
// precedence. SecretKey is ignored if there is no access key.
type Credentials struct{ AccessKey, SecretKey string }

// resolve completes the credentials in p, so that started brokers know the user, and returns how
// clients connect. broker holds the overrides of broker settings.
func (c Credentials) resolve(p *profiles.Profile, broker map[string]string) (access wire.Access, err error) {
	if err := wire.CheckFrameLimit(); err != nil {
		return access, err
	}
	a := &p.Access
	if a.AccessKey = cmp.Or(a.AccessKey, c.AccessKey); a.AccessKey != "" {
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
	}
	if err := p.CheckUser(broker); errors.Is(err, target.ErrNoUser) {
		return access, i18n.Errorf("%w: add --set accessKey=NAME, and a secret key in %s; the brokers are started with that user",
			err, SecretKeyEnv)
	} else if err != nil {
		return access, err
	}
	if access, err = wire.NewAccess(a.AccessKey, a.SecretKey, a.TLS, a.CA); err != nil {
		return access, i18n.Errorf("tlsCA: %w", err)
	}
	return access, nil
}

// adminAccess returns how admin clients connect. The credentials of p must be resolved.
func adminAccess(p *profiles.Profile) (wire.Access, error) {
	user := p.AdminAccess
	if user.AccessKey == "" || p.ClientOnly() {
		user = p.Access
	}
	return wire.NewAccess(user.AccessKey, user.SecretKey, p.Access.TLS, p.Access.CA)
}

// RedactSets returns path=value overrides as they are recorded. Secrets are concealed, and secretKey is
// dropped, so that a series does not depend on where the key comes from.
func RedactSets(sets []string) []string {
	redacted := []string{}
	for _, set := range sets {
		if !strings.HasPrefix(set, "secretKey=") {
			redacted = append(redacted, secret.ConcealSet(set))
		}
	}
	return redacted
}

// recordAccess adds to the recorded settings whether clients used credentials and TLS.
func recordAccess(all map[string]string, a *profiles.Access) {
	if a.AccessKey != "" {
		all["accessKey"] = secret.Concealed
	}
	if a.TLS {
		all["tls"] = "true"
	}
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
		help = i18n.Sprintf("access control does not know the user: check accessKey, and the secret key in %s or the profile", SecretKeyEnv)
	case errors.Is(err, driver.ErrForbidden) && p.IsPeer():
		help = i18n.Sprintf("access control denies the request: the user must be allowed to create, use and delete topics named rmqbench-…")
	case errors.Is(err, driver.ErrForbidden) && p.ClientOnly():
		help = i18n.Sprintf(
			"access control denies the request: producers need Pub on their topic, and consumers Sub on their topic and group")
	case errors.Is(err, driver.ErrForbidden):
		help = i18n.Sprintf(
			"access control denies the request: docs/security.md lists the permissions that rmqbench needs; an account that may " +
				"only publish and subscribe can use existing topics and groups in client-only mode, with --set provision=false")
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
