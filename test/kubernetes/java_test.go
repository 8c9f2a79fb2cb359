//go:build kubernetes && linux

package kubernetes

import (
	"strings"
	"testing"

	"rmqbench/test/internal/harness"
)

// TestClientJava runs both Java clients in pods that have no network, no Maven and a read-only cache. The laptop has no JDK.
func TestClientJava(t *testing.T) {
	const javaImage = "localhost/rmqbench:java"
	withJava, err := buildImage(shared.dir, "clients", "java")
	harness.Must(t, err)
	harness.Must(t, shared.loadImage(javaImage, withJava))

	t.Run("default image", func(t *testing.T) {
		l := newLaptop(t, tester)
		l.start("run", "steady.yaml", "--driver", "client-java")
		l.expectError(exitUsage, "the image has no JDK.*--target java")
	})

	for client, endpoint := range map[string]string{"rocketmq-client": "proxy:8080", "rocketmq-client-java": "proxy:8081"} {
		t.Run(client, func(t *testing.T) {
			l := newLaptop(t, tester)
			l.start("run", "steady.yaml", "--driver", "client-java", "--image", javaImage, "--endpoint", endpoint,
				"--set", "length=5s", "--set", "java.warmUp=false", "--set", "limits.lateness=5s")
			if code := l.wait(); code != 0 && code != exitInvalid { // a busy machine makes generators late
				t.Fatalf("exit code %d\n%s", code, l.read("stdout"))
			}

			run := l.run()
			if c := run.Ledger; c.Acked == 0 || c.Received < c.Acked || !strings.HasPrefix(run.Client, client+" ") {
				t.Errorf("with %q, %d messages were acknowledged and %d received", run.Client, c.Acked, c.Received)
			}
		})
	}
}
