package protocol

import (
	"bytes"
	"compress/zlib"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"maps"
	"reflect"
	"slices"
	"strconv"
	"strings"

	"rmqbench/internal/fastjson"
)

// RegisterBrokerBody is the body of REGISTER_BROKER. It has two forms. The
// plain one is JSON. The compressed one is a zlib stream of (lengths and counts
// in 4 bytes):
//
//	length, data version as JSON
//	count, then for each topic: length, text "name read write perm filterType attributes"
//	length, filter servers as a JSON array
//	count, then for each mapping: length, mapping as JSON    (brokers from 5.0.0 on)
//
// The compressed form loses order and topicSysFlag, and attributes with a space
// in them.
type RegisterBrokerBody struct {
	TopicConfigs     TopicConfigTable `json:"topicConfigSerializeWrapper"`
	FilterServerList []string         `json:"filterServerList"`
}

const (
	version3011     int32 = 37  // V3_0_11; older brokers send only the topic table
	version500      int32 = 413 // V5_0_0; from here on brokers send queue mappings
	maxRegistration       = 32 << 20
	zlibMark              = 0x78
	topicTextParts        = 6
)

// ErrBadRegistration means that bytes are not the body of a registration.
var ErrBadRegistration = errors.New("bad registration body")

// DecodeRegisterBrokerBody decodes either form. It goes by the first byte, because 5.3 brokers send compressed
// bodies with compressed=false. version is that of the request: before 3.0.11 the body is only the topic table,
// and FilterServerList is nil. A body that would take too much memory is rejected with
// fastjson.ErrDecodedTooLarge.
func DecodeRegisterBrokerBody(body []byte, version int32) (*RegisterBrokerBody, error) {
	b := &RegisterBrokerBody{FilterServerList: []string{}}
	var err error
	switch {
	case len(body) == 0:
		return b, nil
	case version < version3011:
		b.FilterServerList = nil
		err = UnmarshalRequest(body, &b.TopicConfigs)
	case body[0] == zlibMark:
		err = b.inflate(body, version)
	default:
		err = UnmarshalRequest(body, b)
	}
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrBadRegistration, err)
	}
	return b, nil
}

// inflatedSize returns the length of a compressed registration, without keeping what it inflates to.
func inflatedSize(body []byte) (int, error) {
	z, err := zlib.NewReader(bytes.NewReader(body))
	if err != nil {
		return 0, err
	}

	n, err := io.Copy(io.Discard, io.LimitReader(z, maxRegistration+1))
	if err != nil {
		return 0, err
	}
	if n > maxRegistration {
		return 0, fmt.Errorf("%w: it inflates to more than %d bytes", fastjson.ErrDecodedTooLarge, maxRegistration)
	}

	return int(n), nil
}

// registrationLimit is DecodedLimit for the inflated form, which is denser than JSON. It allows
// some 160,000 topics with attributes.
func registrationLimit(size int) int64 { return min(32<<10+12*int64(size), 48<<20) }

func (b *RegisterBrokerBody) inflate(body []byte, version int32) error {
	size, err := inflatedSize(body)
	if err != nil {
		return err
	}

	z, err := zlib.NewReader(bytes.NewReader(body))
	if err != nil {
		return err
	}

	text := make([]byte, size)
	if _, err := io.ReadFull(z, text); err != nil {
		return err
	}
	return b.decodeParts(text, version)
}

// decodeParts reads the inflated form.
func (b *RegisterBrokerBody) decodeParts(text []byte, version int32) error {
	left := fastjson.Budget(registrationLimit(len(text)))
	topicCost := fastjson.ElementCost(reflect.TypeOf(b.TopicConfigs.TopicConfigTable))
	mappingCost := fastjson.ElementCost(reflect.TypeOf(b.TopicConfigs.TopicQueueMappingInfoMap))
	part, text, ok := cutSized(text, 4)
	if !ok {
		return errors.New("data version cut short")
	}
	if err := fastjson.Unmarshal(part, &b.TopicConfigs.DataVersion, &left); err != nil {
		return err
	}

	b.TopicConfigs.TopicConfigTable = map[string]TopicConfig{}
	text, err := eachPart(text, "topics", func(part []byte) error {
		c, err := parseTopicText(string(part), &left)
		if c.TopicName != "" {
			b.TopicConfigs.TopicConfigTable[c.TopicName] = c
		}
		return errors.Join(err, left.Take(topicCost))
	})
	if err != nil {
		return err
	}

	part, text, ok = cutSized(text, 4)
	if !ok {
		return errors.New("filter servers cut short")
	}
	if err := fastjson.Unmarshal(part, &b.FilterServerList, &left); err != nil || version < version500 {
		return err
	}

	b.TopicConfigs.TopicQueueMappingInfoMap = map[string]TopicQueueMappingInfo{}
	_, err = eachPart(text, "mappings", func(part []byte) error {
		var info TopicQueueMappingInfo
		err := fastjson.Unmarshal(part, &info, &left)
		b.TopicConfigs.TopicQueueMappingInfoMap[info.Topic] = info
		return errors.Join(err, left.Take(mappingCost))
	})
	return err
}

// eachPart reads a count and calls f for as many sized parts; it returns what follows.
func eachPart(text []byte, what string, f func(part []byte) error) ([]byte, error) {
	if len(text) < 4 {
		return nil, fmt.Errorf("count of %s cut short", what)
	}

	n := binary.BigEndian.Uint32(text)
	text = text[4:]
	for i := range n {
		part, rest, ok := cutSized(text, 4)
		if !ok {
			return nil, fmt.Errorf("%s cut short after %d of %d", what, i, n)
		}
		if err := f(part); err != nil {
			return nil, err
		}
		text = rest
	}

	return text, nil
}

// parseTopicText reads "name read write perm filterType attributes". Attributes that
// cannot be read are ignored. If the text has fewer than five words, the topic has no name.
func parseTopicText(text string, left *fastjson.Budget) (TopicConfig, error) {
	c := NewTopicConfig("")
	parts := strings.SplitN(text, " ", topicTextParts)
	if len(parts) < topicTextParts-1 {
		return c, nil
	}

	var numbers [3]int32
	for i := range numbers {
		n, err := strconv.ParseInt(parts[1+i], 10, 32)
		if err != nil {
			return c, fmt.Errorf("topic %.300q: %w", text, err)
		}
		numbers[i] = int32(n)
	}

	c.TopicName = parts[0]
	c.TopicFilterType = parts[4]
	c.ReadQueueNums = numbers[0]
	c.WriteQueueNums = numbers[1]
	c.Perm = numbers[2]

	if len(parts) == topicTextParts {
		attributes := map[string]string{}
		if fastjson.Unmarshal([]byte(parts[5]), &attributes, left) == nil && attributes != nil {
			c.Attributes = attributes
		}
	}

	return c, nil
}

// Encode returns the plain form, or the compressed one with mappings.
func (b *RegisterBrokerBody) Encode(compressed bool) []byte {
	if !compressed {
		return Marshal(b)
	}
	var out bytes.Buffer
	z, _ := zlib.NewWriterLevel(&out, zlib.BestCompression) // the level is valid
	_, _ = z.Write(b.appendParts(nil))                      // a Buffer cannot fail
	_ = z.Close()
	return out.Bytes()
}

func (b *RegisterBrokerBody) appendParts(dst []byte) []byte {
	t := &b.TopicConfigs
	dst = appendSized(dst, Marshal(t.DataVersion))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(t.TopicConfigTable)))
	for _, name := range slices.Sorted(maps.Keys(t.TopicConfigTable)) {
		c := t.TopicConfigTable[name]
		dst = appendSized(dst, fmt.Appendf(nil, "%s %d %d %d %s %s", c.TopicName,
			c.ReadQueueNums, c.WriteQueueNums, c.Perm, c.TopicFilterType, Marshal(c.Attributes)))
	}

	servers := b.FilterServerList
	if servers == nil {
		servers = []string{}
	}

	dst = appendSized(dst, Marshal(servers))
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(t.TopicQueueMappingInfoMap)))
	for _, name := range slices.Sorted(maps.Keys(t.TopicQueueMappingInfoMap)) {
		dst = appendSized(dst, Marshal(t.TopicQueueMappingInfoMap[name]))
	}

	return dst
}

func appendSized(dst, part []byte) []byte {
	dst = binary.BigEndian.AppendUint32(dst, uint32(len(part)))
	return append(dst, part...)
}
