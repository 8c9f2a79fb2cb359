//go:build e2e || java

package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/test/internal/harness"
)

// writeCertificate writes a self-signed certificate and its key to NAME.pem and NAME.key.
func writeCertificate(t *testing.T, name string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	harness.Must(t, err)
	template := &x509.Certificate{
		Subject:  pkix.Name{CommonName: filepath.Base(name)}, // Java rejects an empty name
		NotAfter: time.Now().Add(24 * time.Hour),
	}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	harness.Must(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(name+".pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600))
	harness.Must(t, os.WriteFile(name+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
}

// startWithMutualTLS starts a cluster that admits only trusted.pem, whose key is trusted.key.
// base has further settings of the broker, and may be nil.
func startWithMutualTLS(t *testing.T, base map[string]string) (_ *refbroker.Cluster, trusted string) {
	t.Helper()

	trusted = filepath.Join(t.TempDir(), "trusted")
	writeCertificate(t, trusted)

	settings := map[string]string{
		"tls.server.mode": "enforcing", "tls.test.mode.enable": "false", "tls.server.need.client.auth": "require",
		"tls.server.certPath": trusted + ".pem", "tls.server.keyPath": trusted + ".key", "tls.server.trustCertPath": trusted + ".pem",
		"tls.client.certPath": trusted + ".pem", "tls.client.keyPath": trusted + ".key",
	}

	broker := map[string]string{}
	maps.Copy(broker, base)
	maps.Copy(broker, settings)
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{NameServer: settings, Broker: broker})
	harness.Must(t, err)
	return cluster, trusted
}
