//go:build java

package e2e

import (
	"context"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver/wire"
)

// The tests in this file run the trial service, an application that knows nothing of rmqbench. Its settings and its own
// counts are the truth against which a run is checked. TestSoakService repeats them on Java, and checks rates and times.
const (
	serviceGroup = "order-service"

	// The delay is long, so that the service's own send and the two trips through the broker are a small part of it.
	serviceThreads = 50
	serviceDelay   = 500 * time.Millisecond
)

// ordersWorkload has what all runs with the service have in common.
const ordersWorkload = `
producers:
  checkout:
    topic: orders
    timeout: 1m
    keys: "order-{{uuid}}"
    properties: {traceId: "{{uuid}}"}
    content: {kind: template, template: '{"cart":{"orderId":"{{key}}","items":{{random 1 9}}}}'}
limits: {lateness: 1m}
`

func TestService(t *testing.T) {
	t.Parallel()
	checkService(t, "go-single")
}

func TestServiceWithMissingRights(t *testing.T) {
	t.Parallel()
	checkMissingRights(t, "go-single")
}

// checkService checks everything that does not depend on the speed of the machine.
func checkService(t *testing.T, profile string) {
	app := newApplication(t, profile)
	service := app.startService(t, "-DdropEvery=100")
	app.sendOtherResults(t)

	t.Run("dropped orders", func(t *testing.T) { app.checkDroppedOrders(t, service) })
	t.Run("unknown group", app.checkUnknownGroup)
	t.Run("wrong paths", app.checkWrongPaths)

	_ = service.Stop(syscall.SIGTERM) // the JVM reports the signal in its exit code
	t.Run("stopped service", app.checkStoppedService)
}

func (a *application) checkDroppedOrders(t *testing.T, service *service) {
	const orders = 200

	c := a.command(t, `
topics: {orders: , confirmations: }
watch: {order-service: {topic: orders}}
consumers:
  by-key: {topic: confirmations, match: key}
  by-property: {topic: confirmations, match: properties.traceId}
  by-path: {topic: confirmations, match: {request: $.cart.orderId, result: $.order.id}}
phases:
  sale: {duration: 2s, arrivals: 100/s}
  drain: {duration: 15s}
thresholds: [noResult == 0]`)

	before := service.counts()
	a.runBeside(t, c, 99, a.members(t))
	truth := service.awaitOrders(t, before, orders)

	run := &c.record(t, "run").Run
	t.Logf("orders: %d acknowledged, %d received by the service", run.Ledger.Acked, truth.received)
	if run.Ledger.Acked != orders || truth.received != orders || truth.dropped != orders/100 {
		t.Errorf("want %d orders, of which the service drops 1%%: %+v", orders, truth)
	}

	if missed := run.MissedThresholds(); len(missed) != 1 {
		t.Errorf("the dropped orders must fail one threshold: %+v", missed)
	}

	for _, group := range []string{"by-key", "by-property", "by-path"} {
		got := run.Ledger.MatchesOf(group)
		t.Logf("%s: measured %d without a result, true %d; %d other messages", group, got.NoResult, truth.dropped, got.Ignored)

		if got.Requests != orders || got.NoResult != truth.dropped || got.SeveralResults != 0 {
			t.Errorf("%s has %+v, but the service %+v", group, got, truth)
		}
		if got.Ignored == 0 || got.Messages-got.Ignored != truth.confirmed {
			t.Errorf("%s has %+v, want %d results among other messages", group, got, truth.confirmed)
		}
	}
}

func (a *application) checkUnknownGroup(t *testing.T) {
	c := a.command(t, `
topics: {orders: }
watch: {order-servcie: {topic: orders}}
phases: {sale: {duration: 1s, arrivals: 10/s}}`)

	a.wantRefusal(t, c, "order-servcie", "groups of topic orders: "+serviceGroup+"\n")

	_, groups, err := a.admin.Names(t.Context())
	harness.Must(t, err)
	if slices.Contains(groups, "order-servcie") {
		t.Error("the run has created the group that it was to watch")
	}
}

func (a *application) checkWrongPaths(t *testing.T) {
	const workload = `
topics: {orders: , confirmations: }
consumers: {results: {topic: confirmations, match: {request: %s, result: %s}}}
phases:
  sale: {duration: 1s, arrivals: 10/s}
  drain: {duration: 2s}`

	a.wantRefusal(t, a.command(t, fmt.Sprintf(workload, "$.cart.id", "$.order.id")), "results", "$.cart.id", "orders")

	// What the results look like is known only when the service has sent some.
	c := a.command(t, fmt.Sprintf(workload, "key", "$.orderId"))
	c.run(t, 1)
	c.wantOneError(t, "results", "$.orderId", "confirmations")
}

// checkStoppedService relies on the fact that only the run could now join the service's group, or move its offsets.
func (a *application) checkStoppedService(t *testing.T) {
	const orders = 100

	eventually.True(t, "a group without members", func() bool { return len(a.members(t)) == 0 })
	before := a.state(t)

	c := a.command(t, `
topics: {orders: }
watch: {order-service: {topic: orders}}
phases:
  sale: {duration: 2s, arrivals: 50/s}
  drain: {duration: 2s}
thresholds: [order-service.lag.max < 10]`)
	a.runBeside(t, c, 99, nil)

	after := a.state(t)
	t.Logf("offsets of the stopped service: %v before the run, %v after it", before.offsets, after.offsets)
	if len(before.offsets) == 0 || !reflect.DeepEqual(before, after) {
		t.Errorf("the cluster had %+v, and now has %+v", before, after)
	}

	record := c.record(t, "run")
	if missed := record.Run.MissedThresholds(); len(missed) != 1 {
		t.Errorf("the lag must fail one threshold: %+v", missed)
	}

	lag, _ := record.GroupMetric(results.MetricMaxLag, "", serviceGroup)
	if truth := a.lag(t); int64(lag) != truth || truth < orders {
		t.Errorf("the run reports a lag of %v, and the broker %d", lag, truth)
	}
}

// checkMissingRights takes one right at a time from a user who otherwise may do all that the run needs.
func checkMissingRights(t *testing.T, profile string) {
	cluster := harness.StartCluster(t, profile, harness.WithACL(nil, "root", "root-secret"))
	root := wire.Access{Credentials: &protocol.Credentials{AccessKey: "root", SecretKey: "root-secret"}}
	app := connectApplication(t, cluster, root)

	// The service has run once, and an operator has created a group for the results.
	app.create(t, "confirmations", 8, serviceGroup, "results")
	_, err := app.node().CommitOffset(t.Context(),
		&protocol.UpdateConsumerOffsetRequestHeader{ConsumerGroup: serviceGroup, Topic: "orders"})
	harness.Must(t, err)

	needed := map[string][]string{
		"Topic:orders":        {"Pub", "Get"},
		"Group:order-service": {"Get"},
		"Topic:confirmations": {"Sub"},
		"Group:results":       {"Sub"},
	}
	commandOf := func(t *testing.T, user string, rights map[string][]string) *command {
		app.createUser(t, user, rights)
		c := app.command(t, `
topics: {orders: , confirmations: }
watch: {order-service: {topic: orders}}
consumers: {results: {topic: confirmations, match: key}}
phases:
  sale: {duration: 1s, arrivals: 10/s}
  drain: {duration: 1s}
thresholds: [order-service.lag.max < 10]`,
			"--set", "provision=false", "--set", "allowSharedGroups=results", "--set", "accessKey="+user)

		c.Env = append(c.Env, "RMQBENCH_SECRET_KEY=hush")
		return c
	}

	users := 0
	for resource, actions := range needed {
		for i, action := range actions {
			users++
			t.Run(action+" on "+resource, func(t *testing.T) {
				rights := maps.Clone(needed)
				rights[resource] = slices.Concat(actions[:i], actions[i+1:])
				app.wantRefusal(t, commandOf(t, fmt.Sprint("tester", users), rights), resource, action)
			})
		}
	}

	// With all rights, the run finds that the service does not consume.
	commandOf(t, "tester", needed).run(t, 99)
}

// application is a cluster with the topics of the trial service.
type application struct{ *source }

func newApplication(t *testing.T, profile string) *application {
	return connectApplication(t, harness.StartCluster(t, profile, nil), wire.Access{})
}

func connectApplication(t *testing.T, cluster profiles.Cluster, access wire.Access) *application {
	operator, err := wire.NewAdmin(wire.Options{NameServers: cluster.NameServers(), Access: access})
	harness.Must(t, err)
	t.Cleanup(func() { _ = operator.Close() })

	a := &application{&source{nameServer: cluster.NameServers()[0], broker: harness.Broker(cluster), admin: operator}}
	a.create(t, "orders", 8)
	a.create(t, "confirmations", 8)
	return a
}

func (a *application) node() admin.Client { return a.admin.Node(a.broker) }

// command prepares a run of ordersWorkload with further keys.
func (a *application) command(t *testing.T, keys string, args ...string) *command {
	c := rmqbench(t, append([]string{"run", "orders.yaml", "--namesrv", a.nameServer, "--yes", "--out", "run"}, args...)...)
	harness.Must(t, os.WriteFile(filepath.Join(c.dir, "orders.yaml"), []byte(ordersWorkload+keys), 0o600))
	return c
}

// runBeside runs a command to its end, and checks all the time that the service's group has exactly these members.
func (a *application) runBeside(t *testing.T, c *command, code int, members []string) {
	c.start(t)
	for !c.process.Exited() {
		if now := a.members(t); !slices.Equal(now, members) {
			t.Fatalf("the service's group has the members %v, want %v", now, members)
		}
		time.Sleep(50 * time.Millisecond)
	}

	c.wait(t, code)
	t.Logf("the run has printed:\n%s", c.stdout)
}

// wantRefusal checks that a run ends before its load, with one error that has all the words.
func (a *application) wantRefusal(t *testing.T, c *command, words ...string) {
	t.Helper()

	before := a.storedOrders(t)
	c.run(t, 2)
	c.wantOneError(t, words...)

	if sent := a.storedOrders(t) - before; sent != 0 {
		t.Errorf("the run has sent %d orders before its error", sent)
	}
}

// wantOneError checks that the program has printed a single error, and that it has all the words.
func (c *command) wantOneError(t *testing.T, words ...string) {
	t.Helper()

	const prefix = "rmqbench: "
	_, message, _ := strings.Cut(c.stderr.String(), prefix)
	t.Log(prefix + strings.TrimSpace(message))

	if strings.Contains(message, prefix) {
		t.Errorf("want one error:\n%s", c.stderr)
	}
	c.wantStderrLine(t, append(words, prefix)...)
}

// members returns the client IDs in the service's group, sorted.
func (a *application) members(t *testing.T) (ids []string) {
	connections, err := a.node().ConsumerConnections(t.Context(), serviceGroup)
	if !protocol.IsResponseError(err, protocol.RespConsumerNotOnline) {
		harness.Must(t, err)
	}

	for _, connection := range connections.ConnectionSet {
		ids = append(ids, connection.ClientID)
	}
	slices.Sort(ids)
	return ids
}

func (a *application) storedOrders(t *testing.T) (n int64) {
	stats, err := a.node().TopicStats(t.Context(), "orders")
	harness.Must(t, err)

	for _, queue := range stats.OffsetTable {
		n += queue.MaxOffset
	}
	return n
}

// lag returns the number of orders that the service has not committed.
func (a *application) lag(t *testing.T) int64 {
	lag := a.storedOrders(t)
	for _, offset := range a.state(t).offsets["orders@"+serviceGroup] {
		lag -= offset
	}
	return lag
}

// applicationState is what a run must not change. It has only the service's offsets, and the names that mention the service.
type applicationState struct {
	offsets map[string]map[int32]int64
	names   []string
}

func (a *application) state(t *testing.T) applicationState {
	isOfOthers := func(name string) bool { return !strings.Contains(name, serviceGroup) }

	offsets, err := a.node().ConsumerOffsets(t.Context())
	harness.Must(t, err)
	maps.DeleteFunc(offsets.OffsetTable, func(name string, _ map[int32]int64) bool { return isOfOthers(name) })

	topics, groups, err := a.admin.Names(t.Context())
	harness.Must(t, err)
	return applicationState{offsets: offsets.OffsetTable, names: slices.DeleteFunc(append(topics, groups...), isOfOthers)}
}

// createUser creates a user with the password "hush", and with actions by resource.
func (a *application) createUser(t *testing.T, name string, rights map[string][]string) {
	policy := protocol.PolicyInfo{PolicyType: "Custom"}
	for resource, actions := range rights {
		if len(actions) > 0 {
			policy.Entries = append(policy.Entries, protocol.PolicyEntryInfo{Resource: resource, Actions: actions, Decision: "Allow"})
		}
	}

	user := &protocol.UserInfo{Username: name, Password: "hush", UserType: "Normal"}
	acl := &protocol.ACLInfo{Subject: "User:" + name, Policies: []protocol.PolicyInfo{policy}}
	harness.Must(t, a.node().CreateUser(t.Context(), user))
	harness.Must(t, a.node().CreateACL(t.Context(), acl))
}

// send stores a message of another application, with an ID as its key and as its trace ID.
func (a *application) send(ctx context.Context, topic, id, body string) error {
	properties := protocol.AppendProperty(nil, protocol.PropKeys, id)
	properties = protocol.AppendProperty(properties, "traceId", id)

	_, err := a.node().Do(ctx, &protocol.Command{
		Code: protocol.CodeSendMessageV2,
		Body: []byte(body),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "other", Topic: topic, DefaultTopic: protocol.TopicAutoCreate, DefaultTopicQueueNums: 1,
			BornTimestamp: time.Now().UnixMilli(), Properties: string(properties),
		},
	})
	return err
}

// sendOtherResults keeps sending to the topic of the results until the test ends: confirmations of other orders, and messages
// that are not JSON.
func (a *application) sendOtherResults(t *testing.T) {
	var sender sync.WaitGroup
	t.Cleanup(sender.Wait)

	ctx := t.Context()
	sender.Go(func() {
		for n := 0; ctx.Err() == nil; n++ {
			id := fmt.Sprint("order-", n)
			bodies := []string{`{"status":"confirmed","order":{"id":"` + id + `"}}`, "<confirmation/>"}
			if err := a.send(ctx, "confirmations", id, bodies[n%len(bodies)]); err != nil && ctx.Err() == nil {
				t.Errorf("sending another result: %v", err)
				return
			}
			time.Sleep(50 * time.Millisecond)
		}
	})
}

// service is a running instance of the trial service.
type service struct{ *harness.Process }

// serviceCounts are the orders that an instance has handled.
type serviceCounts struct{ received, confirmed, dropped int64 }

// startService starts the only instance, with further options, and waits until it has confirmed an order.
func (a *application) startService(t *testing.T, options ...string) *service {
	s := a.startInstance(t, options...)
	harness.Must(t, a.send(t.Context(), "orders", "first", "an order of a customer"))
	s.awaitOrders(t, serviceCounts{}, 1)
	return s
}

func (a *application) startInstance(t *testing.T, options ...string) *service {
	defer harness.AcquireJVMSlot()()

	args := append(options, fmt.Sprint("-Dthreads=", serviceThreads), fmt.Sprint("-Dmillis=", serviceDelay.Milliseconds()),
		"-Dgroup="+serviceGroup, "-DresultTopic=confirmations",
		"-Dcom.rocketmq.remoting.client.closeSocketIfTimeout=false") // see harness.JVMOptions
	s := &service{harness.Start(t, harness.RemotingService.Command(t, a.nameServer, args...))}
	s.Await(harness.TrialServiceStarted)
	return s
}

// counts reads the instance's log.
func (s *service) counts() serviceCounts {
	log := s.Output.String()
	count := func(outcome string) int64 { return int64(strings.Count(log, "call "+outcome+" ")) }
	return serviceCounts{received: count("started"), confirmed: count("ok"), dropped: count("dropped")}
}

// awaitOrders waits until the instance has finished a number of orders since earlier counts, and returns the difference.
func (s *service) awaitOrders(t *testing.T, before serviceCounts, orders int64) (added serviceCounts) {
	eventually.NoError(t, func() error {
		now := s.counts()
		added = serviceCounts{now.received - before.received, now.confirmed - before.confirmed, now.dropped - before.dropped}
		return harness.Expect(added.confirmed+added.dropped >= orders, "want %d orders after %+v:\n%s", orders, before, s.Output)
	})
	return added
}
