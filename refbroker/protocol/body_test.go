package protocol

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

func TestMarshalDialect(t *testing.T) {
	t.Parallel()

	q := MessageQueue{Topic: "t", BrokerName: "b", QueueID: 3}
	readable := false
	tests := []struct {
		name           string
		v              any
		want, unquoted string
	}{
		{"queues as keys", ResetOffsetBody{OffsetTable: map[MessageQueue]int64{q: 5, {Topic: "t", BrokerName: "b", QueueID: 2}: 4}},
			`{"offsetTable":{{"brokerName":"b","queueId":2,"topic":"t"}:4,{"brokerName":"b","queueId":3,"topic":"t"}:5}}`, ""},
		{"queues as values", LockBatchResult{[]MessageQueue{q}}, `{"lockOKMQSet":[{"brokerName":"b","queueId":3,"topic":"t"}]}`, ""},
		{"numbers as keys", BrokerData{BrokerName: "b", BrokerAddrs: map[int64]string{10: "y", 0: "x"}},
			`{"brokerAddrs":{"0":"x","10":"y"},"brokerName":"b","cluster":"","enableActingMaster":false}`,
			`{"brokerAddrs":{0:"x",10:"y"},"brokerName":"b","cluster":"","enableActingMaster":false}`},
		{"nil containers", TopicRouteData{}, `{"brokerDatas":[],"filterServerTable":{},"queueDatas":[]}`, ""},
		{"pointers", GroupForbidden{Topic: "t", Group: "g", Readable: &readable}, `{"group":"g","readable":false,"topic":"t"}`, ""},
		{"null pointer", &GroupForbidden{}, `{"group":"","topic":""}`, ""},
		{"bytes", BatchAck{BitSet: []byte{1, 255}}, `{"b":"Af8=","c":"","it":0,"pt":0,"q":0,"r":"","rq":0,"so":0,"t":""}`, ""},
		{"languages", ProducerConnection{[]Connection{{ClientID: "c", Language: LanguageNodeJS}}},
			`{"connectionSet":[{"clientAddr":"","clientId":"c","language":"NODE_JS","version":0}]}`, ""},
		{"floats", ConsumeStats{ConsumeTPS: 1e21}, `{"consumeTps":1000000000000000000000.0,"offsetTable":{}}`, ""},
		{"embedded", TopicQueueMappingDetail{TopicQueueMappingInfo: TopicQueueMappingInfo{Topic: "t"}},
			`{"bname":"","currIdMap":{},"dirty":false,"epoch":0,"hostedQueues":{},"scope":"","topic":"t","totalQueues":0}`, ""},
		{"text", KVTable{map[string]string{"b": "\"\\\n<é>", "a": ""}}, `{"table":{"a":"","b":"\"\\\n<é>"}}`, ""},
	}

	for _, tt := range tests {
		if got := string(Marshal(tt.v)); got != tt.want {
			t.Errorf("%s: %s\nwant %s", tt.name, got, tt.want)
		}
		if tt.unquoted == "" {
			tt.unquoted = tt.want
		}
		if got := string(MarshalUnquoted(tt.v)); got != tt.unquoted {
			t.Errorf("%s, unquoted: %s\nwant %s", tt.name, got, tt.unquoted)
		}
	}
}

// TestStandardLibraryReadsQueues: encoding/json reads and writes a queue that is a key as a string.
func TestStandardLibraryReadsQueues(t *testing.T) {
	t.Parallel()

	want := TopicStatsTable{OffsetTable: map[MessageQueue]TopicOffset{{Topic: "t", BrokerName: "b", QueueID: 1}: {MaxOffset: 7}}}
	text, err := json.Marshal(want)
	if err != nil {
		t.Fatal(err)
	}

	var got TopicStatsTable
	if err := json.Unmarshal(text, &got); err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestUnmarshalDefaults(t *testing.T) {
	t.Parallel()

	var topic TopicConfig
	var group SubscriptionGroupConfig
	var item LogicQueueMappingItem
	var policy ExponentialRetryPolicy
	var subscription SubscriptionData
	for _, v := range []any{&topic, &group, &item, &policy, &subscription} {
		if err := Unmarshal([]byte(`{"futureMember":1}`), v); err != nil {
			t.Fatal(err)
		}
	}

	got := []any{topic, group, item, policy, subscription.ExpressionType}
	want := []any{NewTopicConfig(""), NewSubscriptionGroupConfig(""),
		LogicQueueMappingItem{EndOffset: -1, TimeOfStart: -1, TimeOfEnd: -1}, ExponentialRetryPolicy{5000, 7200000, 2}, "TAG"}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
	if err := Unmarshal([]byte(`{"consumeEnable":false,"retryMaxTimes":0}`), &group); err != nil || group.ConsumeEnable ||
		group.RetryMaxTimes != 0 {
		t.Errorf("what is there counts: %+v, %v", group, err)
	}
}

func TestBatchAckNames(t *testing.T) {
	t.Parallel()

	want := BatchAck{"g", "t", "1", 5, 2, 3, 100, 200, []byte{5}}
	for _, text := range []string{
		`{"c":"g","t":"t","r":"1","so":5,"q":2,"rq":3,"pt":100,"it":200,"b":"BQ=="}`,
		`{"consumerGroup":"g","topic":"t","retry":"1","startOffset":5,"queueId":2,"reviveQueueId":3,"popTime":100,` +
			`"invisibleTime":200,"bitSet":"BQ=="}`,
	} {
		var got BatchAck
		if err := Unmarshal([]byte(text), &got); err != nil {
			t.Fatal(err)
		}
		if diff := cmp.Diff(want, got); diff != "" {
			t.Error(diff)
		}
	}
}

func TestDataVersion(t *testing.T) {
	t.Parallel()

	v := DataVersion{StateVersion: 1, Timestamp: 10, Counter: 5}
	for _, tt := range []struct {
		o    DataVersion
		want int
	}{{v, 0}, {DataVersion{0, 99, 99}, 1}, {DataVersion{1, 99, 4}, 1}, {DataVersion{1, 11, 5}, -1}, {DataVersion{2, 0, 0}, -1}} {
		if got := v.Compare(tt.o); got != tt.want {
			t.Errorf("%v against %v: %d", v, tt.o, got)
		}
	}

	v.Next(3, 77)
	if v != (DataVersion{3, 77, 6}) {
		t.Errorf("next is %v", v)
	}
}

func sampleRegistration() *RegisterBrokerBody {
	topic := NewTopicConfig("T")
	topic.Perm = PermRead
	topic.Attributes = map[string]string{"message.type": "FIFO"}

	return &RegisterBrokerBody{
		FilterServerList: []string{"f:1"},
		TopicConfigs: TopicConfigTable{
			DataVersion:              DataVersion{1, 2, 3},
			TopicConfigTable:         map[string]TopicConfig{"T": topic, "U": NewTopicConfig("U")},
			TopicQueueMappingInfoMap: map[string]TopicQueueMappingInfo{"S": {Topic: "S", CurrIDMap: map[int32]int32{0: 1}}},
		},
	}
}

func TestRegistrationForms(t *testing.T) {
	t.Parallel()

	want := sampleRegistration()
	for name, body := range map[string][]byte{"plain": want.Encode(false), "compressed": want.Encode(true)} {
		got, err := DecodeRegisterBrokerBody(body, Version)
		if err != nil {
			t.Fatalf("%s: %v", name, err)
		}
		if diff := cmp.Diff(want, got, cmpopts.EquateEmpty()); diff != "" {
			t.Errorf("%s: %s", name, diff)
		}
	}

	old, err := DecodeRegisterBrokerBody(Marshal(want.TopicConfigs), version3011-1)
	if err != nil || len(old.TopicConfigs.TopicConfigTable) != 2 || old.FilterServerList != nil {
		t.Errorf("bare table of an old broker: %+v, %v", old, err)
	}

	before5, err := DecodeRegisterBrokerBody(want.Encode(true), version500-1)
	if err != nil || before5.TopicConfigs.TopicQueueMappingInfoMap != nil {
		t.Errorf("mappings of a broker before 5.0.0: %+v, %v", before5, err)
	}

	for _, silent := range []string{"", "{}"} { // of filter servers: there are none
		if got, err := DecodeRegisterBrokerBody([]byte(silent), Version); err != nil || got.FilterServerList == nil {
			t.Errorf("%q: %v, %v", silent, got, err)
		}
	}
}

func TestTopicText(t *testing.T) {
	t.Parallel()

	got, err := parseTopicText(`T 8 4 6 MULTI_TAG {"a": "b c"}`, nil)
	want := NewTopicConfig("T")
	want.ReadQueueNums = 8
	want.WriteQueueNums = 4
	want.TopicFilterType = MultiTag
	want.Attributes = map[string]string{"a": "b c"}
	if diff := cmp.Diff(want, got); diff != "" || err != nil {
		t.Error(diff, err)
	}
	if got, err := parseTopicText(`T 8 4 6 MULTI_TAG {"a`, nil); err != nil || len(got.Attributes) != 0 {
		t.Errorf("attributes that cannot be read: %v, %v", got, err)
	}

	for _, short := range []string{"", "T 8 4 6"} {
		if got, err := parseTopicText(short, nil); err != nil || got.TopicName != "" {
			t.Errorf("%q: %v, %v", short, got, err)
		}
	}

	for _, bad := range []string{"T x 4 6 SINGLE_TAG", "T 8 99999999999 6 SINGLE_TAG"} {
		if _, err := parseTopicText(bad, nil); err == nil {
			t.Errorf("%q was read", bad)
		}
	}
}

func TestBadRegistrationsAreRejected(t *testing.T) {
	t.Parallel()

	deflate := func(b []byte) []byte {
		var out bytes.Buffer
		z := zlib.NewWriter(&out)
		_, _ = z.Write(b)
		_ = z.Close()
		return out.Bytes()
	}

	parts := sampleRegistration().appendParts(nil)
	tests := map[string][]byte{
		"no JSON": []byte("hello"), "no zlib": {zlibMark, 1, 2, 3}, "cut zlib": sampleRegistration().Encode(true)[:40],
		"empty stream": deflate(nil), "bomb": deflate(make([]byte, maxRegistration+1)),
	}
	for cut := range parts {
		if cut%7 == 0 {
			tests[fmt.Sprint("parts cut at ", cut)] = deflate(parts[:cut])
		}
	}

	for name, body := range tests {
		if b, err := DecodeRegisterBrokerBody(body, Version); !errors.Is(err, ErrBadRegistration) {
			t.Errorf("%s: %+v, %v", name, b, err)
		}
	}
}

// TestRecordProperties covers records of every form, and truncated or damaged ones.
func TestRecordProperties(t *testing.T) {
	t.Parallel()

	for _, host := range []string{"10.0.0.1:1", "[2001:db8::1]:1"} {
		for _, topic := range []string{"T", strings.Repeat("t", 200)} {
			for _, properties := range []string{"", "a\x01b\x02"} {
				m := Message{Topic: topic, Body: []byte("body"), Properties: properties}
				m.BornHost = netip.MustParseAddrPort(host)
				m.StoreHost = netip.MustParseAddrPort(host)
				record := AppendMessage(nil, &m)
				got, err := RecordProperties(record)
				if err != nil || got != properties {
					t.Errorf("%s, topic of %d: %q, %v; want %q", host, len(topic), got, err, properties)
				}

				badProperties(t, record)
			}
		}
	}
}

func badProperties(t *testing.T, record []byte) {
	t.Helper()

	for n := range record {
		if _, err := RecordProperties(record[:n]); !errors.Is(err, ErrBadRecord) {
			t.Fatalf("%d of %d bytes: %v", n, len(record), err)
		}

		cut := append([]byte(nil), record[:n]...)
		if n > 8 {
			binary.BigEndian.PutUint32(cut, uint32(n))
			if _, err := RecordProperties(cut); n < len(record)-8 && !errors.Is(err, ErrBadRecord) {
				t.Fatalf("size %d of %d: %v", n, len(record), err)
			}
		}
	}

	other := append([]byte(nil), record...)
	binary.BigEndian.PutUint32(other[OffMagic:], 7)
	if _, err := RecordProperties(other); !errors.Is(err, ErrBadRecord) {
		t.Errorf("another magic: %v", err)
	}
}
