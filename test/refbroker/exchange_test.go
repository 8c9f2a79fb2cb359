//go:build java

package refbroker_test

import (
	"encoding/binary"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/protocol"
)

// round is one run of a broker on the store.
type round struct {
	java  bool
	write bool
	kill  bool // it ends with SIGKILL instead of SIGTERM
}

// TestExchange alternates Go and Java brokers on one store. Each must recover what its predecessor left, serve
// every earlier message by queue, key, id and time, byte for byte, and store more messages.
func TestExchange(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name     string
		settings map[string]string
		turns    []round
	}{
		{"clean stops", map[string]string{"transientStorePoolEnable": "true", "transientStorePoolSize": "16"}, []round{
			{write: true}, {java: true, write: true}, {write: true}, {java: true, kill: true},
		}},
		{"killed", map[string]string{"flushDiskType": "SYNC_FLUSH"}, []round{
			{write: true, kill: true}, {java: true, write: true, kill: true}, {write: true, kill: true}, {java: true, kill: true},
		}},
		{"everything on", map[string]string{
			"enabledAppendPropCRC": "true", "forceVerifyPropCRC": "true", "enableConsumeQueueExt": "true",
			"enableCalcFilterBitMap": "true",
			"enableLmq":              "true", "enableMultiDispatch": "true", "brokerIP1": "::1",
			"storePathCommitLog": "{}/commitlog,{}/more",
		}, []round{
			{write: true}, {java: true, write: true, kill: true}, {write: true, kill: true}, {java: true, kill: true},
		}},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			f := newStoreDir(t, row.settings)
			l := newLedger()
			var before *contents
			for i, rnd := range row.turns {
				begin := time.Now()
				before = f.runRound(l, before, rnd)
				t.Logf("round %d, %+v: %d messages in %d files, %s", i, rnd, before.count(), before.files(131072),
					time.Since(begin).Round(time.Millisecond))
			}
		})
	}
}

// runRound runs a broker on the store, checks that it serves what its predecessor served, and writes more.
func (f *storeDir) runRound(l *ledger, before *contents, rnd round) *contents {
	f.t.Helper()
	n := f.start(rnd.java)
	c := n.read()
	n.checkSameContents(before, c)
	l.awaitCrossing(n)
	if rnd.write {
		l.write(n)
		c = n.read()
	}

	l.check(n, c)
	if more, _ := filepath.Glob(filepath.Join(f.dir, "more", "0*")); f.allFeatures && len(more) == 0 {
		f.t.Errorf("%s broker: the second path of the log has no files", n)
	}
	if q := queueName(plainTopic, 0); f.allFeatures && c.extended(q) < len(c.Queues[q])-1 {
		f.t.Errorf("%s broker: only %d of %d messages of %s have an extension with a bit map", n, c.extended(q), len(c.Queues[q]), q)
	}

	for _, s := range c.Inconsistencies {
		f.t.Errorf("%s broker: %s", n, s)
	}

	if rnd.kill && rnd.write {
		n.awaitFiles(c)
	}

	n.stop(rnd.kill)
	n.checkLog()
	n.verify()
	return c
}

// checkSameContents compares what a broker found with what the one before it served.
func (n *node) checkSameContents(before, after *contents) {
	n.t.Helper()
	if before == nil {
		return
	}
	if d := differences(before, after); d != "" {
		n.t.Errorf("%s broker serves (+) what the one before it did not (-):\n%s", n, shorten(d))
	}
}

func differences(before, after *contents) string {
	if reflect.DeepEqual(before, after) { // a hundred times faster than cmp.Diff
		return ""
	}
	return cmp.Diff(before, after, cmp.Comparer(func(a, b netip.AddrPort) bool { return a == b }))
}

func shorten(s string) string {
	const most = 6000
	if len(s) > most {
		return s[:most] + "…"
	}
	return s
}

// awaitFiles waits until the offsets and the timer's progress are persisted. An earlier kill would legitimately
// roll them back.
func (n *node) awaitFiles(c *contents) {
	n.t.Helper()
	now := time.Now().UnixMilli()
	n.await(func() string {
		var offsets protocol.ConsumerOffsetTable
		var delays protocol.DelayOffsetTable
		n.configFile(map[bool]string{false: "consumerOffset.json", true: "lmqConsumerOffset.json"}[n.allFeatures], &offsets)
		n.configFile("delayOffset.json", &delays)
		delays.OffsetTable = withoutZeros(delays.OffsetTable)
		at := n.timerAt()
		if cmp.Equal(offsets.OffsetTable, c.Offsets) && maps.Equal(offsets.LmqOffsetTable, c.Light) &&
			maps.Equal(delays.OffsetTable, c.Delayed) && at >= now {
			return ""
		}

		return fmt.Sprintf("its offsets in files: %v\n%v\ntimer at %d", cmp.Diff(offsets.OffsetTable, c.Offsets),
			cmp.Diff(delays.OffsetTable, c.Delayed), at)
	})
}

// timerAt returns the timer checkpoint's read time, in Unix milliseconds.
func (n *node) timerAt() int64 {
	b, err := os.ReadFile(filepath.Join(n.dir, "config", "timercheck"))
	if err != nil || len(b) < 8 {
		return 0
	}
	return int64(binary.BigEndian.Uint64(b))
}

// configFile reads a file of the config directory. Callers poll, so a file that is being written is ignored.
func (n *node) configFile(name string, into any) {
	text, err := os.ReadFile(filepath.Join(n.dir, "config", name))
	if err == nil {
		_ = protocol.Unmarshal(text, into)
	}
}

// harmless is what brokers log about a sound store. For example, Java reports the end
// of the commit log as an illegal magic code.
var harmless = regexp.MustCompile(strings.Join([]string{
	"Load default HA Service", "Maybe try to build consume queue repeatedly", "Build batch consume queue repeatedly",
	"found a illegal magic code 0x0",
	"Over index file capacity", "is full, trying to create another one", "The commitlog files are deleted, and delete",
	// Java logs this for any compacted queue, because the cache lacks the file that is written to.
	"cache is not working on BCQ",
	// Java left the files so; see package compact.
	"files of a compacted queue do not match",
	// Slow disks and machines cause these.
	"configuration entry ignored", "these settings have no effect", `\b(cost|costs|spent|elapsed|eclipse)\b`,
}, "|"))

// warning matches refbroker's warnings and errors. javaWarning matches those of Java's main
// thread, which loads and recovers the store. What Java's other threads log depends on how
// they were scheduled, and says nothing about the files.
var warning, javaWarning = regexp.MustCompile(`WARN|ERROR`), regexp.MustCompile(`(WARN|ERROR) main - `)

// equalOffsets matches lines that are harmless if their two offsets are equal: queues are truncated at their
// end, or dispatch is at the start of a file that is being created.
var equalOffsets = regexp.MustCompile(
	`maxPhyOffsetOfConsumeQueue\((\d+)\) >= processOffset\((\d+)\), truncate dirty logic files|` +
		`Offset not matched. Request offset: (\d+), firstOffset: \d+, lastOffset: (\d+),`)

// checkLog fails the test for warnings in the broker's store log, above all from recovery.
func (n *node) checkLog() {
	n.t.Helper()
	suspect := warning
	log := n.storeLog()
	if n.java {
		suspect = javaWarning
		if !strings.Contains(log, "INFO main - ") {
			n.t.Errorf("Java's store.log has no line of the main thread:\n%s", shorten(log))
		}
	}

	for line := range strings.Lines(log) {
		if m := equalOffsets.FindStringSubmatch(line); m != nil && m[1]+m[3] == m[2]+m[4] {
			continue
		}
		if suspect.MatchString(line) && !harmless.MatchString(line) {
			n.t.Errorf("%s broker logged: %s", n, line)
		}
	}
}

func (n *node) storeLog() string {
	if !n.java {
		return n.process.Output.String()
	}

	var all strings.Builder
	for _, name := range []string{"store.log", "storeerror.log"} {
		text, _ := os.ReadFile(filepath.Join(n.home, "logs", "rocketmqlogs", name)) // a missing log has no warnings
		all.Write(text)
	}

	return all.String()
}
