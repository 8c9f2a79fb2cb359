//go:build e2e || java || soak

package refbroker_test

import (
	"bytes"
	"context"
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

const (
	killTopic     = "killed"
	killQueues    = 4
	killProducers = 6 // per round; the last two send batches
	killBatchers  = 2
	killWindow    = 16
)

// killCheck records what was sent to a killedBroker and compares it with what the broker serves.
type killCheck struct {
	t      *testing.T
	v      *killedBroker
	run    uint64
	client *remoting.Client

	mu    sync.Mutex
	sent  map[uint64]*killMessage // by identity
	acked []map[int64]uint64      // by queue: offset → identity of the message acknowledged there
	next  []int64                 // by queue: the next offset to read
	keys  []uint64                // a sample of the messages that were read
}

// killMessage is what has become of a message.
type killMessage struct {
	size    int
	settled bool
	outcome driver.Outcome
	reads   int
}

func newKillCheck(t *testing.T, v *killedBroker) *killCheck {
	t.Helper()

	c := &killCheck{
		t: t, v: v, run: rand.Uint64(), next: make([]int64, killQueues), acked: make([]map[int64]uint64, killQueues),
		client: remoting.NewClient(remoting.ClientOptions{Encoding: protocol.Binary, Timeout: 30 * time.Second}),
		sent:   map[uint64]*killMessage{},
	}
	for q := range c.acked {
		c.acked[q] = map[int64]uint64{}
	}

	admin, err := wire.NewAdmin(wire.Options{NameServers: []string{v.nameServer}})
	if err != nil {
		t.Fatal(err)
	}
	defer admin.Close()

	// A broker registers shortly after it is ready.
	eventually.NoError(t, func() error {
		_, err := admin.CreateTopic(t.Context(), killTopic, killQueues, "")
		return err
	})
	return c
}

// messageID packs a message's producer and sequence number.
func messageID(producer int, sequence int64) uint64 { return uint64(producer)<<40 | uint64(sequence) }

// identitySize is the length of the identity at the start of each body.
const identitySize = 8

// newKillBody returns the body of a message. Its identity and size determine every byte.
func newKillBody(id uint64, size int) []byte {
	body := make([]byte, size)
	for i := 0; i+8 <= size; i += 8 {
		binary.LittleEndian.PutUint64(body[i:], uint64(i)*0x9E3779B97F4A7C15^id)
	}
	return body
}

// identify returns the identity of a stored message. It fails unless the message was sent with this body and key.
func (c *killCheck) identify(m *protocol.Message) (uint64, error) {
	if len(m.Body) < identitySize {
		return 0, fmt.Errorf("a body of %d bytes was never sent", len(m.Body))
	}

	id := binary.LittleEndian.Uint64(m.Body)
	sent := c.sent[id]
	if sent == nil {
		return 0, fmt.Errorf("message %x was never sent", id)
	}
	if !bytes.Equal(m.Body, newKillBody(id, sent.size)) {
		return 0, fmt.Errorf("the body of message %x is corrupt", id)
	}
	if key, _ := protocol.Property(m.Properties, protocol.PropKeys); key != keyOf(id) {
		return 0, fmt.Errorf("message %x has the key %q", id, key)
	}

	return id, nil
}

func keyOf(u uint64) string { return fmt.Sprintf("k%x", u) }

// sender keeps a window of sends in flight until one of them fails.
type sender struct {
	c        *killCheck
	number   int
	batch    bool
	producer driver.Producer
	acks     *atomic.Int64
	ended    sync.WaitGroup

	sendMu   sync.Mutex // keeps sends in sequence order
	random   *rand.Rand
	sequence int64

	mu      sync.Mutex // locked after sendMu
	batches map[*driver.Message][]*driver.Message
}

// load runs producers and kills the broker at a random moment.
func (c *killCheck) load(random *rand.Rand, round int) {
	c.t.Helper()
	d, err := wire.New(wire.Options{NameServers: []string{c.v.nameServer}})
	if err != nil {
		c.t.Fatal(err)
	}
	defer d.Close()

	var acks atomic.Int64
	var senders []*sender
	for i := range killProducers {
		s := &sender{
			c: c, number: round*killProducers + i, batch: i >= killProducers-killBatchers, acks: &acks,
			random: rand.New(rand.NewPCG(random.Uint64(), 1)), batches: map[*driver.Message][]*driver.Message{},
		}
		s.open(d)
		senders = append(senders, s)
	}

	for _, s := range senders {
		s.ended.Add(killWindow)
		for range killWindow {
			s.send(new(driver.Message))
		}
	}

	eventually.True(c.t, "something is acknowledged", func() bool { return acks.Load() > 0 })

	<-time.After(time.Duration(random.IntN(300_000)) * time.Microsecond)
	c.v.kill()

	for _, s := range senders {
		s.ended.Wait()
		_ = s.producer.Close(context.Background()) // nothing is in flight
	}
}

func (s *sender) open(d driver.Driver) {
	eventually.NoError(s.c.t, func() (err error) {
		s.producer, err = d.NewProducer(s.c.t.Context(), driver.ProducerConfig{
			Group: "killers", Instance: fmt.Sprintf("k-%d-%d", s.c.run, s.number), Topic: killTopic,
			MaxInFlight: killWindow, Timeout: 30 * time.Second, Done: s.done,
		})
		return err
	})
}

// done records the outcome, and sends the next message unless the broker is gone.
func (s *sender) done(m *driver.Message, r driver.Result) {
	s.settle(m, &r)
	if r.Outcome == driver.Acked || r.Outcome == driver.Busy {
		s.send(m)
		return
	}
	s.ended.Done()
}

// settle records the outcome of a send, for each message of a batch.
func (s *sender) settle(m *driver.Message, r *driver.Result) {
	s.mu.Lock()
	members := s.batches[m]
	delete(s.batches, m)
	s.mu.Unlock()

	if members == nil {
		members = []*driver.Message{m}
	}

	for i, one := range members {
		at := *r
		at.Offset += int64(i)
		s.c.recordResult(messageID(one.Producer, one.Sequence), &at)
		if r.Outcome == driver.Acked {
			s.acks.Add(1)
		}
	}
}

// recordResult records the outcome of a message, and the queue and offset that were acknowledged for it.
func (c *killCheck) recordResult(u uint64, r *driver.Result) {
	c.mu.Lock()
	defer c.mu.Unlock()

	c.sent[u].settled = true
	c.sent[u].outcome = r.Outcome
	if r.Outcome != driver.Acked {
		return
	}

	if other, taken := c.acked[r.Queue][r.Offset]; taken {
		c.t.Errorf("queue %d offset %d was acknowledged for message %x and for %x", r.Queue, r.Offset, other, u)
	}
	c.acked[r.Queue][r.Offset] = u
}

func (s *sender) send(m *driver.Message) {
	s.sendMu.Lock() // responses may arrive while the window is still being filled
	defer s.sendMu.Unlock()

	if s.batch {
		s.fillBatch(m)
	} else {
		s.fill(m)
	}

	s.producer.Send(m)
}

// fill makes m the producer's next message. The caller holds s.sendMu.
func (s *sender) fill(m *driver.Message) {
	seq := s.sequence
	s.sequence++
	size := identitySize + s.random.IntN(400)
	if s.random.IntN(20) == 0 {
		size += s.random.IntN(20_000)
	}

	id := messageID(s.number, seq)
	s.c.mu.Lock()
	s.c.sent[id] = &killMessage{size: size}
	s.c.mu.Unlock()

	*m = driver.Message{
		Topic: killTopic, Key: keyOf(id), Body: newKillBody(id, size), Queue: -1,
		Producer: s.number, Sequence: seq, Called: time.Now(),
	}
}

// fillBatch makes m the producer's next batch. The caller holds s.sendMu.
func (s *sender) fillBatch(m *driver.Message) {
	var members []*driver.Message
	var batch []driver.Item
	for range 1 + s.random.IntN(16) {
		one := new(driver.Message)
		s.fill(one)
		batch = append(batch, driver.Item{Key: one.Key, Body: one.Body})
		members = append(members, one)
	}

	*m = driver.Message{Topic: killTopic, Batch: batch, Queue: -1, Called: time.Now()}

	s.mu.Lock()
	defer s.mu.Unlock()

	s.batches[m] = members
}

// pull pulls a queue from an offset.
func (c *killCheck) pull(queue int, from int64) (resp *protocol.Command, header protocol.PullMessageResponseHeader) {
	c.t.Helper()
	resp, err := c.client.Invoke(c.t.Context(), c.v.addr, &protocol.Command{
		Code: protocol.CodePullMessage,
		Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup: "reader", Topic: killTopic, QueueID: int32(queue), QueueOffset: from, MaxMsgNums: 32,
			SysFlag: protocol.PullSubscription, Subscription: "*",
		},
	})
	if err == nil {
		err = header.Decode(resp.Fields)
	}
	if err != nil {
		c.t.Fatalf("pull of queue %d from %d: %v", queue, from, err)
	}

	return resp, header
}

// read reads a queue from an offset and returns its max offset. It checks that the messages are intact and have
// consecutive offsets, and that each acknowledged offset holds its message.
func (c *killCheck) read(queue int, from int64, f func(id uint64, offset int64)) int64 {
	c.t.Helper()

	for at := from; ; {
		resp, header := c.pull(queue, at)
		if at >= header.MaxOffset {
			return at
		}
		if resp.Status != protocol.RespSuccess || header.MinOffset != 0 {
			c.t.Fatalf("pull of queue %d from %d: code %d %s, min %d, max %d", queue, at, resp.Status, resp.Remark,
				header.MinOffset, header.MaxOffset)
		}

		err := protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			if m.QueueOffset != at || m.QueueID != int32(queue) || !m.VerifyBody() {
				return fmt.Errorf("queue %d offset %d: found queue %d offset %d, checksum good: %v", queue, at, m.QueueID,
					m.QueueOffset, m.VerifyBody())
			}

			id, err := c.identify(m)
			if err != nil {
				return fmt.Errorf("queue %d offset %d: %w", queue, at, err)
			}
			if want, acked := c.acked[queue][at]; acked && id != want {
				return fmt.Errorf("queue %d offset %d holds %x, acknowledged was %x", queue, at, id, want)
			}

			f(id, at)
			at++
			return nil
		})
		if err != nil {
			c.t.Fatal(err)
		}
	}
}

// readNew counts the messages since the last read.
func (c *killCheck) readNew() {
	c.t.Helper()

	for q := range c.next {
		c.next[q] = c.read(q, c.next[q], func(id uint64, offset int64) {
			c.sent[id].reads++
			if offset%64 == 0 {
				c.keys = append(c.keys, id)
			}
		})
	}
}

// readAll reads all queues from the start, and checks that every acknowledged message of every round is still
// at its offset.
func (c *killCheck) readAll() {
	c.t.Helper()

	for q := range c.next {
		found := 0
		end := c.read(q, 0, func(_ uint64, offset int64) {
			if _, acked := c.acked[q][offset]; acked {
				found++
			}
		})
		if found != len(c.acked[q]) || end < c.next[q] {
			c.t.Errorf("queue %d: %d of %d acknowledged messages in their places, end %d after %d", q, found, len(c.acked[q]),
				end, c.next[q])
		}
	}
}

// lookUpSome looks up a few messages by key.
func (c *killCheck) lookUpSome(random *rand.Rand) {
	c.t.Helper()

	for range min(5, len(c.keys)) {
		u := c.keys[random.IntN(len(c.keys))]
		resp, err := c.client.Invoke(c.t.Context(), c.v.addr, &protocol.Command{
			Code: protocol.CodeQueryMessage,
			Fields: protocol.Fields{
				{Key: "topic", Value: killTopic}, {Key: "key", Value: keyOf(u)}, {Key: "maxNum", Value: "32"},
				{Key: "beginTimestamp", Value: "0"}, {Key: "endTimestamp", Value: "9223372036854775807"},
			},
		})
		if err != nil {
			c.t.Fatalf("query of key %s: %v", keyOf(u), err)
		}

		found := 0
		err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			if id, err := c.identify(m); err == nil && id == u {
				found++
			}
			return nil
		})
		if err != nil || found != 1 {
			c.t.Errorf("key %s: code %d %s, found %d times, %v", keyOf(u), resp.Status, resp.Remark, found, err)
		}
	}
}

// killCounts says what has become of the messages that were sent.
type killCounts struct {
	sent, acked, failed, unknown int
	read, lost, duplicated       int
}

// addTo adds the messages of this check to n.
func (c *killCheck) addTo(n *killCounts) {
	for _, m := range c.sent {
		n.sent++
		n.read += min(m.reads, 1)
		n.duplicated += max(m.reads-1, 0)

		switch {
		case !m.settled:
		case m.outcome == driver.Acked:
			n.acked++
			n.lost += 1 - min(m.reads, 1)
		case m.outcome.Unknown():
			n.unknown++
		default:
			n.failed++
		}
	}
}

// hasViolation reports whether the counts show an error of the broker, or a send without a result.
func (n *killCounts) hasViolation() bool {
	return n.lost+n.duplicated > 0 || n.acked == 0 || n.sent != n.acked+n.failed+n.unknown
}
