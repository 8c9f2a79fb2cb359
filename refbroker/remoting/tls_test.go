package remoting

import (
	"bytes"
	"crypto/ecdsa"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// certificate writes a certificate and its key as files and returns their
// paths, and the pair.
func certificate(t *testing.T) (cert, key string, pair tls.Certificate) {
	t.Helper()

	config, err := SelfSigned()
	if err != nil {
		t.Fatal(err)
	}

	pair = config.Certificates[0]
	der, err := x509.MarshalECPrivateKey(pair.PrivateKey.(*ecdsa.PrivateKey))
	if err != nil {
		t.Fatal(err)
	}

	dir := t.TempDir()
	cert = filepath.Join(dir, "server.pem")
	key = filepath.Join(dir, "server.key")
	for path, block := range map[string]*pem.Block{
		cert: {Type: "CERTIFICATE", Bytes: pair.Certificate[0]}, key: {Type: "EC PRIVATE KEY", Bytes: der},
	} {
		if err := os.WriteFile(path, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	return cert, key, pair
}

func TestTLSSettings(t *testing.T) {
	t.Parallel()

	cert, key, pair := certificate(t)
	own := TLSSettings{Mode: "enforcing", CertPath: cert, KeyPath: key}
	trusted := x509.NewCertPool()
	leaf, err := x509.ParseCertificate(pair.Certificate[0])
	if err != nil {
		t.Fatal(err)
	}

	trusted.AddCert(leaf)
	verify := &tls.Config{RootCAs: trusted, ServerName: "localhost"}
	plain := DefaultTLSSettings()
	plain.Mode = "disabled"

	for _, tc := range []struct {
		name     string
		settings TLSSettings
		client   *tls.Config
		want     bool
	}{
		{"default, plain", DefaultTLSSettings(), nil, true},
		{"default, made up certificate", DefaultTLSSettings(), &tls.Config{InsecureSkipVerify: true}, true},
		{"default, a client that verifies", DefaultTLSSettings(), verify, false},
		{"disabled", plain, &tls.Config{InsecureSkipVerify: true}, false},
		{"own certificate", own, verify, true},
		{"enforced", own, nil, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			var o ServerOptions
			if err := tc.settings.ApplyTo(&o); err != nil {
				t.Fatal(err)
			}

			g := start(t, o, ClientOptions{TLS: tc.client}, nil)
			if _, err := g.invoke(codeEcho, "x"); (err == nil) != tc.want {
				t.Errorf("%v, want success %v", err, tc.want)
			}
		})
	}
}

// Which clients a server accepts that requests certificates.
func TestTLSClientAuth(t *testing.T) {
	t.Parallel()

	cert, key, _ := certificate(t)
	_, _, stranger := certificate(t)
	shows := &tls.Config{InsecureSkipVerify: true, Certificates: []tls.Certificate{stranger}}
	for _, tc := range []struct {
		auth      string
		verify    string
		trust     string
		none, any bool // whether clients with none and with any are served
	}{
		{"require", "", "", false, true},
		{"require", "true", cert, false, false},
		{"require", "true", "", false, false}, // whom the system trusts
		{"optional", "", "", true, true},
		{"require", "", cert, false, false},
		{"require", "false", "/none.pem", false, true},
		{"optional", "true", cert, true, false},
	} {
		t.Run(fmt.Sprint(tc), func(t *testing.T) {
			t.Parallel()

			settings := TLSSettings{
				Mode: "enforcing", CertPath: cert, KeyPath: key, ClientAuth: tc.auth, AuthClient: tc.verify, TrustPath: tc.trust,
			}
			o := ServerOptions{Log: quiet()}
			if err := settings.ApplyTo(&o); err != nil {
				t.Fatal(err)
			}

			for client, want := range map[*tls.Config]bool{{InsecureSkipVerify: true}: tc.none, shows: tc.any} {
				g := start(t, o, ClientOptions{TLS: client}, nil)
				if _, err := g.invoke(codeEcho, "x"); (err == nil) != want {
					t.Errorf("with %d certificates: %v, want success %v", len(client.Certificates), err, want)
				}
			}
		})
	}
}

// TestTLSRenewed: a server shows the certificate that is in its files now. While they are
// being written, it shows the last complete one.
func TestTLSRenewed(t *testing.T) {
	t.Parallel()

	cert, key, first := certificate(t)
	nextCert, nextKey, next := certificate(t)
	o := ServerOptions{Log: quiet()}
	if err := (TLSSettings{CertPath: cert, KeyPath: key}).ApplyTo(&o); err != nil {
		t.Fatal(err)
	}

	g := start(t, o, ClientOptions{}, nil)
	for _, step := range []struct {
		file, becomes string
		want          tls.Certificate
	}{{cert, cert, first}, {cert, nextCert, first}, {key, nextKey, next}, {key, "/dev/null", next}} {
		data, err := os.ReadFile(step.becomes)
		if err := errors.Join(err, os.WriteFile(step.file, data, 0o600)); err != nil {
			t.Fatal(err)
		}

		c, err := tls.Dial("tcp", g.addr, &tls.Config{InsecureSkipVerify: true})
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(c.ConnectionState().PeerCertificates[0].Raw, step.want.Certificate[0]) {
			t.Errorf("after %s became %s: another certificate", step.file, step.becomes)
		}

		c.Close()
	}
}

// TestEncryptedKeys reads what OpenSSL made of one key with the password 123456.
func TestEncryptedKeys(t *testing.T) {
	t.Parallel()

	keys, err := filepath.Glob("testdata/tls/pbe*.pem")
	if err != nil || len(keys) != 4 {
		t.Fatalf("%v, %v", keys, err)
	}

	for _, key := range keys {
		if _, err := Certificate(quiet(), "testdata/tls/cert.pem", key, "123456"); err != nil {
			t.Errorf("%s: %v", key, err)
		}
		if _, err := Certificate(quiet(), "testdata/tls/cert.pem", key, ""); !errors.Is(err, errPassword) {
			t.Errorf("%s without its password: %v", key, err)
		}
	}
}

// Which servers a node trusts, and which certificate it presents to them.
func TestTLSClientConfig(t *testing.T) {
	t.Parallel()

	cert, key, _ := certificate(t)
	stranger, _, _ := certificate(t)
	asks := TLSSettings{Mode: "enforcing", CertPath: cert, KeyPath: key, ClientAuth: "require", AuthClient: "true", TrustPath: cert}
	shows := TLSClientSettings{Enable: "true", ClientCertPath: cert, ClientKeyPath: key}

	with := func(s TLSClientSettings, change func(*TLSClientSettings)) TLSClientSettings {
		change(&s)
		return s
	}

	for _, tc := range []struct {
		name     string
		settings TLSSettings
		want     bool
	}{
		{"as its own servers",
			TLSSettings{Mode: "enforcing", TLSClientSettings: with(shows, func(s *TLSClientSettings) { s.Enable = "" })}, true},
		{"plain", TLSSettings{Mode: "permissive"}, false},
		{"plain in spite of its own servers",
			TLSSettings{Mode: "enforcing", TLSClientSettings: with(shows, func(s *TLSClientSettings) { s.Enable = "false" })}, false},
		{"as Java saves it", TLSSettings{Mode: "permissive", TLSClientSettings: with(shows, func(s *TLSClientSettings) {
			s.Enable = ""
			s.UseTLS = "true"
		})}, true},
		{"without a certificate", TLSSettings{TLSClientSettings: TLSClientSettings{Enable: "true"}}, false},
		{"test mode", TLSSettings{SelfSigned: true, TLSClientSettings: shows}, false},
		{"a server that is trusted", TLSSettings{TLSClientSettings: with(shows, func(s *TLSClientSettings) {
			s.AuthServer = true
			s.ClientTrustPath = cert
		})}, true},
		{"another one", TLSSettings{TLSClientSettings: with(shows, func(s *TLSClientSettings) {
			s.AuthServer = true
			s.ClientTrustPath = stranger
		})}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			var o ServerOptions
			config, err := tc.settings.ClientConfig(quiet())
			if err := errors.Join(err, asks.ApplyTo(&o)); err != nil {
				t.Fatal(err)
			}

			g := start(t, o, ClientOptions{TLS: config}, nil)
			if _, err := g.invoke(codeEcho, "x"); (err == nil) != tc.want {
				t.Errorf("%v, want success %v", err, tc.want)
			}
		})
	}
}

// A tool reaches a server that requires client certificates, with the properties of Java's tools.
func TestToolTLSConfig(t *testing.T) {
	t.Parallel()

	cert, key, _ := certificate(t)
	file := filepath.Join(t.TempDir(), "tls.properties")
	text := "tls.test.mode.enable=false\ntls.client.certPath=" + cert + "\ntls.client.keyPath=" + key + "\n"
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	asks := TLSSettings{Mode: "enforcing", CertPath: cert, KeyPath: key, ClientAuth: "require", AuthClient: "true", TrustPath: cert}
	for _, tc := range []struct {
		name       string
		properties map[string]string
		want       bool
	}{
		{"a file", map[string]string{"tls.enable": "true", "tls.config.file": file}, true},
		{"the mode of servers", map[string]string{"tls.server.mode": "enforcing", "tls.config.file": file}, true},
		{"an option that overrides the file",
			map[string]string{"tls.enable": "true", "tls.config.file": file, "tls.test.mode.enable": "true"}, false},
		{"a file alone", map[string]string{"tls.config.file": file}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()

			var o ServerOptions
			config, err := ToolTLSConfig(tc.properties)
			if err := errors.Join(err, asks.ApplyTo(&o)); err != nil {
				t.Fatal(err)
			}

			g := start(t, o, ClientOptions{TLS: config}, nil)
			if _, err := g.invoke(codeEcho, "x"); (err == nil) != tc.want {
				t.Errorf("%v, want success %v", err, tc.want)
			}
		})
	}
}

func TestInvalidTLSSettings(t *testing.T) {
	t.Parallel()

	cert, key, _ := certificate(t)
	for _, tc := range []struct {
		settings TLSSettings
		want     string
	}{
		{TLSSettings{CertPath: "/none.pem", KeyPath: key}, "/none.pem"},
		{TLSSettings{CertPath: cert, KeyPath: cert}, "tls.server.keyPath"},
		{TLSSettings{CertPath: cert, KeyPath: key, ClientAuth: "require", AuthClient: "true", TrustPath: "/none.pem"},
			"tls.server.trustCertPath"},
		{TLSSettings{CertPath: cert, KeyPath: key, ClientAuth: "optional", AuthClient: "true", TrustPath: key}, "no PEM certificate"},
	} {
		if err := tc.settings.ApplyTo(&ServerOptions{}); err == nil || !strings.Contains(err.Error(), tc.want) {
			t.Errorf("%+v: %v", tc.settings, err)
		}
	}
}

// Certificate paths that test mode ignores cause a warning.
func TestIgnoredCertificates(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		name   string
		change func(*TLSSettings)
		want   string
	}{
		{"no paths", func(*TLSSettings) {}, ""},
		{"no TLS", func(s *TLSSettings) {
			s.Mode = "disabled"
			s.CertPath = "a.pem"
		}, ""},
		{"of the server", func(s *TLSSettings) { s.CertPath = "a.pem" }, "ignored=a.pem"},
		{"of the client", func(s *TLSSettings) {
			s.Enable = "true"
			s.ClientTrustPath = "b.pem"
		}, "ignored=b.pem"},
	} {
		settings := DefaultTLSSettings()
		said := bytes.Buffer{}
		tc.change(&settings)
		log := slog.New(slog.NewTextHandler(&said, nil))
		_, err := settings.ClientConfig(log)
		if err := errors.Join(err, settings.ApplyTo(&ServerOptions{Log: log})); err != nil {
			t.Fatal(err)
		}
		if got := said.String(); !strings.Contains(got, tc.want) || (tc.want == "") != (got == "") {
			t.Errorf("%s: it said %q, want %q", tc.name, got, tc.want)
		}
	}
}
