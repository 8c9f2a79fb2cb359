package broker

import (
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/internal/filter"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/meta"
	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

func withSQL(c *Config) { c.EnablePropertyFilter = true }

func sqlSub(topic, expression string, version int64) protocol.SubscriptionData {
	return protocol.SubscriptionData{
		Topic: topic, SubString: expression, SubVersion: version, ExpressionType: protocol.ExpressionSQL92,
	}
}

// heartbeatPull is a pull that uses the subscription from the heartbeats.
func heartbeatPull(group, topic string, offset, version int64, wait time.Duration) *protocol.PullMessageRequestHeader {
	h := brokertest.PullHeader(group, topic, 0, offset, wait, "")
	h.SysFlag &^= protocol.PullSubscription
	h.SubVersion = version
	return h
}

// inlinePull is a pull with its own expression.
func inlinePull(topic, expression string) *protocol.PullMessageRequestHeader {
	h := brokertest.PullHeader("g", topic, 0, 0, 0, expression)
	h.ExpressionType = protocol.ExpressionSQL92
	return h
}

// sendNumbers sends messages m0, m1, … with the property n.
func (p *connectedBroker) sendNumbers(topic string, n int) {
	for i := range n {
		p.Send(topic, 0, "m"+strconv.Itoa(i), props("n", strconv.Itoa(i)))
	}
	p.PullAll(topic, 0, n)
}

// TestSQLPull filters by the expression of heartbeats and by that of the pull.
func TestSQLPull(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withSQL)
	p.sendNumbers("T", 6)
	p.heartbeat(p.Conn, "c", "joined", "CLUSTERING", sqlSub("T", "n > 3 OR n = 0", 5))
	p.heartbeat(p.Conn, "c", "broken", "CLUSTERING", sqlSub("T", "n >", 5))
	p.heartbeat(p.Conn, "c", "other", "CLUSTERING",
		protocol.SubscriptionData{Topic: "T", SubString: "x", SubVersion: 5, ExpressionType: "FOO"})
	unknown := inlinePull("T", "n = 1")
	unknown.ExpressionType = "FOO"

	for _, tc := range []struct {
		name   string
		h      *protocol.PullMessageRequestHeader
		code   protocol.ResponseCode
		bodies string
	}{
		{"heartbeat", heartbeatPull("joined", "T", 0, 5, 0), 0, "m0 m4 m5"},
		{"heartbeat, later", heartbeatPull("joined", "T", 2, 5, 0), 0, "m4 m5"},
		{"heartbeat, older pull", heartbeatPull("joined", "T", 0, 4, 0), 0, "m0 m4 m5"},
		{"heartbeat, newer pull", heartbeatPull("joined", "T", 0, 6, 0), 25, ""},
		{"bad expression", heartbeatPull("broken", "T", 0, 5, 0), 27, ""},
		{"unknown type", heartbeatPull("other", "T", 0, 5, 0), 27, ""},
		{"inline", inlinePull("T", "n BETWEEN 1 AND 2"), 0, "m1 m2"},
		{"inline, nothing", inlinePull("T", "n IS NULL"), 20, ""},
		{"inline, errors", inlinePull("T", "UNIQ_KEY > 1.0"), 20, ""},
		{"inline, bad expression", inlinePull("T", "n ="), 0, "m0 m1 m2 m3 m4 m5"},
		{"inline, unknown type", unknown, 0, "m0 m1 m2 m3 m4 m5"},
		{"inline, empty", inlinePull("T", ""), 23, ""},
		{"tags that are none", brokertest.PullHeader("g", "T", 0, 0, 0, "||"), 23, ""},
		{"tags that are none, twice", brokertest.PullHeader("g", "T", 0, 0, 0, "||||"), 23, ""},
		{"a tag", brokertest.PullHeader("g", "T", 0, 0, 0, "|||"), 20, ""},
	} {
		got := p.Pull(tc.h)
		if bodies := strings.Join(got.Bodies(), " "); got.Code != tc.code || bodies != tc.bodies {
			t.Errorf("%s: code %d %s, %q; want %d, %q", tc.name, got.Code, got.Remark, bodies, tc.code, tc.bodies)
		}
	}

	// The first subscription removes the filter, and the second adds an old one.
	for _, s := range []protocol.SubscriptionData{sqlSub("T", "((", 100), sqlSub("T", "n > 1", 4)} {
		if err := p.b.tables.Filters.Register("joined", []protocol.SubscriptionData{s}); err != nil {
			t.Fatal(err)
		}
	}

	if got := p.Pull(heartbeatPull("joined", "T", 0, 5, 0)); got.Code != protocol.RespFilterDataNotLatest {
		t.Errorf("filter of an older version: code %d %s, want 28", got.Code, got.Remark)
	}
}

// TestSQLOff: SQL expressions are rejected with the default settings.
func TestSQLOff(t *testing.T) {
	t.Parallel()

	p := startConnected(t)
	p.Send("T", 0, "m", "")
	p.heartbeat(p.Conn, "c", "g", "CLUSTERING", sqlSub("T", "n > 3", 5))

	const remark = "The broker does not support consumer to filter message by SQL92"
	for _, h := range []*protocol.PullMessageRequestHeader{
		heartbeatPull("g", "T", 0, 5, 0), inlinePull("T", "n > 3"), inlinePull("T", "n >"),
	} {
		if got := p.Pull(h); got.Code != 1 || got.Remark != remark {
			t.Errorf("code %d, %q", got.Code, got.Remark)
		}
	}
}

// TestCheckClientConfig: clients are told whether their expression is valid.
func TestCheckClientConfig(t *testing.T) {
	t.Parallel()

	on := startConnected(t, withSQL)
	off := startConnected(t)
	tag := protocol.SubscriptionData{Topic: "T", SubString: "a >", ExpressionType: protocol.ExpressionTag}
	for _, tc := range []struct {
		p      *connectedBroker
		sub    protocol.SubscriptionData
		code   protocol.ResponseCode
		remark string
	}{
		{on, sqlSub("T", "a > 1", 1), 0, ""},
		{on, sqlSub("T", "a > 'x'", 1), 23, "java.lang.RuntimeException: Value ''x'' cannot be compared."},
		{on, protocol.SubscriptionData{SubString: "x", ExpressionType: "FOO"}, 23,
			`there is no filter of type "FOO", want TAG or SQL92`},
		{on, tag, 0, ""},
		{off, tag, 0, ""},
		{off, sqlSub("T", "a > 1", 1), 1, "The broker does not support consumer to filter message by SQL92"},
	} {
		resp := tc.p.Call(protocol.CodeCheckClientConfig, nil,
			&protocol.CheckClientBody{ClientID: "c", Group: "g", SubscriptionData: &tc.sub})
		if resp.Status != tc.code || resp.Remark != tc.remark {
			t.Errorf("%s: code %d, %q; want %d, %q", tc.sub.SubString, resp.Status, resp.Remark, tc.code, tc.remark)
		}
	}

	for _, body := range []any{nil, &protocol.CheckClientBody{ClientID: "c"}} {
		if resp := on.Call(protocol.CodeCheckClientConfig, nil, body); resp.Status != 0 {
			t.Errorf("no subscription in %v: code %d %s", body, resp.Status, resp.Remark)
		}
	}

	if resp := on.Call(protocol.CodeCheckClientConfig, nil, []byte("{")); resp.Status != 1 {
		t.Errorf("half a body: code %d", resp.Status)
	}
}

// TestSQLLongPoll: a waiting pull is woken only by a message that it wants.
func TestSQLLongPoll(t *testing.T) {
	t.Parallel()

	for name, bits := range map[string]bool{"properties": false, "bit maps": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			p := startConnected(t, withSQL, func(c *Config) {
				c.EnableCalcFilterBitMap = bits
				c.EnableConsumeQueueExt = bits
			})

			p.sendNumbers("T", 1)
			p.heartbeat(p.Conn, "c", "g", "CLUSTERING", sqlSub("T", "n = 2", 5))
			response := p.goPull(heartbeatPull("g", "T", 1, 5, time.Minute))
			p.awaitHeldPulls(1)
			p.Send("T", 0, "m1", props("n", "1"))
			p.PullAll("T", 0, 2) // dispatch has notified the held pulls
			p.awaitHeldPulls(1)
			began := time.Now()
			p.Send("T", 0, "m2", props("n", "2"))
			if got := <-response; got.Code != 0 || !slices.Equal(got.Bodies(), []string{"m2"}) {
				t.Errorf("code %d %s, %v", got.Code, got.Remark, got.Bodies())
			}
			if d := time.Since(began); d > 30*time.Second {
				t.Errorf("woken after %s, want at once", d)
			}
		})
	}
}

// TestBitMapsOfPulls: dispatch computes the groups' filter bits, and pulls use them.
func TestBitMapsOfPulls(t *testing.T) {
	t.Parallel()

	p := startConnected(t, withSQL, func(c *Config) {
		c.EnableCalcFilterBitMap = true
		c.EnableConsumeQueueExt = true
	})

	p.heartbeat(p.Conn, "c", "even", "CLUSTERING", sqlSub("T", "n IN ('0', '2')", 5))
	p.heartbeat(p.Conn, "c", "odd", "CLUSTERING", sqlSub("T", "n IN ('1', '3')", 5))
	born := max(p.b.tables.Filters.Get("T", "even").BornTime, p.b.tables.Filters.Get("T", "odd").BornTime)
	eventually.True(t, "a later millisecond", func() bool { return time.Now().UnixMilli() > born+1 })
	p.sendNumbers("T", 4)

	for group, want := range map[string][]string{"even": {"m0", "m2"}, "odd": {"m1", "m3"}} {
		if got := p.Pull(heartbeatPull(group, "T", 0, 5, 0)); !slices.Equal(got.Bodies(), want) {
			t.Errorf("%s: code %d, %v, want %v", group, got.Code, got.Bodies(), want)
		}

		// The bits alone give the same result: use a filter that accepts every record.
		d := *p.b.tables.Filters.Get("T", group)
		d.Compiled, _ = filter.Compile("TRUE")
		f := &meta.SQLFilter{Topic: "T", Data: &d, Filters: p.b.tables.Filters}
		var res store.GetResult
		p.b.store.Get(store.GetQuery{Topic: "T", MaxMessages: 32, Filter: f}, &res)
		if res.Messages != 2 {
			t.Errorf("%s: the bits let %d messages through, want 2", group, res.Messages)
		}

		res.Release()
		p.checkQueryConsumeQueue(group, want)
	}
}

// checkQueryConsumeQueue checks that QUERY_CONSUME_QUEUE shows a group's filter, and which units match it.
func (p *connectedBroker) checkQueryConsumeQueue(group string, want []string) {
	p.T.Helper()
	var body protocol.ConsumeQueueBody
	resp := p.MustCall(protocol.CodeQueryConsumeQueue,
		fields("topic", "T", "queueId", "0", "index", "0", "count", "9", "consumerGroup", group), nil)
	if err := protocol.Unmarshal(resp.Body, &body); err != nil {
		p.T.Fatal(err)
	}

	var wanted []string
	for i, u := range body.QueueData {
		if u.Eval {
			wanted = append(wanted, "m"+strconv.Itoa(i))
		}
	}

	if !slices.Equal(wanted, want) || !strings.Contains(body.FilterData, `"bitPos"`) ||
		!strings.Contains(body.FilterData, "n IN (") {
		p.T.Errorf("%s wants units %v, want %v; filter %s", group, wanted, want, body.FilterData)
	}
}

// TestFilterOfRetries: if the settings say so, messages in a retry topic are filtered by
// the filter for their original topic.
func TestFilterOfRetries(t *testing.T) {
	t.Parallel()

	for _, retry := range []bool{false, true} {
		p := startConnected(t, withSQL, func(c *Config) { c.FilterSupportRetry = retry })
		p.heartbeat(p.Conn, "c", "g", "CLUSTERING", sqlSub("T", "n = 1", 5), sqlSub("%RETRY%g", "n IS NOT NULL", 5))

		for i := range 3 {
			p.Send("%RETRY%g", 0, "m"+strconv.Itoa(i), props("n", strconv.Itoa(i), "RETRY_TOPIC", "T"))
		}

		p.Send("%RETRY%g", 0, "other", props("n", "7", "RETRY_TOPIC", "U"))
		p.PullAll("%RETRY%g", 0, 4)
		want := []string{"m0", "m1", "m2", "other"}
		if retry {
			want = []string{"m1", "other"} // there is no filter for U
		}
		if got := p.Pull(heartbeatPull("g", "%RETRY%g", 0, 5, 0)); !slices.Equal(got.Bodies(), want) {
			t.Errorf("filterSupportRetry=%v: code %d %s, %v, want %v", retry, got.Code, got.Remark, got.Bodies(), want)
		}
	}

	for topic, want := range map[string]string{
		"%RETRY%g": "g", "%RETRY%g+T": "g", "%RETRY%g_T": "g_T", "%RETRY%g+": "g+", "%RETRY%g+T+": "g", "%RETRY%a+b+c": "a+b+c",
	} {
		if got := meta.GroupOfRetryTopic(topic); got != want {
			t.Errorf("%s is of group %s, want %s", topic, got, want)
		}
	}
}
