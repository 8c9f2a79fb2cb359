//go:build e2e || java || soak

package refbroker_test

import (
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
)

// rejectionFile lists brokers' remarks with their kinds. The tests of the drivers' explanations use it.
const rejectionFile = "../../workloads/internal/drivers/rocketmq/testdata/rejections.tsv"

// TestRejections provokes many kinds of rejection, and checks that rejectionFile has each response.
func TestRejections(t *testing.T) {
	t.Parallel()
	checkRejections(t, false, 13)
}

// checkRejections expects at least want different rejections from Java's broker or from refbroker.
func checkRejections(t *testing.T, java bool, want int) {
	settings := map[string]string{
		"autoCreateTopicEnable": "false", "rejectTransactionMessage": "true", "timerWheelEnable": "true",
		"brokerFastFailureEnable":     "true",
		"sendThreadPoolQueueCapacity": "50", "enableSlaveActingMaster": "true",
		"autoCreateSubscriptionGroup": "false",
	}

	r := &rejector{node: newStoreDir(t, settings).start(java), known: knownRejections(t), seen: map[string]bool{}}
	r.sends()
	r.configured()
	r.floods()
	r.slave()
	if len(r.seen) < want {
		t.Errorf("only %d different rejections were seen, want %d", len(r.seen), want)
	}
}

func knownRejections(t *testing.T) map[string]bool {
	t.Helper()

	text, err := os.ReadFile(rejectionFile)
	if err != nil {
		t.Fatal(err)
	}

	known := map[string]bool{}
	for line := range strings.Lines(string(text)) {
		if f := strings.SplitN(strings.TrimRight(line, "\n"), "\t", 3); len(f) == 3 {
			known[f[0]+"\t"+normalizeRemark(oneLine(f[2]))] = true
		}
	}

	return known
}

var (
	numbers = regexp.MustCompile(`[0-9]+`)
	names   = regexp.MustCompile(`(topic|broker)\[[^\]]*\]|(not exist, )\S+|(retry group )\S+|TopicConfig \[.*`)
)

// normalizeRemark removes what varies between rejections of one kind: numbers, names, and the text after an
// exception.
func normalizeRemark(remark string) string {
	if strings.HasPrefix(remark, "java.") {
		remark, _, _ = strings.Cut(remark, ",")
	}
	return numbers.ReplaceAllString(names.ReplaceAllString(remark, "$1$2$3"), "0")
}

func oneLine(s string) string { return strings.Join(strings.Fields(s), " ") }

// rejector provokes rejections from one broker.
type rejector struct {
	*node
	known map[string]bool
	mu    sync.Mutex
	seen  map[string]bool
}

// record records a response. A rejection that is not in rejectionFile fails the test.
func (r *rejector) record(name string, resp *protocol.Command) {
	if resp.Status == protocol.RespSuccess {
		return
	}

	remark := oneLine(resp.Remark)
	key := fmt.Sprintf("%d\t%s", resp.Status, normalizeRemark(remark))

	r.mu.Lock()
	defer r.mu.Unlock()

	if r.seen[key] {
		return
	}

	r.seen[key] = true
	r.t.Logf("%s: %d\t%s", name, resp.Status, remark)
	if !r.known[key] {
		r.t.Errorf("%s: %d %q is not in %s", name, resp.Status, remark, rejectionFile)
	}
}

// wantRejected sends a request that must be rejected.
func (r *rejector) wantRejected(name string, cmd *protocol.Command) {
	r.t.Helper()
	resp, err := r.call(cmd)
	switch {
	case err != nil:
		r.t.Errorf("%s: %v", name, err)
	case resp.Status == protocol.RespSuccess:
		r.t.Errorf("%s: the broker took it", name)
	default:
		r.record(name, resp)
	}
}

const rejectionTopic = "Orders"

// sendRequest returns a send request with encoded properties and a body of size bytes.
func sendRequest(topic, properties string, size int) *protocol.Command {
	return &protocol.Command{
		Code: protocol.CodeSendMessageV2, Body: []byte(strings.Repeat("b", size)),
		Header: &protocol.SendMessageRequestHeader{
			ProducerGroup: "P", Topic: topic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 1,
			BornTimestamp: time.Now().UnixMilli(), Properties: properties,
		},
	}
}

func (r *rejector) sends() {
	r.topic(rejectionTopic, false)
	r.wantRejected("no topic", sendRequest("Absent", "", 1))
	r.wantRejected("bad topic", sendRequest("a b", "", 1))
	r.wantRejected("system topic", sendRequest("SCHEDULE_TOPIC_XXXX", "", 1))
	r.wantRejected("no group", sendRequest("%RETRY%nobody", "", 1))
	r.wantRejected("large body", sendRequest(rejectionTopic, "", 65537))
	r.wantRejected("transaction", sendRequest(rejectionTopic, "TRAN_MSG\x01true\x02", 1))
	r.wantRejected("late timer",
		sendRequest(rejectionTopic, fmt.Sprintf("TIMER_DELIVER_MS\x01%d\x02", time.Now().Add(1000*time.Hour).UnixMilli()), 1))
	queue := sendRequest(rejectionTopic, "", 1)
	queue.Header.(*protocol.SendMessageRequestHeader).QueueID = 9
	r.wantRejected("no queue", queue)

	for name, size := range map[string]int{"%RETRY%nobody": 10, rejectionTopic: 70_000} {
		batch := sendRequest(name, "", 0)
		batch.Code = protocol.CodeSendBatchMessage
		batch.Body = protocol.AppendBatchItem(nil, 0, make([]byte, size), "")
		batch.Header.(*protocol.SendMessageRequestHeader).Batch = true
		r.wantRejected("batch", batch)
	}

	r.wantRejected("no such request", &protocol.Command{Code: 9999, Fields: fieldsOf()})
	r.wantRejected("no half message", &protocol.Command{Code: protocol.CodeEndTransaction, Fields: fieldsOf("producerGroup", "P",
		"tranStateTableOffset", "0", "commitLogOffset", "999999", "commitOrRollback", "8", "fromTransactionCheck", "false",
		"msgId", "7F000001000C18B4AAC27E3A5B6C0001", "transactionId", "7F000001000C18B4AAC27E3A5B6C0001", "topic", rejectionTopic)})
}

func (r *rejector) topic(name string, order bool) {
	r.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateTopic, Fields: fieldsOf("topic", name, "defaultTopic", "TBW102",
		"readQueueNums", "1", "writeQueueNums", "1", "perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0",
		"order", fmt.Sprint(order))})
}

func (r *rejector) configure(text string) {
	r.mustCall(&protocol.Command{Code: protocol.CodeUpdateBrokerConfig, Fields: fieldsOf(), Body: []byte(text + "\n")})
}

// configured provokes the rejections that depend on settings that can change at run time.
func (r *rejector) configured() {
	r.configure(fmt.Sprintf("startAcceptSendRequestTimeStamp=%d", time.Now().Add(time.Hour).UnixMilli()))
	r.wantRejected("not open yet", sendRequest(rejectionTopic, "", 1))
	r.configure("startAcceptSendRequestTimeStamp=0")
	r.topic("Ordered", true)
	r.configure("brokerPermission=4")
	r.wantRejected("write protected", sendRequest("Ordered", "", 1))
	r.configure("brokerPermission=6")
	r.configure("timerWheelEnable=false")
	r.wantRejected("no timer",
		sendRequest(rejectionTopic, fmt.Sprintf("TIMER_DELIVER_MS\x01%d\x02", time.Now().Add(time.Hour).UnixMilli()), 1))
	r.configure("timerWheelEnable=true")
}

// floods provokes the broker's fast failures: a full send queue, a wait that is too long, and a busy page
// cache.
func (r *rejector) floods() {
	for _, settings := range []string{"waitTimeMillsInSendQueue=1", "osPageCacheBusyTimeOutMills=-1"} {
		r.configure(settings)
		r.flood(settings, 3000)
	}

	r.configure("osPageCacheBusyTimeOutMills=1000")
	busy := false
	for key := range r.seen {
		busy = busy || strings.HasPrefix(key, "2\t[")
	}

	if r.java && !busy {
		r.t.Error("the flood was not refused")
	}
}

func (r *rejector) flood(name string, n int) {
	var responded sync.WaitGroup
	for range n {
		responded.Add(1)
		err := r.client.GoTimeout(r.addr, sendRequest(rejectionTopic, "", 1024), time.Minute, func(resp *protocol.Command, err error) {
			defer responded.Done()
			if err == nil {
				r.record(name, resp)
			}
		})
		if err != nil {
			r.t.Errorf("flood: %v", err)
			responded.Done()
		}
	}

	responded.Wait()
}

// slave provokes the rejection of a send by a slave.
func (r *rejector) slave() {
	if !r.java {
		return // refbroker cannot change its role through its settings
	}
	r.configure("brokerRole=SLAVE")
	r.wantRejected("slave", sendRequest(rejectionTopic, "", 1))
	r.configure("brokerRole=ASYNC_MASTER")
}
