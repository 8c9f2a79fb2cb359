//go:build soak

package refbroker_test

import (
	"context"
	"encoding/binary"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/prometheus/procfs"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/test/internal/harness"
)

const (
	maxAbusedRSS     = 512 << 20
	maxAbusedLatency = time.Second

	wideQueues  = 50_000 // of each of the topics Wide0 and Wide1
	abuseGroups = 100    // g0 and so on
)

// TestSoakAbuse abuses a broker with default limits, while a well-behaved client sends and pulls. It prints the broker's
// peak anonymous RSS and that client's slowest requests. It needs a quiet machine.
func TestSoakAbuse(t *testing.T) {
	t.Run("queues", func(t *testing.T) {
		a := startAbusedBroker(t)
		a.observe(func() {
			var senders sync.WaitGroup
			var next atomic.Int64
			c := a.newClient()
			began := time.Now()

			for range 64 {
				senders.Go(func() {
					for i := int(next.Add(1) - 1); i < 2*wideQueues && !t.Failed(); i = int(next.Add(1) - 1) {
						if err := a.call(c, sendToWideQueue(i)); err != nil {
							t.Errorf("queue %d: %v", i, err)
						}
					}
				})
			}

			senders.Wait()
			t.Logf("%d new queues took %s", 2*wideQueues, time.Since(began).Round(time.Millisecond))
		})
	})

	// One table alone may take nearly all of the tables' memory. Topics have the largest copies, and locks the tightest estimate.
	for _, table := range []string{"all", "topics", "locks"} {
		t.Run(table, func(t *testing.T) {
			a := startAbusedBroker(t)
			a.observe(func() {
				ctx, cancel := context.WithCancel(t.Context())
				started := a.fillTables(ctx, table)

				// The connections that fill the tables would be evicted, so the budget is filled later.
				for began := time.Now(); a.rejected.Load() < started && time.Since(began) < time.Minute; {
					time.Sleep(100 * time.Millisecond)
				}

				time.AfterFunc(20*time.Second, cancel)
				a.fillBudget(ctx)
				a.abusers.Wait()
			})
		})
	}
}

// abusedBroker is a broker process with the topics and groups that the abuses use.
type abusedBroker struct {
	t       *testing.T
	process *harness.Process
	addr    string
	abusers sync.WaitGroup

	rejected atomic.Int64 // abuses that have got an error other than SYSTEM_BUSY
}

func startAbusedBroker(t *testing.T) *abusedBroker {
	dir := t.TempDir()
	port := harness.BrokerPort(t)
	conf := filepath.Join(dir, "broker.conf")
	settings := fmt.Sprintf("brokerIP1=127.0.0.1\nbindAddress=127.0.0.1\nlistenPort=%d\nstorePathRootDir=%s\nnamesrvAddr=%s\n"+
		"enablePropertyFilter=true\n", port, filepath.Join(dir, "store"), goNameServer(t))
	if err := os.WriteFile(conf, []byte(settings), 0o644); err != nil {
		t.Fatal(err)
	}

	a := &abusedBroker{t: t, addr: "127.0.0.1:" + strconv.Itoa(port)}
	a.process = harness.StartNode(t, exec.Command(harness.Program(t, "refbroker"), "broker", "-c", conf))
	t.Cleanup(func() { _ = a.process.Stop(syscall.SIGKILL) }) // a clean shutdown would sync every queue

	c := a.newClient()
	for _, cmd := range []*protocol.Command{
		createTopics("Wide", 0, 2, wideQueues), createTopics("Small", 0, 100, 4), createTopics("Good", 0, 1, 1),
		createGroups("g", 0, abuseGroups),
		sendTo("Small0", 0, 1<<20), sendTo("Good0", 0, 1), pullFrom("good", "Good0", 0, 0, "*"),
	} {
		if err := a.call(c, cmd); err != nil {
			t.Fatal(err)
		}
	}

	return a
}

func (a *abusedBroker) newClient() *remoting.Client {
	c := remoting.NewClient(remoting.ClientOptions{Timeout: harness.Timeout})
	a.t.Cleanup(c.Close)
	return c
}

// call returns an error unless the request succeeds, or is a pull that finds nothing.
func (a *abusedBroker) call(c *remoting.Client, cmd *protocol.Command) error {
	resp, err := c.Invoke(a.t.Context(), a.addr, cmd)
	if err != nil || resp.Status == protocol.RespPullNotFound {
		return err
	}
	return resp.Err()
}

// observe runs abuse, and checks the broker's memory and the well-behaved client meanwhile. The time of a pull lasts from the
// acknowledgement of a message until the client has read it.
func (a *abusedBroker) observe(abuse func()) {
	process, err := procfs.NewProc(a.process.Process.Pid)
	if err != nil {
		a.t.Skipf("the RSS cannot be read: %v", err)
	}

	var peak uint64
	var slowestSend, slowestPull time.Duration
	var observers sync.WaitGroup
	var done atomic.Bool
	observers.Go(func() {
		for ; !done.Load(); time.Sleep(20 * time.Millisecond) {
			if status, err := process.NewStatus(); err == nil {
				peak = max(peak, status.RssAnon)
			}
		}
	})

	c := a.newClient()
	offset := int64(1)
	observers.Go(func() {
		for last := false; !last; offset++ {
			time.Sleep(20 * time.Millisecond)
			last = done.Load()
			began := time.Now()
			err := a.call(c, sendTo("Good0", 0, 100))
			sent := time.Now()

			for found := false; err == nil && !found; {
				var resp *protocol.Command
				if resp, err = c.Invoke(a.t.Context(), a.addr, longPoll(pullFrom("good", "Good0", 0, offset, "*"))); err == nil {
					found = resp.Status == protocol.RespSuccess
					if resp.Status != protocol.RespPullNotFound {
						err = resp.Err()
					}
				}
			}

			slowestSend = max(slowestSend, sent.Sub(began))
			slowestPull = max(slowestPull, time.Since(sent))
			if err != nil {
				a.t.Errorf("the well-behaved client: %v", err)
				return
			}
		}
	})

	abuse()
	done.Store(true)
	observers.Wait()
	a.t.Logf("peak anonymous RSS %d MiB; of %d messages, slowest send %s, slowest pull %s",
		peak>>20, offset-1, slowestSend.Round(time.Millisecond), slowestPull.Round(time.Millisecond))
	if peak >= maxAbusedRSS || max(slowestSend, slowestPull) >= maxAbusedLatency {
		a.t.Errorf("want less than %d MiB and %s", maxAbusedRSS>>20, maxAbusedLatency)
	}
}

// repeat sends numbered requests on one connection, inFlight at a time, until ctx ends. It pauses after a failure.
func (a *abusedBroker) repeat(ctx context.Context, name string, inFlight int, request func(i int) *protocol.Command) {
	a.abusers.Go(func() {
		var next, accepted atomic.Int64
		var senders sync.WaitGroup
		var rejection atomic.Pointer[error]
		c := a.newClient()
		countRejected := sync.OnceFunc(func() { a.rejected.Add(1) })
		for range inFlight {
			senders.Go(func() {
				for ctx.Err() == nil {
					resp, err := c.Invoke(ctx, a.addr, request(int(next.Add(1)-1)))
					if err == nil && resp.Status != protocol.RespPullNotFound && resp.Status != protocol.RespPollingTimeout {
						if err = resp.Err(); err != nil {
							rejection.Store(&err)
							if resp.Status != protocol.RespSystemBusy {
								countRejected()
							}
						}
					}
					if err != nil {
						time.Sleep(500 * time.Millisecond)
					} else {
						accepted.Add(1)
					}
				}
			})
		}

		senders.Wait()
		var last error
		if err := rejection.Load(); err != nil {
			last = *err
		}

		a.t.Logf("%s: %d requests accepted; last rejection: %.110s", name, accepted.Load(), fmt.Sprint(last))
	})
}

// fillTables adds to one or "all" of the tables that outlive a connection, and returns their number.
func (a *abusedBroker) fillTables(ctx context.Context, table string) (started int64) {
	fill := func(name string, inFlight int, request func(i int) *protocol.Command) {
		if table == "all" || table == name {
			a.repeat(ctx, name, inFlight, request)
			started++
		}
	}

	long := strings.Repeat("x", 100)
	group := func(i int) string { return "g" + strconv.Itoa(i%abuseGroups) }
	fill("topics", 2, func(i int) *protocol.Command { return createTopics(long, i*5000, 5000, 1) })
	fill("groups", 2, func(i int) *protocol.Command { return createGroups(long, i*2000, 2000) })
	fill("queues", 64, sendToWideQueue)

	fill("offsets", 64, func(i int) *protocol.Command {
		return &protocol.Command{Code: protocol.CodeUpdateConsumerOffset, Fields: fieldsOf(
			"consumerGroup", group(i/wideQueues), "topic", "Wide0", "queueId", strconv.Itoa(i%wideQueues), "commitOffset", "0")}
	})

	fill("POP state", 1, func(i int) *protocol.Command {
		return &protocol.Command{Code: protocol.CodePopMessage,
			Fields: fieldsOf("consumerGroup", group(i), "topic", "Wide1", "queueId", "-1",
				"maxMsgNums", "1", "invisibleTime", "600000", "pollTime", "0", "bornTime", "0", "initMode", "0")}
	})

	fill("subscriptions", 1, func(i int) *protocol.Command {
		if i >= 100*abuseGroups {
			time.Sleep(100 * time.Millisecond) // all are known
		}
		return pullFrom(group(i), "Small"+strconv.Itoa(i/abuseGroups%100), 1, 0, strings.Repeat(long, 40))
	})

	fill("filters", 1, func(i int) *protocol.Command {
		data := protocol.ConsumerData{GroupName: group(i), MessageModel: "CLUSTERING"}
		for k := range 100 {
			data.SubscriptionDataSet = append(data.SubscriptionDataSet, protocol.SubscriptionData{
				Topic: fmt.Sprint("F", i, "-", k), ExpressionType: protocol.ExpressionSQL92, SubString: strings.Repeat("a > 1 OR ",
					20) + "a > 1"})
		}
		return withJSON(protocol.CodeHeartBeat,
			&protocol.HeartbeatData{ClientID: "abuser", ConsumerDataSet: []protocol.ConsumerData{data}})
	})

	fill("locks", 1, func(i int) *protocol.Command {
		body := protocol.LockBatchBody{ConsumerGroup: group(i), ClientID: "abuser"}
		for k := range int32(2000) {
			body.MQSet = append(body.MQSet, protocol.MessageQueue{Topic: long + strconv.Itoa(i), BrokerName: "broker-a", QueueID: k})
		}
		return withJSON(protocol.CodeLockBatchMQ, &body)
	})

	fill("cold read thresholds", 1, func(i int) *protocol.Command {
		var body []byte
		for k := range 500 {
			body = fmt.Appendf(body, "%s%d-%d=1\n", long, i, k)
		}
		return &protocol.Command{Code: protocol.CodeUpdateColdDataFlowCtrConfig, Body: body}
	})

	fill("users", 1, func(i int) *protocol.Command {
		cmd := withJSON(protocol.CodeAuthCreateUser,
			&protocol.UserInfo{Username: "u" + strconv.Itoa(i), Password: strings.Repeat(long, 5000)})
		cmd.Fields = fieldsOf("username", "u"+strconv.Itoa(i))
		return cmd
	})
	return started
}

// fillBudget holds memory with listings, long polls, partial frames, unread responses and idle connections.
func (a *abusedBroker) fillBudget(ctx context.Context) {
	listings := []protocol.RequestCode{protocol.CodeGetAllTopicConfig, protocol.CodeGetAllSubscriptionGroupConfig,
		protocol.CodeGetAllConsumerOffset, protocol.CodeGetTopicStatsInfo}
	a.repeat(ctx, "listings", 16, func(i int) *protocol.Command {
		return &protocol.Command{Code: listings[i%len(listings)], Fields: fieldsOf("topic", "Wide0")}
	})

	c := a.newClient()
	for i := range 15_000 {
		_ = c.GoTimeout(a.addr, longPoll(pullFrom("g0", "Small"+strconv.Itoa(i%100), 1, 0, "*")), time.Minute,
			func(*protocol.Command, error) {})
	}

	const frameSize = 15 << 20
	partial := binary.BigEndian.AppendUint32(nil, frameSize)
	partial = append(partial, make([]byte, frameSize-1)...)
	a.holdConnections(ctx, 24, partial)
	pull := `{"code":11,"extFields":{"consumerGroup":"g0","topic":"Small0","queueId":"0","queueOffset":"0","maxMsgNums":"1",` +
		`"sysFlag":"4","commitOffset":"0","suspendTimeoutMillis":"0","subscription":"*","subVersion":"0"}}`
	frame := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint32(nil, uint32(4+len(pull))), uint32(len(pull)))
	a.holdConnections(ctx, 8, []byte(strings.Repeat(string(frame)+pull, 100)))
	a.holdConnections(ctx, 2000, nil)
}

// holdConnections keeps n connections that write data and never read. Those with data are replaced every few seconds,
// because the broker may have closed them.
func (a *abusedBroker) holdConnections(ctx context.Context, n int, data []byte) {
	period := 5 * time.Second
	if data == nil {
		period = time.Hour
	}

	for range n {
		a.abusers.Go(func() {
			for ctx.Err() == nil {
				held, cancel := context.WithTimeout(ctx, period)
				if conn, err := new(net.Dialer).DialContext(held, "tcp", a.addr); err == nil {
					context.AfterFunc(held, func() { conn.Close() })
					_, _ = conn.Write(data) // the broker may evict the connection
				}
				<-held.Done()
				cancel()
			}
		})
	}
}

func withJSON(code protocol.RequestCode, body any) *protocol.Command {
	return &protocol.Command{Code: code, Version: protocol.Version, Body: protocol.Marshal(body)}
}

func createTopics(prefix string, first, n int, queues int32) *protocol.Command {
	var list protocol.TopicConfigList
	for i := range n {
		c := protocol.NewTopicConfig(prefix + strconv.Itoa(first+i))
		c.ReadQueueNums = queues
		c.WriteQueueNums = queues
		list.TopicConfigList = append(list.TopicConfigList, c)
	}
	return withJSON(protocol.CodeUpdateAndCreateTopicList, &list)
}

func createGroups(prefix string, first, n int) *protocol.Command {
	var list protocol.SubscriptionGroupList
	for i := range n {
		list.GroupConfigList = append(list.GroupConfigList, protocol.NewSubscriptionGroupConfig(prefix+strconv.Itoa(first+i)))
	}
	return withJSON(protocol.CodeUpdateAndCreateSubscriptionGroupList, &list)
}

func sendTo(topic string, queue int32, size int) *protocol.Command {
	return &protocol.Command{Code: protocol.CodeSendMessageV2, Body: make([]byte, size),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "P", Topic: topic, DefaultTopic: protocol.TopicAutoCreate, QueueID: queue,
		}}
}

func sendToWideQueue(i int) *protocol.Command {
	return sendTo("Wide"+strconv.Itoa(i/wideQueues%2), int32(i%wideQueues), 1)
}

func pullFrom(group, topic string, queue int32, offset int64, tags string) *protocol.Command {
	return &protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
		ConsumerGroup: group, Topic: topic, QueueID: queue, QueueOffset: offset, MaxMsgNums: 1,
		SysFlag: protocol.PullSubscription, Subscription: tags, ExpressionType: protocol.ExpressionTag,
	}}
}

// longPoll lets the broker hold a pull.
func longPoll(pull *protocol.Command) *protocol.Command {
	h := pull.Header.(*protocol.PullMessageRequestHeader)
	h.SysFlag |= protocol.PullSuspend
	h.SuspendTimeoutMillis = 30_000
	return pull
}
