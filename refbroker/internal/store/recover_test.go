package store

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"rmqbench/refbroker/internal/store/storetest"
	"rmqbench/refbroker/internal/vfs/vfstest"
	"rmqbench/refbroker/protocol"
)

// tail is a killed store that a table row damages.
type tail struct {
	t    *testing.T
	cfg  Config
	ends []int64 // of each record
	size int64   // of a log file
}

func (d *tail) path(name string) string { return filepath.Join(d.cfg.StorePathRootDir, name) }

// last returns where record n from the end begins, 1 being the last.
func (d *tail) last(n int) int64 { return d.ends[len(d.ends)-n-1] }

func (d *tail) end() int64 { return d.ends[len(d.ends)-1] }

// edit changes bytes of a file.
func (d *tail) edit(name string, at int64, change func(b []byte)) {
	d.t.Helper()
	b, err := os.ReadFile(d.path(name))
	if err != nil {
		d.t.Fatal(err)
	}

	change(b[at:])
	f, err := os.OpenFile(d.path(name), os.O_WRONLY, 0) // in place, because the store may be open
	must(d.t, err)
	_, err = f.Write(b)
	must(d.t, errors.Join(err, f.Close()))
}

// log changes bytes of the log at an offset.
func (d *tail) log(at int64, change func(b []byte)) {
	base := at / d.size * d.size
	d.edit("commitlog/"+fileName(base), at-base, change)
}

// remove deletes a file or directory of the store, and its second copy if it has one.
func (d *tail) remove(name string) {
	if err := errors.Join(os.RemoveAll(d.path(name)), os.RemoveAll(d.path(name+checkpointCopySuffix))); err != nil {
		d.t.Fatal(err)
	}
}

func (d *tail) index() string {
	entries, err := os.ReadDir(d.path("index"))
	if err != nil || len(entries) == 0 {
		d.t.Fatalf("no index file: %v", err)
	}
	return "index/" + entries[len(entries)-1].Name()
}

const tailMessages = 70

// tailConfig has log files that end after 26 messages.
func tailConfig(dir string) Config {
	cfg := smallConfig(dir)
	cfg.MappedFileSizeCommitLog = 6 << 10
	return cfg
}

// tailRow is a state that a crash, a disk or an operator can leave. lost is the number of trailing messages
// that it loses if the checkpoint does not cover them, or needsRepair.
type tailRow struct {
	name   string
	lost   int
	damage func(d *tail)
}

// needsRepair marks damage that no torn write can cause. It never ends the log.
const needsRepair = -1

// logTails damage the end of the log.
var logTails = []tailRow{
	{"nothing", 0, func(d *tail) {}},
	{"size 0", 1, func(d *tail) { d.log(d.last(1), func(b []byte) { clear(b[:4]) }) }},
	{"size beyond the file", 1, func(d *tail) { d.log(d.last(1), func(b []byte) { b[0] = 0x40 }) }},
	{"negative size", 1, func(d *tail) { d.log(d.last(1), func(b []byte) { b[0] = 0x80 }) }},
	{"size too small for a record", 1, func(d *tail) { d.log(d.last(1), func(b []byte) { binary.BigEndian.PutUint32(b, 60) }) }},
	{"size off by one", 1, func(d *tail) { d.log(d.last(1)+3, func(b []byte) { b[0]++ }) }},
	{"unknown magic", 1, func(d *tail) { d.log(d.last(1)+protocol.OffMagic, func(b []byte) { b[3] ^= 1 }) }},
	{"flipped bit in a body", 1, func(d *tail) { d.log(d.last(1)+90, func(b []byte) { b[0] ^= 4 }) }},
	{"flipped bit in a checksum", 1, func(d *tail) { d.log(d.last(1)+protocol.OffBodyCRC, func(b []byte) { b[3] ^= 4 }) }},
	{"wrong physical offset", 1, func(d *tail) { d.log(d.last(1)+protocol.OffPhysicalOffset, func(b []byte) { b[7] ^= 4 }) }},
	{"flipped bit three records from the end", needsRepair, func(d *tail) { d.log(d.last(3)+90, func(b []byte) { b[0] ^= 4 }) }},
	{"half a record", 1, func(d *tail) { d.log(d.end()-40, func(b []byte) { clear(b[:40]) }) }},
	{"only the first bytes of a record", 1, func(d *tail) { d.log(d.last(1)+6, func(b []byte) { clear(b[:d.end()-d.last(1)-6]) }) }},
	{"garbage after the end", 0, func(d *tail) {
		d.log(d.end(), func(b []byte) {
			for i := range b {
				b[i] = byte(i*7 + 1)
			}
		})
	}},
	{"an old record after the end", 0, func(d *tail) {
		d.log(d.last(1), func(b []byte) {
			n := d.end() - d.last(1)
			copy(b[n:2*n], b[:n])
		})
	}},
	{"zeros from the last properties on", 1, func(d *tail) { d.log(d.end()-3, func(b []byte) { clear(b[:3]) }) }},
	{"next file made ahead", 0, func(d *tail) {
		os.WriteFile(d.path("commitlog/"+fileName(d.end()/d.size*d.size+d.size)), make([]byte, d.size), 0o644)
	}},
	{"next file without a length", 0, func(d *tail) {
		os.WriteFile(d.path("commitlog/"+fileName(d.end()/d.size*d.size+d.size)), nil, 0o644)
	}},
}

// otherTails damage what is trusted after a clean stop.
var otherTails = []tailRow{
	{"flipped bit in the first file", needsRepair, func(d *tail) {
		d.remove("checkpoint")
		d.log(d.ends[2]+90, func(b []byte) { b[0] ^= 4 })
	}},
	{"checkpoint missing", 0, func(d *tail) { d.remove("checkpoint") }},
	{"checkpoint from the future", 0, func(d *tail) {
		// The checkpoint covers everything, so recovery needs only the last segment.
		d.edit("checkpoint", 0, func(b []byte) {
			binary.BigEndian.PutUint64(b, 1<<50)
			binary.BigEndian.PutUint64(b[8:], 1<<50)
		})
	}},
	{"no consume queues", 0, func(d *tail) {
		d.remove("consumequeue")
		d.remove("checkpoint")
	}},
	{"consume queue without its last units", 0, func(d *tail) {
		d.remove("checkpoint")
		d.edit("consumequeue/T/0/"+fileName(0), 20*cqUnitSize, func(b []byte) { clear(b) })
	}},
	{"consume queue with a hole", 0, func(d *tail) {
		d.remove("checkpoint")
		d.edit("consumequeue/T/1/"+fileName(0), 5*cqUnitSize, func(b []byte) { clear(b[:cqUnitSize]) })
	}},
	{"consume queue ahead of the log", 0, func(d *tail) {
		d.edit("consumequeue/T/0/"+fileName(0), tailMessages/2*cqUnitSize, func(b []byte) {
			copy(b, appendUnit(nil, unit{phys: d.end(), size: 200}))
		})
	}},
	{"consume queue file without a length", 0, func(d *tail) {
		os.WriteFile(d.path("consumequeue/T/0/"+fileName(50*cqUnitSize)), nil, 0o644)
	}},
	{"no index", 0, func(d *tail) { d.remove("index") }},
	{"index without its last entries", 0, func(d *tail) {
		d.edit(d.index(), indexHeaderSize+400+30*indexEntrySize, func(b []byte) { clear(b) })
	}},
	{"index with half an entry", 0, func(d *tail) {
		d.edit(d.index(), indexHeaderSize+400+30*indexEntrySize+7, func(b []byte) { clear(b) })
	}},
	{"index with garbage in slots and header", 0, func(d *tail) {
		d.edit(d.index(), 16, func(b []byte) { copy(b[:380], "no header, no slots, only words") })
	}},
	{"index with a wrong chain", 0, func(d *tail) {
		d.edit(d.index(), indexHeaderSize+400+9*indexEntrySize+19, func(b []byte) { b[0]++ })
	}},
}

// damagedStore makes a store of messages in two queues that was killed, or
// stopped cleanly.
func damagedStore(t *testing.T, abort bool) *tail {
	cfg := tailConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{})
	d := &tail{t: t, ends: []int64{0}, size: cfg.MappedFileSizeCommitLog}
	for i := range tailMessages {
		m := tailMessage(i)
		s.put(m)
		d.ends = append(d.ends, m.PhysicalOffset+int64(m.StoreSize))
	}

	s.awaitDispatch()
	must(t, s.queues.writeTails()) // so that the files have all units
	must(t, s.writeIndex(false))

	if !abort {
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}

	d.cfg = tailConfig(killImage(t, cfg))
	return d
}

func tailMessage(i int) *protocol.Message {
	return message("T", int32(i%2),
		fmt.Sprint("message ", i, " of some length, to fill a file or two: ............................................"),
		protocol.PropUniqKey, fmt.Sprint("unique", i), protocol.PropKeys, fmt.Sprint("key", i, " all"), protocol.PropTags, "tag")
}

// checkMessages checks that exactly the first n messages are there, by queue and by key.
func (s *testStore) checkMessages(n int) {
	s.t.Helper()
	want := map[int32][]string{0: nil, 1: nil}
	for i := range n {
		want[int32(i%2)] = append(want[int32(i%2)], string(tailMessage(i).Body))
		equal(s.t, s.byKey("T", fmt.Sprint("unique", i)), []string{string(tailMessage(i).Body)})
		equal(s.t, s.byKey("T", fmt.Sprint("key", i)), []string{string(tailMessage(i).Body)})
	}

	for q, bodies := range want {
		equal(s.t, s.bodies("T", q, 0), bodies)
		equal(s.t, s.MaxOffset("T", q), int64(len(bodies)))
	}

	for i := n; i < tailMessages; i++ {
		equal(s.t, s.byKey("T", fmt.Sprint("unique", i)), []string(nil))
	}
}

// isZeroPastEnd checks that nothing but zeros follows the end of the log.
func (s *testStore) isZeroPastEnd() {
	s.t.Helper()
	end := s.log.writeOffset.Load()
	s.log.view(end, 1<<62, func(b []byte) {
		for i, c := range b {
			if c != 0 {
				s.t.Fatalf("byte %d past the end of the log is %#x", i, c)
			}
		}
	})
}

func TestRecoveryAfterKill(t *testing.T) {
	t.Parallel()

	for _, row := range slices.Concat(logTails, otherTails) {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			d := damagedStore(t, true)
			d.uncoverLastFile()
			d.recoverFrom(row.damage, row.lost)
		})
	}
}

// uncoverLastFile makes sure that the checkpoint covers no record of the last log file.
func (d *tail) uncoverLastFile() {
	base := d.end() / d.size * d.size
	d.editCheckpoint(func(c *checkpointData) {
		c.logOffset = min(c.logOffset, base)
		c.queueOffset = min(c.queueOffset, base)
	})
}

// recoverFrom damages the store, and checks that it loses that many messages, or that a replica restores all.
func (d *tail) recoverFrom(damage func(*tail), lost int) {
	d.t.Helper()
	intact := tailConfig(killImage(d.t, d.cfg))
	damage(d)

	if lost == needsRepair {
		s := open(d.t, d.cfg, Options{})
		equal(d.t, s.MaxPhysical(), d.end())
		s.repairAll(replicas(open(d.t, intact, Options{}).asReplica()), func() bool { return false })
		equal(d.t, s.Stats().RepairedBytes > 0, true)
		must(d.t, s.Close())
	}

	d.surviveTwice(tailMessages - max(lost, 0))
}

// surviveTwice opens the store with n messages left, adds the lost ones again,
// and has it survive another kill and a clean stop.
func (d *tail) surviveTwice(n int) {
	d.t.Helper()
	s := open(d.t, d.cfg, Options{})
	s.checkMessages(n)
	s.isZeroPastEnd()

	for i := n; i < tailMessages; i++ {
		s.put(tailMessage(i))
	}

	s.awaitDispatch().checkMessages(tailMessages)
	second := tailConfig(killImage(d.t, d.cfg))
	if err := s.Close(); err != nil {
		d.t.Fatal(err)
	}

	open(d.t, second, Options{}).checkMessages(tailMessages)
	open(d.t, d.cfg, Options{}).checkMessages(tailMessages)
}

func TestRecoveryAfterStop(t *testing.T) {
	t.Parallel()

	for _, row := range logTails {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()
			if row.lost != 0 { // the checkpoint covers the whole log
				row.lost = needsRepair
			}
			damagedStore(t, false).recoverFrom(row.damage, row.lost)
		})
	}
}

// TestOddTopicInTheLog: a record whose topic is not a valid directory name is in no queue, and does not end the
// log.
func TestOddTopicInTheLog(t *testing.T) {
	t.Parallel()

	for _, abort := range []bool{true, false} {
		cfg := tailConfig(storetest.TempDir(t))
		s := open(t, cfg, Options{})
		equal(t, s.Append(message("%RETRY%a/b", 0, "x")).Status, MessageIllegal)
		equal(t, s.Append(message("a\tb", 0, "x")).Status, MessageIllegal)

		odd := message("%RETRY%a_b", 0, "odd")
		for i := range tailMessages {
			if i == tailMessages-2 {
				s.put(odd)
			}
			s.put(tailMessage(i))
		}

		s.awaitDispatch()
		if !abort {
			must(t, s.Close())
		}

		d := &tail{t: t, cfg: tailConfig(killImage(t, cfg)), size: cfg.MappedFileSizeCommitLog}
		d.remove("checkpoint")
		d.remove("consumequeue/%RETRY%a_b")
		d.log(odd.PhysicalOffset, func(b []byte) { b[bytes.Index(b, []byte("a_b"))+1] = '/' })
		again := open(t, d.cfg, Options{})
		again.checkMessages(tailMessages)
		equal(t, again.bodies("%RETRY%a/b", 0, 0), []string(nil))
	}
}

func TestLogIsGone(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, true)
	d.remove("commitlog")
	s := open(t, d.cfg, Options{})
	s.checkMessages(0)
	equal(t, s.Topics(), []string{})

	for i := range tailMessages {
		s.put(tailMessage(i))
	}

	s.awaitDispatch().checkMessages(tailMessages)
}

func TestStrangeFilesAreRejected(t *testing.T) {
	t.Parallel()

	for _, row := range []struct {
		name, file string
		size       int64
	}{
		{"log file that is too long", "commitlog/" + fileName(0), 7 << 10},
		{"stray file in the log", "commitlog/notes", 6 << 10},
		{"log file far after the others", "commitlog/" + fileName(2*maxRestoredFiles*6<<10), 6 << 10},
		{"consume queue file that is too long", "consumequeue/T/0/" + fileName(0), 1020},
		{"consume queue file far after the others", "consumequeue/T/0/" + fileName(2*maxRestoredFiles*1000), 1000},
		{"consume queue file between two", "consumequeue/T/1/" + fileName(1010), 1000},
	} {
		t.Run(row.name, func(t *testing.T) {
			t.Parallel()

			d := damagedStore(t, true)
			if err := os.WriteFile(d.path(row.file), make([]byte, row.size), 0o644); err != nil {
				t.Fatal(err)
			}
			if s, err := tryOpen(t, d.cfg, Options{}); err == nil {
				s.Close()
				t.Fatal("store opens")
			}

			os.Remove(d.path(row.file))                    // and the lock is free again
			if !strings.HasSuffix(row.file, fileName(0)) { // what was overwritten stays lost
				open(t, d.cfg, Options{}).checkMessages(tailMessages)
			}
		})
	}
}

// TestFirstOffsetOfALostQueue: consume queues are gone and the log begins late.
func TestFirstOffsetOfALostQueue(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, true)
	d.remove("consumequeue")
	d.remove("index")
	d.remove("checkpoint")
	d.remove("commitlog/" + fileName(0))
	s := open(t, d.cfg, Options{})
	s.checkExpiredStart()

	for _, blank := range []int64{0, 3} { // that a loss of power has left before the first unit
		lost := &tail{t: t, cfg: tailConfig(killImage(t, d.cfg))}
		lost.remove("checkpoint")
		for q := range 2 {
			lost.edit(fmt.Sprint("consumequeue/T/", q, "/", fileName(0)), blank*cqUnitSize, func(b []byte) { clear(b) })
		}
		open(t, lost.cfg, Options{}).checkExpiredStart()
	}
}

// checkExpiredStart checks queues whose first messages have expired.
func (s *testStore) checkExpiredStart() {
	t := s.t
	t.Helper()

	for q := range int32(2) {
		first := s.MinOffset("T", q)
		if first == 0 {
			t.Fatal("queue begins at 0 although the log does not")
		}

		bodies := s.bodies("T", q, first)
		equal(t, bodies[0], string(tailMessage(int(2*first)+int(q)).Body))
		equal(t, first+int64(len(bodies)), int64(tailMessages/2))
		var res GetResult
		s.Get(GetQuery{Topic: "T", Queue: q, MaxMessages: 1}, &res)
		equal(t, res.Status, OffsetTooSmall)
		equal(t, res.Next, first)
	}
}

// TestDamagedQueuesAreRebuilt damages the queues of killed and closed stores. The checkpoint is current, so
// only the damage can trigger a rebuild.
func TestDamagedQueuesAreRebuilt(t *testing.T) {
	t.Parallel()

	queueFile := "consumequeue/T/1/" + fileName(0)
	for _, row := range []struct {
		name   string
		damage func(d *tail)
	}{
		{"zeros in the middle", func(d *tail) { d.edit(queueFile, 5*cqUnitSize, func(b []byte) { clear(b[:2*cqUnitSize]) }) }},
		{"zeros at the start", func(d *tail) { d.edit(queueFile, 0, func(b []byte) { clear(b[:cqUnitSize]) }) }},
		{"negative size", func(d *tail) { d.edit(queueFile, 17*cqUnitSize+8, func(b []byte) { b[0] = 0x80 }) }},
		{"last unit points elsewhere", func(d *tail) {
			d.edit(queueFile, (tailMessages/2-1)*cqUnitSize, func(b []byte) { b[7] ^= 4 })
		}},
		{"last unit points beyond the log", func(d *tail) {
			d.edit(queueFile, (tailMessages/2-1)*cqUnitSize, func(b []byte) { b[2] ^= 4 })
		}},
		{"garbage after the last unit", func(d *tail) { d.edit(queueFile, 40*cqUnitSize, func(b []byte) { b[3] = 7 }) }},
	} {
		for _, abort := range []bool{true, false} {
			t.Run(fmt.Sprint(row.name, "/abort=", abort), func(t *testing.T) {
				t.Parallel()

				d := damagedStore(t, abort)
				row.damage(d)
				log, text := logged()
				s := open(t, d.cfg, Options{Log: log})
				s.checkMessages(tailMessages)
				if !strings.Contains(text.String(), "consume queue is damaged") || !strings.Contains(text.String(), queueFile) {
					t.Errorf("nobody says so: %s", text.String())
				}

				s.put(message("T", 1, "next"))
				equal(t, s.awaitDispatch().bodies("T", 1, tailMessages/2), []string{"next"})
			})
		}
	}
}

// TestEmptyQueueFile: an empty file that is not the last is rebuilt from the log, however old it is.
func TestEmptyQueueFile(t *testing.T) {
	t.Parallel()

	for _, stopped := range []bool{true, false} {
		cfg := tailConfig(storetest.TempDir(t))
		cfg.MappedFileSizeConsumeQueue = 5 * cqUnitSize

		s := open(t, cfg, Options{})
		for i := range tailMessages {
			s.put(tailMessage(i))
		}

		s.awaitDispatch().flushQueues(true)
		if stopped {
			must(t, s.Close())
		}

		for _, file := range []int64{0, 2} {
			for _, expired := range []bool{false, true} {
				d := &tail{t: t, cfg: tailConfig(killImage(t, cfg))}
				d.cfg.MappedFileSizeConsumeQueue = cfg.MappedFileSizeConsumeQueue
				must(t, os.Truncate(d.path("consumequeue/T/0/"+fileName(file*cfg.MappedFileSizeConsumeQueue)), 0))

				if expired { // with the first 13 messages of each queue
					d.remove("commitlog/" + fileName(0))
					open(t, d.cfg, Options{}).checkExpiredStart()
				} else {
					open(t, d.cfg, Options{}).checkMessages(tailMessages)
				}
			}
		}
	}
}

// storeWithExpiredQueue returns a closed store in which all ten records of the topic Old have expired.
func storeWithExpiredQueue(t *testing.T) *tail {
	t.Helper()

	cfg := tailConfig(storetest.TempDir(t))
	s := open(t, cfg, Options{FirstCleanDelay: time.Hour})
	for range 10 {
		s.put(message("Old", 0, "x"))
	}

	for i := range tailMessages {
		s.put(tailMessage(i))
	}

	s.awaitDispatch().flushedAll().age(1)
	s.DeleteExpired()
	s.cleaner.runOnce(t.Context())
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	return &tail{t: t, cfg: cfg, size: cfg.MappedFileSizeCommitLog}
}

// TestDamagedSizeOfAnExpiredRecord: no record can show that the size in the last unit is wrong. A size that reaches past the
// end of the log must not make dispatch take new records for ones that the queue already has.
func TestDamagedSizeOfAnExpiredRecord(t *testing.T) {
	t.Parallel()

	d := storeWithExpiredQueue(t)
	s := open(t, d.cfg, Options{})
	fileEnd := s.log.FileEnd()
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}

	d.edit("consumequeue/Old/0/"+fileName(0), 9*cqUnitSize, func(b []byte) {
		phys := int64(binary.BigEndian.Uint64(b))
		binary.BigEndian.PutUint32(b[8:], uint32(fileEnd-phys))
	})

	// At the second start, the damaged unit is no longer the last one.
	var want []string
	for _, body := range []string{"first", "second"} {
		s = open(t, d.cfg, Options{})
		s.put(message("Old", 0, body))
		want = append(want, body)
		equal(t, s.awaitDispatch().bodies("Old", 0, 10), want)
		if err := s.Close(); err != nil {
			t.Fatal(err)
		}
	}
}

// TestDamagedQueueOfExpiredRecords: a queue whose records have all expired does not reuse its offsets.
func TestDamagedQueueOfExpiredRecords(t *testing.T) {
	t.Parallel()

	d := storeWithExpiredQueue(t)
	d.edit("consumequeue/Old/0/"+fileName(0), 4*cqUnitSize, func(b []byte) { clear(b[:cqUnitSize]) })
	again := open(t, d.cfg, Options{})
	m := message("Old", 0, "new")
	again.put(m)
	equal(t, m.QueueOffset, 10)
	equal(t, again.awaitDispatch().bodies("Old", 0, 10), []string{"new"})
}

// TestDamagedIndexAfterAStop: the newest index file is rebuilt if it is missing or inconsistent.
func TestDamagedIndexAfterAStop(t *testing.T) {
	t.Parallel()

	for name, damage := range map[string]func(d *tail){
		"no index":   func(d *tail) { d.remove("index") },
		"count":      func(d *tail) { d.edit(d.index(), 39, func(b []byte) { b[0] ^= 1 }) },
		"no count":   func(d *tail) { d.edit(d.index(), 36, func(b []byte) { clear(b[:4]) }) },
		"end offset": func(d *tail) { d.edit(d.index(), 26, func(b []byte) { b[0] ^= 0x40 }) },
		"end time":   func(d *tail) { d.edit(d.index(), 13, func(b []byte) { b[0] ^= 1 }) },
		"begin time": func(d *tail) { d.edit(d.index(), 5, func(b []byte) { b[0] ^= 1 }) },
		"slots":      func(d *tail) { d.edit(d.index(), indexHeaderSize, func(b []byte) { clear(b[:400]) }) },
		"key hash":   func(d *tail) { d.edit(d.index(), indexHeaderSize+400+indexEntrySize+2, func(b []byte) { b[0] ^= 1 }) },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			d := damagedStore(t, false)
			damage(d)
			s := open(t, d.cfg, Options{})
			s.checkMessages(tailMessages)
			if err := s.Close(); err != nil {
				t.Fatal(err)
			}

			open(t, d.cfg, Options{}).checkMessages(tailMessages)
		})
	}
}

// TestStopWhileOpening: Open aborts at once and harms nothing, both while loading the queues and while scanning
// the log.
func TestStopWhileOpening(t *testing.T) {
	t.Parallel()

	for _, gone := range []string{"checkpoint", "consumequeue"} {
		d := damagedStore(t, true)
		d.remove(gone)
		stop := make(chan struct{})
		met := sync.OnceFunc(func() { close(stop) })
		_, err := tryOpen(t, d.cfg, Options{
			Stop: stop, IsBatchTopic: func(string) bool {
				met()
				return false
			},
			FS: vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
				if op == vfstest.OpOpen && strings.Contains(path, "consumequeue/T/") {
					t.Errorf("without %s: goes on with %s", gone, path)
				}
				return nil
			}),
		})
		if !errors.Is(err, ErrStopped) {
			t.Fatalf("without %s: %v", gone, err)
		}

		open(t, d.cfg, Options{}).checkMessages(tailMessages)
	}
}

// TestProgressEverySecond: a step that takes longer than a second logs its progress.
func TestProgressEverySecond(t *testing.T) {
	t.Parallel()

	synctest.Test(t, func(t *testing.T) {
		log, text := logged()
		p := &progress{logger: log, began: time.Now()}
		p.begin("scanning the log", "byte", 4000)

		for i := range int64(26) {
			p.set(100 * i)
			time.Sleep(100 * time.Millisecond)
		}

		lines := strings.Split(strings.TrimSpace(text.String()), "\n")
		if len(lines) != 2 {
			t.Fatalf("%d lines: %v", len(lines), lines)
		}

		for i, want := range []string{`doing="scanning the log" byte=1000 of=4000 percent=25`, "byte=2000 of=4000 percent=50"} {
			if !strings.Contains(lines[i], want) {
				t.Errorf("line %d: %s", i, lines[i])
			}
		}
	})
}

// TestRecoveryLogsProgress: each step of a recovery counts up to its total.
func TestRecoveryLogsProgress(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, true)
	log, text := logged()

	slow := vfstest.Inject(unsynced, func(op vfstest.Op, path string) error {
		if op == vfstest.OpOpen && strings.Contains(path, "consumequeue/T/1") {
			time.Sleep(1100 * time.Millisecond)
		}
		return nil
	})

	synctest.Test(t, func(t *testing.T) {
		s, err := Open(d.cfg, Options{FS: slow, Log: log})
		if err != nil {
			t.Fatal(err)
		}
		s.release()
	})

	if want := `msg="recovering the store" doing="loading consume queues" queues=`; !strings.Contains(text.String(), want) {
		t.Errorf("log has no %s: %s", want, text)
	}
}

// TestCheckpointFromTheFuture: it is ignored, and not carried forward.
func TestCheckpointFromTheFuture(t *testing.T) {
	t.Parallel()

	d := damagedStore(t, true)
	d.edit("checkpoint", 0, func(b []byte) { copy(b, strings.Repeat("\x7f", 24)) })
	log, text := logged()
	s := open(t, d.cfg, Options{Log: log})
	s.checkMessages(tailMessages)
	if !strings.Contains(text.String(), "implausible time in the checkpoint") {
		t.Errorf("log: %s", text)
	}
	if err := s.Close(); err != nil {
		t.Fatal(err)
	}
	if now := time.Now().UnixMilli(); s.checkpoint.current().logTime > now || s.checkpoint.current().queueTime > now {
		t.Errorf("the checkpoint says %+v at %d", s.checkpoint.current(), now)
	}
}
