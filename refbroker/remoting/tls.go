package remoting

import (
	"bytes"
	"cmp"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/internal/conf"
)

// TLSSettings are Java's TLS settings of a node. Embed them in a configuration struct. Files that change are
// reloaded.
type TLSSettings struct {
	Mode        string `conf:"tls.server.mode" oneof:"disabled|permissive|enforcing"`
	SelfSigned  bool   `conf:"tls.test.mode.enable"` // generate a certificate, and ignore the paths
	CertPath    string `conf:"tls.server.certPath"`
	KeyPath     string `conf:"tls.server.keyPath"` // PEM
	KeyPassword string `conf:"tls.server.keyPassword"`
	ClientAuth  string `conf:"tls.server.need.client.auth" oneof:"none|optional|require"`
	// AuthClient says whether to verify the clients' certificate chains; empty means true if TrustPath is set.
	AuthClient string `conf:"tls.server.authClient" oneof:"|true|false"`
	TrustPath  string `conf:"tls.server.trustCertPath"` // trusted CAs; empty: the system's
	// ConfigFile is a file with more of these settings. The command reads it, not this package.
	ConfigFile string `conf:"tls.config.file"`
	TLSClientSettings
}

// ParseTLSMode returns the mode for a value of tls.server.mode. Unknown values are permissive.
func ParseTLSMode(mode string) TLSMode {
	return map[string]TLSMode{"disabled": TLSDisabled, "enforcing": TLSEnforcing}[mode]
}

// DefaultTLSSettings returns Java's defaults: clients may connect with or without TLS,
// and the certificate is self-signed.
func DefaultTLSSettings() TLSSettings {
	return TLSSettings{Mode: "permissive", SelfSigned: true, ClientAuth: "none"}
}

// ApplyTo applies the settings to o. It fails when a file that they name cannot be used.
func (s TLSSettings) ApplyTo(o *ServerOptions) error {
	log := cmp.Or(o.Log, slog.Default())
	o.TLS = ParseTLSMode(s.Mode)
	if o.TLS == TLSDisabled {
		return nil
	}
	if s.SelfSigned {
		WarnIgnored(log, s.CertPath, s.KeyPath, s.TrustPath)
		return nil
	}

	cert, err := Certificate(log, s.CertPath, s.KeyPath, s.KeyPassword)
	if err != nil {
		return fmt.Errorf("tls.server.certPath %q and tls.server.keyPath %q: %w", s.CertPath, s.KeyPath, err)
	}

	o.TLSConfig = &tls.Config{
		GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return cert(), nil },
		ClientAuth: map[string]tls.ClientAuthType{"optional": tls.RequestClientCert,
			"require": tls.RequireAnyClientCert}[s.ClientAuth],
		MinVersion: tls.VersionTLS12,
	}
	if o.TLSConfig.ClientAuth == tls.NoClientCert {
		return nil
	}
	if s.AuthClient == "false" || (s.AuthClient == "" && s.TrustPath == "") {
		log.Warn("client certificates are not verified; to verify them, set tls.server.trustCertPath or tls.server.authClient=true")
		return nil
	}

	o.TLSConfig.VerifyConnection, err = newVerifier(log, "tls.server.trustCertPath", s.TrustPath, x509.ExtKeyUsageClientAuth)
	return err
}

// WarnIgnored warns if one of the paths to certificates is set. Test mode, which is on by default, ignores them.
func WarnIgnored(log *slog.Logger, paths ...string) {
	if path := cmp.Or(paths...); path != "" {
		log.Warn("TLS is in test mode, which ignores certificates; "+
			"to use them, set tls.test.mode.enable=false (for a proxy, tlsTestModeEnable)", "ignored", path)
	}
}

// ClientConfig returns the TLS configuration for the node's outgoing connections, or nil if they are plain.
func (s *TLSSettings) ClientConfig(log *slog.Logger) (*tls.Config, error) {
	return s.TLSClientSettings.Config(log, s.Mode, s.SelfSigned)
}

// TLSClientSettings are Java's TLS settings for a node's outgoing connections. Embed them in a configuration
// struct. Files that change are reloaded.
type TLSClientSettings struct {
	Enable string `conf:"tls.enable" oneof:"|true|false"` // empty: true if the node's own servers enforce TLS
	UseTLS string `conf:"useTLS" oneof:"|true|false"`     // overrides Enable; Java saves it in a node's file
	// AuthServer says whether to verify the servers' certificate chains. Host names are never checked.
	AuthServer        bool   `conf:"tls.client.authServer"`
	ClientTrustPath   string `conf:"tls.client.trustCertPath"` // trusted CAs; empty: the system's
	ClientCertPath    string `conf:"tls.client.certPath"`      // presented to servers that request it
	ClientKeyPath     string `conf:"tls.client.keyPath"`       // PEM
	ClientKeyPassword string `conf:"tls.client.keyPassword"`
}

// UsesTLS reports whether outgoing connections use TLS, given the node's own tls.server.mode.
func (s *TLSClientSettings) UsesTLS(mode string) bool {
	wanted := cmp.Or(s.UseTLS, s.Enable)
	return wanted == "true" || (wanted == "" && mode == "enforcing")
}

// Config returns the value for ClientOptions.TLS of a node whose own servers have tls.server.mode mode. With test,
// every server is trusted and the paths are ignored. It fails when a file that the settings name cannot be used.
func (s *TLSClientSettings) Config(log *slog.Logger, mode string, test bool) (*tls.Config, error) {
	if !s.UsesTLS(mode) {
		return nil, nil
	}

	c := &tls.Config{
		MinVersion:         tls.VersionTLS12,
		InsecureSkipVerify: true, //nolint:gosec // nodes are known by address: see newVerifier
	}
	if test {
		WarnIgnored(log, s.ClientCertPath, s.ClientKeyPath, s.ClientTrustPath)
		return c, nil
	}

	if s.ClientCertPath != "" || s.ClientKeyPath != "" {
		cert, err := Certificate(log, s.ClientCertPath, s.ClientKeyPath, s.ClientKeyPassword)
		if err != nil {
			return nil, fmt.Errorf("tls.client.certPath %q and tls.client.keyPath %q: %w", s.ClientCertPath, s.ClientKeyPath, err)
		}
		c.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return cert(), nil }
	}

	if !s.AuthServer {
		return c, nil
	}

	var err error
	c.VerifyConnection, err = newVerifier(log, "tls.client.trustCertPath", s.ClientTrustPath, x509.ExtKeyUsageServerAuth)
	return c, err
}

// ToolTLSConfig returns ClientOptions.TLS for a command line tool, from the JVM properties that Java's tools
// read: tls.enable, tls.client.certPath and so on (TlsSystemConfig). It is nil without tls.enable=true or
// tls.server.mode=enforcing. The other properties may also be in the file named by tls.config.file, by default
// /etc/rocketmq/tls.properties. It fails if a named file is unusable.
func ToolTLSConfig(properties map[string]string) (*tls.Config, error) {
	own := conf.FromMap("", properties)
	s := DefaultTLSSettings()
	log := slog.New(slog.DiscardHandler)
	conf.Apply(own, &s)
	if !s.UsesTLS(s.Mode) {
		return nil, nil
	}
	if err := conf.LoadTLS(log, own, &s); err != nil {
		return nil, fmt.Errorf("tls.config.file: %w", err)
	}

	conf.Apply(own, &s) // they override the file
	return s.ClientConfig(log)
}

// SelfSigned returns a TLS configuration with a new self-signed certificate, like that of Java's server in test
// mode (tls.test.mode.enable, on by default).
func SelfSigned() (*tls.Config, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, fmt.Errorf("generate a TLS key: %w", err)
	}

	now := time.Now()
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "refbroker"},
		DNSNames:    []string{"localhost"},
		NotBefore:   now.Add(-24 * time.Hour),
		NotAfter:    now.AddDate(10, 0, 0),
		KeyUsage:    x509.KeyUsageDigitalSignature,
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth},
	}

	der, err := x509.CreateCertificate(rand.Reader, template, template, &key.PublicKey, key)
	if err != nil {
		return nil, fmt.Errorf("generate a TLS certificate: %w", err)
	}

	return &tls.Config{
		Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: key}},
		MinVersion:   tls.VersionTLS12,
	}, nil
}

// reloader holds a value that is loaded from files, and reloads it when they change, so that certificates can be
// renewed while the node runs. Each TLS handshake checks the files, which is cheap compared to the handshake.
type reloader[T any] struct {
	paths []string
	load  func(files [][]byte) (T, error)

	mu    sync.Mutex
	files [][]byte // their last content, or the error of reading them
	value T
}

// newReloader returns a getter for the value that load builds from the files. It fails if the files are
// unusable now. If they become unusable later, the getter logs that and returns the last good value.
func newReloader[T any](log *slog.Logger, load func(files [][]byte) (T, error), paths ...string) (func() T, error) {
	r := &reloader[T]{paths: paths, load: load}
	return func() T {
		r.mu.Lock()
		defer r.mu.Unlock()
		if err := r.reload(); err != nil {
			log.Warn("changed TLS files are unusable; keeping the previous ones", "files", paths, "err", err)
		}
		return r.value
	}, r.reload()
}

// reload loads the files if they have changed. If that fails, it returns the error once for each change.
func (r *reloader[T]) reload() error {
	files, err := readAll(r.paths)
	if err != nil {
		files = [][]byte{[]byte(err.Error())}
	}
	if slices.EqualFunc(files, r.files, bytes.Equal) {
		return nil
	}

	r.files = files
	if err != nil {
		return err
	}

	value, err := r.load(files)
	if err == nil {
		r.value = value
	}
	return err
}

func readAll(paths []string) (files [][]byte, err error) {
	for _, path := range paths {
		file, err := os.ReadFile(path)
		if err != nil {
			return nil, err
		}
		files = append(files, file)
	}
	return files, nil
}

// Certificate returns a function that returns the certificate in two PEM files, and
// reads them again when they have changed. The key may be encrypted with password.
func Certificate(log *slog.Logger, certPath, keyPath, password string) (func() *tls.Certificate, error) {
	return newReloader(log, func(files [][]byte) (*tls.Certificate, error) {
		key, err := decryptPEM(files[1], password)
		if err != nil {
			return nil, err
		}
		pair, err := tls.X509KeyPair(files[0], key)
		return &pair, err
	}, certPath, keyPath)
}

// newVerifier returns a check of the peer's certificate, if it presented one. It must be signed by a CA in the
// file at path, or by one that the system trusts if path is empty. The host name is not checked, because nodes
// are known by address.
func newVerifier(log *slog.Logger, setting, path string, use x509.ExtKeyUsage) (func(tls.ConnectionState) error, error) {
	trusted := func() *x509.CertPool { return nil }
	if path != "" {
		var err error
		if trusted, err = newReloader(log, parseCertPool, path); err != nil {
			return nil, fmt.Errorf("%s %q: %w", setting, path, err)
		}
	}

	return func(state tls.ConnectionState) error {
		if len(state.PeerCertificates) == 0 {
			return nil
		}

		intermediates := x509.NewCertPool()
		for _, cert := range state.PeerCertificates[1:] {
			intermediates.AddCert(cert)
		}

		options := x509.VerifyOptions{Roots: trusted(), Intermediates: intermediates, KeyUsages: []x509.ExtKeyUsage{use}}
		_, err := state.PeerCertificates[0].Verify(options)
		return err
	}, nil
}

func parseCertPool(files [][]byte) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(files[0]) {
		return nil, errors.New("contains no PEM certificate")
	}
	return pool, nil
}
