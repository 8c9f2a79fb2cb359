package protocol

import (
	"fmt"
	"strconv"
	"strings"
	"time"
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

// AckHeader returns the header that acknowledges the message, which group popped from topic.
func (p *PopInfo) AckHeader(topic, group string) *AckMessageRequestHeader {
	return &AckMessageRequestHeader{
		ConsumerGroup: group, Topic: p.Topic(topic, group), QueueID: p.QueueID, Offset: p.QueueOffset,
		ExtraInfo: p.String(), BrokerName: p.BrokerName,
	}
}

// ChangeInvisibleTimeHeader is like AckHeader, but hides the message for another d.
func (p *PopInfo) ChangeInvisibleTimeHeader(topic, group string, d time.Duration) *ChangeInvisibleTimeRequestHeader {
	return &ChangeInvisibleTimeRequestHeader{
		ConsumerGroup: group, Topic: p.Topic(topic, group), QueueID: p.QueueID, Offset: p.QueueOffset,
		ExtraInfo: p.String(), BrokerName: p.BrokerName, InvisibleTime: d.Milliseconds(),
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
			return PopInfo{}, badNumber("startOffsetInfo", h.StartOffsetInfo)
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
