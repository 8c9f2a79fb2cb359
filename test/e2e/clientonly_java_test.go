//go:build java

package e2e

import (
	"testing"

	"rmqbench/test/internal/harness"
)

// TestClientOnlyOnJava runs with the rights Pub and Sub against Java's ACL 2.0.
func TestClientOnlyOnJava(t *testing.T) {
	t.Parallel()
	c := harness.StartCluster(t, "java-single", harness.WithACL(nil, "root", "root-secret"))
	n := newTenant(t, "shop", c.NameServers()[0], harness.Broker(c))
	n.tls = false // the JVMs of tests start without it
	n.wantRefusal(n.command("wire", "consumers={other: {topic: orders}}"), "has no permission to access Group:shop%other")
	n.checkBacklog("wire")
	n.checkCleanup()
}
