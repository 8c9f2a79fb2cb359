package inspect

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/protocol"
)

// javaStore unpacks a store that Java's DefaultMessageStore wrote: 300 records
// in 9 queues and 1200 keys, log files of 16 KiB.
func javaStore(t *testing.T, name string) Settings {
	t.Helper()
	dir := t.TempDir()
	storetest.Unpack(t, "../store/testdata/"+name+".tar.zst", dir)
	return Settings{StorePathRootDir: dir, MaxHashSlotNum: 100, MaxIndexNum: 1000}
}

func verify(t *testing.T, cfg Settings) *Report {
	t.Helper()

	f, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}

	r, err := Verify(t.Context(), f, nil)
	if err != nil {
		t.Fatal(err)
	}
	return r
}

func TestJavaStoresAreSound(t *testing.T) {
	t.Parallel()

	for _, name := range []string{"java-write", "java-crash"} {
		r := verify(t, javaStore(t, name))
		got := fmt.Sprint(r.Sound, r.Crashed, r.End, r.Records, r.Queues, r.Units, r.Keys, r.Warnings)
		want := fmt.Sprint(true, name == "java-crash", 132537, 300, 9, 300, 1200, 0)
		if got != want {
			t.Errorf("%s: got %s, want %s: %+v", name, got, want, r.Findings)
		}
	}
}

// TestStoreOfJava55IsSound verifies what a RocketMQ 5.5.0 broker wrote for tagged, delayed, timer, batch,
// transactional, popped, priority and lite messages. Its index also has entries for tags.
func TestStoreOfJava55IsSound(t *testing.T) {
	t.Parallel()
	cfg := javaStore(t, "java-5.5.0")
	cfg.MaxHashSlotNum = 1000
	cfg.MaxIndexNum = 4000
	if r := verify(t, cfg); !r.Sound || r.Warnings > 0 || r.Records != 34 || r.Keys != 38 {
		t.Errorf("%d records, %d keys: %+v", r.Records, r.Keys, r.Findings)
	}
}

// poke changes bytes of a file under dir whose path matches pattern.
func poke(t *testing.T, dir, pattern string, at int64, b string) {
	t.Helper()

	paths, err := filepath.Glob(filepath.Join(dir, pattern))
	if err != nil || len(paths) == 0 {
		t.Fatalf("%s: %v, %v", pattern, paths, err)
	}

	file, err := os.OpenFile(paths[0], os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer file.Close()

	if _, err := file.WriteAt([]byte(b), at); err != nil {
		t.Fatal(err)
	}
}

func write(t *testing.T, dir, name, content string) {
	t.Helper()
	path := filepath.Join(dir, name)
	if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, []byte(content), 0o644)); err != nil {
		t.Fatal(err)
	}
}

// compacted adds a compacted topic with one message, whose unit says that it is at a place.
func compacted(t *testing.T, dir string, at byte) {
	t.Helper()

	host := netip.MustParseAddrPort("127.0.0.1:10911")
	record := protocol.AppendMessage(nil,
		&protocol.Message{Topic: "C", Body: []byte("b"), Properties: "KEYS\x01k\x02", BornHost: host, StoreHost: host})
	protocol.PatchMessage(record, 7, 0, 1)
	unit := make([]byte, 92)
	unit[7] = at
	unit[11] = byte(len(record))
	unit[35] = 7
	unit[37] = 1
	write(t, dir, "compaction/compactionLog/C/0/00000000000000000000", string(append(record, make([]byte, 100)...)))
	write(t, dir, "compaction/compactionCq/C/0/00000000000000000000", string(unit))
}

const log0, queue00 = "commitlog/00000000000000000000", "consumequeue/T0/0/00000000000000000000"

// damages are corruptions of a store, with the finding that Verify must report.
var damages = []struct {
	name  string
	level Level
	says  string
	harm  func(t *testing.T, dir string)
}{
	{"nothing", "", "", func(*testing.T, string) {}},
	{"body", Error, "no record for 183 bytes from offset 178", func(t *testing.T, dir string) { poke(t, dir, log0, 178+90, "X") }},
	{"size", Error, "a recovery may truncate the log here", func(t *testing.T, dir string) { poke(t, dir, log0, 178, "\x7f") }},
	{"magic", Error, "a recovery may truncate the log here", func(t *testing.T, dir string) { poke(t, dir, log0, 178+4, "X") }},
	{"position", Error, "it says that it belongs to offset", func(t *testing.T, dir string) { poke(t, dir, log0, 178+35, "X") }},
	{"queue offset", Error, "no record of that offset", func(t *testing.T, dir string) { poke(t, dir, log0, 178+27, "\x09") }},
	{"whole file zero", Error, "a recovery may truncate the log here", func(t *testing.T, dir string) {
		poke(t, dir, log0, 0, strings.Repeat("\x00", 16384))
	}},
	{"stale tail", Warning, "nonzero bytes past the end of the log", func(t *testing.T, dir string) {
		poke(t, dir, "commitlog/*131072", 16000, "X")
	}},
	{"foreign file", Error, "its name is not an offset", func(t *testing.T, dir string) {
		write(t, dir, "commitlog/notes.txt", "mine")
	}},
	{"short file", Error, "it has 100 bytes, but other files here have 16384", func(t *testing.T, dir string) {
		os.Truncate(filepath.Join(dir, log0), 100)
	}},
	{"missing file", Error, "it does not follow 0", func(t *testing.T, dir string) {
		os.Remove(filepath.Join(dir, "commitlog/00000000000000016384"))
	}},
	{"bytes of a missing file", Error, "of the log (no file has bytes 16384 to 32768 of the log)", func(t *testing.T, dir string) {
		os.Remove(filepath.Join(dir, "commitlog/00000000000000016384"))
	}},
	{"files far away", Error, "does not follow 0", func(t *testing.T, dir string) {
		write(t, dir, "timerlog/00000000000000000000", strings.Repeat("\x00", 10))
		write(t, dir, "timerlog/1000000000000000000", strings.Repeat("\x00", 10))
		write(t, dir, "consumequeue/T0/0/1000000000000000000", "x")
	}},
	{"file beyond all offsets", Error, "its name is not an offset", func(t *testing.T, dir string) {
		write(t, dir, "timerlog/9223372036854775807", "x")
	}},
	{"empty last file", Warning, "a broker deletes it", func(t *testing.T, dir string) {
		write(t, dir, "commitlog/00000000000000147456", "")
	}},
	{"unit's place", Error, "its record lies at", func(t *testing.T, dir string) { poke(t, dir, queue00, 47, "\x01") }},
	{"unit's size", Error, "unit says that its record has", func(t *testing.T, dir string) { poke(t, dir, queue00, 31, "\x01") }},
	{"unit's tag", Error, "unit has tags code", func(t *testing.T, dir string) { poke(t, dir, queue00, 39, "\x01") }},
	{"unit of nothing", Error, "have no unit", func(t *testing.T, dir string) {
		poke(t, dir, queue00, 20, strings.Repeat("\x00", 20))
	}},
	{"units out of order", Error, "units must follow the log", func(t *testing.T, dir string) {
		poke(t, dir, queue00, 20, strings.Repeat("\x00", 8))
	}},
	{"unit past the log", Error, "which ends at", func(t *testing.T, dir string) { poke(t, dir, queue00, 980, "\x00\x00\x01\x00") }},
	{"unit too many", Error, "where there is no record of that offset of queue 0 of T1", func(t *testing.T, dir string) {
		poke(t, dir, "consumequeue/T1/0/*", 40*20, "\x00\x00\x00\x00\x00\x02\x05\xa0\x00\x00\x00\x10")
	}},
	{"queue removed", Note, "which has no consume queue", func(t *testing.T, dir string) {
		os.RemoveAll(filepath.Join(dir, "consumequeue/T0"))
	}},
	{"one queue of a topic removed", Error, "though other queues of T0 are older", func(t *testing.T, dir string) {
		os.RemoveAll(filepath.Join(dir, "consumequeue/T0/1"))
	}},
	{"first file of a queue removed", Error, "before the queue's first unit", func(t *testing.T, dir string) {
		os.Rename(filepath.Join(dir, queue00), filepath.Join(dir, "moved"))
		file, _ := os.ReadFile(filepath.Join(dir, "moved"))
		write(t, dir, fmt.Sprintf("consumequeue/T0/0/%020d", len(file)), strings.Repeat("\x00", len(file)))
	}},
	{"compacted message", "", "", func(t *testing.T, dir string) {
		compacted(t, dir, 0)
		write(t, dir, "compaction/compactionLog/C/0/switch.tmp", "")
	}},
	{"old file of a compacted queue", Warning, "a Java broker stopped while it replaced files", func(t *testing.T, dir string) {
		compacted(t, dir, 0)
		write(t, dir, "compaction/compactionCq/C/0/00000000000000000552.delete", "")
	}},
	{"new units of a compacted queue", Warning, "a Java broker stopped while it replaced files", func(t *testing.T, dir string) {
		compacted(t, dir, 0)
		write(t, dir, "compaction/compactionCq/C/0/compacting/00000000000000000000", "")
	}},
	{"unit of a compacted message", Error, "unit 0 points to no compacted message with queue offset 7",
		func(t *testing.T, dir string) { compacted(t, dir, 5) }},
	{"unit of a compacted message beyond all offsets", Error, "unit 0 points to no compacted message",
		func(t *testing.T, dir string) {
			compacted(t, dir, 0)
			poke(t, dir, "compaction/compactionCq/C/0/*", 0, "\x7f"+strings.Repeat("\xff", 7))
		}},
	{"compacted messages without units", Error, "its units cannot be read", func(t *testing.T, dir string) {
		compacted(t, dir, 0)
		os.RemoveAll(filepath.Join(dir, "compaction/compactionCq"))
	}},
	{"empty timer log", Error, "does not follow 0", func(t *testing.T, dir string) {
		for i := range 3 {
			write(t, dir, fmt.Sprintf("timerlog/%020d", 100*i), "")
		}
	}},
	{"JSON of another shape", Error, "nor its .bak", func(t *testing.T, dir string) { write(t, dir, "config/topics.json", "[]") }},
	{"empty JSON", Warning, "brokers start without", func(t *testing.T, dir string) { write(t, dir, "config/topics.json", "") }},
	{"two kinds", Error, "which no broker can open", func(t *testing.T, dir string) {
		write(t, dir, "batchconsumequeue/T0/0/00000000000000000000", strings.Repeat("\x00", 46))
	}},
	{"index size", Error, "pass the broker's config file with -c", func(t *testing.T, dir string) {
		poke(t, dir, "index/*", 20440, "X")
	}},
	{"index empty", Warning, "it is empty", func(t *testing.T, dir string) { write(t, dir, "index/99991231235959999", "") }},
	{"index count", Error, "is invalid", func(t *testing.T, dir string) { poke(t, dir, "index/*", 36, "\x7f") }},
	{"index chain", Error, "its predecessor in the slot is", func(t *testing.T, dir string) {
		poke(t, dir, "index/*", 440+20*500+16, "\x00\x00\x00\x01")
	}},
	{"index slot", Error, "its newest is", func(t *testing.T, dir string) { poke(t, dir, "index/*", 40, "\x00\x00\x00\x01") }},
	{"index place", Error, "where no record starts", func(t *testing.T, dir string) {
		poke(t, dir, "index/*", 440+20*9+11, "\x01")
	}},
	{"index key", Error, "whose record has no such key", func(t *testing.T, dir string) {
		poke(t, dir, "index/*", 440+20*9+1, "X")
	}},
	{"index time", Error, "its record was stored", func(t *testing.T, dir string) { poke(t, dir, "index/*", 440+20*9+14, "X") }},
	{"no index", "", "", func(t *testing.T, dir string) { os.RemoveAll(filepath.Join(dir, "index")) }},
	{"checkpoint ahead", Error, "the records after it are lost", func(t *testing.T, dir string) {
		poke(t, dir, "checkpoint", 0, "\x00\x00\x7f\x00")
	}},
	{"checkpoint short", Warning, "want 4096", func(t *testing.T, dir string) { os.Truncate(filepath.Join(dir, "checkpoint"), 8) }},
	{"unreadable JSON", Error, "nor its .bak", func(t *testing.T, dir string) { write(t, dir, "config/topics.json", "{") }},
	{"JSON with .bak", Warning, "brokers use topics.json.bak", func(t *testing.T, dir string) {
		write(t, dir, "config/topics.json", "")
		write(t, dir, "config/topics.json.bak", "{}")
	}},
	{"group ahead", Error, "which ends at 50", func(t *testing.T, dir string) {
		write(t, dir, "config/consumerOffset.json", `{"offsetTable":{"T0@G":{0:51}}}`)
	}},
	{"wheel", Warning, "want 38707200", func(t *testing.T, dir string) { write(t, dir, "timerwheel", "x") }},
	{"timer", Error, "timer unit points to bytes", func(t *testing.T, dir string) {
		write(t, dir, "timerlog/00000000000000000000",
			"\x00\x00\x00\x34"+strings.Repeat("\xff", 8)+"\x00\x00\x00\x01"+strings.Repeat("\x00", 12)+"\x01"+strings.Repeat("\x00", 40))
	}},
}

func TestDamageIsFound(t *testing.T) {
	t.Parallel()

	for _, d := range damages {
		t.Run(d.name, func(t *testing.T) {
			t.Parallel()

			cfg := javaStore(t, "java-write")
			d.harm(t, cfg.StorePathRootDir)

			r := verify(t, cfg)
			if d.says == "" {
				if len(r.Findings) > 0 {
					t.Fatalf("found %+v", r.Findings)
				}
				return
			}

			for _, f := range r.Findings {
				if f.Level == d.level && strings.Contains(f.What, d.says) && !strings.HasPrefix(f.File, "/") &&
					r.Sound == (d.level != Error) {
					return
				}
			}

			t.Fatalf("sound %v, found %+v", r.Sound, r.Findings)
		})
	}
}

// TestRecordsAfterMissingFile: what follows a missing file of the log is verified and printed.
func TestRecordsAfterMissingFile(t *testing.T) {
	t.Parallel()

	cfg := javaStore(t, "java-write")
	if err := os.Remove(filepath.Join(cfg.StorePathRootDir, "commitlog/00000000000000016384")); err != nil {
		t.Fatal(err)
	}
	if r := verify(t, cfg); r.End != 132537 || r.Records < 250 || r.Records == 300 {
		t.Errorf("%d records up to byte %d", r.Records, r.End)
	}

	f, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}

	var b strings.Builder
	if _, _, err := (&Dump{Queue: -1, From: 20_000, Limit: 1}).Records(f, &b); err != nil ||
		!strings.HasPrefix(b.String(), "32768 +") {
		t.Errorf("%v, %s", err, &b)
	}

	end, why, err := (&Dump{Queue: -1}).Records(f, io.Discard)
	if end != 16384 || why == nil || err != nil {
		t.Errorf("from the beginning: %d, %v, %v", end, why, err)
	}
}

// storeOf writes a log with records of topic B that have these queue offsets, two in each file, and
// a queue with units for those from one on.
func storeOf(t *testing.T, kind string, first int, offsets ...int64) Settings {
	t.Helper()

	dir := t.TempDir()
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	var log, units []byte
	for i, offset := range offsets {
		record := protocol.AppendMessage(nil, &protocol.Message{Topic: "B", Body: []byte("body"), BornHost: host, StoreHost: host})
		protocol.PatchMessage(record, offset, int64(len(log)), 1)

		unit := make([]byte, plainUnit)
		if kind == batchQueues {
			unit = make([]byte, batchUnit)
			unit[35] = byte(offset)
			unit[37] = 1
		}

		binary.BigEndian.PutUint64(unit, uint64(len(log)))
		unit[11] = byte(len(record))
		log = append(log, record...)
		if i >= first {
			units = append(units, unit...)
		}
	}

	size := 2 * len(log) / len(offsets)
	for at := 0; at < len(log); at += size {
		write(t, dir, fmt.Sprintf("commitlog/%020d", at), string(log[at:at+size]))
	}

	write(t, dir, kind+"/B/0/00000000000000000000", string(units)+strings.Repeat("\x00", 20*batchUnit))
	return Settings{StorePathRootDir: dir, MaxHashSlotNum: 100, MaxIndexNum: 1000}
}

// TestSoundQueues: records of a topic that was deleted, and units whose records have expired, are no
// damage.
func TestSoundQueues(t *testing.T) {
	t.Parallel()

	for _, kind := range []string{plainQueues, batchQueues} {
		again := storeOf(t, kind, 5, 0, 1, 2, 3, 4, 0)
		if r := verify(t, again); len(r.Findings) > 0 || r.Units != 1 {
			t.Errorf("%s, topic recreated: %d units, %+v", kind, r.Units, r.Findings)
		}

		expired := storeOf(t, kind, 0, 0, 1, 2, 3, 4, 5)
		if err := os.Remove(filepath.Join(expired.StorePathRootDir, log0)); err != nil {
			t.Fatal(err)
		}
		if r := verify(t, expired); len(r.Findings) > 0 || r.Units != 4 {
			t.Errorf("%s, expired file: %d units, %+v", kind, r.Units, r.Findings)
		}
	}
}

// TestDamageIsContained: a damaged record costs its own unit, and not those after it.
func TestDamageIsContained(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{plainQueues, batchQueues} {
		cfg := storeOf(t, kind, 0, 0, 1, 2, 3, 4, 5)
		poke(t, cfg.StorePathRootDir, log0, 8, "XXXX") // checksum of the body
		if r := verify(t, cfg); r.Errors != 1 || r.Units != 5 || fmt.Sprint(r.Damaged) != "[{B 0 0 0}]" {
			t.Errorf("%s: %d units, %+v", kind, r.Units, r.Findings)
		}
	}
}

// TestLookalikeRecords: bytes that merely look like a record header are not decoded.
func TestLookalikeRecords(t *testing.T) {
	t.Parallel()

	b := make([]byte, 100)
	copy(b[20:], "\x3f\xff\xff\xff\xda\xa3\x20\xa7")
	if i := startIn(b, 1000); i != -1 {
		t.Errorf("a record starts at %d", i)
	}

	binary.BigEndian.PutUint64(b[20+28:], 1020)
	if i := startIn(b, 1000); i != 20 {
		t.Errorf("a record starts at %d, want 20", i)
	}
}

func TestVerifyStopsWithItsContext(t *testing.T) {
	t.Parallel()

	f, err := Open(javaStore(t, "java-write"))
	if err != nil {
		t.Fatal(err)
	}

	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	v := &verifier{ctx: ctx, f: f}
	if err := v.reportProgress(0); !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
}

func TestDump(t *testing.T) {
	t.Parallel()

	f, err := Open(javaStore(t, "java-write"))
	if err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		name string
		dump func(io.Writer) error
		want []string
	}{
		{"records", func(w io.Writer) error {
			_, _, err := (&Dump{Queue: -1, From: 178, Limit: 2}).Records(f, w)
			return err
		}, []string{
			`178 +183 v1 T1/1@0 stored 2026-11-22T17:51:23.075Z born 2023-11-14T22:13:20.001Z 10.1.2.3:4567 flag=1 reconsumed=1 ` +
				`{"KEYS":"key1  odd1 键1","TAGS":"Tag1","UNIQ_KEY":"7F000001000000000000000000000001"} body 17 bytes`,
			`361 +190 v1 T0/2@0 stored 2026-11-22T17:51:23.076Z born 2023-11-14T22:13:20.002Z 10.1.2.3:4567 flag=2 reconsumed=2 ` +
				`{"KEYS":"key2  odd0 键2","TAGS":"Tag2","UNIQ_KEY":"7F000001000000000000000000000002"} body 24 bytes`,
		}},
		{"queue", func(w io.Writer) error {
			return (&Dump{Topic: "T0", Queue: 0, From: 1, Limit: 1, JSON: true}).Units(f, w)
		}, []string{`{"offset":1,"physicalOffset":1177,"size":218,"tagsCode":2598904}`}},
		{"key", func(w io.Writer) error { return (&Dump{Key: "T1#key1"}).Index(f, w) }, []string{
			"#6 hash 1320661992 -> 178 at 2026-11-22T17:51:23.016Z previous 3",
		}},
		{"checkpoint", func(w io.Writer) error { return (&Dump{JSON: true}).Checkpoint(f, w) }, []string{
			`{"physicMsgTimestamp":0,"logicsMsgTimestamp":1795369883415,"indexMsgTimestamp":1795369883383,"masterFlushedOffset":0,` +
				`"confirmPhyOffset":0}`,
		}},
	} {
		var b strings.Builder
		if err := c.dump(&b); err != nil {
			t.Fatal(c.name, err)
		}

		lines := strings.Split(strings.TrimSpace(b.String()), "\n")
		if c.name == "key" {
			_, lines[0], _ = strings.Cut(lines[0], " ")
		}
		if d := cmp.Diff(c.want, lines); d != "" {
			t.Errorf("%s: -want +got:\n%s", c.name, d)
		}
	}

	poke(t, f.Root, "index/*", 36, "\x7f") // far more entries than the file has room for
	if err := new(Dump).Index(f, io.Discard); err != nil {
		t.Errorf("index with a damaged count: %v", err)
	}
}

func statsOf(t *testing.T, cfg Settings) *Stats {
	t.Helper()

	f, err := Open(cfg)
	if err != nil {
		t.Fatal(err)
	}

	s, err := f.Stats()
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestStats(t *testing.T) {
	t.Parallel()

	cfg := javaStore(t, "java-write")
	write(t, cfg.StorePathRootDir, "config/consumerOffset.json", `{"offsetTable":{"T0@G":{0:10,1:50}}}`)
	s := statsOf(t, cfg)
	b, err := json.Marshal(struct {
		End, Messages int64
		Topic         TopicStats
		Groups        []GroupStats
		Keys          int32
	}{s.End, s.Messages, s.Topics[0], s.Groups, s.Indexes[0].Count})

	want := `{"End":132537,"Messages":300,"Topic":{"topic":"T0","kind":"consumequeue","queues":3,"messages":150,"bytes":63397,` +
		`"first":1795369883016,"last":1795369883415},"Groups":[{"group":"G","topic":"T0","lag":40}],"Keys":1000}`
	if d := cmp.Diff(want, string(b)); err != nil || d != "" {
		t.Fatalf("%v, -want +got:\n%s", err, d)
	}
}

// TestOffsetsOfLightQueues: group offsets come from the file that a broker with these settings would load.
func TestOffsetsOfLightQueues(t *testing.T) {
	t.Parallel()

	cfg := javaStore(t, "java-write")
	write(t, cfg.StorePathRootDir, "config/consumerOffset.json", `{"offsetTable":{"T0@Old":{0:10}}}`)

	expect := func(enableLmq bool, want string) {
		t.Helper()

		cfg.EnableLmq = enableLmq
		var got []string
		for _, g := range statsOf(t, cfg).Groups {
			got = append(got, fmt.Sprint(g.Group, " ", g.Topic, " ", g.Lag))
		}

		if got := strings.Join(got, ", "); got != want {
			t.Errorf("enableLmq=%v: %s, want %s", enableLmq, got, want)
		}
	}

	expect(true, "Old T0 40")
	write(t, cfg.StorePathRootDir, "config/lmqConsumerOffset.json",
		`{"offsetTable":{"T0@G@x":{0:20}},"lmqOffsetTable":{"T0@%LMQ%g@1":51,"%LMQ%a@b@%LMQ%g":5}}`)
	expect(false, "Old T0 40")
	expect(true, "G@x T0 30, %LMQ%g %LMQ%a@b 0, %LMQ%g@1 T0 0")
	if r := verify(t, cfg); r.Errors != 1 || r.Findings[0].File != "config/lmqConsumerOffset.json" {
		t.Errorf("an offset past the end: %+v", r.Findings)
	}
}

// TestStatsCountFilesOnce, wherever the settings and links say that they are.
func TestStatsCountFilesOnce(t *testing.T) {
	t.Parallel()

	cfg := javaStore(t, "java-write")
	log := filepath.Join(cfg.StorePathRootDir, "commitlog")
	named, linked := cfg, cfg
	named.StorePathCommitLog = log
	linked.StorePathRootDir = filepath.Join(t.TempDir(), "link")
	if err := os.Symlink(cfg.StorePathRootDir, linked.StorePathRootDir); err != nil {
		t.Fatal(err)
	}

	want := usage(t, cfg)
	if want["commitlog"].Files != 9 || want["consumequeue"].Files == 0 {
		t.Errorf("%+v", want)
	}

	for name, cfg := range map[string]Settings{"log in the settings": named, "link to the store": linked} {
		if d := cmp.Diff(want, usage(t, cfg)); d != "" {
			t.Errorf("%s: -want +got:\n%s", name, d)
		}
	}

	elsewhere := filepath.Join(t.TempDir(), "log")
	if err := errors.Join(os.Rename(log, elsewhere), os.Symlink(elsewhere, log)); err != nil {
		t.Fatal(err)
	}
	if d := cmp.Diff(want, usage(t, cfg)); d != "" {
		t.Errorf("link to the log: -want +got:\n%s", d)
	}
}

func usage(t *testing.T, cfg Settings) map[string]Usage {
	t.Helper()
	all := map[string]Usage{}
	for _, u := range statsOf(t, cfg).Disk {
		all[u.Part] = u
	}
	return all
}

// TestMoveTo: of a copy the copy's log is read, but a log that lies elsewhere stays there.
func TestMoveTo(t *testing.T) {
	t.Parallel()

	s := Settings{
		StorePathRootDir: "/a/store", StorePathCommitLog: "/a/store/commitlog, /b/log", ReadOnlyCommitLogStorePaths: "/a/storey",
	}
	s.MoveTo("/copy")
	if want := (Settings{StorePathRootDir: "/copy", StorePathCommitLog: "/copy/commitlog,/b/log",
		ReadOnlyCommitLogStorePaths: "/a/storey"}); s != want {
		t.Errorf("%+v", s)
	}
}
