package protocol

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"strings"
	"testing"

	"rmqbench/refbroker/protocol/fastjson"
)

func TestUnmarshalRequestRefusesExpansion(t *testing.T) {
	many := func(element string, n int) string { return "[" + strings.Repeat(element+",", n) + element + "]" }
	for name, body := range map[string]string{
		"empty objects":      `{"consumerDataSet":` + many("{}", 10_000) + `}`,
		"values of any type": `{"consumerDataSet":` + many("0", 10_000) + `}`,
		"nested lists":       `{"consumerDataSet":` + many(`{"subscriptionDataSet":`+many("{}", 100)+`}`, 100) + `}`,
		"a reference":        `{"unknown":` + many("{}", 10_000) + `,"x":{"$ref":"$"}}`,
		"referenced lists":   `{"l":` + many("{}", 50) + `,"consumerDataSet":` + many(`{"subscriptionDataSet":{"$ref":"$.l"}}`, 20) + `}`,
		"escapes in a key":   `{{{{"` + strings.Repeat("\x01", 100_000) + `":1}:1}:1}:1}`,
	} {
		var beat HeartbeatData
		if err := UnmarshalRequest([]byte(body), &beat); !errors.Is(err, fastjson.ErrDecodedTooLarge) || len(beat.ConsumerDataSet) > 0 {
			t.Errorf("%s: %v, %d groups decoded", name, err, len(beat.ConsumerDataSet))
		}
	}
}

func TestLargeRegistrationsAreAccepted(t *testing.T) {
	var b RegisterBrokerBody
	b.TopicConfigs.TopicConfigTable = map[string]TopicConfig{}
	for i := range 10_000 {
		name := fmt.Sprint("t", i)
		c := NewTopicConfig(name)
		c.Attributes["message.type"] = "NORMAL"
		b.TopicConfigs.TopicConfigTable[name] = c
	}
	for _, compressed := range []bool{false, true} {
		got, err := DecodeRegisterBrokerBody(b.Encode(compressed), Version)
		if err != nil || len(got.TopicConfigs.TopicConfigTable) != 10_000 {
			t.Errorf("compressed %t: %v", compressed, err)
		}
	}
}

func TestCompressedRegistrationIsBounded(t *testing.T) {
	var body bytes.Buffer
	z, _ := zlib.NewWriterLevel(&body, zlib.BestSpeed)
	servers := "[" + strings.Repeat(`"",`, 4<<20) + "]"
	z.Write(appendSized(append(appendSized(nil, []byte("{}")), 0, 0, 0, 0), []byte(servers)))
	z.Close()
	if _, err := DecodeRegisterBrokerBody(body.Bytes(), Version); !errors.Is(err, fastjson.ErrDecodedTooLarge) {
		t.Errorf("%d bytes that hold 4 million strings: %v", body.Len(), err)
	}
	if cost := (&Command{Code: CodeRegisterBroker, Body: body.Bytes()}).DecodedCost(0); cost < int64(len(servers)) {
		t.Errorf("the cost of %d inflated bytes is %d", len(servers), cost)
	}
}
