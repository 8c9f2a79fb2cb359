package main

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"syscall"

	"rmqbench/profiles"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// envSecret has the secret key. On a command line everybody on the machine could read it.
const envSecret = "RMQBENCH_SECRET_KEY"

// access works out with which key and certificates clients connect to a target. If the
// target is not external, the brokers are started with these settings, and the profile
// gets the secret key.
func (s *state) access(p *profiles.Profile, broker map[string]string) (wire.Access, error) {
	if _, err := remoting.FrameLimit(); err != nil {
		return wire.Access{}, err
	}
	a := &p.Access
	if a.AccessKey != "" && a.SecretKey == "" {
		a.SecretKey = s.getenv(envSecret)
	}
	var out wire.Access
	switch {
	case a.AccessKey != "" && a.SecretKey == "":
		return out, fmt.Errorf("the secret key of %s is missing: put it into the environment variable %s, or into a profile file as secretKey", a.AccessKey, envSecret)
	case a.AccessKey == "" && a.SecretKey != "":
		return out, errors.New("there is a secretKey without an accessKey: add --set accessKey=NAME")
	case a.AccessKey == "" && p.Authenticates(broker):
		return out, fmt.Errorf("brokers with authenticationEnabled let in only known users: add --set accessKey=NAME, and a secret key in %s; the brokers are started with that user", envSecret)
	case a.CA != "" && !a.TLS:
		return out, errors.New("tlsCA needs TLS: add --set tls=true")
	}
	if a.AccessKey != "" {
		out.Credentials = &protocol.Credentials{AccessKey: a.AccessKey, SecretKey: a.SecretKey}
	}
	if !a.TLS {
		return out, nil
	}
	settings := remoting.TLSClientSettings{Enable: "true", AuthServer: a.CA != "", ClientTrustPath: a.CA}
	var err error
	if out.TLS, err = settings.Config(slog.New(slog.DiscardHandler), "", false); err != nil {
		return out, fmt.Errorf("tlsCA: %w", err)
	}
	return out, nil
}

// asTold returns --set flags as a record has them: secrets are hidden, and the secret
// key is not there, which may as well come from elsewhere.
func asTold(sets []string) []string {
	told := []string{}
	for _, set := range sets {
		if !strings.HasPrefix(set, "secretKey=") {
			told = append(told, results.ConcealSet(set))
		}
	}
	return told
}

// secured puts how clients came into the target beside its settings.
func secured(all map[string]string, a *profiles.Access) {
	if a.AccessKey != "" {
		all["accessKey"] = results.Concealed
	}
	if a.TLS {
		all["tls"] = "true"
	}
}

// keptOut puts advice in front of an error by which a target refused its clients.
func keptOut(err error, a *profiles.Access) error {
	var help string
	switch {
	case errors.Is(err, driver.ErrUnauthenticated) && a.AccessKey == "":
		help = "the target has access control: add --set accessKey=NAME, and put the secret key of that user into " + envSecret
	case errors.Is(err, driver.ErrUnauthenticated):
		help = "access control does not know the user: check accessKey, and the secret key in " + envSecret + " or the profile"
	case errors.Is(err, driver.ErrForbidden):
		help = "access control does not allow it: docs/security.md has the permissions that rmqbench needs"
	case errors.As(err, new(x509.UnknownAuthorityError)):
		help = "no authority in tlsCA has signed the target's certificate"
	case a.TLS && (errors.As(err, new(tls.RecordHeaderError)) || errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET)):
		help = "the target does not speak TLS: leave tls out"
	case !a.TLS && errors.Is(err, remoting.ErrClosed):
		help = "the target closes connections: if it wants TLS, add --set tls=true"
	default:
		return err
	}
	return fmt.Errorf("%s (%w)", help, err)
}
