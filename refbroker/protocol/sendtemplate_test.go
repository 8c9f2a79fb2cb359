package protocol

import (
	"bytes"
	"testing"

	"pgregory.net/rapid"
)

// TestSendTemplate: what a template writes is what the general encoder writes,
// whatever is in the header.
func TestSendTemplate(t *testing.T) {
	t.Parallel()
	rapid.Check(t, func(t *rapid.T) {
		text, number := rapid.String(), rapid.Int32()
		draw := func(name string) string { return text.Draw(t, name) }
		h := SendMessageRequestHeader{
			ProducerGroup: draw("group"), Topic: draw("topic"), DefaultTopic: draw("default topic"), BrokerName: draw("broker"),
			DefaultTopicQueueNums: number.Draw(t, "queues"),
			Flag:                  number.Draw(t, "flag"), ReconsumeTimes: number.Draw(t, "reconsumed"), MaxReconsumeTimes: number.Draw(t, "max reconsume"),
			UnitMode: rapid.Bool().Draw(t, "unit"), Batch: rapid.Bool().Draw(t, "batch"), HasMaxReconsumeTimes: rapid.Bool().Draw(t, "has max"),
		}
		template := NewSendTemplate(h)
		opaque := number.Draw(t, "opaque")
		for range 2 { // a template is used again
			h.QueueID, h.SysFlag = number.Draw(t, "queue"), number.Draw(t, "system flag")
			h.BornTimestamp, h.Properties = rapid.Int64().Draw(t, "born"), draw("properties")
			for _, encoding := range []Encoding{JSON, Binary} {
				c := Command{Code: CodeSendMessageV2, Version: Version, Opaque: opaque, Encoding: encoding, Header: &h, Body: []byte("body")}
				want, _ := AppendCommand(nil, &c, MaxFrame)
				c.Header = &TemplateSend{template, h.QueueID, h.SysFlag, h.BornTimestamp, h.Properties}
				if encoding == Binary {
					c.Opaque = 0
				}
				got, _ := AppendCommand(nil, &c, MaxFrame)
				if encoding == Binary {
					SetOpaque(got, opaque)
				}
				if !bytes.Equal(got, want) {
					t.Fatalf("encoding %d:\n%q\nwant\n%q", encoding, got, want)
				}
			}
		}
	})
}
