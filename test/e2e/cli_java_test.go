//go:build java

package e2e

import (
	"strings"
	"testing"

	"rmqbench/internal/secret"
	"rmqbench/profiles/faults"
	"rmqbench/test/internal/harness"
)

func TestNodeFaultsOnJava(t *testing.T) {
	t.Parallel()
	// A clean stop would take half a minute.
	injectNodeFaults(t, harness.StartCluster(t, "java-single", nil), faults.Kill, faults.Freeze)
}

// TestRunOnJava runs the smoke workload against Java's broker, with access control and TLS.
func TestRunOnJava(t *testing.T) {
	t.Parallel()

	c := rmqbench(t, smoke("--driver", "wire", "--out", "one", "--profile", "java-single",
		"--set", "java.heap=512m", "--set", "java.warmUp=false", "--set", "phases.warm-up.duration=1s", "--set",
		"phases.rush.duration=1s", "--set", "tls=true",
		"--set", "accessKey=bench", "--set", "broker.authenticationEnabled=true", "--set", "broker.authorizationEnabled=true")...)
	options := append(harness.JVMOptions(t), "-Dtls.server.mode=enforcing", "-Dtls.enable=true")
	c.Env = append(c.Env, "JAVA_TOOL_OPTIONS="+strings.Join(options, " "), "RMQBENCH_SECRET_KEY=hush")
	c.run(t, 0)
	rec := c.record(t, "one")
	if l := rec.Run.Ledger; l.Acked == 0 || l.Lost != 0 || rec.Run.Profile.Kind != "java" {
		t.Errorf("%+v on %+v", l, rec.Run.Profile)
	}
	if s := rec.Run.Profile.Settings; s["authenticationEnabled"] != "true" || s["initAuthenticationUser"] != secret.Concealed {
		t.Errorf("settings %v", s)
	}
}

// The JVM of a generator gets the private key through its pipe, and not as a file.
func TestJavaClientCertificate(t *testing.T) {
	t.Parallel()

	cluster, trusted := startWithMutualTLS(t, nil)
	defer cluster.Stop()

	c := rmqbench(t, strings.Fields("run --messages 20 --rate 10/s --out run --driver client-java --generators 2 "+
		"--set java.warmUp=false --set limits.lateness=1m --namesrv "+cluster.NameServer()+
		" --set tls=true --set tlsCert="+trusted+".pem --set tlsKey="+trusted+".key")...)
	c.run(t, 0)
	if l := c.record(t, "run").Run.Ledger; l.Acked != 20 {
		t.Errorf("%+v, want 20 acknowledged", l)
	}
}
