//go:build e2e || java || soak

package e2e

import (
	"context"
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// TestSharedCluster checks that runs do no harm to the other users of a cluster.
func TestSharedCluster(t *testing.T) {
	t.Parallel()

	c, err := refbroker.Start(t.Context(), refbroker.Config{Proxy: true, Broker: map[string]string{
		"waitTimeMillsInSendQueue": "60000", "osPageCacheBusyTimeOutMills": "60000", // a busy machine must not cause rejections
	}})
	if err != nil {
		t.Fatal(err)
	}
	defer c.Stop()

	checkSharedCluster(t, 8, sharedCluster{nameServer: c.NameServer(), broker: c.Brokers()[0].Addr, endpoint: c.Proxy()},
		"up", "down", "late")
}

// sharedCluster is the cluster that a run shares with applications.
type sharedCluster struct {
	nameServer, broker, endpoint string
	// pullExpiry is how long the broker holds the pull of a consumer that has gone. When Java's broker ends such a pull, it
	// creates the pull's group again.
	pullExpiry time.Duration
}

// checkSharedCluster runs the checks of TestSharedCluster, n at a time, for applications in the given states.
func checkSharedCluster(t *testing.T, n int, c sharedCluster, states ...string) {
	checks := map[string]func(*shop){"consent": (*shop).checkConsent, "leftovers": (*shop).checkLeftovers}
	remoting := "--set provision=false --namesrv " + c.nameServer
	grpc := "--endpoint " + c.endpoint

	for _, state := range states {
		for name, run := range map[string]neighborRun{
			"client-go": {args: remoting},
			"wire":      {args: remoting + " --driver wire --generators 2", consumer: "members: 2, tags: [test], from: last"},
		} {
			checks[state+"-"+name] = func(s *shop) { s.checkApplication(state, run) }
		}
	}

	for name, args := range map[string]string{
		"grpc": grpc + " --generators 2",
		"both": remoting + " " + grpc,
		"wire": remoting + " --driver wire",
	} {
		checks["pop-"+name] = func(s *shop) { s.checkPopIsRefused(args) }
	}

	harness.RunConcurrently(t, n, checks, func(t *testing.T, check func(*shop)) {
		if harness.Race() && strings.HasSuffix(t.Name(), "client-go") {
			t.Skip("the official client has data races of its own")
		}
		s := &shop{T: t, sharedCluster: c}
		s.open()
		check(s)
	})
}

// shop is an application with a topic of orders, which its group billing consumes with an official client.
type shop struct {
	*testing.T
	sharedCluster
	admin        *wire.Admin
	topic, group string
	orders       []string
	billed       sync.Map // the attempts before its first delivery, by body
}

func (s *shop) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

func (s *shop) open() {
	name := strings.ReplaceAll(s.Name(), "/", "-") // client-go shares state by name within a process
	s.topic = "orders-" + path.Base(s.Name())
	s.group = "billing-" + name
	var err error
	s.admin, err = wire.NewAdmin(wire.Options{NameServers: []string{s.nameServer}})
	s.must(err)
	s.Cleanup(func() { _ = s.admin.Close() })
	_, err = s.admin.CreateTopic(s.Context(), s.topic, 2, driver.TypeNormal)
	s.must(err)
	_, err = s.admin.CreateGroup(s.Context(), driver.GroupConfig{Name: s.group})
	s.must(err)
	_, err = s.admin.Rewind(s.Context(), s.group, s.topic, driver.Place{}, false) // it has consumed before, and has no backlog
	s.must(err)
}

func (s *shop) sendOrder() {
	order := fmt.Sprint("order ", len(s.orders))
	ctx, cancel := context.WithTimeout(s.Context(), time.Minute) // a busy machine may exceed the client's default
	defer cancel()

	_, err := wire.Access{}.Invoke(ctx, s.broker, &protocol.Command{Code: protocol.CodeSendMessageV2, Body: []byte(order),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "shop", Topic: s.topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 1,
			QueueID: int32(len(s.orders) % 2), BornTimestamp: time.Now().UnixMilli(),
			Properties: string(protocol.AppendProperty(nil, protocol.PropUniqKey, protocol.NewUniqKey())),
		}})

	s.must(err)
	s.orders = append(s.orders, order)
}

func (s *shop) startBilling() {
	client, err := harness.Driver(s, "client-go").New(driver.Options{Addresses: []string{s.nameServer}})
	s.must(err)

	member, err := client.NewConsumer(s.Context(), driver.ConsumerConfig{
		Group: s.group, Instance: s.group, Topic: s.topic,
		Handle: func(r *driver.Received) error {
			s.billed.LoadOrStore(string(r.Body), r.Attempt)
			return nil
		},
	})

	s.must(err)
	s.Cleanup(func() {
		_ = member.Close(context.Background())
		_ = client.Close()
	})

	<-member.Ready()
}

// quickRun prepares a run on the shop's topic.
func (s *shop) quickRun(args string, more ...string) *command {
	return rmqbench(s.T,
		append(strings.Fields("run --out out --rate 20/s --set limits.lateness=1m --set producers.producer.timeout=1m "+
			"--set producers.producer.tags=[test] --topic "+s.topic+" "+args), more...)...)
}

// neighborRun is a run that joins the shop's group.
type neighborRun struct {
	args, consumer string
	env            []string
}

// checkApplication checks that the run stops, and that the application gets all its orders. state says whether the
// application is up before the run, down until after it, or joins late.
func (s *shop) checkApplication(state string, n neighborRun) {
	run := s.quickRun(n.args, "--yes", "--duration", "3m", "--set", fmt.Sprintf("consumers={%s: {%s}}", s.group, n.consumer))
	run.Env = append(run.Env, n.env...)
	code := 1
	reason := "allowSharedGroups=" + s.group
	if state == "up" {
		s.startBilling()
	}

	run.start(s.T)

	if state == "up" { // the run sees the other member
		code = 2
	} else {
		run.awaitLoad(s.T)
	}

	if state == "late" {
		s.startBilling()
		reason = "the run was stopped because" // of an order or of the new member, whichever it sees first
	}

	var ended atomic.Bool
	go func() {
		run.wait(s.T, code)
		ended.Store(true)
	}()

	eventually.True(s, "the end of the run", func() bool {
		s.sendOrder()
		return ended.Load()
	})

	run.wantStderrLine(s.T, reason)
	if state == "down" {
		s.startBilling()
	}

	for _, order := range s.orders {
		eventually.True(s, order, func() bool {
			_, billed := s.billed.Load(order)
			return billed
		})
	}
}

// checkPopIsRefused checks that a run which would pop in the shop's group does not start, and leaves the group as it was.
func (s *shop) checkPopIsRefused(args string) {
	s.sendOrder()

	run := s.quickRun(args, "--yes", "--set", fmt.Sprintf("consumers={%s: {mode: pop}}", s.group))
	run.run(s.T, 2)
	run.wantStderrLine(s.T, "a POP or gRPC consumer", "allowSharedGroups="+s.group)
	s.wantBacklog(1)
}

func (s *shop) wantBacklog(want int64) {
	s.Helper()
	eventually.True(s, fmt.Sprint("a backlog of ", want), func() bool {
		lag, err := s.admin.Lag(s.Context(), s.group, s.topic)
		s.must(err)
		return lag == want
	})
}

// checkConsent checks that the shop's topic gets test messages only with consent, and that the user learns where they go.
func (s *shop) checkConsent() {
	args := "--duration 500ms --group none --driver wire --namesrv " + s.nameServer
	own := s.quickRun(args)
	own.run(s.T, 0)
	own.wantStderrLine(s.T, "existing topic "+s.topic+" gets no messages", "rmqbench-"+s.topic+"-", "provision=false")
	refused := s.quickRun(args, "--set", "provision=false")
	refused.run(s.T, 2)
	refused.wantStderrLine(s.T, "will get them: "+s.group+".")
	refused.wantStderrLine(s.T, "--yes")
	s.wantBacklog(0)
	agreed := s.quickRun(args, "--set", "provision=false", "--yes")
	agreed.run(s.T, 0)
	agreed.wantStderrLine(s.T, "will get them: "+s.group+".")
	s.wantBacklog(10)
}

// checkLeftovers checks that what a killed run has left is named and deleted, and that nothing else is.
func (s *shop) checkLeftovers() {
	target := "--set namespace=ci --namesrv " + s.nameServer // the namespace hides the runs of the other checks
	names := func() []string {
		topics, groups, err := s.admin.Names(s.Context())
		s.must(err)
		return slices.DeleteFunc(append(topics, groups...), func(name string) bool { return !strings.Contains(name, "ci%") })
	}
	cleanup := func(args string) string {
		c := rmqbench(s.T, strings.Fields("cleanup "+target+args)...)
		c.run(s.T, 0)
		return c.stdout.String()
	}
	_, err := s.admin.CreateTopics(s.Context(), []string{"ci%rmqbench-results", "ci%rmqbench-a-20260102T150405-0a1b2c-copy"}, 1, "")
	s.must(err)
	others := names()
	killed := s.quickRun(target, "--duration", "5m", "--driver", "wire")
	killed.start(s.T)
	killed.awaitLoad(s.T)
	s.must(killed.Process.Kill())
	left := slices.DeleteFunc(names(), func(name string) bool { return slices.Contains(others, name) })
	eventually.True(s, "the end of the lease", func() bool { return strings.Contains(cleanup(" --dry-run"), "Would delete") })

	live := s.quickRun(target, "--duration", "5m", "--driver", "wire", "--set", "consumers={tagged: {tags: [test]}}")
	live.start(s.T)
	live.awaitLoad(s.T)
	live.wantStderrLine(s.T, append(left, "rmqbench cleanup")...)
	want := slices.DeleteFunc(names(), func(name string) bool { return slices.Contains(left, name) })
	printed := cleanup("")
	got := names()
	if len(left) != 5 || len(want) != 7 || !slices.Equal(got, want) {
		s.Errorf("the killed run left %q; now the cluster has %q, want %q\n%s", left, got, want, printed)
	}

	s.must(live.Process.Signal(os.Interrupt))
	live.wait(s.T, 1)
	time.Sleep(s.pullExpiry)
	if got := names(); !slices.Equal(got, others) {
		s.Errorf("after both runs the cluster has %q, want %q", got, others)
	}
}

// TestCleanupWithRestrictedAccount uses the permissions that docs/reference/security.md grants to a run.
func TestCleanupWithRestrictedAccount(t *testing.T) {
	t.Parallel()
	c := securedCluster(t, false)
	newTenant(t, "shop", c.NameServer(), c.Brokers()[0].Addr).checkCleanup()
}

func (n *tenant) checkCleanup() {
	const group = "rmqbench-billing-20260102T150405-0a1b2c"
	var entries []protocol.PolicyEntryInfo
	for _, resource := range []string{"Topic:rmqbench-*", "Topic:%DLQ%rmqbench-*", "Group:rmqbench-*"} {
		entries = append(entries, protocol.PolicyEntryInfo{Resource: resource, Actions: []string{"All"}, Decision: "Allow"})
	}

	ctx := n.t.Context()
	policies := []protocol.PolicyInfo{{PolicyType: "Custom", Entries: entries}}
	n.must(n.broker().CreateUser(ctx, &protocol.UserInfo{Username: "bench", Password: "hush", UserType: "Normal"}))
	n.must(n.broker().CreateACL(ctx, &protocol.ACLInfo{Subject: "User:bench", Policies: policies}))
	n.must(n.broker().CreateGroup(ctx, new(protocol.NewSubscriptionGroupConfig(group))))
	c := rmqbench(n.t, "cleanup", "--namesrv", n.nameServer, "--set", "accessKey=bench", "--set", "secretKey=hush")
	c.run(n.t, 0)
	if !strings.Contains(c.stdout.String(), "group "+group) {
		n.t.Errorf("the group was not deleted: %s", c.stdout)
	}
}
