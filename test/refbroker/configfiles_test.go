//go:build java

package refbroker_test

import (
	"encoding/json"
	"flag"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/internal/eventually"
	"rmqbench/internal/fastjson"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

var updateGolden = flag.Bool("update", false, "keep what Java writes as the golden files of other packages")

// goldenConfigs is where the broker's own tests find the files of a Java broker.
const goldenConfigs = "../../refbroker/internal/broker/testdata/java-config"

// TestConfigFiles makes a Java broker write every file of the config directory. A Go broker then changes these
// files, and a Java broker reads them again. Nothing may be lost.
func TestConfigFiles(t *testing.T) {
	t.Parallel()

	for _, lmq := range []bool{false, true} {
		name := map[bool]string{false: "plain", true: "lmq"}[lmq]
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f := newStoreDir(t, map[string]string{"enableLmq": fmt.Sprint(lmq), "enableMultiDispatch": fmt.Sprint(lmq),
				"timerFlushIntervalMs": "1000"}) // which writes timermetrics, too
			n := f.start(true)
			n.fillConfig(lmq)
			before := n.settings()
			n.stop(false)
			files := f.configFiles()
			f.checkFilesExist(files, lmq)
			if *updateGolden {
				f.saveGolden(name)
			}

			n = f.start(false)
			n.checkRetained(before, n.settings())
			n.changeConfig()
			changed := n.settings()
			n.checkRetained(before, changed)
			n.stop(false)
			f.checkNothingLost(files, f.configFiles())

			n = f.start(true)
			n.checkRetained(changed, n.settings())
			n.stop(true)
			n.checkLog()
		})
	}
}

// configNames are the files that a Java broker writes to the config directory: the first only with enableLmq,
// the second only without.
var configNames = []string{
	"lmqConsumerOffset.json", "consumerOffset.json",
	"topics.json", "subscriptionGroup.json", "delayOffset.json", "consumerFilter.json", "consumerOrderInfo.json",
	"topicQueueMapping.json", "messageRequestMode.json", "timermetrics", "transactionMetrics",
}

func (f *storeDir) checkFilesExist(files map[string]any, lmq bool) {
	f.t.Helper()
	without := configNames[0]
	if lmq {
		without = configNames[1]
	}

	for _, name := range configNames {
		if _, ok := files[name]; ok == (name == without) {
			f.t.Errorf("Java's file %s: there=%v", name, ok)
		}
	}
}

// configFiles reads the JSON files of the config and compaction directories.
func (f *storeDir) configFiles() map[string]any {
	f.t.Helper()
	all := map[string]any{}
	for _, name := range append(slices.Clone(configNames), "../compaction/position-checkpoint") {
		text, err := os.ReadFile(filepath.Join(f.dir, "config", name))
		if os.IsNotExist(err) {
			continue
		}
		if err != nil {
			f.t.Fatal(err)
		}

		standard, err := fastjson.ToStandard(text)
		if err != nil {
			f.t.Fatalf("%s: %v\n%s", name, err, text)
		}

		var v any
		if err := json.Unmarshal(standard, &v); err != nil {
			f.t.Fatalf("%s: %v\n%s", name, err, standard)
		}

		all[name] = v
	}

	return all
}

// checkNothingLost checks that the files still have all their earlier entries.
func (f *storeDir) checkNothingLost(before, after map[string]any) {
	f.t.Helper()
	for name, was := range before {
		for _, what := range missingEntries(was, after[name], "$") {
			f.t.Errorf("%s lost %s", name, what)
		}
	}
}

// missingEntries returns the paths of the entries of a that b lacks or changes. Data versions may be newer, and
// groupTopicMap is ignored because the offsets imply it.
func missingEntries(a, b any, path string) (all []string) {
	was, ok := a.(map[string]any)
	if !ok {
		if !cmp.Equal(a, b) {
			return []string{fmt.Sprintf("%s: %v became %v", path, a, b)}
		}
		return nil
	}

	is, ok := b.(map[string]any)
	if !ok {
		return []string{fmt.Sprintf("%s: %v became %v", path, a, b)}
	}

	for _, k := range slices.Sorted(maps.Keys(was)) {
		switch {
		case path == "$" && k == "groupTopicMap":
		case path == "$" && k == "dataVersion":
			if newer(was[k], is[k]) {
				all = append(all, fmt.Sprintf("the version: %v became %v", was[k], is[k]))
			}
		default:
			all = append(all, missingEntries(was[k], is[k], path+"."+k)...)
		}
	}

	return all
}

// newer reports whether version a comes after version b, in Java's order.
func newer(a, b any) bool {
	for _, part := range []string{"stateVersion", "counter", "timestamp"} {
		x, _ := a.(map[string]any)[part].(float64)
		y, _ := b.(map[string]any)[part].(float64)
		if x != y {
			return x > y
		}
	}
	return false
}

// saveGolden copies the config files and their .bak files to goldenConfigs.
func (f *storeDir) saveGolden(name string) {
	f.t.Helper()
	to := filepath.Join(goldenConfigs, name)
	if err := os.RemoveAll(to); err != nil {
		f.t.Fatal(err)
	}
	if err := os.MkdirAll(to, 0o755); err != nil {
		f.t.Fatal(err)
	}

	for _, name := range configNames {
		for _, name := range []string{name, name + ".bak"} {
			text, err := os.ReadFile(filepath.Join(f.dir, "config", name))
			if err == nil {
				err = os.WriteFile(filepath.Join(to, name), text, 0o644)
			}
			if err != nil && !os.IsNotExist(err) {
				f.t.Fatal(err)
			}
		}
	}
}

// settings are a broker's responses to the queries for its config tables.
type settings struct {
	Topics  map[string]protocol.TopicConfig
	Groups  protocol.SubscriptionGroupTable
	Offsets protocol.ConsumerOffsetTable
	Delays  map[int32]int64
	Modes   protocol.MessageRequestModeTable
}

func (n *node) settings() map[string]any {
	n.t.Helper()
	s := settings{
		Topics:  query[protocol.TopicConfigTable](n, protocol.CodeGetAllTopicConfig).TopicConfigTable,
		Groups:  query[protocol.SubscriptionGroupTable](n, protocol.CodeGetAllSubscriptionGroupConfig),
		Offsets: query[protocol.ConsumerOffsetTable](n, protocol.CodeGetAllConsumerOffset),
		Delays:  withoutZeros(query[protocol.DelayOffsetTable](n, protocol.CodeGetAllDelayOffset).OffsetTable),
		Modes:   query[protocol.MessageRequestModeTable](n, protocol.CodeGetAllMessageRequestMode),
	}

	s.Groups.DataVersion = protocol.DataVersion{}
	s.Offsets.DataVersion = nil
	text, err := json.Marshal(s)
	if err != nil {
		n.t.Fatal(err)
	}

	var v map[string]any
	if err := json.Unmarshal(text, &v); err != nil {
		n.t.Fatal(err)
	}
	return v
}

// checkRetained checks that a broker's config tables still have all their earlier entries.
func (n *node) checkRetained(before, after map[string]any) {
	n.t.Helper()
	for _, what := range missingEntries(before, after, "tables") {
		n.t.Errorf("%s broker: %s", n, what)
	}
}

// fillConfig uses every feature that a Java broker persists in config files.
func (n *node) fillConfig(lmq bool) {
	n.t.Helper()
	n.fillTopics()
	n.fillGroups()
	n.fillOffsets(lmq)
	n.fillMappings()
	n.fillOrder()
	l := newLedger()
	l.generation = 1
	l.sendDelayed(n)
	l.sendTimed(n)
	l.transact(n)
	delete(l.expected, "ended")
	l.await(n)
}

func (n *node) fillTopics() {
	n.t.Helper()

	for i, fields := range [][]string{
		{"order", "true", "attributes", "+message.type=FIFO", "perm", "4", "topicSysFlag", "3", "topicFilterType", "MULTI_TAG"},
		{"order", "false", "attributes", "+message.type=DELAY,+cleanup.policy=COMPACTION", "perm", "6", "topicSysFlag", "1",
			"topicFilterType", "SINGLE_TAG"},
		{"order", "false", "attributes", "+queue.type=BatchCQ", "perm", "2", "topicSysFlag", "0", "topicFilterType", "SINGLE_TAG"},
		{"order", "false", "attributes", "", "perm", "6", "topicSysFlag", "0", "topicFilterType", "SINGLE_TAG"},
	} {
		n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateTopic, Fields: append(fieldsOf(fields...),
			fieldsOf("topic", fmt.Sprint("Topic", i), "defaultTopic", "TBW102", "readQueueNums", "3", "writeQueueNums", "2")...)})
	}

	for _, name := range []string{plainTopic, delayTopic, timerTopic, transTopic, crossTopic} {
		n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateTopic,
			Fields: fieldsOf("order", "false", "attributes", "", "perm", "6",
				"topicSysFlag", "0", "topicFilterType", "SINGLE_TAG", "topic", name, "defaultTopic", "TBW102", "readQueueNums", "1",
				"writeQueueNums", "1")})
	}
}

func (n *node) fillGroups() {
	n.t.Helper()
	exponential := protocol.NewSubscriptionGroupConfig("Exponential")
	customized := protocol.NewSubscriptionGroupConfig("Customized")
	odd := protocol.NewSubscriptionGroupConfig("Odd")
	exponential.GroupRetryPolicy = protocol.GroupRetryPolicy{Type: "EXPONENTIAL",
		ExponentialRetryPolicy: &protocol.ExponentialRetryPolicy{Initial: 10, Max: 1000, Multiplier: 3}}
	customized.GroupRetryPolicy = protocol.GroupRetryPolicy{
		Type: "CUSTOMIZED", CustomizedRetryPolicy: &protocol.CustomizedRetryPolicy{Next: []int64{7, 8, 9}},
	}
	odd.ConsumeEnable = false
	odd.ConsumeFromMinEnable = false
	odd.ConsumeBroadcastEnable = false
	odd.ConsumeMessageOrderly = true
	odd.RetryQueueNums = 2
	odd.RetryMaxTimes = 3
	odd.BrokerID = 4
	odd.WhichBrokerWhenConsumeSlowly = 5
	odd.NotifyConsumerIDsChangedEnable = false
	odd.GroupSysFlag = 6
	odd.ConsumeTimeoutMinute = 7
	odd.SubscriptionDataSet = []protocol.SimpleSubscriptionData{
		{Topic: plainTopic, ExpressionType: "TAG", Expression: "TagA || TagB", Version: 1},
	}

	for _, g := range []protocol.SubscriptionGroupConfig{
		exponential, customized, odd, protocol.NewSubscriptionGroupConfig(retryGroup),
	} {
		n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateSubscriptionGroup, Body: protocol.Marshal(&g)})
	}

	n.mustCall(&protocol.Command{
		Code: protocol.CodeUpdateAndGetGroupForbidden, Fields: fieldsOf("group", "Odd", "topic", plainTopic, "readable", "false"),
	})

	for i, mode := range []string{"POP", "PULL"} {
		m := protocol.MessageRequestMode{
			Topic: plainTopic, ConsumerGroup: []string{"Odd", "Customized"}[i], Mode: mode, PopShareQueueNum: int32(i + 2),
		}
		n.mustCall(&protocol.Command{Code: protocol.CodeSetMessageRequestMode, Body: protocol.Marshal(&m)})
	}

	beat := protocol.HeartbeatData{ClientID: "127.0.0.1@filter", ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: "Exponential", ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING",
		ConsumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
		SubscriptionDataSet: []protocol.SubscriptionData{
			{Topic: plainTopic, SubString: "a > 5 AND b = 'x'", ExpressionType: "SQL92", SubVersion: 1},
		},
	}}}

	n.mustCall(&protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&beat)})
}

func (n *node) fillOffsets(lmq bool) {
	n.t.Helper()
	commits := [][4]string{
		{"Odd", plainTopic, "0", "5"}, {"Odd", plainTopic, "7", "11"}, {"Customized", "Topic1", "0", "2147483648000"},
	}
	if lmq {
		commits = append(commits, [4]string{"%LMQ%g", "%LMQ%a", "0", "12"}, [4]string{"Odd", "%LMQ%b", "0", "13"},
			[4]string{"%LMQ%h", plainTopic, "0", "14"})
	}

	for _, c := range commits {
		n.mustCall(&protocol.Command{
			Code: protocol.CodeUpdateConsumerOffset, Fields: fieldsOf("consumerGroup", c[0], "topic", c[1], "queueId", c[2],
				"commitOffset", c[3]),
		})
	}
}

// fillMappings makes a static topic.
func (n *node) fillMappings() {
	n.t.Helper()
	d := protocol.TopicQueueMappingDetail{
		TopicQueueMappingInfo: protocol.TopicQueueMappingInfo{
			Topic: "Static", Scope: "__global__", TotalQueues: 2, BrokerName: "broker-a", Epoch: time.Now().UnixMilli(),
		},
		HostedQueues: map[int32][]protocol.LogicQueueMappingItem{
			0: {{QueueID: 0, BrokerName: "broker-a", EndOffset: -1, TimeOfStart: -1, TimeOfEnd: -1}},
			1: {{QueueID: 1, BrokerName: "broker-a", EndOffset: -1, TimeOfStart: -1, TimeOfEnd: -1}},
		},
	}

	n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateStaticTopic, Body: protocol.Marshal(&d),
		Fields: fieldsOf("topic", "Static", "defaultTopic", "TBW102",
			"readQueueNums", "2", "writeQueueNums", "2", "perm", "6", "topicFilterType", "SINGLE_TAG", "topicSysFlag", "0",
			"order", "false", "attributes", "", "force", "true")})
}

// fillOrder has a group pop in order, without an acknowledgement.
func (n *node) fillOrder() {
	n.t.Helper()

	for i := range 3 {
		n.send(n.addr, message{topic: plainTopic, body: fmt.Sprint("pop ", i)})
	}

	pop := &protocol.Command{Code: protocol.CodePopMessage,
		Fields: fieldsOf("consumerGroup", retryGroup, "topic", plainTopic, "queueId", "0",
			"maxMsgNums", "2", "invisibleTime", "3600000", "pollTime", "0", "bornTime", fmt.Sprint(time.Now().UnixMilli()),
			"initMode", "0",
			"expType", "TAG", "exp", "*", "order", "true", "attemptId", "first")}

	eventually.NoError(n.t, func() error { // no request reports that the messages are dispatched
		resp, err := n.call(pop)
		harness.Must(n.t, err)
		return harness.Expect(resp.Status == protocol.RespSuccess, "pop in order: code %d, %s", resp.Status, resp.Remark)
	})
}

// changeConfig has a broker write every file that it writes, with something new.
func (n *node) changeConfig() {
	n.t.Helper()
	n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateTopic,
		Fields: fieldsOf("order", "false", "attributes", "", "perm", "6", "topicSysFlag", "0",
			"topicFilterType", "SINGLE_TAG", "topic", "New", "defaultTopic", "TBW102", "readQueueNums", "1", "writeQueueNums", "1")})
	g := protocol.NewSubscriptionGroupConfig("New")
	n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateSubscriptionGroup, Body: protocol.Marshal(&g)})
	n.mustCall(&protocol.Command{
		Code: protocol.CodeUpdateAndGetGroupForbidden, Fields: fieldsOf("group", "New", "topic", plainTopic, "readable", "false"),
	})
	m := protocol.MessageRequestMode{Topic: plainTopic, ConsumerGroup: "New", Mode: "POP", PopShareQueueNum: 1}
	n.mustCall(&protocol.Command{Code: protocol.CodeSetMessageRequestMode, Body: protocol.Marshal(&m)})
	n.mustCall(&protocol.Command{
		Code: protocol.CodeUpdateConsumerOffset, Fields: fieldsOf("consumerGroup", "New", "topic", plainTopic, "queueId", "0",
			"commitOffset", "1"),
	})

	beat := protocol.HeartbeatData{ClientID: "127.0.0.1@new", ConsumerDataSet: []protocol.ConsumerData{{
		GroupName: "New", ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING", ConsumeFromWhere: "CONSUME_FROM_LAST_OFFSET",
		SubscriptionDataSet: []protocol.SubscriptionData{
			{Topic: plainTopic, SubString: "c = 'z'", ExpressionType: "SQL92", SubVersion: 2},
		},
	}}}

	n.mustCall(&protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&beat)})
	n.send(n.addr, message{
		topic: "New", body: "half", sysFlag: protocol.SysFlagPrepared, props: map[string]string{"TRAN_MSG": "true", "PGROUP": "P"},
	})
	n.send(n.addr, message{topic: "New", body: "timed", props: map[string]string{"TIMER_DELAY_MS": "3600000"}})

	n.await(func() string {
		for _, name := range []string{"timermetrics", "transactionMetrics"} {
			if text := fmt.Sprint(n.configFiles()[name]); !strings.Contains(text, "New") {
				return "topic New in " + name + ": " + text
			}
		}
		return ""
	})
}
