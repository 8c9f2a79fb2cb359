package protocol

import (
	"errors"
	"fmt"
	"strings"

	"rmqbench/refbroker/protocol/fastjson"
)

// Tags of the messages in a cluster's revive topic, whose bodies are a
// PopCheckpoint or a PopAck (RocketMQ's PopCheckPoint, AckMsg and BatchAckMsg).
const (
	TagPopCheckpoint = "ck"
	TagPopAck        = "ack"
	TagPopBatchAck   = "bAck"
)

// PopCheckpoint says which messages were popped together. Messages that are not
// acknowledged by PopTime + InvisibleTime are delivered again.
type PopCheckpoint struct {
	BitMap        uint32  `json:"bm"` // bit i: message i is done; 0 when written
	BrokerName    string  `json:"bn"` // where the messages are
	Group         string  `json:"c"`
	Diffs         []int32 `json:"d,omitempty"`  // their offsets minus StartOffset; none: the offsets are consecutive
	InvisibleTime int64   `json:"it"`           // ms
	LogEnd        int64   `json:"le,omitempty"` // end of the commit log at the pop: later records were not popped; Java ignores it
	Num           int32   `json:"n"`            // how many messages
	PopTime       int64   `json:"pt"`           // ms since 1970
	QueueID       int32   `json:"q"`
	ReviveTime    int64   `json:"reviveTime"` // PopTime + InvisibleTime; Java writes it and does not read it
	ReviveOffset  int64   `json:"ro"`         // 0 when written
	Attempts      string  `json:"rp,omitempty"`
	StartOffset   int64   `json:"so"`
	Topic         string  `json:"t"`
}

// PopAck acknowledges the message of a pop at AckOffset, or those at AckOffsets. It
// identifies the pop by the same fields as the checkpoint.
type PopAck struct {
	AckOffset   int64   `json:"ao"`
	AckOffsets  []int64 `json:"aol,omitempty"`
	BrokerName  string  `json:"bn"`
	Group       string  `json:"c"`
	PopTime     int64   `json:"pt"` // ms since 1970
	QueueID     int32   `json:"q"`
	StartOffset int64   `json:"so"`
	Topic       string  `json:"t"`
}

// MaxPopMessages is how many messages fit into a checkpoint, which has a bit for each.
const MaxPopMessages = 32

// Due returns when unacknowledged messages are delivered again, ms since 1970.
func (c *PopCheckpoint) Due() int64 { return c.PopTime + c.InvisibleTime }

// Offset returns the queue offset of message i.
func (c *PopCheckpoint) Offset(i int) int64 {
	if len(c.Diffs) == 0 {
		return c.StartOffset + int64(i)
	}
	return c.StartOffset + int64(c.Diffs[i])
}

// Ack marks the message at an offset as done, if the checkpoint has it.
func (c *PopCheckpoint) Ack(offset int64) {
	for i := range int(c.Num) {
		if c.Offset(i) == offset {
			c.BitMap |= 1 << i
			return
		}
	}
}

// Done reports whether message i is done.
func (c *PopCheckpoint) Done(i int) bool { return c.BitMap&(1<<i) != 0 }

// errNoCheckpoint means that a body is neither a checkpoint nor an acknowledgement.
var errNoCheckpoint = errors.New("lacks topic, group or the right number of offsets")

// Decode fills c from body, which it may change. c does not refer to body afterwards.
func (c *PopCheckpoint) Decode(body []byte) error {
	*c = PopCheckpoint{}
	s := fastjson.NewScanner(body)
	err := s.Object(func(key string) {
		switch key {
		case "bm":
			c.BitMap = uint32(s.Int64())
		case "it":
			c.InvisibleTime = s.Int64()
		case "le":
			c.LogEnd = s.Int64()
		case "n":
			c.Num = s.Int32()
		case "d":
			c.Diffs = fastjson.Integers[int32](&s, MaxPopMessages)
		case "rp":
			c.Attempts = strings.Clone(s.Text())
		default:
			decodePopMember(&s, key, &c.BrokerName, &c.Group, &c.Topic, &c.PopTime, &c.StartOffset, &c.QueueID)
		}
	})
	if err == nil && (c.Topic == "" || c.Group == "" || c.Num < 0 || c.Num > MaxPopMessages || len(c.Diffs) > 0 && len(c.Diffs) < int(c.Num)) {
		err = errNoCheckpoint
	}
	return named("pop checkpoint", err)
}

// Decode fills a from body, which it may change. a does not refer to body afterwards.
func (a *PopAck) Decode(body []byte) error {
	*a = PopAck{}
	s := fastjson.NewScanner(body)
	err := s.Object(func(key string) {
		switch key {
		case "ao":
			a.AckOffset = s.Int64()
		case "aol":
			a.AckOffsets = fastjson.Integers[int64](&s, MaxPopMessages)
		default:
			decodePopMember(&s, key, &a.BrokerName, &a.Group, &a.Topic, &a.PopTime, &a.StartOffset, &a.QueueID)
		}
	})
	if err == nil && (a.Topic == "" || a.Group == "") {
		err = errNoCheckpoint
	}
	return named("acknowledgement of a pop", err)
}

// decodePopMember reads what checkpoints and acknowledgements have in common.
func decodePopMember(s *fastjson.Scanner, key string, broker, group, topic *string, popTime, start *int64, queue *int32) {
	switch key {
	case "bn":
		*broker = strings.Clone(s.Text())
	case "c":
		*group = strings.Clone(s.Text())
	case "t":
		*topic = strings.Clone(s.Text())
	case "pt":
		*popTime = s.Int64()
	case "so":
		*start = s.Int64()
	case "q":
		*queue = s.Int32()
	default:
		s.Skip()
	}
}

func named(what string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w: %w", what, fastjson.ErrBadJSON, err)
}
