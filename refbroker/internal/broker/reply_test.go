package broker

import (
	"context"
	"net/netip"
	"strconv"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
)

const replyTopic = "DefaultCluster_REPLY_TOPIC"

// requester is a client that waits for replies.
type requester struct {
	*connectedBroker
	c      *remoting.Client
	pushes chan *protocol.Command
}

// requester makes a client with producers of the groups, which answers every
// reply with a code.
func (p *connectedBroker) requester(id string, code protocol.ResponseCode, groups ...string) *requester {
	p.T.Helper()
	q := &requester{connectedBroker: p, c: p.member().c, pushes: make(chan *protocol.Command, 10)}
	q.c.Handle(protocol.CodePushReplyMessageToClient, func(r *remoting.Request) {
		push := &protocol.Command{Code: r.Code, Fields: append(protocol.Fields{}, r.Fields...), Body: append([]byte{}, r.Body...)}
		q.pushes <- push
		r.Error(code, "of the test")
	})

	q.heartbeat(id, groups...)
	return q
}

func (q *requester) heartbeat(id string, groups ...string) {
	q.T.Helper()
	data := protocol.HeartbeatData{ClientID: id}
	for _, g := range groups {
		data.ProducerDataSet = append(data.ProducerDataSet, protocol.ProducerData{GroupName: g})
	}
	q.do(protocol.CodeHeartBeat, nil, protocol.Marshal(&data))
}

func (q *requester) do(code protocol.RequestCode, f protocol.Fields, body []byte) {
	q.T.Helper()
	resp, err := q.c.Invoke(context.Background(), q.b.Addr(), &protocol.Command{
		Code: code, Version: protocol.Version, Language: protocol.LanguageGo, Fields: f, Body: body,
	})
	if err != nil || resp.Status != 0 {
		q.T.Fatalf("request %d: %v, %+v", code, err, resp)
	}
}

// reply sends a reply in one of the two forms.
func (p *connectedBroker) reply(v2 bool, h *protocol.SendMessageRequestHeader, body string) *protocol.Command {
	p.T.Helper()
	cmd := &protocol.Command{
		Code: protocol.CodeSendReplyMessage, Language: protocol.LanguageGo, Version: protocol.Version, Header: h.V1(),
		Body: []byte(body),
	}
	if v2 {
		cmd.Code = protocol.CodeSendReplyMessageV2
		cmd.Header = h
	}

	return p.Invoke(cmd)
}

func replyHeader(to string, more ...string) *protocol.SendMessageRequestHeader {
	return brokertest.SendHeader(replyTopic, 0,
		props(append([]string{protocol.PropMessageType, protocol.ReplyMessageType, protocol.PropReplyToClient, to}, more...)...))
}

// TestReply: a reply is pushed to the client that waits for it, and stored.
func TestReply(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	asks := p.requester("asks", 0, "P")
	for n, v2 := range []bool{false, true} {
		h := replyHeader("asks", protocol.PropCorrelationID, "c", protocol.PropMsgRegion, "elsewhere")
		h.SysFlag = protocol.SysFlagCompressed
		h.Flag = 7
		h.ReconsumeTimes = 2
		resp := p.reply(v2, h, "answer")
		var out protocol.SendMessageResponseHeader
		if err := out.Decode(resp.Fields); err != nil || resp.Status != 0 || resp.Remark != "" {
			t.Fatalf("%d %q, %v", resp.Status, resp.Remark, err)
		}

		stored := p.PullAll(replyTopic, 0, n+1)[n]
		want := protocol.SendMessageResponseHeader{
			MsgID: protocol.OffsetMsgID(p.b.store.Host(), stored.PhysicalOffset), QueueOffset: int64(n), Region: "DefaultRegion",
			TraceOn: true,
		}
		if d := cmp.Diff(want, out, cmpopts.EquateComparable(netip.AddrPort{})); d != "" {
			t.Errorf("response: %s", d)
		}

		push := <-asks.pushes
		var got protocol.ReplyMessageRequestHeader
		if err := got.Decode(push.Fields); err != nil || string(push.Body) != "answer" {
			t.Errorf("pushed %q: %v", push.Body, err)
		}

		when, _ := protocol.Property(got.Properties, protocol.PropPushReplyTime)
		marked := props(protocol.PropMessageType, "reply", protocol.PropReplyToClient, "asks", protocol.PropCorrelationID, "c",
			protocol.PropMsgRegion, "DefaultRegion", protocol.PropTraceOn, "true")
		if d := cmp.Diff(marked+props(protocol.PropPushReplyTime, when), got.Properties); d != "" ||
			when != strconv.FormatInt(got.StoreTimestamp, 10) {
			t.Errorf("pushed properties: %s", d)
		}

		h.Properties = got.Properties
		if d := cmp.Diff(*h, got.SendMessageRequestHeader); d != "" || got.StoreHost != p.b.Addr() ||
			got.BornHost != stored.BornHost.String() {
			t.Errorf("pushed: %s, %+v", d, got)
		}
		if stored.Properties != withChecksum(marked, stored.Properties) || stored.SysFlag != 0 || stored.Flag != 7 ||
			string(stored.Body) != "answer" {
			t.Errorf("stored %+v", stored)
		}
	}
}

// TestReplyFailures sends replies that reach no client, or cannot be stored.
func TestReplyFailures(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.requester("takes", 0, "P")
	p.requester("refuses", 1, "P")
	leaves := p.requester("leaves", 0, "P", "Q")
	leaves.do(protocol.CodeUnregisterClient, fields("clientID", "leaves", "producerGroup", "P"), nil)
	renamed := p.requester("renamed", 0, "P")
	renamed.heartbeat("other", "P")
	gone := p.requester("gone", 0, "P")
	gone.c.Close()
	eventually.True(t, "its connection is gone", func() bool { return p.b.clients.Registry.ReplyConn("gone") == nil })

	large := make([]byte, p.b.cfg.Get().MaxMessageSize+1)
	for _, tc := range []struct {
		name, body string
		h          *protocol.SendMessageRequestHeader
		code       protocol.ResponseCode
		remark     string
		id         bool // the response has one, which is not "0"
	}{
		{"taken", "b", replyHeader("takes"), 0, "", true},
		{"in another group yet", "b", replyHeader("leaves"), 0, "", true},
		{"under its new id", "b", replyHeader("other"), 0, "", true},
		{"under its old id", "b", replyHeader("renamed"), 1, "push reply message fail, channel of <renamed> not found.", true},
		{"offline", "b", replyHeader("gone"), 1, "push reply message fail, channel of <gone> not found.", true},
		{"not taken", "b", replyHeader("refuses"), 1, "push reply message to refusesfail.", true},
		{"to nobody", "b", brokertest.SendHeader(replyTopic, 0, ""), 1, "reply message properties[REPLY_TO_CLIENT] is null", true},
		{"later", "b", replyHeader("takes", protocol.PropDelay, "99"), 0, "", true},
		{"too large for the log", string(large), replyHeader("takes"), 0, "", false},
		{"too late for the timer", "b", replyHeader("takes", protocol.PropTimerDelaySec, "999999999"), 0, "", false},
		{"no level", "b", replyHeader("takes", protocol.PropDelay, "soon"), 1,
			"the property DELAY is no number, want the level of a delay", false},
		{"no body", "", replyHeader("takes"), 1, "the message has no body", false},
		{"any queue", "b", func() *protocol.SendMessageRequestHeader {
			h := replyHeader("takes")
			h.QueueID = -1
			return h
		}(), 0, "", true},
	} {
		resp := p.reply(true, tc.h, tc.body)
		id, _ := resp.Fields.Get("msgId")
		if resp.Status != tc.code || resp.Remark != tc.remark || tc.id != (len(id) > 1) || (resp.Status == 0 && id == "") {
			t.Errorf("%s: %d %q, id %q, want %d %q", tc.name, resp.Status, resp.Remark, id, tc.code, tc.remark)
		}
		if region, _ := resp.Fields.Get(protocol.PropMsgRegion); region != "DefaultRegion" {
			t.Errorf("%s: response %v", tc.name, resp.Fields)
		}
	}

	other := replyHeader("takes")
	other.QueueID = 1
	if resp := p.reply(false, other, "b"); resp.Status != protocol.RespInvalidParameter {
		t.Errorf("no such queue: %d %q", resp.Status, resp.Remark)
	}

	leaves.do(protocol.CodeUnregisterClient, fields("clientID", "leaves", "producerGroup", "Q"), nil)
	if resp := p.reply(false, replyHeader("leaves"), "b"); resp.Status != 1 {
		t.Errorf("to a client without producers: %d %q", resp.Status, resp.Remark)
	}

	for id, want := range map[string]bool{
		"takes": true, "refuses": true, "other": true, "leaves": false, "renamed": false, "gone": false,
	} {
		if got := p.b.clients.Registry.ReplyConn(id) != nil; got != want {
			t.Errorf("client %s can get replies: %t", id, got)
		}
	}
}

// TestReplyNotStored passes replies on without storing them.
func TestReplyNotStored(t *testing.T) {
	t.Parallel()

	p := startConnected(t, func(c *Config) { c.StoreReplyMessageEnable = false })
	asks := p.requester("asks", 0, "P")

	for _, tc := range []struct{ to, id string }{{"asks", "0"}, {"nobody", ""}} {
		resp := p.reply(true, replyHeader(tc.to), "b")
		if id, _ := resp.Fields.Get("msgId"); id != tc.id || (resp.Status == 0) != (tc.id != "") {
			t.Errorf("to %s: %d %q, id %q, want %q", tc.to, resp.Status, resp.Remark, id, tc.id)
		}
	}

	if n := p.b.store.MaxOffset(replyTopic, 0); n != 0 || len(asks.pushes) != 1 {
		t.Errorf("%d replies are stored, %d pushed", n, len(asks.pushes))
	}
}
