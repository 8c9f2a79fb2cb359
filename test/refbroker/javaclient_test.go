//go:build java

package refbroker_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/test/internal/harness"
)

// The Java clients on the Go cluster: producers, push, pull and lite pull
// consumers, retries and dead letters, queries and admin calls, with both
// encodings, through TLS and behind a port mapping.
func TestJavaClientsOnGo(t *testing.T) {
	t.Parallel()

	for _, tc := range []struct {
		name   string
		flags  []string
		mapped bool
	}{
		{"json behind a port mapping", nil, true},
		{"binary over TLS", []string{"-Drocketmq.serialize.type=ROCKETMQ", "-Dtls.enable=true"}, false},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c := harness.StartCluster(t, "go-single", nil)
			names := c.NameServers()[0]
			if tc.mapped {
				names = behindPortMapping(t, c)
			}
			harness.RunJavaClient(t, append(tc.flags, "Clients", names)...)
		})
	}
}

// Java's mqadmin makes a static topic on broker-a and moves it to broker-b, while Java's
// clients go on sending and consuming. Then our mqadmin moves it back. Either broker may be
// ours.
func TestJavaStaticTopic(t *testing.T) {
	t.Parallel()

	admin := harness.Program(t, "mqadmin")
	for _, java := range [][]string{nil, {"broker-a"}, {"broker-b"}} {
		t.Run(fmt.Sprint("Java ", java), func(t *testing.T) {
			t.Parallel()

			names := goNameServer(t)
			for _, name := range []string{"broker-a", "broker-b"} {
				// Consumers in a long poll at a Java broker would see the move only when the poll expires.
				newStoreDir(t,
					map[string]string{"namesrvAddr": names, "brokerName": name, "longPollingEnable": "false"}).start(slices.Contains(java, name))
			}

			// Java's broker reports a successful start even if its first registration has failed.
			eventually.NoError(t, func() error {
				out, err := exec.Command(admin, "clusterList", "-n", names).CombinedOutput()
				if !bytes.Contains(out, []byte("broker-a")) || !bytes.Contains(out, []byte("broker-b")) {
					return errors.Join(fmt.Errorf("a broker has not registered:\n%s", out), err)
				}
				return nil
			})

			mappings := t.TempDir() // where mqadmin keeps them
			harness.RunJavaClient(t, "-Djava.io.tmpdir="+mappings, "StaticTopics", names)

			for _, c := range [][2]string{
				{"remappingStaticTopic -b broker-a", "new mapping"}, {"topicStatus", `__syslo__global__ +1 +0 +20000 `},
			} {
				cmd := exec.Command(admin, strings.Fields(c[0]+" -t JavaStatic -n "+names)...)
				cmd.Env = append(os.Environ(), "TMPDIR="+mappings)
				if out, err := cmd.CombinedOutput(); err != nil || !regexp.MustCompile(c[1]).Match(out) {
					t.Errorf("%s: %v\n%s", c[0], err, out)
				}
			}
		})
	}
}
