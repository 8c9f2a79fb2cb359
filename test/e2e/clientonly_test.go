//go:build e2e || java || soak

package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// clientOnlyWorkload plans other queues than the topic has. The group `paid` never gets the last messages of a queue.
const clientOnlyWorkload = `
topics: {orders: {queues: 16}}
producers:
  shop: {topic: orders, timeout: 1m, tags: {created: 90%, paid: 10%}}
consumers:
  all: {topic: orders}
  paid: {topic: orders, tags: [paid]}
phases:
  rush: {duration: 500ms, arrivals: 200/s}
  drain: {duration: 5m}
limits: {lateness: 1m, drops: 100%}
`

// tenant is a namespace in which an operator has created the topic orders and the groups all and paid, for a user of
// the same name who may only publish and subscribe.
type tenant struct {
	t                *testing.T
	name             string
	nameServer, addr string // addr is the broker's
	root             wire.Access
	tls              bool
}

func newTenant(t *testing.T, name, nameServer, addr string) *tenant {
	t.Helper()

	n := &tenant{
		t, name, nameServer, addr, wire.Access{Credentials: &protocol.Credentials{AccessKey: "root", SecretKey: "root-secret"}}, true,
	}
	operator, err := wire.NewAdmin(wire.Options{NameServers: []string{nameServer}, Access: n.root})
	n.must(err)
	defer operator.Close()

	n.must(n.broker().CreateTopic(t.Context(), &protocol.CreateTopicRequestHeader{
		Topic: name + "%orders", DefaultTopic: protocol.TopicAutoCreate, ReadQueueNums: 2, WriteQueueNums: 2,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
		Attributes: protocol.Some("+message.type=NORMAL"),
	}))

	entries := []protocol.PolicyEntryInfo{
		{Resource: "Topic:" + name + "%orders", Actions: []string{"Pub", "Sub"}, Decision: "Allow"},
	}
	for _, group := range []string{"all", "paid", "new"} {
		_, err := operator.CreateGroup(t.Context(), driver.GroupConfig{Name: name + "%" + group})
		n.must(err)
		entries = append(entries,
			protocol.PolicyEntryInfo{Resource: "Group:" + name + "%" + group, Actions: []string{"Sub"}, Decision: "Allow"})
	}

	n.must(n.broker().CreateUser(t.Context(), &protocol.UserInfo{Username: name, Password: "hush", UserType: "Normal"}))
	n.must(n.broker().CreateACL(t.Context(),
		&protocol.ACLInfo{Subject: "User:" + name, Policies: []protocol.PolicyInfo{{PolicyType: "Custom", Entries: entries}}}))
	return n
}

func (n *tenant) must(err error) {
	n.t.Helper()
	if err != nil {
		n.t.Fatal(err)
	}
}

func (n *tenant) broker() admin.Client { return admin.At(n.root, n.addr) }

// sendForeign stores a message of another application in the first queue. It may be called from any goroutine.
func (n *tenant) sendForeign(body string, sysFlag int32) {
	_, err := n.root.Invoke(context.Background(), n.addr, &protocol.Command{Code: protocol.CodeSendMessageV2, Body: []byte(body),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "other", Topic: n.name + "%orders", DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 1,
			SysFlag: sysFlag, BornTimestamp: time.Now().UnixMilli(),
		}})
	if err != nil {
		n.t.Error(err)
	}
}

// command prepares a client-only run with further overrides.
func (n *tenant) command(driverName string, sets ...string) *command {
	n.t.Helper()
	args := []string{"run", "my.yaml", "--profile", "external", "--driver", driverName, "--out", "one", "--yes"}
	common := []string{
		"namesrv=" + n.nameServer, "provision=false", "namespace=" + n.name, "accessKey=" + n.name, "tls=" + strconv.FormatBool(n.tls),
	}
	for _, set := range append(common, sets...) {
		args = append(args, "--set", set)
	}

	c := rmqbench(n.t, args...)
	c.Env = append(c.Env, "RMQBENCH_SECRET_KEY=hush")
	n.must(os.WriteFile(filepath.Join(c.dir, "my.yaml"), []byte(clientOnlyWorkload), 0o644))
	return c
}

// wantRefusal checks that a run ends with exit code 2 and all the words.
func (n *tenant) wantRefusal(c *command, words ...string) {
	n.t.Helper()
	c.run(n.t, 2)
	for _, word := range words {
		c.wantStderrLine(n.t, word)
	}
}

// wantComplete checks that a run accounts for all of its messages and for the foreign ones.
func (n *tenant) wantComplete(c *command, foreign int64) {
	n.t.Helper()
	c.run(n.t, 0)
	run := &c.record(n.t, "one").Run
	if l := run.Ledger; l.Acked != 100 || l.Lost+l.Left+l.Duplicated+l.Corrupt != 0 || l.Foreign != foreign ||
		len(l.Violations) > 0 {
		n.t.Errorf("want %d foreign messages: %+v", foreign, l)
	}
	if !run.Profile.ClientOnly || !slices.Contains(run.Ledger.NotChecked, "dead") {
		n.t.Errorf("%+v, not checked: %v\n%s", run.Profile, run.Ledger.NotChecked, c.stdout)
	}
}

// checkBacklog checks that a backlog is refused and stays, unless the user insists, and that a run leaves none.
func (n *tenant) checkBacklog(driverName string) {
	n.sendForeign("x", 0)
	n.sendForeign("not really compressed", protocol.SysFlagCompressed)
	n.wantRefusal(n.command(driverName), n.name+"%", "a backlog of 2 messages", "allowSharedGroups=")
	n.wantRefusal(n.command(driverName, "allowSharedGroups=all"), "allowSharedGroups=paid")
	n.wantComplete(n.command(driverName, "allowSharedGroups=all,paid"), 2)
}

func securedCluster(t *testing.T, proxy bool) *refbroker.Cluster {
	t.Helper()

	c, err := refbroker.Start(t.Context(), refbroker.Config{Proxy: proxy, Broker: map[string]string{
		"authenticationEnabled": "true", "authorizationEnabled": "true",
		"initAuthenticationUser":   `{"username":"root","password":"root-secret"}`,
		"waitTimeMillsInSendQueue": "60000", "osPageCacheBusyTimeOutMills": "60000", // a busy machine must not cause rejections
		"innerClientAuthenticationCredentials": `{"accessKey":"node","secretKey":"node-secret"}`,
	}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := c.Stop(); err != nil {
			t.Error(err)
		}
	})
	return c
}

// TestClientOnly runs both remoting drivers with the rights Pub and Sub, and records every request that they send.
func TestClientOnly(t *testing.T) {
	t.Parallel()

	ofClients := []protocol.RequestCode{
		protocol.CodeGetRouteInfoByTopic, protocol.CodeHeartBeat, protocol.CodeUnregisterClient, protocol.CodeSendMessage,
		protocol.CodeSendMessageV2, protocol.CodePullMessage, protocol.CodeGetConsumerListByGroup,
		protocol.CodeQueryConsumerOffset, protocol.CodeUpdateConsumerOffset, protocol.CodeCheckClientConfig,
		protocol.CodeQueryTopicConsumeByWho, // for the question of consent; it is denied
	}

	for _, driverName := range []string{"wire", "client-go"} {
		t.Run(driverName, func(t *testing.T) {
			t.Parallel()

			c := securedCluster(t, false)
			n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)

			var mu sync.Mutex
			seen := map[protocol.RequestCode]bool{}
			for code := range protocol.RequestCode(4000) {
				c.Intercept(code, func(r *remoting.Request) bool {
					mu.Lock()
					defer mu.Unlock()
					user, _ := r.Fields.Get("AccessKey")
					seen[code] = seen[code] || (user != "root" && user != "node")
					return false
				})
			}

			n.checkBacklog(driverName)
			n.wantComplete(n.command(driverName), 0)
			const skipping = "consumers={new: {topic: orders, from: last}}"
			n.wantRefusal(n.command(driverName, skipping), "a backlog of 202 messages")
			n.wantComplete(n.command(driverName, skipping, "allowSharedGroups=new"), 0)

			mu.Lock()
			defer mu.Unlock()

			maps.DeleteFunc(seen, func(_ protocol.RequestCode, sent bool) bool { return !sent })

			for code := range seen {
				if !slices.Contains(ofClients, code) {
					t.Errorf("the run sent %s", code.Name())
				}
			}

			if !seen[protocol.CodePullMessage] {
				t.Errorf("only %v were recorded", seen)
			}
		})
	}
}

// TestClientOnlyLeftovers checks that the messages of another command are foreign, even if the group's tags exclude them.
func TestClientOnlyLeftovers(t *testing.T) {
	t.Parallel()

	c := securedCluster(t, false)
	n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)
	sending := n.command("wire", "consumers={}", "producers.shop.tags=[created]")
	sending.run(t, 0)
	sending.wantStderrLine(t, "cannot see which other consumer groups", "no permission")
	const paid = "consumers={paid: {topic: orders, tags: [paid]}}"
	n.wantRefusal(n.command("wire", paid), "a backlog of 100 messages")
	n.wantComplete(n.command("wire", paid, "allowSharedGroups=paid"), 0)
}

// TestClientOnlyBareNames checks that a run says so if its topic exists only outside the namespace.
func TestClientOnlyBareNames(t *testing.T) {
	t.Parallel()

	c := securedCluster(t, true)
	n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)
	n.must(n.broker().CreateTopic(t.Context(), &protocol.CreateTopicRequestHeader{
		Topic: "orders", DefaultTopic: protocol.TopicAutoCreate, ReadQueueNums: 1, WriteQueueNums: 1,
		Perm: protocol.PermRead | protocol.PermWrite, TopicFilterType: protocol.SingleTag,
	}))
	run := n.command("wire", "endpoint="+c.Proxy(), "namespace=typo", "accessKey=root", "consumers={}")
	run.Env = append(run.Env, "RMQBENCH_SECRET_KEY=root-secret")
	run.run(t, 0)
	if v := run.record(t, "one").Run.Verdict; !strings.Contains(strings.Join(results.Texts(v.Reasons), "\n"),
		"not found with the prefix typo%,") {
		t.Errorf("%+v", v)
	}
}

func TestClientOnlyRefusals(t *testing.T) {
	t.Parallel()

	c := securedCluster(t, true)
	n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)
	newTenant(t, "bank", c.NameServer(), n.addr)
	n.wantRefusal(n.command("client-go", "namespace=typo"), "typo%orders", "TOPIC_NOT_EXIST", "updateTopic")
	n.wantRefusal(n.command("client-go", "namespace=bank", "consumers={}"),
		"has no permission to access Topic:bank%orders", "need Pub")
	n.wantRefusal(n.command("wire", "consumers={other: {topic: orders}}"), "has no permission to access Group:shop%other")
	provisioning := n.command("wire", "provision=true")
	n.wantRefusal(provisioning, "has no permission", "--set provision=false")
	if strings.Contains(provisioning.stderr.String(), "may be left on the cluster") {
		t.Errorf("nothing was created: %s", provisioning.stderr)
	}

	n.wantRefusal(n.command("wire", "endpoint="+c.RemotingProxy(), "producers.shop.delay={level: 1}"),
		"accepts messages of type NORMAL", "message.type")
	n.wantRefusal(n.command("wire", "phases.rush.events=[{rewind: {group: all, to: first}}]"),
		"rewinds, which client-only mode does not offer")
	n.wantRefusal(n.command("wire", "consumers={all: {topic: orders, sql: TAGS = 'paid'}}"), "has an SQL filter",
		"allowSharedGroups=all")
	n.wantRefusal(n.command("wire", "broker={flushDiskType: SYNC_FLUSH}"), "cannot be verified in client-only mode")
	table, err := n.broker().TopicConfigs(t.Context())
	if _, created := table.TopicConfigTable["typo%orders"]; err != nil || created {
		t.Errorf("the missing topic was created: %v, %v", created, err)
	}

	stats, err := n.broker().TopicStats(t.Context(), "shop%orders")
	n.must(err)

	for q, o := range stats.OffsetTable {
		if o.MaxOffset != 0 {
			t.Errorf("the checks stored a message in %v", q)
		}
	}
}

// TestClientOnlyMembers checks that other members are refused, stop a run that they join, and are no proof of loss.
func TestClientOnlyMembers(t *testing.T) {
	t.Parallel()

	c := securedCluster(t, false)
	n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)
	running := n.command("wire", "phases.rush.duration=5m", "phases.rush.arrivals=20/s")
	running.start(t)
	running.awaitLoad(t)
	app, err := wire.New(wire.Options{NameServers: []string{c.NameServer()}, Access: n.root})
	n.must(err)
	defer app.Close()

	member, err := app.NewConsumer(t.Context(), driver.ConsumerConfig{
		Group: "shop%all", Instance: "application", Topic: "shop%orders", Handle: func(*driver.Received) error { return nil },
	})
	n.must(err)
	defer member.Close(t.Context())

	running.wait(t, 1)
	if v := running.record(t, "one").Run.Verdict; v.Status != results.Incomplete ||
		!strings.Contains(v.Reasons[0].Text, "application joined") {
		t.Errorf("%+v", v)
	}

	n.wantRefusal(n.command("wire"), "shop%all has other members", "@application")
	insisting := n.command("wire", "allowSharedGroups=true", "phases.drain.duration=1s")
	insisting.run(t, 97)
	if l := insisting.record(t, "one").Run.Ledger; l.Lost != 0 || l.Groups[0].Left == 0 || l.Groups[0].SkippedOffsets.IsKnown() {
		t.Errorf("%+v", l)
	}
}

// TestClientOnlyLoss checks that a loss is found although a foreign message keeps the lag above zero.
func TestClientOnlyLoss(t *testing.T) {
	t.Parallel()
	harness.Attempt(t, func() error { return findLoss(t) }) // a run whose last query of the lag times out proves no loss
}

func findLoss(t *testing.T) error {
	c := securedCluster(t, false)
	n := newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr)
	var sends atomic.Int64
	c.Intercept(protocol.CodeSendMessageV2, func(r *remoting.Request) bool {
		if sends.Add(1) != 10 {
			return false
		}
		r.Reply(r.Response())
		return true
	})

	c.Intercept(protocol.CodeUnregisterClient, func(r *remoting.Request) bool {
		if group, _ := r.Fields.Get("consumerGroup"); group != "" {
			n.sendForeign("late", 0)
		}
		return false
	})

	run := n.command("wire", "consumers={all: {topic: orders}}", "phases.drain.duration=10s", "thresholds=[dead == 0]")
	run.run(t, 99)
	rec := run.record(t, "one").Run
	if l := rec.Ledger; l.Lost != 1 || l.Left != 0 || !strings.HasPrefix(rec.Thresholds[0].Actual.Text, "not measured") {
		return fmt.Errorf("%+v, %+v", l, rec.Thresholds)
	}

	return nil
}
