//go:build e2e || java || soak

package refbroker_test

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const replyTopic = "DefaultCluster_REPLY_TOPIC"

// replier sends replies to one broker, and is also the client that made the requests.
type replier struct {
	*node
	pushes       chan *protocol.Command
	clientStatus chan protocol.ResponseCode // the client's response code for the next push
}

// TestReplies sends replies to refbroker and checks the responses, the pushes and the
// commit log. TestRepliesOnJava expects the same of Java's broker.
func TestReplies(t *testing.T) {
	t.Parallel()
	checkReplies(newStoreDir(t, nil).start(false))
}

func checkReplies(n *node) {
	r := &replier{node: n, pushes: make(chan *protocol.Command, 100), clientStatus: make(chan protocol.ResponseCode, 1)}
	r.client.Handle(protocol.CodePushReplyMessageToClient, func(q *remoting.Request) {
		r.pushes <- &protocol.Command{Fields: slices.Clone(q.Fields), Body: slices.Clone(q.Body)}
		q.Error(<-r.clientStatus, "of the test")
	})

	beat := protocol.HeartbeatData{ClientID: "asks", ProducerDataSet: []protocol.ProducerData{{GroupName: "P"}}}
	r.mustCall(&protocol.Command{Code: protocol.CodeHeartBeat, Fields: fieldsOf(), Body: protocol.Marshal(&beat)})
	r.checkResponses()
	r.checkPush()
	r.checkUnstored()
}

// reply sends a reply with properties from name-value pairs, and returns the response.
func (r *replier) reply(v2 bool, kv ...string) *protocol.Command {
	r.t.Helper()
	var properties []byte
	for i := 0; i < len(kv); i += 2 {
		properties = protocol.AppendProperty(properties, kv[i], kv[i+1])
	}

	h := &protocol.SendMessageRequestHeader{
		ProducerGroup: "R", Topic: replyTopic, DefaultTopic: "TBW102", DefaultTopicQueueNums: 4, SysFlag: protocol.SysFlagCompressed,
		BornTimestamp: 1700000000000, Flag: 7, ReconsumeTimes: 2, Properties: string(properties),
	}
	cmd := &protocol.Command{Code: protocol.CodeSendReplyMessage, Header: h.V1(), Body: []byte("answer")}
	if v2 {
		cmd.Code = protocol.CodeSendReplyMessageV2
		cmd.Header = h
	}

	resp, err := r.call(cmd)
	if err != nil {
		r.t.Fatal(err)
	}
	return resp
}

// checkResponses sends replies that can and cannot be delivered. Each must be stored.
func (r *replier) checkResponses() {
	const to = protocol.PropReplyToClient
	for n, tc := range []struct {
		props   []string
		verdict protocol.ResponseCode // the client's response code; negative if nothing is pushed
		code    protocol.ResponseCode
		remark  string
	}{
		{[]string{to, "asks"}, 0, 0, ""},
		{[]string{to, "asks"}, 1, 1, "push reply message to asksfail."},
		{[]string{to, "away"}, -1, 1, "push reply message fail, channel of <away> not found."},
		{nil, -1, 1, "reply message properties[REPLY_TO_CLIENT] is null"},
	} {
		if tc.verdict >= 0 {
			r.clientStatus <- tc.verdict
		}

		resp := r.reply(n%2 == 0, tc.props...)
		var out protocol.SendMessageResponseHeader
		err := out.Decode(resp.Fields)
		if err != nil || resp.Status != tc.code || resp.Remark != tc.remark || out.QueueOffset != int64(n) ||
			len(out.MsgID) != 32 || !out.TraceOn || out.Region != "DefaultRegion" {
			r.t.Errorf("reply with %q: %d %q, %v %v, want %d %q, offset %d", tc.props, resp.Status, resp.Remark, resp.Fields,
				err, tc.code, tc.remark, n)
		}
	}

	if n := len(r.pushes); n != 2 {
		r.t.Errorf("%d pushes, want 2", n)
	}

	for range len(r.pushes) {
		<-r.pushes
	}
}

// checkPush compares a pushed reply and its stored record with Java's.
func (r *replier) checkPush() {
	r.clientStatus <- 0
	resp := r.reply(true, protocol.PropReplyToClient, "asks", protocol.PropCorrelationID, "c", protocol.PropMsgRegion, "elsewhere")
	id, _ := resp.Fields.Get("msgId")
	record := r.mustCall(&protocol.Command{
		Code: protocol.CodeViewMessageByID, Fields: fieldsOf("offset", offsetOf(r.t, id), "topic", replyTopic),
	})
	var m protocol.Message
	if _, err := protocol.DecodeMessage(record.Body, &m); err != nil {
		r.t.Fatal(err)
	}

	push := <-r.pushes
	fields := map[string]string{}
	for _, f := range push.Fields {
		fields[f.Key] = f.Value
	}

	want := map[string]string{
		"producerGroup": "R", "topic": replyTopic, "defaultTopic": "TBW102", "defaultTopicQueueNums": "4", "queueId": "0",
		"sysFlag": "1", "bornTimestamp": "1700000000000", "flag": "7", "reconsumeTimes": "2", "unitMode": "false",
		"bornHost": m.BornHost.String(), "storeHost": m.StoreHost.String(),
		"storeTimestamp": fields["storeTimestamp"], "properties": fields["properties"],
	}
	if d := cmp.Diff(want, fields); d != "" || string(push.Body) != "answer" {
		r.t.Errorf("pushed %q (-want +got):\n%s", push.Body, d)
	}

	props := map[string]string{"REPLY_TO_CLIENT": "asks", "CORRELATION_ID": "c", "MSG_REGION": "DefaultRegion", "TRACE_ON": "true"}
	if d := cmp.Diff(props, propertiesOf(protocol.RemoveProperty(m.Properties, protocol.PropCRC32))); d != "" ||
		m.SysFlag != 0 || m.Flag != 7 || m.ReconsumeTimes != 2 || string(m.Body) != "answer" {
		r.t.Errorf("stored %q, system flags %d (-want +got):\n%s", m.Body, m.SysFlag, d)
	}

	got := propertiesOf(fields["properties"])
	props["PUSH_REPLY_TIME"] = got["PUSH_REPLY_TIME"]
	if d := cmp.Diff(props, got); d != "" || got["PUSH_REPLY_TIME"] == "" {
		r.t.Errorf("pushed properties (-want +got):\n%s", d)
	}
}

// checkUnstored checks that replies are pushed without being stored if storeReplyMessageEnable is off.
func (r *replier) checkUnstored() {
	r.mustCall(&protocol.Command{
		Code: protocol.CodeUpdateBrokerConfig, Fields: fieldsOf(), Body: []byte("storeReplyMessageEnable=false\n"),
	})

	for _, tc := range []struct {
		to   string
		want string // the response's header fields
	}{
		{"asks", "MSG_REGION=DefaultRegion TRACE_ON=true msgId=0 queueId=0 queueOffset=0"}, {"away",
			"MSG_REGION=DefaultRegion TRACE_ON=true"},
	} {
		if tc.to == "asks" {
			r.clientStatus <- 0
		}

		var got []string
		for _, f := range r.reply(false, protocol.PropReplyToClient, tc.to).Fields {
			got = append(got, f.Key+"="+f.Value)
		}

		slices.Sort(got)
		if text := strings.Join(got, " "); text != tc.want {
			r.t.Errorf("not stored, to %s: %q, want %q", tc.to, text, tc.want)
		}
	}
}

func propertiesOf(text string) map[string]string {
	return maps.Collect(func(yield func(string, string) bool) { protocol.EachProperty(text, yield) })
}

func offsetOf(t *testing.T, id string) string {
	t.Helper()
	_, at, err := protocol.ParseOffsetMsgID(id)
	if err != nil {
		t.Fatal(err)
	}
	return strconv.FormatInt(at, 10)
}
