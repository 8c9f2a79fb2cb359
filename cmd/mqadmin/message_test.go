package main

import (
	"bufio"
	"bytes"
	"compress/zlib"
	"encoding/hex"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/klauspost/compress/zstd"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

// A message that is sent by one command is found by all the others, and consumed by a member of a group.
func TestMessages(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := cluster.Stop(); err != nil {
			t.Error(err)
		}
	})

	addr := cluster.Brokers()[0].Addr
	dir := t.TempDir()
	sent, code := execute(t, "sendMessage -t broker-a -p hello -k key-1 -c red -m true -n "+cluster.NameServer())
	row := regexp.MustCompile(
		`^#Broker Name {22}#QID  #Send Result {12}#MsgId\nbroker-a {26}0     SEND_OK {17}([0-9A-F]{32})\n$`).FindStringSubmatch(sent)
	if row == nil {
		t.Fatalf("sendMessage ends with %d\n%s", code, sent)
	}

	places := []string{"UNIQUE", row[1], "BROKER", addr, "DIR", dir}
	t.Cleanup(func() { _ = os.Remove("/tmp/rocketmq/msgbodys/" + row[1]) })
	transcript(t, cluster.NameServer(), places,
		[]step{{"sendMessage -t " + protocol.TopicTrace + " -k UNIQUE -p " + consumedTrace, 0, `SEND_OK`}})
	await(t, "queryMsgTraceById -i "+row[1]+" -n "+cluster.NameServer(), "Sub ") // the index has all that is sent
	transcript(t, cluster.NameServer(), places, messageSteps)
	await(t, "topicStatus -t broker-a -n "+cluster.NameServer(), `(?m)^broker-a +0 +0 +3 `)
	transcript(t, cluster.NameServer(), places, laterSteps)
	joinDirectConsumer(t, addr)
	transcript(t, cluster.NameServer(), places, eagerSteps)
	if text, err := os.ReadFile(filepath.Join(dir, "metadata.json")); err != nil ||
		!strings.Contains(string(text), "\n\t\t\"shelf\":{\n") {
		t.Errorf("exportMetadata wrote\n%s (%v)", text, err)
	}
}

// consumedTrace is what a consumer leaves.
const consumedTrace = "SubAfter\x01request\x01UNIQUE\x015\x01false\x01key-1\x010\x011797786732994\x01shop\x02"

const attributesOfHello = `Topic: {15}broker-a\nTags: {16}\[red\]\nKeys: {16}\[key-1\]\nQueue ID: {12}0\n` +
	`Queue Offset: {8}0\nCommitLog Offset:    \d+\n` +
	`Reconsume Times:     0\nBorn Timestamp:      [-0-9]{10} [:0-9]{8},\d{3}\nStore Timestamp:     [-0-9]{10} [:0-9]{8},\d{3}\n` +
	`Born Host:           127\.0\.0\.1:\d+\n` +
	`Store Host:          BROKER\nSystem Flag:         0\nProperties:          {.*KEYS=key-1.*, TAGS=red, .*}\n` +
	`Message Body Path:   /tmp/rocketmq/msgbodys/UNIQUE\n`

const queueOfHello = `MessageQueue \[topic=broker-a, brokerName=broker-a, queueId=0\]`

const lineOfHello = `MSGID: UNIQUE MessageExt \[brokerName=broker-a, queueId=0, .*, bornHost=/127\.0\.0\.1:\d+, .*, ` +
	`storeHost=/BROKER, msgId=[0-9A-F]{32}, .*, ` +
	`toString\(\)=Message{topic='broker-a', flag=0, properties={.*MAX_OFFSET=1, MIN_OFFSET=0, .*}, body=\[104, 101, 108, 108, ` +
	`111\], transactionId='null'}\] BODY: `

var messageSteps = []step{
	{"sendMessage -t broker-a -p x -i 0", 2, `-i needs -b`},
	{"sendMessage -t broker-a -p x -b broker-b", 1, `no matching \w+ queue`},
	{"sendMessage -t broker-a -p=", 2, `-p needs a value`},
	{"queryMsgByKey -t broker-a -k key-1", 0, `^#Message ID {39} #QID {34}#Offset\nUNIQUE {19}   0 {40}0\n$`},
	{"queryMsgByKey -t broker-a -k key-2", 1, `^mqadmin: no broker finds`},
	{"queryMsgByKey -t broker-a -k key-1 -c Elsewhere", 1, `^mqadmin: no broker finds`},
	{"queryMsgByUniqueKey -t broker-a -i UNIQUE", 0, `^` + attributesOfHello + `\n\nWARN: No Consumer$`},
	{"queryMsgById -t broker-a -i UNIQUE -f UTF-8", 0,
		`^OffsetID:            [0-9A-F]{32}\n` + attributesOfHello + `Message Body:        hello\n\n\nWARN: No Consumer$`},
	{"queryMsgById -t broker-a -i UNIQUE -f x", 2, `character set x`},
	{"queryMsgById -t broker-a -i 7F00000100000001000000000000000A", 1, `127\.0\.0\.1:1`},
	{"queryMsgByOffset -t broker-a -b broker-a -i 0 -o 0", 0, `^OffsetID: .*\n`},
	{"queryMsgByOffset -t broker-a -b broker-a -i 0 -o 1", 1, `no message at offset 1 of ` + queueOfHello + `: `},
	{"queryMsgByOffset -t broker-a -b broker-a -i 9 -o 0", 1, `no matching \w+ queue`},
	{"queryMsgTraceById -i UNIQUE", 0,
		`^#Type      #ProducerGroup       #ClientHost          #SendTime            #CostTimes #Status   \n` +
			`Pub        TOOLS_PRODUCER       127\.0\.0\.1            [-0-9]{10} [:0-9]{8}  \d+ms +success   \n\n` +
			`#Type      #ConsumerGroup       #ClientHost          #ConsumerTime        #CostTimes #Status   \n` +
			`Sub        shop                 127\.0\.0\.1            [-0-9]{10} [:0-9]{8}  5ms        failed    \n\n$`},

	{"printMsg -t broker-a", 0, `^minOffset=0, maxOffset=1, ` + queueOfHello + `\n` + lineOfHello + `hello\n-{56}\n$`},
	{"printMsg -t broker-a -s blue||red -d false", 0, `\n` + lineOfHello + `NOT PRINT BODY\n-{56}\n$`},
	{"printMsg -t broker-a -s blue", 0,
		`^minOffset=0, .*\n` + queueOfHello + ` no matched msg\. status=NO_MATCHED_MSG, offset=1\n-{56}\n$`},
	{"printMsg -t broker-a -b 2020-01-31#23:59:59:999 -e 0", 0, `^minOffset=0, maxOffset=0, .*\n-{56}\n$`},
	{"printMsg -t broker-a -b yesterday", 2, `^mqadmin: -b yesterday: want now, ms`},
	{"printMsgByQueue -t broker-a -a broker-a -i 0", 0, `^$`},
	{"printMsgByQueue -t broker-a -a broker-a -i 0 -p true -d true -f true", 0,
		`^` + lineOfHello + `hello\nTag: red {28}Count: 1\n$`},
	{"consumeMessage -t broker-a", 0,
		`^Consume ok\n` + lineOfHello + `hello\n` + queueOfHello + ` print msg finished\. status=NO_NEW_MSG, offset=1\n$`},
	{"consumeMessage -t broker-a -e 0", 0, `^$`},
	{"consumeMessage -t broker-a -c 0", 2, `positive`},
	{"checkMsgSendRT -t broker-a -a 2 -s 1", 0,
		`^#Broker Name {22}#QID  #Send Result {12}#RT\n(broker-a {26}0     true {20}\d+\n){2}Avg RT: \d+\.\d\d\n$`},
}

// laterSteps are on a queue with two messages more.
var laterSteps = []step{
	{"consumeMessage -t broker-a -c 1", 0, `^The older 1 message of the 0 queue will be provided\nConsume ok\nMSGID: UNIQUE .*\n$`},
	{"consumeMessage -t broker-a -b broker-a -i 0 -o 1 -c 1", 0,
		`^The oldler 1 message will be provided\nConsume ok\nMSGID: .* BODY: a\n$`},
	{"consumeMessage -t broker-a -b broker-a -i 0 -o 4", 0, `^` + queueOfHello + ` no matched msg, offset=4\n$`},

	{"checkMsgSendRT -t broker-a -a 1", 0, `\nAvg RT: 0\.00\n$`},

	{"updateTopic -b BROKER -t shelf -r 3", 0, `success`},
	{"exportMetadata -c DefaultCluster -f DIR", 0, `^export DIR/metadata\.json success\n$`},
	{"exportMetadata -b BROKER -f DIR -t", 0, `^export DIR/topic\.json success$`},
	{"exportMetadata -b BROKER -f DIR", 2, `-b needs -t or -g`},
	{"exportConfigs -c DefaultCluster -f DIR", 0, `^export DIR/configs\.json success$`},
	{"exportMetrics -c DefaultCluster -f DIR", 0, `^export DIR/metrics\.json success$`},
	{"exportPopRecord", 2, `give -b or -c`},
	{"exportPopRecord -c DefaultCluster -d true", 0,
		`^Export broker records, brokerName=broker-a, brokerAddr=BROKER, dryRun=true\n$`},
	{"exportPopRecord -b BROKER", 0, `^Export broker records, brokerName=broker-a, brokerAddr=BROKER, dryRun=false\n$`},
}

var eagerSteps = []step{
	{"queryMsgByUniqueKey -t broker-a -i UNIQUE", 0,
		`\n\n\nMessageTrack \[consumerGroup=eager, trackType=NOT_CONSUME_YET, exceptionDesc=null\]$`},
	{"queryMsgByUniqueKey -t broker-a -i UNIQUE -g eager -d me", 0,
		`^ConsumeMessageDirectlyResult \[order=false, autoCommit=true, consumeResult=CR_SUCCESS, remark=null, spentTimeMills=0\]$`},
	{"queryMsgById -t broker-a -i UNIQUE -g eager -d you", 1, `.`},
	{"queryMsgById -t broker-a -i UNIQUE -s true", 0,
		`^prepare resend msg\. originalMsgId=UNIQUESendResult \[sendStatus=SEND_OK, msgId=UNIQUE, .*\]$`},
}

// joinDirectConsumer connects a group member that accepts CONSUME_MESSAGE_DIRECTLY.
func joinDirectConsumer(t *testing.T, addr string) {
	t.Helper()

	member := remoting.NewClient(remoting.ClientOptions{})
	t.Cleanup(member.Close)

	for code, result := range map[protocol.RequestCode]any{
		protocol.CodeGetConsumerRunningInfo: &protocol.ConsumerRunningInfo{
			Properties: map[string]string{"PROP_CONSUME_TYPE": "CONSUME_PASSIVELY"},
		},
		protocol.CodeConsumeMessageDirectly: &protocol.ConsumeDirectlyResult{AutoCommit: true, ConsumeResult: "CR_SUCCESS"},
	} {
		member.Handle(code, func(r *remoting.Request) {
			resp := r.Response()
			resp.Body = protocol.Marshal(result)
			r.Reply(resp)
		})
	}

	resp, err := member.Invoke(t.Context(), addr,
		&protocol.Command{Code: protocol.CodeHeartBeat, Body: protocol.Marshal(&protocol.HeartbeatData{
			ClientID: "me", ConsumerDataSet: []protocol.ConsumerData{{
				GroupName: "eager", ConsumeType: "CONSUME_PASSIVELY", MessageModel: "CLUSTERING",
				ConsumeFromWhere:    "CONSUME_FROM_FIRST_OFFSET",
				SubscriptionDataSet: []protocol.SubscriptionData{{Topic: "broker-a", SubString: "*", ExpressionType: protocol.ExpressionTag}},
			}},
		})})
	if err != nil || resp.Status != protocol.RespSuccess {
		t.Fatalf("heartbeat: %v %v", resp, err)
	}
}

// An end time applies although brokers that filter by tag return messages beyond it.
func TestTagsUntil(t *testing.T) {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cluster.Stop() })

	transcript(t, cluster.NameServer(), nil, []step{
		{"sendMessage -t broker-a -p x -c red", 0, "SEND_OK"},
		{"sendMessage -t broker-a -p x -c blue", 0, "SEND_OK"},
		{"sendMessage -t broker-a -p x -c red", 0, "SEND_OK"},
	})

	await(t, "topicStatus -t broker-a -n "+cluster.NameServer(), `(?m)^broker-a +0 +0 +3 `)
	c, err := newInvocation(t.Context(), options{}, bufio.NewWriter(io.Discard), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer c.client.Close()

	var got []int64
	q := queue{protocol.MessageQueue{Topic: "broker-a", BrokerName: "broker-a"}, cluster.Brokers()[0].Addr}
	err = c.pullRange(q, protocol.ToolsGroup, "red", 0, 2, func(p *pullResult) {
		for i := range p.messages {
			got = append(got, p.messages[i].QueueOffset)
		}
	})
	if err != nil || !slices.Equal(got, []int64{0}) {
		t.Errorf("the red messages before offset 2 are at %v, %v", got, err)
	}
}

// A broker that keeps returning the same offset does not cause an endless loop.
func TestNoProgress(t *testing.T) {
	t.Parallel()

	s := remoting.NewServer(remoting.ServerOptions{})
	t.Cleanup(func() { _ = s.Close() })

	s.Handle(protocol.CodePullMessage, func(r *remoting.Request) {
		r.Reply(&protocol.Command{
			Status: protocol.RespPullRetryImmediately, Fields: fields("suggestWhichBrokerId", "0", "nextBeginOffset", "1",
				"minOffset", "0", "maxOffset", "5"),
		})
	})

	addr, err := s.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}

	c, err := newInvocation(t.Context(), options{}, bufio.NewWriter(io.Discard), io.Discard)
	if err != nil {
		t.Fatal(err)
	}
	defer c.client.Close()

	err = c.pullRange(queue{addr: addr.String()}, protocol.ToolsGroup, "*", 1, 5, func(*pullResult) {})
	if err == nil || !strings.Contains(err.Error(), "makes no progress after offset 1") {
		t.Error(err)
	}
}

// TestInflate decompresses each format that producers use.
func TestInflate(t *testing.T) {
	t.Parallel()

	text := strings.Repeat("a message that is worth it ", 40)
	var zipped bytes.Buffer
	z := zlib.NewWriter(&zipped)
	if _, err := z.Write([]byte(text)); err != nil {
		t.Fatal(err)
	}
	if err := z.Close(); err != nil {
		t.Fatal(err)
	}

	fast, err := zstd.NewWriter(nil)
	if err != nil {
		t.Fatal(err)
	}

	byJava, err := hex.DecodeString(lz4ByJava)
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name string
		kind int32
		body []byte
		want string
	}{
		{"zlib of old clients", 0, zipped.Bytes(), text},
		{"zlib", protocol.SysFlagCompressionZLIB, zipped.Bytes(), text},
		{"zstd", protocol.SysFlagCompressionZSTD, fast.EncodeAll([]byte(text), nil), text},
		{"LZ4", protocol.SysFlagCompressionLZ4, byJava, text},
		{"something else", protocol.SysFlagCompressionLZ4, []byte("something else"), ""},
		{"cut short", protocol.SysFlagCompressionLZ4, byJava[:len(byJava)-5], ""},
	} {
		m := protocol.Message{Body: c.body, SysFlag: protocol.SysFlagCompressed | c.kind}
		decompressBody(&m)
		want, flag := c.want, c.kind
		if want == "" { // stays as it is
			want = string(c.body)
			flag = c.kind | protocol.SysFlagCompressed
		}
		if string(m.Body) != want || m.SysFlag != flag {
			t.Errorf("%s: got %q with flag %#x", c.name, m.Body, m.SysFlag)
		}
	}
}

// lz4ByJava is the text of TestInflate as LZ4FrameOutputStream writes it.
const lz4ByJava = "04224d186070732a000000ff0c61206d657373616765207468617420697320776f727468206974201b00ffffffff09506820" +
	"69742000000000"

// TestDumpCompactionLog prints a file of a compacted topic up to where its messages end.
func TestDumpCompactionLog(t *testing.T) {
	t.Parallel()

	host := netip.MustParseAddrPort("127.0.0.1:10911")
	var file []byte
	for _, body := range []string{"one", "two"} {
		file = protocol.AppendMessage(file,
			&protocol.Message{Topic: "C", Body: []byte(body), Properties: "KEYS\x01k\x02", BornHost: host, StoreHost: host})
	}

	file = append(file, 0, 0, 0, 100, 0xCB, 0xD4, 0x31, 0x94)
	path := filepath.Join(t.TempDir(), "00000000000000000000")
	if err := os.WriteFile(path, append(file, make([]byte, 92)...), 0o644); err != nil {
		t.Fatal(err)
	}

	out, code := execute(t, "dumpCompactionLog -f "+path)
	const line = `MessageExt \[brokerName=null, queueId=0, .*, toString\(\)=Message{topic='C', flag=0, properties={KEYS=k}, ` +
		`body=null, transactionId='null'}\]\n`
	if !regexp.MustCompile(`^`+line+line+`$`).MatchString(out) || code != 0 {
		t.Errorf("code %d\n%s", code, out)
	}
	if out, code := execute(t, "dumpCompactionLog -f "+path+"0"); code != 1 || !strings.Contains(out, "no such file") {
		t.Errorf("without the file: code %d\n%s", code, out)
	}
}
