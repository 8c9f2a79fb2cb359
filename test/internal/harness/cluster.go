package harness

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/remoting"
)

// Profile loads a built-in profile or a file, with additional broker settings. RocketMQ's Java nodes get the options and
// settings that make them cheap to start and to keep.
func Profile(t testing.TB, name string, settings map[string]string) *profiles.Profile {
	t.Helper()

	p, err := profiles.Load(name)
	Must(t, err)

	if p.Kind == profiles.Java {
		p.Java.Heap = "512m"
		p.Java.Options = slices.Concat(p.Java.Options, []string{"-XX:-UseG1GC", "-XX:+UseSerialGC", "-XX:-AlwaysPreTouch"},
			JVMOptions(t))
		maps.Copy(p.Settings, JavaSettings)
	}

	maps.Copy(p.Settings, settings)
	return p
}

// StartCluster starts the nodes of Profile(t, name, settings).
func StartCluster(t testing.TB, name string, settings map[string]string) profiles.Cluster {
	t.Helper()
	return StartProfile(t, Profile(t, name, settings), profiles.Options{})
}

// awaitRegistration waits until a name server knows a broker. Java's reports its start even if its first registration has
// timed out, as it may on a busy machine.
func awaitRegistration(t testing.TB, nameServer string) {
	t.Helper()
	client := remoting.NewClient(remoting.ClientOptions{})
	defer client.Close()
	eventually.NoError(t, func() error {
		info, err := admin.At(client, nameServer).ClusterInfo(t.Context())
		return Expect(len(info.BrokerAddrTable) > 0, "no broker has registered (%v)", err)
	})
}

// StartProfile starts the nodes of a profile as processes, and waits until a broker is registered. It sets the
// directories and the command of the options.
func StartProfile(t testing.TB, p *profiles.Profile, o profiles.Options) profiles.Cluster {
	t.Helper()

	o.Dir = t.TempDir()
	o.Data = t.TempDir()
	o.Command = []string{Program(t, "rmqbench"), "node"}
	stopContext := context.Background()
	if p.Kind != profiles.Go {
		defer AcquireJVMSlot()()
		stopContext = t.Context() // it has ended by then, so the nodes are killed: Java's clean stop takes half a minute
	}

	c, err := p.Start(t.Context(), o)
	Must(t, err)
	t.Cleanup(func() { Must(t, c.Stop(stopContext)) })

	// With Admin, Start has waited.
	if p.Kind == profiles.Java && len(c.NameServers()) > 0 && o.Admin == nil && p.Settings["namesrvAddr"] == "" {
		awaitRegistration(t, c.NameServers()[0])
	}
	return c
}

// Broker returns the address of the cluster's first broker.
func Broker(c profiles.Cluster) string {
	nodes := c.Nodes()
	return nodes[slices.IndexFunc(nodes, func(n profiles.Node) bool { return n.Role == profiles.RoleBroker })].Address
}

// BrokerPort reserves the ports of a broker, outside the ephemeral range.
func BrokerPort(t testing.TB) int {
	t.Helper()
	port, err := profiles.ReservePort(profiles.RoleBroker)
	Must(t, err)
	t.Cleanup(func() { profiles.ReleasePort(profiles.RoleBroker, port) })
	return port
}

// WithACL returns broker settings plus those that turn access control on, with one super user.
func WithACL(settings map[string]string, user, password string) map[string]string {
	const provider = "org.apache.rocketmq.auth.%s.provider.Local%sMetadataProvider"
	all := map[string]string{
		"authenticationEnabled": "true", "authenticationMetadataProvider": fmt.Sprintf(provider, "authentication", "Authentication"),
		"authorizationEnabled": "true", "authorizationMetadataProvider": fmt.Sprintf(provider, "authorization", "Authorization"),
		"initAuthenticationUser":               fmt.Sprintf(`{"username":%q,"password":%q}`, user, password),
		"innerClientAuthenticationCredentials": fmt.Sprintf(`{"accessKey":%q,"secretKey":%q}`, user, password),
	}

	maps.Copy(all, settings)
	return all
}
