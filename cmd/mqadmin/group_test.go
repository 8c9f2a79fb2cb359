package main

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// The commands for groups, on a topic with three messages: first a group that was
// never online, then with a member, then after it.
func TestGroups(t *testing.T) {
	t.Parallel()
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Broker: map[string]string{"enableLmq": "true"}})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})
	addr := cluster.Brokers()[0].Addr
	file := filepath.Join(t.TempDir(), "groups.json")
	if err := os.WriteFile(file, []byte(`[{"groupName":"copy","retryMaxTimes":3}]`), 0o600); err != nil {
		t.Fatal(err)
	}
	places := []string{"BROKER", addr, "FILE", file}

	fill(t, cluster.NameServer(), 3)
	transcript(t, cluster.NameServer(), places, offlineSteps)
	leave := join(t, addr)
	transcript(t, cluster.NameServer(), places, onlineSteps)
	leave()
	await(t, "consumerConnection -g shop -b "+addr, "CONSUMER_NOT_ONLINE")
	transcript(t, cluster.NameServer(), places, leftSteps)
}

// join makes a member of the group shop that has the only queue of the topic broker-a.
func join(t *testing.T, addr string) (leave func()) {
	t.Helper()

	member := remoting.NewClient(remoting.ClientOptions{Timeout: time.Minute})
	t.Cleanup(member.Close)
	subscriptions := []protocol.SubscriptionData{
		{Topic: "broker-a", SubString: "red || blue", TagsSet: []string{"red", "blue"}, ExpressionType: protocol.ExpressionTag},
	}
	member.Handle(protocol.CodeGetConsumerRunningInfo, func(r *remoting.Request) {
		resp := r.Response()
		resp.Body = protocol.Marshal(&protocol.ConsumerRunningInfo{
			Properties:      map[string]string{"PROP_CONSUME_TYPE": "CONSUME_PASSIVELY", "PROP_CONSUMEORDERLY": "false"},
			SubscriptionSet: subscriptions,
			MQTable: map[protocol.MessageQueue]protocol.ProcessQueueInfo{
				{Topic: "broker-a", BrokerName: "broker-a"}: {CommitOffset: 1, CachedMsgCount: 2},
			},
		})

		r.Reply(resp)
	})

	resp, err := member.Invoke(t.Context(), addr, &protocol.Command{
		Code: protocol.CodeHeartBeat, Language: protocol.LanguageGo, Version: protocol.Version,
		Body: protocol.Marshal(&protocol.HeartbeatData{
			ClientID: "10.0.0.7@shop", ProducerDataSet: []protocol.ProducerData{{GroupName: "till"}},
			ConsumerDataSet: []protocol.ConsumerData{{
				GroupName: "shop", ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING",
				ConsumeFromWhere: "CONSUME_FROM_FIRST_OFFSET", SubscriptionDataSet: subscriptions,
			}},
		}),
	})
	if err != nil || resp.Status != protocol.RespSuccess {
		t.Fatalf("heartbeat: %v %v", resp, err)
	}
	return member.Close
}

const noPolicy = `GroupRetryPolicy{type=CUSTOMIZED, exponentialRetryPolicy=null, customizedRetryPolicy=null}`

var offlineSteps = []step{
	{"updateSubGroup -b BROKER -g shop", 0,
		exactly("create subscription group to BROKER success.\nSubscriptionGroupConfig{groupName=shop, consumeEnable=true, " +
			"consumeFromMinEnable=false, consumeBroadcastEnable=false, consumeMessageOrderly=false, retryQueueNums=1, " +
			"retryMaxTimes=16, groupRetryPolicy=" + noPolicy +
			", brokerId=0, whichBrokerWhenConsumeSlowly=1, notifyConsumerIdsChangedEnable=true, groupSysFlag=0, " +
			"consumeTimeoutMinute=15, subscriptionDataSet=null, attributes={}}\n")},
	{`updateSubGroup -c DefaultCluster -g shop -r 5 -o true -p {"type":"EXPONENTIAL","exponentialRetryPolicy":{"max":60000}}`, 0,
		`retryMaxTimes=5, groupRetryPolicy=GroupRetryPolicy{type=EXPONENTIAL, ` +
			`exponentialRetryPolicy=ExponentialRetryPolicy{initial=5000, max=60000, multiplier=2}, customizedRetryPolicy=null},`},
	{`updateSubGroup -b BROKER -g list -p {"customizedRetryPolicy":{"next":[1000,5000]}}`, 0,
		`customizedRetryPolicy=CustomizedRetryPolicy{next=\[1000, 5000\]}},`},
	{"updateSubGroup -b BROKER -g list --attributes +a=b", 1, `responded with .*unsupported key: a`},
	{"updateSubGroup -g list", 2, `give -b or -c`},
	{"getConsumerConfig -g shop", 0,
		`(?s)^=+DefaultCluster:broker-a=+\ngroupName                               =  shop\n` +
			`consumeEnable                           =  true\n` +
			`.*\nconsumeMessageOrderly                   =  true\n.*\nsubscriptionDataSet                     =  \n` +
			`attributes                              =  {}\n$`},
	{"updateSubGroupList -b BROKER -f FILE", 0,
		exactly("submit batch of group config to BROKER success, please check the result later.\n")},
	{"updateSubGroupList -c DefaultCluster -f FILE", 0,
		exactly("submit batch of subscription group config to BROKER success, please check the result later.\n")},
	{"updateSubGroupList -c DefaultCluster -f FILE.not", 1, `no such file`},
	{"getConsumerConfig -g copy", 0, `(?m)^retryMaxTimes                           =  3$`},
	{"setConsumeMode -c DefaultCluster -t broker-a -g copy -m POP -q 2", 0,
		exactly("set consume mode to BROKER success.\ntopic[broker-a] group[copy] consume mode[POP] popShareQueueNum[2]\n")},
	{"setConsumeMode -b BROKER -t broker-a -g copy -m pop", 2, `want PULL or POP`},

	{"consumerProgress -g shop", 1, `^mqadmin: no offsets of group shop: `},
	{"consumerProgress -g shop -t broker-a", 0,
		exactly("#Topic" + strings.Repeat(" ", 60) + "#Broker Name" + strings.Repeat(" ",
			22) + "#QID  #Broker Offset        #Consumer Offset      " +
			"#Diff                #Inflight           #LastTime\nbroker-a" + strings.Repeat(" ",
			58) + "broker-a" + strings.Repeat(" ", 26) + "0     3                     0                     " +
			"3                    0                    N/A\n\nConsume TPS: 0.00\nConsume Diff Total: 3\nConsume Inflight Total: 0\n")},
	{"cloneGroupOffset -s shop -d copy -t broker-a", 1, `group shop has no offsets of topic broker-a`},
	{"resetOffsetByTime -g shop -t broker-a -s 2020-01-31#23:59:59:999", 0,
		`^start reset consumer offset by specified, group\[shop\], topic\[broker-a\], force\[true\], ` +
			`timestamp\(string\)\[2020-01-31#23:59:59:999\], timestamp\(long\)\[15805\d+999\]\n` +
			`#brokerName {31}#queueId {34}#offset {33}\nbroker-a {34}0 {41}0 {39}\n$`},
	{"skipAccumulatedMessage -g shop -t broker-a", 0, `^#brokerName +#queueId +#offset +\nbroker-a +0 +3 +\n$`},
	{"cloneGroupOffset -s shop -d copy -t broker-a -o true", 0,
		exactly("clone group offset success. srcGroup[shop], destGroup=[copy], topic[broker-a]\n")},
	{"consumerProgress -g copy -t broker-a", 0, `\nConsume Diff Total: 0\n`},
	{"consumerProgress -g copy -s true", 0, `\nbroker-a +broker-a +0 +3 +3 +N/A +0 `}, // offsets without a retry topic, as with gRPC
	{"consumerConnection -g copy", 1, `^mqadmin: the clients of group copy cannot be located`},
	{"resetOffsetByTime -g shop -t broker-a -s now -b BROKER -q 0 -o 1", 0,
		`^start reset consumer offset by specified, group\[shop\], topic\[broker-a\], queueId\[0\], ` +
			`broker\[BROKER\], timestamp\(string\)\[now\], timestamp\(long\)\[\d+\]\nreset consumer offset to 1\n$`},
	{"resetOffsetByTime -g shop -t broker-a -s now -b BROKER -q 0 -o 9", 1, `not in consume queue range`},
	{"resetOffsetByTime -g shop -t broker-a -s now -b BROKER", 2, `-b and -q together`},
	{"resetOffsetByTime -g shop -t broker-a -s yesterday", 2, `^mqadmin: -s yesterday: want now, ms`},
	{"resetOffsetByTime -g shop -t nowhere -s now", 1, `nowhere`},
	{"updateSubGroup -b BROKER -g tail", 0, `success`},
	{"resetOffsetByTime -g tail -t broker-a -s 0", 0, `\nbroker-a +0 +0 +\n$`},
	{"cloneGroupOffset -s shop -d tail -t broker-a", 1,
		`^mqadmin: BROKER keeps the offset in queue 0: Offset has been previously reset\n$`},
	{"consumerProgress -g shop -t %LMQ%light", 1, `%LMQ%light`},
	{"consumerProgress -g shop -t %LMQ%light -c DefaultCluster", 0, `\n%LMQ%light +broker-a +0 +0 +0 +0 +0 +N/A\n`},
	{"resetOffsetByTime -g shop -t %LMQ%light -s now -c broker-a", 0, `\nbroker-a +0 +0 +\n$`},
}

var onlineSteps = []step{
	{"consumerProgress -g shop", 0, `(?m)^broker-a +broker-a +0 +3 +1 +2 +0 +[-0-9]{10} [:0-9]{8}\n(?s:.*)^Consume Diff Total: 2$`},
	{"consumerProgress -g shop -s true", 0,
		`#Consumer Offset      #Client IP           #Diff                #Inflight           #LastTime\n` +
			`broker-a +broker-a +0 +3 +1 {21}10\.0\.0\.7 {13}2 `},
	// The groups copy and tail have offsets but no retry topic, like a group behind a gRPC proxy.
	{"consumerProgress", 0, `^#Group {60}#Count  #Version                 #Type  #Model          #TPS     #Diff Total\n` +
		`shop {62}1       V5_3_2                   PUSH   CLUSTERING      0        2\n` +
		`copy {62}0       UNKNOWN {41}0        0\ntail .* 3\n$`},
	{"consumerConnection -g shop", 0,
		`^#ClientId {28}#ClientAddr {12}#Language  #Version\n10\.0\.0\.7@shop {24}127\.0\.0\.1:\d+ +GO         V5_3_2\n\n` +
			`Below is subscription:\n#Topic               #SubExpression\nbroker-a             red \|\| blue\n\n` +
			`ConsumeType: CONSUME_PASSIVELY\nMessageModel: CLUSTERING\nConsumeFromWhere: CONSUME_FROM_FIRST_OFFSET\n$`},
	{"producerConnection -g till -t broker-a", 0, `^0001  10\.0\.0\.7@shop {20}127\.0\.0\.1:\d+ +GO       V5_3_2\n$`},
	{"producerConnection -g nobody -t broker-a", 1, `nobody`},
	{"producer -b BROKER", 0,
		`producer group \(till\) instance : clientId=10\.0\.0\.7@shop,remoteIP=\S+, language=GO, version=477, ` +
			`lastUpdateTimestamp=\d+\n`},
	{"consumerStatus -g shop -i 10.0.0.7@shop", 0,
		`^#Consumer Properties#\nPROP_CONSUMEORDERLY {21}: false\nPROP_CONSUME_TYPE {23}: CONSUME_PASSIVELY\n\n\n` +
			`#Consumer Subscription#\n001 Topic: broker-a {32} ClassFilter: false    SubExpression: red \|\| blue\n\n\n` +
			`#Consumer Offset#\n#Topic {60}#Broker Name {22}#QID  #Consumer Offset    \n` +
			`broker-a {26}broker-a {26}0     1                   \n\n\n` +
			`#Consumer MQ Detail#\n#Topic .*\nbroker-a {58}broker-a {26}0     ProcessQueueInfo \[commitOffset=1, .*, ` +
			`lastConsumeTimestamp=\d{17}\]\n\n\n` +
			`#Consumer Pop Detail#\n#Topic .*\n\n\n#Consumer RT&TPS#\n#Topic .*\n\n\n#User Consume Info#\n$`},
	{"statsAll -t broker-a", 0,
		`^#Topic {60}#Consumer Group +#Accumulation .*\nbroker-a {58}copy +0 +\d+\.\d\d +0\.00 +\d +0\nbroker-a {58}shop +2 `},
	{"statsAll -t TBW102", 0, `\nTBW102 {126} +0 +0\.00 +0    NO_CONSUMER\n$`},
	{"statsAll -a -t TBW102", 0, `^#Topic .*\n$`},
	{"updateBrokerConfig -b BROKER -k useServerSideResetOffset -v false", 0, ``},
	{"resetOffsetByTime -g shop -t broker-a -s 0 --cplus", 0, `^start reset .*\n#brokerName .*\nbroker-a +0 +0 +\n$`},
	{"resetOffsetByTime -g shop -t broker-a -s 0 -b BROKER -q 0", 1, `stop them first`},
}

var leftSteps = []step{
	{"consumerProgress", 0, `\nshop {62}0       OFFLINE                                         0        2\ncopy .*\ntail .*\n$`},
	{"consumerProgress -g shop -s true", 0, `\nbroker-a +broker-a +0 +3 +1 +N/A +2 `},
	{"consumerStatus -g shop", 1, `CONSUMER_NOT_ONLINE`},
	{"resetOffsetByTime -g copy -t broker-a -s 0 -f false", 0,
		`^reset consumer offset by specified consumerGroup\[copy\], topic\[broker-a\], force\[false\], timestamp\(string\)\[0\], ` +
			`timestamp\(long\)\[0\]\n` +
			`#brokerName {11}#queueId {14}#brokerOffset {9}#consumerOffset {7}#timestampOffset {6}#resetOffset {8}\n` +
			`broker-a {14}0 {21}3 {21}3 {21}0 {21}0 {19}\n$`},
	{"skipAccumulatedMessage -g copy -t broker-a -f false", 0, `#rollbackOffset     \nbroker-a +0 +3 +0 +3 +0 +\n$`},
	{"resetOffsetByTime -g list -t broker-a -s 0 -b BROKER -q 0 -o 2", 0, `\nreset consumer offset to 2\n$`},
	{"resetOffsetByTime -g list -t broker-a -s now", 0, `\nbroker-a +0 +3 +2 +3 +3 +\n$`},
	{"deleteSubGroup -b BROKER -g list -r true", 0, exactly("delete subscription group [list] from broker [BROKER] success.\n")},
	{"deleteSubGroup -c DefaultCluster -g shop -r true", 0,
		exactly("delete subscription group [shop] from broker [BROKER] in cluster [DefaultCluster] success.\n")},
	{"consumerProgress", 0, `^#Group .*\ncopy .*\ntail .*\n$`},
}

// consumerStatus without -i writes files, into the working directory.
func TestStatusFiles(t *testing.T) {
	cluster, err := refbroker.Start(t.Context(), refbroker.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer cluster.Stop() //nolint:errcheck // TestGroups looks at it
	t.Chdir(t.TempDir())
	addr := cluster.Brokers()[0].Addr
	join(t, addr)
	transcript(t, cluster.NameServer(), nil,
		[]step{{"consumerStatus -g shop", 0, `^#Index     #ClientId {32}#Version             #ConsumerRunningInfoFile\n` +
			`1          10\.0\.0\.7@shop {28}V5_3_2               \d+/10\.0\.0\.7@shop\n\n\n` +
			`Same subscription in the same group of consumer\n\nRebalance OK\n` +
			`10\.0\.0\.7@shop MessageQueue \[topic=broker-a, brokerName=broker-a, queueId=0\] can't consume for a while, ` +
			`maybe blocked, \d+ms\n$`}})
	files, err := filepath.Glob("*/10.0.0.7@shop")
	if err != nil || len(files) != 1 {
		t.Fatal(files, err)
	}
	if text, err := os.ReadFile(files[0]); err != nil || !strings.Contains(string(text), "CONSUME_PASSIVELY") {
		t.Errorf("%s has\n%s (%v)", files[0], text, err)
	}

	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	out := untilWritten{word: "endRound", done: stop}
	var stderr bytes.Buffer
	if code := run(ctx, []string{"startMonitoring", "-n", cluster.NameServer()}, &out, &stderr); code != 0 ||
		!strings.Contains(out.String(), "maybe blocked") {
		t.Errorf("startMonitoring ends with %d\n%s%s", code, &out, &stderr)
	}
}

// untilWritten calls done once a word was written to it.
type untilWritten struct {
	bytes.Buffer
	word string
	done func()
}

func (w *untilWritten) Write(b []byte) (int, error) {
	n, err := w.Buffer.Write(b)
	if strings.Contains(w.String(), w.word) {
		w.done()
	}
	return n, err
}

// A broker tells members the new offsets in the form for C++ if the request comes from a program in C++.
func TestResetForCPP(t *testing.T) {
	t.Parallel()

	var by atomic.Int32
	s := remoting.NewServer(remoting.ServerOptions{})
	t.Cleanup(func() { _ = s.Close() })

	s.Handle(protocol.CodeInvokeBrokerToResetOffset, func(r *remoting.Request) {
		by.Store(int32(r.Language))
		r.Reply(&protocol.Command{Body: protocol.Marshal(&protocol.ResetOffsetBody{})})
	})

	broker, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	names := fakeNode(t, map[protocol.RequestCode]any{protocol.CodeGetRouteInfoByTopic: &protocol.TopicRouteData{
		BrokerDatas: []protocol.BrokerData{{BrokerName: "a", BrokerAddrs: map[int64]string{0: broker.String()}}},
	}})
	out, code := execute(t, "resetOffsetByTime -g shop -t Orders -s 0 --cplus -n "+names)
	if l := protocol.Language(by.Load()); code != 0 || l != protocol.LanguageCPP {
		t.Errorf("it ends with %d, in the name of %s:\n%s", code, l, out)
	}
}

func TestSubscriptions(t *testing.T) {
	t.Parallel()

	member := func(kind, started, tags string) *protocol.ConsumerRunningInfo {
		return &protocol.ConsumerRunningInfo{
			Properties:      map[string]string{"PROP_CONSUME_TYPE": kind, "PROP_CONSUMER_START_TIMESTAMP": started},
			SubscriptionSet: []protocol.SubscriptionData{{Topic: "t", SubString: tags}},
		}
	}

	justNow := strconv.FormatInt(time.Now().UnixMilli(), 10)
	for _, c := range []struct {
		first, second *protocol.ConsumerRunningInfo
		want          bool
	}{
		{member("CONSUME_PASSIVELY", "1", "a"), member("CONSUME_PASSIVELY", justNow, "a"), true},
		{member("CONSUME_PASSIVELY", "1", "a"), member("CONSUME_PASSIVELY", justNow, "b"), false},
		{member("CONSUME_PASSIVELY", justNow, "a"), member("CONSUME_PASSIVELY", "1", "b"), true},
		{member("CONSUME_ACTIVELY", "1", "a"), member("CONSUME_ACTIVELY", "1", "b"), true},
	} {
		if got := sameSubscriptions(map[string]*protocol.ConsumerRunningInfo{"a": c.first, "b": c.second}); got != c.want {
			t.Errorf("%v and %v: %t, want %t", c.first, c.second, got, c.want)
		}
	}
}
