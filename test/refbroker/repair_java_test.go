//go:build java

package refbroker_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

const repairTopic = "Repair"

// sendNumbered sends the bodies "message 0" and so on to one queue, and returns their physical offsets.
func (n *node) sendNumbered(count int) (offsets []int64) {
	for i := range count {
		id := n.send(n.addr, message{topic: repairTopic, body: fmt.Sprint("message ", i)}).MsgID
		offset, err := strconv.ParseInt(id[len(id)-16:], 16, 64)
		harness.Must(n.t, err)
		offsets = append(offsets, offset)
	}
	n.awaitQueues()
	return offsets
}

// flipBody flips a bit in the body of a record in the first log file.
func (f *storeDir) flipBody(record int64) {
	path := filepath.Join(f.dir, "commitlog", fmt.Sprintf("%020d", 0))
	b, err := os.ReadFile(path)
	harness.Must(f.t, err)
	var m protocol.Message
	_, err = protocol.DecodeMessage(b[record:], &m)
	harness.Must(f.t, err)
	m.Body[0] ^= 1 // it is a part of b
	harness.Must(f.t, os.WriteFile(path, b, 0o644))
}

// expectNumbered checks that the broker serves the messages of sendNumbered from one offset up to another.
func (n *node) expectNumbered(from, to int64) {
	n.t.Helper()
	n.pull(repairTopic, 0, protocol.TopicOffset{MinOffset: from, MaxOffset: to}, "*", func(m *protocol.Message, _ []byte) {
		if want := fmt.Sprint("message ", from); string(m.Body) != want || m.QueueOffset != from {
			n.t.Errorf("%s broker serves %q at offset %d, want %q", n, m.Body, m.QueueOffset, want)
		}
		from++
	})

	if from != to {
		n.t.Errorf("%s broker serves messages up to offset %d, want %d", n, from, to)
	}
}

// TestRepairFromJavaMaster: Java does not know FETCH_COMMIT_LOG, so a Go slave gets the record with VIEW_MESSAGE_BY_ID.
func TestRepairFromJavaMaster(t *testing.T) {
	t.Parallel()

	master, slave := newPair(t, nil, nil)
	m := master.start(true)
	s := slave.start(false)
	m.awaitSlave()
	offsets := m.sendNumbered(10)
	m.awaitSlave()
	s.awaitCopy(m)
	s.stop(false)
	slave.flipBody(offsets[4])
	s = slave.start(false)
	s.process.Await("damaged records were replaced with a replica's")
	s.awaitQueues()
	s.expectNumbered(0, 10)
	s.stop(false)
	s.verify()
}

// TestJavaOpensStoreWithFiller: Java's recovery passes a filler, and the later messages keep their offsets. Java does not
// know tombstones, and does not respond to a pull that includes one; see docs/internals/format.md.
func TestJavaOpensStoreWithFiller(t *testing.T) {
	t.Parallel()

	f := newStoreDir(t, nil)
	n := f.start(false)
	offsets := n.sendNumbered(10)
	n.stop(false)
	f.flipBody(offsets[4])
	n = f.start(false)
	n.process.Await("MESSAGES ARE LOST.* firstOffset=4 lastOffset=4")
	n.stop(false)
	n.verify()
	n = f.start(true)
	n.expectNumbered(5, 10)
	if got := n.send(n.addr, message{topic: repairTopic, body: "new"}).QueueOffset; got != 10 {
		t.Errorf("Java's first message has offset %d, want 10", got)
	}
}
