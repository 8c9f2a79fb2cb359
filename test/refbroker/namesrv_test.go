//go:build java

package refbroker_test

import (
	"fmt"
	"strings"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/test/internal/harness"
)

// A Java broker that registers with the Go name server, seen through Java's
// mqadmin, and what happens when that broker dies.
func TestJavaBrokerOnGoNameServer(t *testing.T) {
	t.Parallel()

	ns := goNameServer(t)
	a := startAdmin(t)
	for _, compressed := range []bool{false, true} {
		n := newStoreDir(t, map[string]string{"namesrvAddr": ns, "compressedRegister": fmt.Sprint(compressed)}).start(true)
		a.await(n.addr, "clusterList", "-n", ns)
		a.want([]string{"TBW102", "broker-a"}, "topicList", "-n", ns)
		if !compressed {
			namesrvTranscript(a, ns, n.addr)
		}

		n.stop(true)
		eventually.NoError(t, func() error {
			listed := strings.Contains(a.run("clusterList", "-n", ns), n.addr)
			return harness.Expect(!listed, "the dead broker is still listed (compressedRegister=%v)", compressed)
		})
	}
}

func namesrvTranscript(a *mqadmin, ns, addr string) {
	a.t.Helper()
	const topic = "NameTopic"
	perm := func(n int) []string { return []string{fmt.Sprintf(`"perm":%d`, n), addr} }
	a.want([]string{"success"}, "updateTopic", "-n", ns, "-b", addr, "-t", topic)
	a.await(`"perm":6`, "topicRoute", "-n", ns, "-t", topic)
	a.want([]string{"OK"}, "wipeWritePerm", "-n", ns, "-b", "broker-a")
	a.want(perm(4), "topicRoute", "-n", ns, "-t", topic)
	a.want([]string{"OK"}, "addWritePerm", "-n", ns, "-b", "broker-a")
	a.want(perm(6), "topicRoute", "-n", ns, "-t", topic)
	a.want([]string{"success"}, "updateKvConfig", "-n", ns, "-s", "ORDER_TOPIC_CONFIG", "-k", topic, "-v", "broker-a:8")
	a.want([]string{"success"}, "updateNamesrvConfig", "-n", ns, "-k", "orderMessageEnable", "-v", "true")
	a.want([]string{`"orderTopicConf":"broker-a:8"`}, "topicRoute", "-n", ns, "-t", topic)
	a.want([]string{"success"}, "deleteKvConfig", "-n", ns, "-s", "ORDER_TOPIC_CONFIG", "-k", topic)
	a.want([]string{"orderMessageEnable", "true"}, "getNamesrvConfig", "-n", ns)
	a.want([]string{"success"}, "deleteTopic", "-n", ns, "-c", "DefaultCluster", "-t", topic)
	if out := a.run("topicList", "-n", ns); strings.Contains(out, topic) {
		a.t.Errorf("the deleted topic is listed:\n%s", out)
	}
}
