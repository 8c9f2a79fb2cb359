package main

import (
	"bytes"
	"compress/zlib"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
	"golang.org/x/text/encoding/ianaindex"

	"rmqbench/refbroker/protocol"
)

// message is a stored message with its body decompressed (Java: MessageExt).
type message struct {
	protocol.Message
	broker string // name of the broker that it was pulled from
}

// decodeMessages decodes the records of a response, and splits inner batches.
func decodeMessages(body []byte) ([]message, error) {
	var all []message
	err := protocol.DecodeMessages(body, func(m *protocol.Message) error {
		decompressBody(m)
		one := message{Message: *m}
		if !m.IsInnerBatch() {
			all = append(all, one)
			return nil
		}

		return protocol.DecodeBatch(m.Body, func(flag int32, body []byte, properties string) error {
			one.Flag = flag
			one.Body = body
			one.Properties = properties
			all = append(all, one)
			one.QueueOffset++
			return nil
		})
	})
	return all, err
}

// maxBodySize limits a decompressed body.
const maxBodySize = 64 << 20

// decompressBody decompresses a body that its producer compressed. If that fails, body and system flag stay as
// they are.
func decompressBody(m *protocol.Message) {
	if m.SysFlag&protocol.SysFlagCompressed == 0 {
		return
	}
	if body, err := decompress(m.SysFlag&protocol.SysFlagCompressionMask, m.Body); err == nil && len(body) < maxBodySize {
		m.Body = body
		m.SysFlag &^= protocol.SysFlagCompressed
	}
}

func decompress(kind int32, body []byte) ([]byte, error) {
	var from io.Reader
	var err error
	switch kind {
	case protocol.SysFlagCompressionLZ4:
		from = lz4.NewReader(bytes.NewReader(body))
	case protocol.SysFlagCompressionZSTD:
		from, err = zstd.NewReader(bytes.NewReader(body), zstd.WithDecoderConcurrency(1))
	default:
		from, err = zlib.NewReader(bytes.NewReader(body))
	}
	if err != nil {
		return nil, err
	}
	return io.ReadAll(io.LimitReader(from, maxBodySize))
}

// property returns the value of a property, or "null", as Java prints a missing one.
func (m *message) property(name string) string {
	if value, ok := protocol.Property(m.Properties, name); ok {
		return value
	}
	return "null"
}

func (m *message) offsetMsgID() string { return protocol.OffsetMsgID(m.StoreHost, m.PhysicalOffset) }

// id returns the message id as Java's clients show it: the UNIQ_KEY, or else the offset message id.
func (m *message) id() string {
	if id, ok := protocol.Property(m.Properties, protocol.PropUniqKey); ok {
		return id
	}
	return m.offsetMsgID()
}

func (m *message) formatProperties() string {
	all := map[string]string{}
	protocol.EachProperty(m.Properties, func(name, value string) bool {
		all[name] = value
		return true
	})
	return formatMap(all)
}

// String is Java's MessageExt.toString.
func (m *message) String() string {
	transaction := "null"
	if m.property(protocol.PropTransactionPrepared) == "true" {
		transaction = m.property(protocol.PropUniqKey)
	}

	return fmt.Sprintf(
		"MessageExt [brokerName=%s, queueId=%d, storeSize=%d, queueOffset=%d, sysFlag=%d, bornTimestamp=%d, bornHost=/%s, "+
			"storeTimestamp=%d, storeHost=/%s, msgId=%s, commitLogOffset=%d, bodyCRC=%d, reconsumeTimes=%d, "+
			"preparedTransactionOffset=%d, "+
			"toString()=Message{topic='%s', flag=%d, properties=%s, body=%s, transactionId='%s'}]",
		m.broker, m.QueueID, m.StoreSize, m.QueueOffset, m.SysFlag, m.BornTimestamp, m.BornHost,
		m.StoreTimestamp, m.StoreHost, m.offsetMsgID(), m.PhysicalOffset, m.BodyCRC, m.ReconsumeTimes, m.PreparedTransactionOffset,
		m.Topic, m.Flag, m.formatProperties(), formatBytes(m.Body), transaction)
}

// formatBytes is Java's Arrays.toString for signed bytes.
func formatBytes(body []byte) string {
	if body == nil {
		return "null"
	}

	out := []byte{'['}
	for i, b := range body {
		if i > 0 {
			out = append(out, ", "...)
		}
		out = strconv.AppendInt(out, int64(int8(b)), 10)
	}

	return string(append(out, ']'))
}

// dumpCompactionLog prints messages without their bodies, as Java's tool does.
func dumpCompactionLog(c *invocation) error {
	text, err := os.ReadFile(c.options["f"])
	if err != nil {
		return err
	}

	for {
		m := message{broker: "null"}
		n, err := protocol.DecodeMessage(text, &m.Message)
		if err != nil {
			return nil //nolint:nilerr // the padding after the last record is not a record
		}
		m.Body = nil
		c.printf("%s\n", &m)
		text = text[n:]
	}
}

// charsetDecoder returns a function that decodes bodies from a character set, or nil if name is empty.
func charsetDecoder(name string) (func(body []byte) string, error) {
	if name == "" {
		return nil, nil
	}

	encoding, err := ianaindex.IANA.Encoding(name)
	if err != nil || encoding == nil {
		return nil, usagef("unknown character set %s", name)
	}

	return func(body []byte) string {
		text, err := encoding.NewDecoder().Bytes(body)
		if err != nil {
			return string(body)
		}
		return string(text)
	}, nil
}

const attributeRow = "%-20s %v\n"

// showMessage prints a message, its body too if text is not nil, and which groups have consumed it.
func (c *invocation) showMessage(m *message, text func(body []byte) string) error {
	c.printf(attributeRow, "OffsetID:", m.offsetMsgID())
	err := c.printAttributes(m, "")
	if text != nil {
		c.printf(attributeRow, "Message Body:", text(m.Body))
	}
	return errors.Join(err, c.printTracks(m, "\n"))
}

// printAttributes prints the attributes of a message, and saves its body to a file.
func (c *invocation) printAttributes(m *message, suffix string) error {
	path, err := saveBody(m, suffix)
	c.printf(attributeRow, "Topic:", m.Topic)
	c.printf(attributeRow, "Tags:", "["+m.property(protocol.PropTags)+"]")
	c.printf(attributeRow, "Keys:", "["+m.property(protocol.PropKeys)+"]")
	c.printf(attributeRow, "Queue ID:", m.QueueID)
	c.printf(attributeRow, "Queue Offset:", m.QueueOffset)
	c.printf(attributeRow, "CommitLog Offset:", m.PhysicalOffset)
	c.printf(attributeRow, "Reconsume Times:", m.ReconsumeTimes)
	c.printf(attributeRow, "Born Timestamp:", time.UnixMilli(m.BornTimestamp).Format(dateTimeMillis))
	c.printf(attributeRow, "Store Timestamp:", time.UnixMilli(m.StoreTimestamp).Format(dateTimeMillis))
	c.printf(attributeRow, "Born Host:", m.BornHost)
	c.printf(attributeRow, "Store Host:", m.StoreHost)
	c.printf(attributeRow, "System Flag:", m.SysFlag)
	c.printf(attributeRow, "Properties:", m.formatProperties())
	c.printf(attributeRow, "Message Body Path:", path)
	return err
}

// saveBody writes a body to the directory that Java's tool uses.
func saveBody(m *message, suffix string) (path string, err error) {
	const dir = "/tmp/rocketmq/msgbodys"
	name := m.id() + suffix
	if filepath.Base(name) != name { // the producer chose the id, so it may contain a path
		name = m.offsetMsgID() + suffix
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", fmt.Errorf("saving the body: %w", err)
	}

	path = filepath.Join(dir, name)
	if err := os.WriteFile(path, m.Body, 0o644); err != nil {
		return "", fmt.Errorf("saving the body: %w", err)
	}
	return path, nil
}
