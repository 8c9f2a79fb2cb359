// Package rocketmq has the knowledge of RocketMQ's remoting protocol that its drivers share: the names of
// response codes, the outcome and explanation of each rejection, and how SQL92 filters see a message.
// Its only state is in a NameServerList, and all of it is safe for concurrent use.
package rocketmq

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"unsafe"

	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
	"rmqbench/workloads/driver"
)

// WithoutOptions returns driver.Spec.Describe for a driver that has no client options.
func WithoutOptions(c driver.Capabilities) func(driver.Options) (driver.Capabilities, error) {
	return func(o driver.Options) (driver.Capabilities, error) {
		if keys := slices.Sorted(maps.Keys(o.Client)); len(keys) > 0 {
			return c, i18n.Errorf("client.%s: %s has no options; leave it out, or use %s client-java for the settings of "+
				"Java's client, or %s wire over remoting for serializeType", keys[0], c.Provider, option.Driver, option.Driver)
		}
		return c, nil
	}
}

// Explainer implements driver.Explainer. Drivers embed it.
type Explainer struct{}

var _ driver.Explainer = Explainer{}

// The response codes that drivers tell apart (Java: ResponseCode).
const (
	codeSuccess           = 0
	CodeSystemBusy        = 2
	CodeFlushDiskTimeout  = 10
	CodeSlaveNotAvailable = 11
	CodeFlushSlaveTimeout = 12
	codeNoSubscription    = 24
	codeOldSubscription   = 25
	codeNoFilterData      = 27
	codeOldFilterData     = 28
	codePollingFull       = 209
	codeFlowControl       = 215
)

// codeNames has the codes with which a broker can reject a send (Java: ResponseCode).
var codeNames = map[int32]string{
	1: "SYSTEM_ERROR", 2: "SYSTEM_BUSY", 3: "REQUEST_CODE_NOT_SUPPORTED",
	10: "FLUSH_DISK_TIMEOUT", 11: "SLAVE_NOT_AVAILABLE", 12: "FLUSH_SLAVE_TIMEOUT",
	13: "MESSAGE_ILLEGAL", 14: "SERVICE_NOT_AVAILABLE", 15: "VERSION_NOT_SUPPORTED",
	16: "NO_PERMISSION", 17: "TOPIC_NOT_EXIST", 18: "TOPIC_EXIST_ALREADY",
	26: "SUBSCRIPTION_GROUP_NOT_EXIST", 29: "INVALID_PARAMETER",
	204: "NO_BUYER_ID", 205: "NOT_IN_CURRENT_UNIT", 215: "FLOW_CONTROL",
	501: "NOT_LEADER_FOR_QUEUE", 604: "ILLEGAL_OPERATION", 1500: "GO_AWAY",
}

// CodeName implements driver.Explainer.
func (Explainer) CodeName(code int32) string { return codeNames[code] }

// IsTransient implements driver.Explainer. Flow control is transient, and so is a missing or outdated
// subscription, which the next heartbeat registers.
func (Explainer) IsTransient(code int32) bool {
	switch code {
	case CodeSystemBusy, codeFlowControl, codePollingFull,
		codeNoSubscription, codeOldSubscription, codeNoFilterData, codeOldFilterData:
		return true
	}
	return false
}

// PopRetryTopics implements driver.Explainer with the names of both versions (Java: KeyBuilder). Brokers
// delete these topics together with the original one, but name servers keep their routes.
func (Explainer) PopRetryTopics(group, topic string) []string {
	return []string{"%RETRY%" + group + "_" + topic, "%RETRY%" + group + "+" + topic}
}

// OutcomeOf returns the outcome for the response code of a send.
func OutcomeOf(code int32) driver.Outcome {
	switch code {
	case codeSuccess:
		return driver.Acked
	case CodeSystemBusy, codeFlowControl:
		return driver.Busy
	case CodeFlushDiskTimeout:
		return driver.FlushDiskTimeout
	case CodeSlaveNotAvailable:
		return driver.SlaveNotAvailable
	case CodeFlushSlaveTimeout:
		return driver.FlushSlaveTimeout
	}

	return driver.Rejected
}

// SQLFilter is a compiled SQL92 expression, such as those of package internal/filter.
type SQLFilter interface {
	// Match takes properties in the broker's encoding: name \x01 value \x02 name …
	Match(properties string) bool
	// Properties returns the names of the properties that the expression uses.
	Properties() []string
}

// tagsProperty is the property in which RocketMQ keeps the tag.
const tagsProperty = "TAGS"

// NewSelector returns a selector that evaluates f on a message as a broker sees it.
func NewSelector(f SQLFilter) driver.Selector {
	return &selector{filter: f, buffers: sync.Pool{New: func() any { return new([]byte) }}}
}

type selector struct {
	filter  SQLFilter
	buffers sync.Pool
}

func (s *selector) Match(tag string, properties []driver.Property) bool {
	buf := s.buffers.Get().(*[]byte)
	defer s.buffers.Put(buf)

	b := (*buf)[:0]
	if tag != "" {
		b = appendProperty(b, tagsProperty, tag)
	}

	for _, p := range properties {
		b = appendProperty(b, p.Name, p.Value)
	}

	*buf = b
	return s.filter.Match(unsafe.String(unsafe.SliceData(b), len(b)))
}

func appendProperty(b []byte, name, value string) []byte {
	const endOfName, endOfValue = 1, 2
	b = append(append(b, name...), endOfName)
	return append(append(b, value...), endOfValue)
}

// SystemProperties relies on all names in Java's MessageConst being upper case or beginning with two
// underscores.
func (s *selector) SystemProperties() []string {
	return slices.DeleteFunc(slices.Clone(s.filter.Properties()), func(name string) bool {
		return name == tagsProperty || (!strings.HasPrefix(name, "__") && strings.ToUpper(name) != name)
	})
}

// RotateMembers returns the sorted members of a group in the order in which they get the queues of the topic with this
// index. If each topic began with the same member, that one would get all topics that have a single queue.
func RotateMembers(members []string, topicIndex int) []string {
	k := topicIndex % max(1, len(members))
	return slices.Concat(members[k:], members[:k])
}

// ParsePriority converts the value of a message's priority property for driver.Received. It does not allocate for "".
func ParsePriority(text string) uint8 {
	if text == "" {
		return 0
	}
	n, _ := strconv.ParseUint(text, 10, 8) // 255 if it is higher, and 0 if it is malformed
	return uint8(n)
}
