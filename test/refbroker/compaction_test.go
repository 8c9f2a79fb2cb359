//go:build java

package refbroker_test

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
)

// compactedTopic has one queue, and keeps the newest message with each of these keys.
const (
	compactedTopic = "Compacted"
	compactedKeys  = 7
)

// TestCompactedExchange alternates Go and Java brokers on a store with a compacted topic. Each must serve the
// newest value of every key, and compact what its predecessor wrote.
func TestCompactedExchange(t *testing.T) {
	t.Parallel()

	f := newStoreDir(t, map[string]string{ // files of 19 messages
		"compactionScheduleInternal": "100", "compactionMappedFileSize": "1", "compactionCqMappedFileSize": "920",
		"maxOffsetMapSize":         "100000",
		"flushCommitLogLeastPages": "0", // so that few bytes are flushed soon, too
	})

	sent := 0
	for i, rnd := range []round{
		{write: true}, {java: true, write: true, kill: true}, {write: true, kill: true}, {java: true, write: true}, {},
	} {
		n := f.start(rnd.java)
		if i == 0 {
			n.mustCall(&protocol.Command{Code: protocol.CodeUpdateAndCreateTopic,
				Fields: fieldsOf("topic", compactedTopic, "defaultTopic", "TBW102",
					"readQueueNums", "1", "writeQueueNums", "1", "perm", "6", "topicFilterType", "SINGLE_TAG",
					"topicSysFlag", "0", "order", "false", "attributes", "+cleanup.policy=COMPACTION")})
		}

		n.awaitNewest(sent)

		if rnd.write {
			for range 90 {
				n.send(n.addr, message{
					topic: compactedTopic, body: fmt.Sprint("value ", sent), props: map[string]string{
						"KEYS": fmt.Sprint("k", sent%compactedKeys),
					},
				})
				sent++
			}

			n.awaitNewest(sent)
		}

		n.stop(rnd.kill)
		n.checkLog()
		n.verify()
	}

	f.compareDumps(startAdmin(t))
}

// compareDumps compares both mqadmins' dumps of the topic's files. They print properties in different orders.
func (f *storeDir) compareDumps(java *mqadmin) {
	f.t.Helper()
	files, err := filepath.Glob(filepath.Join(f.dir, "compaction/compactionLog", compactedTopic, "0/0*"))
	if err != nil || len(files) == 0 {
		f.t.Fatalf("files %v, %v", files, err)
	}

	program := harness.Program(f.t, "mqadmin")
	words := func(text string) []string {
		return slices.Sorted(strings.FieldsFuncSeq(text, func(r rune) bool { return strings.ContainsRune(" ,{}\n", r) }))
	}

	for _, file := range files {
		ours, err := exec.Command(program, "dumpCompactionLog", "-f", file).Output()
		if err != nil {
			f.t.Fatal(err)
		}
		if d := cmp.Diff(words(java.run("dumpCompactionLog", "-f", file)), words(string(ours))); d != "" {
			f.t.Errorf("dumpCompactionLog -f %s (-Java +ours):\n%s", file, shorten(d))
		}
	}
}

// awaitNewest waits until the topic has the newest values, and all files but the last one
// are compacted.
func (n *node) awaitNewest(sent int) {
	n.t.Helper()
	want := map[string]string{}
	for i := range sent {
		want[fmt.Sprint("k", i%compactedKeys)] = fmt.Sprint("value ", i)
	}

	n.await(func() string {
		got, count, next := n.newest()
		if d := cmp.Diff(want, got); d != "" || next != int64(sent) {
			return fmt.Sprintf("the newest values: the topic ends at %d of %d, -want +got:\n%s", next, sent, d)
		}
		if count > compactedKeys+19 {
			return fmt.Sprintf("compaction: there are %d messages for %d keys", count, compactedKeys)
		}
		return ""
	})
}

// newest reads the topic from the start and returns the newest value of each key, the number of messages, and
// the max offset.
func (n *node) newest() (values map[string]string, count int, next int64) {
	n.t.Helper()
	values = map[string]string{}
	for {
		resp, err := n.call(&protocol.Command{Code: protocol.CodePullMessage, Header: &protocol.PullMessageRequestHeader{
			ConsumerGroup: "TOOLS_CONSUMER", Topic: compactedTopic, QueueOffset: next, MaxMsgNums: 32,
			SysFlag: protocol.PullSubscription, Subscription: "*", ExpressionType: protocol.ExpressionTag,
		}})
		if err != nil {
			n.t.Fatal(err)
		}
		if resp.Status != protocol.RespSuccess && resp.Status != protocol.RespPullRetryImmediately {
			return values, count, next
		}

		err = protocol.DecodeMessages(resp.Body, func(m *protocol.Message) error {
			count++
			key, _ := protocol.Property(m.Properties, protocol.PropKeys)
			values[key] = string(m.Body)
			if m.QueueOffset < next || values[key] != fmt.Sprint("value ", m.QueueOffset) || !m.VerifyBody() {
				return fmt.Errorf("%q at %d", m.Body, m.QueueOffset)
			}
			return nil
		})

		var h protocol.PullMessageResponseHeader
		if err == nil {
			err = h.Decode(resp.Fields)
		}
		if err != nil || h.NextBeginOffset <= next {
			n.t.Fatalf("%s broker, pull from %d: go on at %d, %v", n, next, h.NextBeginOffset, err)
		}

		next = h.NextBeginOffset
	}
}
