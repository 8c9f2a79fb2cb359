package workload

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
)

// tap is the network of a client host. It records the requests that the host sends to brokers.
type tap struct {
	vnet.Network
	w      *Workload
	client string
}

func (t tap) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := t.Network.Dial(ctx, addr)
	i := slices.IndexFunc(t.w.brokers, func(n history.Node) bool { return n.Addr == addr })
	if err != nil || i < 0 {
		return conn, err
	}
	return &tappedConn{Conn: conn, w: t.w, client: t.client, broker: t.w.brokers[i], pending: map[int32]*history.Op{}}, nil
}

// tappedConn turns the frames on a connection into operations. One starts before its request is written, and ends
// when its response has been read or the connection is closed. Workload.mu guards the state.
type tappedConn struct {
	net.Conn
	w       *Workload
	client  string
	broker  history.Node
	out, in []byte                // incomplete frames
	pending map[int32]*history.Op // by opaque
}

func (c *tappedConn) Write(p []byte) (int, error) {
	c.scan(&c.out, p, c.onRequest)
	return c.Conn.Write(p)
}

func (c *tappedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	c.scan(&c.in, p[:n], c.onResponse)
	return n, err
}

func (c *tappedConn) Close() error {
	c.w.mu.Lock()
	for _, opaque := range slices.Sorted(maps.Keys(c.pending)) {
		c.pending[opaque].Error = "no response"
		c.w.record(c.pending[opaque])
	}
	clear(c.pending)
	c.w.mu.Unlock()
	return c.Conn.Close()
}

// scan appends p to a stream, and calls handle for each frame that is now complete. The network does not damage
// bytes, so a frame that cannot be decoded is a defect of its sender, and fails the run.
func (c *tappedConn) scan(stream *[]byte, p []byte, handle func(*protocol.Command) error) {
	const lengthBytes = 4

	c.w.mu.Lock()
	defer c.w.mu.Unlock()

	rest := append(*stream, p...)
	*stream = rest[:0]

	for len(rest) >= lengthBytes {
		size, err := protocol.FrameSize(rest, protocol.MaxFrame)
		end := lengthBytes + size
		if end > len(rest) {
			break
		}

		var cmd protocol.Command
		if err = errors.Join(err, protocol.DecodeCommand(bytes.Clone(rest[lengthBytes:end]), &cmd)); err == nil {
			err = handle(&cmd)
		}
		if err != nil {
			panic(fmt.Sprintf("a frame between %s and %s: %v", c.client, c.broker.Name, err))
		}

		rest = rest[end:]
	}

	*stream = append(*stream, rest...)
}

// record ends an operation. Reads are left out if they have returned nothing, or are too late to be compared with
// the replicas. The caller holds w.mu.
func (w *Workload) record(op *history.Op) {
	if w.drained && (op.Kind == history.Pull || op.Kind == history.Pop) {
		return
	}
	if w.drained && op.Kind == history.Send && op.Outcome == history.OK { // it may have been stored after the replicas were read
		op.Outcome = history.Unknown
	}

	op.End = w.now()
	if len(op.Messages) > 0 || op.Kind == history.CommitOffset || op.Kind == history.QueryOffset {
		w.History.Ops = append(w.History.Ops, *op)
	}
}

func (c *tappedConn) onRequest(cmd *protocol.Command) error {
	if cmd.IsResponse() {
		return nil
	}

	op := &history.Op{Client: c.client, Addr: c.broker.Addr, Start: c.w.now(), Outcome: history.Unknown, Offset: history.NoOffset}
	err := c.describeRequest(op, cmd)

	if cmd.IsOneway() {
		c.w.record(op)
	} else if op.Kind != "" {
		c.pending[cmd.Opaque] = op
	}

	return err
}

// describeRequest fills op from its request. It leaves Kind empty if the history has no such operation.
func (c *tappedConn) describeRequest(op *history.Op, cmd *protocol.Command) (err error) {
	switch cmd.Code {
	case protocol.CodeSendMessageV2, protocol.CodeSendBatchMessage:
		return c.describeSend(op, cmd)
	case protocol.CodeEndTransaction:
		var h protocol.EndTransactionRequestHeader
		err = h.Decode(cmd.Fields)
		op.Kind, op.Messages = history.Rollback, c.lookUp(h.MsgID)
		if h.CommitOrRollback == protocol.SysFlagCommit {
			op.Kind = history.Commit
		}
	case protocol.CodePullMessage:
		var h protocol.PullMessageRequestHeader
		err = h.Decode(cmd.Fields)
		op.Kind = history.Pull
		op.Group = h.ConsumerGroup
		op.Queue = c.queue(h.Topic, h.QueueID)
		op.Offset = h.QueueOffset
	case protocol.CodePopMessage:
		op.Kind = history.Pop
		op.Group = string(Pop)
		op.Invisible = c.w.Mix.InvisibleTime
	case protocol.CodeAckMessage:
		var h protocol.AckMessageRequestHeader
		err = h.Decode(cmd.Fields)
		op.Kind = history.Ack
		op.Group = h.ConsumerGroup
		op.Messages = c.lookUp(h.ExtraInfo)
	case protocol.CodeConsumerSendMsgBack:
		var h protocol.ConsumerSendMsgBackRequestHeader
		err = h.Decode(cmd.Fields)
		op.Kind = history.SendBack
		op.Group = h.Group
		op.Messages = c.lookUp(h.OriginMsgID)
	case protocol.CodeUpdateConsumerOffset:
		var h protocol.UpdateConsumerOffsetRequestHeader
		err = h.Decode(cmd.Fields)
		op.Kind = history.CommitOffset
		op.Group = h.ConsumerGroup
		op.Queue = c.queue(h.Topic, h.QueueID)
		op.Offset = h.CommitOffset
	case protocol.CodeQueryConsumerOffset:
		var h protocol.QueryConsumerOffsetRequestHeader
		err = h.Decode(cmd.Fields)
		op.Kind = history.QueryOffset
		op.Group = h.ConsumerGroup
		op.Queue = c.queue(h.Topic, h.QueueID)
	}

	return err
}

func (c *tappedConn) describeSend(op *history.Op, cmd *protocol.Command) error {
	var h protocol.SendMessageRequestHeader
	if err := h.Decode(cmd.Fields); err != nil {
		return err
	}

	op.Kind, op.Queue = history.Send, c.queue(h.Topic, h.QueueID)
	add := func(_ int32, body []byte, properties string) error {
		m := c.w.sent[idOf(body)-1]
		m.Queue = op.Queue
		if m.Key != "" {
			m.Key = fmt.Sprintf("%s:%v", c.client, m.Queue)
		}
		if key, ok := protocol.Property(properties, protocol.PropUniqKey); ok {
			c.w.handles[key] = m
		}

		op.Messages = append(op.Messages, m)
		return nil
	}
	if h.Batch {
		return protocol.DecodeBatch(cmd.Body, add)
	}

	return add(0, cmd.Body, h.Properties)
}

func (c *tappedConn) queue(topic string, id int32) history.Queue {
	return history.Queue{Topic: topic, Broker: c.broker.Broker, ID: int(id)}
}

// lookUp returns the message that a request names, or nothing if a damaged record has provided the name.
func (c *tappedConn) lookUp(handle string) []history.Message {
	if m, ok := c.w.handles[handle]; ok {
		return []history.Message{m}
	}
	return nil
}

func (c *tappedConn) onResponse(cmd *protocol.Command) error {
	op := c.pending[cmd.Opaque]
	if op == nil || !cmd.IsResponse() {
		return nil
	}

	delete(c.pending, cmd.Opaque)
	defer c.w.record(op)

	switch cmd.Status {
	case protocol.RespSuccess:
		op.Outcome = history.OK
		return c.describeResult(op, cmd)
	case protocol.RespQueryNotFound:
		op.Outcome = history.OK
	case protocol.RespFlushDiskTimeout, protocol.RespFlushSlaveTimeout, protocol.RespSlaveNotAvailable:
		op.Error = cmd.Err().Error()
	default:
		op.Outcome, op.Error = history.Fail, cmd.Err().Error()
		op.WriteFailed = cmd.Remark == "UNKNOWN_ERROR"
	}

	return nil
}

// describeResult completes op from a response that reports success.
func (c *tappedConn) describeResult(op *history.Op, cmd *protocol.Command) (err error) {
	switch op.Kind {
	case history.Send:
		var h protocol.SendMessageResponseHeader
		err = h.Decode(cmd.Fields)
		for i := range op.Messages {
			if m := &op.Messages[i]; !isDeferred(m) {
				m.Queue.ID = int(h.QueueID)
				m.Offset = h.QueueOffset + int64(i)
			}
		}
	case history.QueryOffset:
		var h protocol.OffsetResponseHeader
		err = h.Decode(cmd.Fields)
		op.Offset = h.Offset
	case history.Pull:
		c.addRecords(op, cmd.Body, func(m *protocol.Message) (string, bool, error) {
			return protocol.OffsetMsgID(m.StoreHost, m.PhysicalOffset), op.Queue.Topic != Topic, nil
		})
	case history.Pop:
		var h protocol.PopMessageResponseHeader
		err = h.Decode(cmd.Fields)
		c.addRecords(op, cmd.Body, func(m *protocol.Message) (string, bool, error) {
			info, err := h.Info(m, c.broker.Broker)
			return info.String(), info.Retry != protocol.PopNormal, err
		})
	}

	return err
}

// addRecords adds the messages of a response to op. name returns what later requests call a record, and whether it
// comes from a retry topic. Records that cannot be decoded count as one corrupt message.
func (c *tappedConn) addRecords(op *history.Op, records []byte, name func(*protocol.Message) (string, bool, error)) {
	err := protocol.DecodeMessages(records, func(record *protocol.Message) error {
		handle, retry, err := name(record)
		if err == nil {
			c.w.handles[handle] = describeRecord(record, c.broker.Broker, retry)
			op.Messages = append(op.Messages, c.w.handles[handle])
		}
		return err
	})
	if err != nil {
		op.Error = err.Error()
		op.Messages = append(op.Messages, history.Message{Queue: c.queue(Topic, 0), Offset: history.NoOffset, Corrupt: true})
	}
}

// isDeferred reports whether a message reaches its queue only some time after it was sent.
func isDeferred(m *history.Message) bool { return m.Due != 0 || m.Transactional }
