//go:build e2e

package e2e

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/test/internal/harness"
)

// TestCapturedMessages sends the same files with every driver, and from two generators.
func TestCapturedMessages(t *testing.T) {
	t.Parallel()
	const messages = `{"key": "a", "tag": "paid", "properties": {"region": "cn"}, "body": {"id":"1"}}
{"key": "b", "tag": "new", "bodyBase64": "Uk1RQv8="}`
	const workload = `
broker: {waitTimeMillsInSendQueue: 60000, osPageCacheBusyTimeOutMills: 60000} # a busy machine must not cause rejections
topics: {orders: {queues: 2}, events: {queues: 2}}
producers:
  shop: {topic: orders, timeout: 1m, content: {kind: messages, path: orders.jsonl}}
  web: {topic: events, timeout: 1m, content: {kind: template, template: '{"id":"{{uuid}}"}'}}
consumers: {billing: {topic: orders, tags: paid, mode: MODE}, audit: {topic: events, mode: MODE}}
phases: {load: {arrivals: {shop: {trace: {file: curve.csv}}, web: 20/s}}, drain: {duration: 1m}}
thresholds: [send.errorRate == 0]
limits: {lateness: 1m}`
	for args, mode := range map[string]string{
		"--driver client-go": "push", "--driver wire --generators 2": "push", "--driver grpc --profile go-proxy": "pop",
	} {
		c := rmqbench(t, strings.Fields("run own.yaml --out run "+args)...)
		for name, text := range map[string]string{
			"own.yaml": strings.ReplaceAll(workload, "MODE", mode), "orders.jsonl": messages, "curve.csv": "time,count\n0,10\n0.5,30\n",
		} {
			harness.Must(t, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
		}
		c.run(t, 0)
		if l := c.record(t, "run").Run.Ledger; l.Acked != 60 || l.Received != 40 || l.Lost+l.Corrupt+l.Foreign != 0 {
			t.Errorf("%s: %+v, want 60 acknowledged and 40 received", args, l)
		}
	}
}

// writeCertificate writes a self-signed certificate and its key to NAME.pem and NAME.key.
func writeCertificate(t *testing.T, name string) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	harness.Must(t, err)
	template := &x509.Certificate{NotAfter: time.Now().Add(24 * time.Hour)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	harness.Must(t, err)
	private, err := x509.MarshalPKCS8PrivateKey(key)
	harness.Must(t, err)
	harness.Must(t, os.WriteFile(name+".pem", pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate}), 0o600))
	harness.Must(t, os.WriteFile(name+".key", pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}), 0o600))
}

func TestClientCertificate(t *testing.T) {
	t.Parallel()
	trusted, stranger := filepath.Join(t.TempDir(), "trusted"), filepath.Join(t.TempDir(), "stranger")
	writeCertificate(t, trusted)
	writeCertificate(t, stranger)
	settings := map[string]string{
		"tls.server.mode": "enforcing", "tls.test.mode.enable": "false", "tls.server.need.client.auth": "require",
		"tls.server.certPath": trusted + ".pem", "tls.server.keyPath": trusted + ".key", "tls.server.trustCertPath": trusted + ".pem",
		"tls.client.certPath": trusted + ".pem", "tls.client.keyPath": trusted + ".key",
	}
	broker := map[string]string{"waitTimeMillsInSendQueue": "60000", "osPageCacheBusyTimeOutMills": "60000"} // for a busy machine
	maps.Copy(broker, settings)
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{NameServer: settings, Broker: broker})
	harness.Must(t, err)
	defer cluster.Stop()
	present := func(name string) string {
		return " --set tls=true --set tlsCert=" + name + ".pem --set tlsKey=" + name + ".key"
	}
	run := func(args string, code int) *command {
		c := rmqbench(t, slices.Concat(strings.Fields("run --messages 25 --rate 100KB/s --size 1KB --out run --namesrv "+cluster.NameServer()+" "+args),
			[]string{"--set", "limits.lateness=1m"})...)
		c.run(t, code)
		return c
	}
	if l := run("--driver wire --generators 2"+present(trusted), 0).record(t, "run").Run.Ledger; l.Received != 25 {
		t.Errorf("%+v, want 25 received", l)
	}
	for args, want := range map[string]string{
		"--driver wire":                     "requires a client certificate",
		"--driver wire --set tls=true":      "requires a client certificate",
		"--driver wire" + present(stranger): "does not accept the certificate in tlsCert",
		"--driver wire" + present("absent"): "must be PEM files",
		present(trusted):                    "cannot present a certificate",
	} {
		run(args, 2).wantStderrLine(t, want)
	}
}
