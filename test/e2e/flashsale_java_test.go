//go:build java

package e2e

import (
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"testing"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// TestFlashSaleThroughJavaProxy runs a short flash sale as a user of RocketMQ 5 would: with only the gRPC endpoint of
// Java's proxy, and an account that may only publish and subscribe.
func TestFlashSaleThroughJavaProxy(t *testing.T) {
	t.Parallel()
	flashSaleThroughProxy(t, harness.Profile(t, "java-proxy", nil), []string{"wire"},
		"--set", "scale=0.05", "--set", "intensity=0.1", "--set",
		"thresholds=[lost == 0, {threshold: send.errorRate < 100%, replacesDefault: true}]", "--set", "limits.lateness=1m",
		"--set", "limits.drops=100%", "--set", "phases.drain.duration=2m", "--set", "phases.warm-up.duration=1s", "--set",
		"producers.shop.timeout=1m", "--set", "producers.shop.count=2")
}

// flashSaleThroughProxy runs flashsale.yaml with each driver in turn, and requires a valid run that loses nothing.
func flashSaleThroughProxy(t *testing.T, p *profiles.Profile, drivers []string, args ...string) {
	endpoint := startShopCluster(t, p)
	account := []string{"--endpoint", endpoint, "--set", "accessKey=shop", "--set", "allowSharedGroups=true", "--yes"}

	// The account has no other topic.
	runOnColdJava(t, 2, "no permission", append([]string{"run", "smoke.yaml", "--set", "secretKey=shop-secret"}, account...))

	for _, name := range drivers {
		home := t.TempDir()
		harness.Attempt(t, func() error { // the requests of the clients and of the proxy time out after 3 s
			c := rmqbench(t, slices.Concat([]string{"run", "flashsale.yaml", "--driver", name, "--out", "sale"}, account, args)...)
			c.Env = append(c.Env, "RMQBENCH_SECRET_KEY=shop-secret", "HOME="+home)
			c.start(t)
			if err := c.Wait(); err != nil {
				return fmt.Errorf("%s: %w: %s%s", name, err, c.stdout, c.stderr)
			}

			t.Logf("%s:\n%s", name, c.stdout)
			run := c.record(t, "sale").Run
			if l := run.Ledger; run.Verdict.Status != results.Valid || l.Acked == 0 || l.Lost != 0 ||
				!run.Count("", "lost").IsKnown() || len(l.Groups) != 2 || l.Groups[0].Received < l.Acked {
				return fmt.Errorf("%s: %+v\n%+v", name, run.Verdict, l)
			}

			return nil
		})

		if logs, _ := filepath.Glob(filepath.Join(home, "logs")); len(logs) > 0 {
			t.Errorf("%s wrote %s", name, logs)
		}
	}
}

// startShopCluster does the operator's part: it starts Java's nodes with access control, creates the topic and the
// groups of flashsale.yaml and the user shop, and returns the proxy's gRPC address.
func startShopCluster(t *testing.T, p *profiles.Profile) string {
	// Only the proxy authorizes: a Java broker that does so too gives the proxy's pops no message.
	maps.Copy(p.Settings, map[string]string{"authenticationEnabled": "true", "autoCreateTopicEnable": "false"})
	p.ProxySettings = map[string]string{"authorizationEnabled": "true"}
	p.Access.AccessKey = "root"
	p.Access.SecretKey = "root-secret"
	cluster := harness.StartProfile(t, p, profiles.Options{})
	client := remoting.NewClient(remoting.ClientOptions{
		Timeout: harness.Timeout, Credentials: &protocol.Credentials{AccessKey: "root", SecretKey: "root-secret"},
	})
	defer client.Close()

	ctx := t.Context()
	operator := admin.At(client, harness.Broker(cluster))
	rights := []protocol.PolicyEntryInfo{{Resource: "Topic:orders", Actions: []string{"Pub", "Sub"}, Decision: "Allow"}}
	errs := []error{operator.CreateTopic(ctx, &protocol.CreateTopicRequestHeader{
		Topic: "orders", DefaultTopic: protocol.TopicAutoCreate, ReadQueueNums: 8, WriteQueueNums: 8, Perm: 6,
		TopicFilterType: "SINGLE_TAG", Attributes: protocol.Some("+message.type=NORMAL"),
	})}
	for _, group := range []string{"orders-fulfilment", "orders-analytics"} {
		errs = append(errs, operator.CreateGroup(ctx, new(protocol.NewSubscriptionGroupConfig(group))))
		rights = append(rights, protocol.PolicyEntryInfo{Resource: "Group:" + group, Actions: []string{"Sub"}, Decision: "Allow"})
	}

	errs = append(errs, operator.CreateUser(ctx, &protocol.UserInfo{Username: "shop", Password: "shop-secret", UserType: "Normal"}),
		operator.CreateACL(ctx, &protocol.ACLInfo{Subject: "User:shop", Policies: []protocol.PolicyInfo{{Entries: rights}}}))
	if err := errors.Join(errs...); err != nil {
		t.Fatal(err)
	}

	nameServer := admin.At(client, cluster.NameServers()[0])
	eventually.NoError(t, func() error {
		_, err := nameServer.Route(ctx, "orders")
		return err
	})
	return cluster.Endpoints(profiles.GRPC)[0]
}
