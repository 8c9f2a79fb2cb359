package protocol

import (
	"fmt"
	"strconv"
	"strings"
)

// Where a fresh group begins to pop (initMode of POP_MESSAGE).
const (
	PopFromMin = 0
	PopFromMax = 1
)

// The topic that a popped message is in (the field retry of a PopInfo).
const (
	PopNormal  = 0
	PopRetryV1 = 1 // %RETRY%group_topic
	PopRetryV2 = 2 // %RETRY%group+topic
)

// PopMessageRequestHeader is the header of POP_MESSAGE.
type PopMessageRequestHeader struct {
	ConsumerGroup  string
	Topic          string
	QueueID        int32 // below 0: any
	MaxMsgNums     int32
	InvisibleTime  int64  // ms
	PollTime       int64  // ms that the broker may wait for messages
	BornTime       int64  // ms since 1970; 0: when the broker gets it
	InitMode       int32  // PopFromMin or PopFromMax
	ExpressionType string // empty means TAG
	Expression     string
	Order          bool
	AttemptID      string // of a pop in order, which gets the same messages when it is repeated; written if not empty
	BrokerName     string
}

// Decode fills h from fields. Errors wrap ErrBadField.
func (h *PopMessageRequestHeader) Decode(fields Fields) error {
	f := FieldReader{Fields: fields}
	*h = PopMessageRequestHeader{
		ConsumerGroup: f.String("consumerGroup"), Topic: f.String("topic"), QueueID: f.Int32("queueId"), MaxMsgNums: f.Int32("maxMsgNums"),
		InvisibleTime: f.Int64("invisibleTime"), BornTime: f.Int64Or("bornTime", 0), PollTime: f.Int64("pollTime"), InitMode: f.Int32("initMode"),
		ExpressionType: f.StringOr("expType", ""), Expression: f.StringOr("exp", ""),
		Order: f.BoolOr("order", false), AttemptID: f.StringOr("attemptId", ""), BrokerName: f.StringOr("bname", ""),
	}
	return f.Err()
}

// AppendTo writes h.
func (h *PopMessageRequestHeader) AppendTo(e *FieldEncoder) {
	e.String("consumerGroup", h.ConsumerGroup)
	e.String("topic", h.Topic)
	e.Int("queueId", int64(h.QueueID))
	e.Int("maxMsgNums", int64(h.MaxMsgNums))
	e.Int("invisibleTime", h.InvisibleTime)
	e.Int("pollTime", h.PollTime)
	e.Int("bornTime", h.BornTime)
	e.Int("initMode", int64(h.InitMode))
	e.String("expType", h.ExpressionType)
	e.String("exp", h.Expression)
	e.Bool("order", h.Order)
	if h.AttemptID != "" {
		e.String("attemptId", h.AttemptID)
	}
	e.String("bname", h.BrokerName)
}

// PopMessageResponseHeader is the header of the answer to POP_MESSAGE (RocketMQ's
// PopMessageResponseHeader).
type PopMessageResponseHeader struct {
	PopTime         int64 // ms since 1970
	InvisibleTime   int64 // ms
	ReviveQueueID   int32
	RestNum         int64  // messages left in the queues
	StartOffsetInfo string // see Info
	MsgOffsetInfo   string // "retry queue offset,offset,…", joined by semicolons
	OrderCountInfo  string
}

var popResponseRequired = []string{"popTime", "invisibleTime", "reviveQid", "restNum"}

// Decode fills h from fields; see SendMessageRequestHeader.Decode.
func (h *PopMessageResponseHeader) Decode(fields Fields) error {
	*h = PopMessageResponseHeader{}
	d := headerFields{missing: 1<<len(popResponseRequired) - 1}
	for i := range fields {
		switch f := &fields[i]; f.Key {
		case "popTime":
			h.PopTime = d.int64(f)
			d.have(0)
		case "invisibleTime":
			h.InvisibleTime = d.int64(f)
			d.have(1)
		case "reviveQid":
			h.ReviveQueueID = d.int32(f)
			d.have(2)
		case "restNum":
			h.RestNum = d.int64(f)
			d.have(3)
		case "startOffsetInfo":
			h.StartOffsetInfo = f.Value
		case "msgOffsetInfo":
			h.MsgOffsetInfo = f.Value
		case "orderCountInfo":
			h.OrderCountInfo = f.Value
		}
	}
	return d.err(popResponseRequired)
}

// AppendTo writes h. As in Java, orderCountInfo is written only after a pop in order.
func (h *PopMessageResponseHeader) AppendTo(e *FieldEncoder) {
	e.Int("popTime", h.PopTime)
	e.Int("invisibleTime", h.InvisibleTime)
	e.Int("reviveQid", int64(h.ReviveQueueID))
	e.Int("restNum", h.RestNum)
	e.String("startOffsetInfo", h.StartOffsetInfo)
	e.String("msgOffsetInfo", h.MsgOffsetInfo)
	if h.OrderCountInfo != "" {
		e.String("orderCountInfo", h.OrderCountInfo)
	}
}

// PopInfo identifies a popped message and its pop. It is sent as text: the property
// POP_CK, and the field extraInfo of ACK_MESSAGE and CHANGE_MESSAGE_INVISIBLETIME. The
// text has the fields in this order, separated by single spaces (RocketMQ's ExtraInfoUtil).
type PopInfo struct {
	StartOffset   int64 // of the queue, where the pop began
	PopTime       int64 // ms since 1970
	InvisibleTime int64 // ms
	ReviveQueueID int32
	Retry         int32 // PopNormal, PopRetryV1 or PopRetryV2
	BrokerName    string
	QueueID       int32
	QueueOffset   int64 // of the message
}

// String returns the text of p.
func (p *PopInfo) String() string { return string(p.Append(nil)) }

// Append appends the text of p.
func (p *PopInfo) Append(dst []byte) []byte {
	for _, n := range [...]int64{p.StartOffset, p.PopTime, p.InvisibleTime, int64(p.ReviveQueueID), int64(p.Retry)} {
		dst = append(strconv.AppendInt(dst, n, 10), ' ')
	}
	dst = append(append(dst, p.BrokerName...), ' ')
	dst = append(strconv.AppendInt(dst, int64(p.QueueID), 10), ' ')
	return strconv.AppendInt(dst, p.QueueOffset, 10)
}

// popInfoParts is how many parts the text of a PopInfo has. Java's proxy adds another
// one, the physical offset of the message.
const popInfoParts = 8

// ParsePopInfo reads the text of a PopInfo. Its BrokerName points into s. Errors wrap ErrBadField.
func ParsePopInfo(s string) (PopInfo, error) {
	var p PopInfo
	rest, more := s, true
	for i := range popInfoParts {
		if !more {
			return PopInfo{}, fmt.Errorf("%w: %s %q has %d parts, want %d", ErrBadField, PropPopCK, s, i, popInfoParts)
		}
		var part string
		part, rest, more = strings.Cut(rest, " ")
		if !p.set(i, part) {
			return PopInfo{}, fmt.Errorf("%w: part %d of %s %q is not a number that fits", ErrBadField, i+1, PropPopCK, s)
		}
	}
	return p, nil
}

// set reads one part and reports whether it can be read.
func (p *PopInfo) set(part int, text string) bool {
	if part == 5 {
		p.BrokerName = text
		return true
	}
	bits := 64
	if part == 3 || part == 4 || part == 6 {
		bits = 32
	}
	n, err := strconv.ParseInt(text, 10, bits)
	switch part {
	case 0:
		p.StartOffset = n
	case 1:
		p.PopTime = ClampMillis(n)
	case 2:
		p.InvisibleTime = ClampMillis(n)
	case 3:
		p.ReviveQueueID = int32(n)
	case 4:
		p.Retry = int32(n)
	case 6:
		p.QueueID = int32(n)
	case 7:
		p.QueueOffset = n
	}
	return err == nil
}

// Topic returns the topic that the message is in, which group popped from topic.
func (p *PopInfo) Topic(topic, group string) string { return PopTopic(p.Retry, topic, group) }

// Fields returns the fields of ACK_MESSAGE and CHANGE_MESSAGE_INVISIBLETIME for the
// message, which group popped from topic.
func (p *PopInfo) Fields(topic, group string) Fields {
	return Fields{
		{"consumerGroup", group}, {"topic", p.Topic(topic, group)},
		{"queueId", strconv.Itoa(int(p.QueueID))}, {"offset", strconv.FormatInt(p.QueueOffset, 10)},
		{"extraInfo", p.String()}, {"bname", p.BrokerName},
	}
}

// PopTopic returns the topic that holds the messages which group pops from topic: with
// retry PopNormal topic itself, else the group's retry topic.
func PopTopic(retry int32, topic, group string) string {
	if retry == PopNormal {
		return topic
	}
	return string(AppendPopRetryTopic(nil, retry, topic, group))
}

// AppendPopRetryTopic appends the name of a group's retry topic, in the version retry.
func AppendPopRetryTopic(dst []byte, retry int32, topic, group string) []byte {
	between := byte('_')
	if retry == PopRetryV2 {
		between = '+'
	}
	dst = append(append(dst, PrefixRetry...), group...)
	return append(append(dst, between), topic...)
}

// Info returns the PopInfo of a message of the answer. Messages from a retry topic have it
// as a property, because the broker changed their topic. For the others it is made from
// StartOffsetInfo, which has "retry queue offset" for each queue, joined by semicolons.
func (h *PopMessageResponseHeader) Info(m *Message, broker string) (PopInfo, error) {
	if text, ok := Property(m.Properties, PropPopCK); ok {
		return ParsePopInfo(text)
	}
	p := PopInfo{
		StartOffset: m.QueueOffset, PopTime: h.PopTime, InvisibleTime: h.InvisibleTime, ReviveQueueID: h.ReviveQueueID,
		Retry: popRetryOf(m.Topic), BrokerName: broker, QueueID: m.QueueID, QueueOffset: m.QueueOffset,
	}
	prefix := fmt.Sprintf("%d %d ", p.Retry, m.QueueID)
	for one := range strings.SplitSeq(h.StartOffsetInfo, ";") {
		text, ok := strings.CutPrefix(one, prefix)
		if !ok {
			continue
		}
		at, err := strconv.ParseInt(text, 10, 64)
		if err != nil {
			return PopInfo{}, unreadable("startOffsetInfo", h.StartOffsetInfo)
		}
		p.StartOffset = at
		return p, nil
	}
	return PopInfo{}, fmt.Errorf("%w: startOffsetInfo %q lacks queue %d", ErrBadField, h.StartOffsetInfo, m.QueueID)
}

func popRetryOf(topic string) int32 {
	switch {
	case !strings.HasPrefix(topic, PrefixRetry):
		return PopNormal
	case strings.Contains(topic, "+"):
		return PopRetryV2
	}
	return PopRetryV1
}
