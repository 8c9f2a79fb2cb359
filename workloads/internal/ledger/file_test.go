package ledger

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// readState reads a saved ledger; path is the file or the run's directory.
func readState(path string) (*state, error) {
	if filepath.Base(path) == results.LedgerFile {
		path = filepath.Dir(path)
	}
	return readStateFS(os.DirFS(path), path)
}

// sampleState has something of everything.
func sampleState() *state {
	a := &account{complete: true, locations: newLocationTable(8, 8), subscriptions: []subscription{{expected: 5, received: 4}}}
	a.recordSend(0, 7)
	a.acked.AddRange(0, 5)
	a.failed.Add(5)
	a.unknown.Add(6)
	a.locations.Put(3, location{Offset: 33, Queue: 1})
	a.subscriptions[0].seen.AddRange(0, 3)
	a.subscriptions[0].seen.Add(4)

	for i := int64(100_000); i < 110_000; i += 3 {
		a.deferred.Add(i)
	}

	q := &queueState{
		broker: "b", id: 1, highest: 40, rewinds: []rewind{{from: 1, to: 2}},
	}
	q.received.AddRange(30, 41)

	return &state{
		run: 1<<63 + 5, brokers: []string{"b"}, accounts: []*account{a}, foreign: 2, corrupt: 1,
		subscribers: []*subscriber{{groupName: "g", member: -1, consumedAll: true, queues: []*queueState{q}}},
		violations: []results.Violation{
			{Kind: results.KindForeign, Group: "g", Producer: -1, Sequence: -1, Broker: "b", Queue: 3, Offset: 4},
		},
	}
}

func TestLedgerFile(t *testing.T) {
	t.Parallel()

	dir := t.TempDir()
	now := time.Unix(1_700_000_000, 5).UTC()
	s := &Ledger{state: *sampleState()}
	if err := s.Save(filepath.Join(dir, results.LedgerFile), now); err != nil {
		t.Fatal(err)
	}

	got, err := readState(dir)
	if err != nil {
		t.Fatal(err)
	}

	w := &writer{}
	again := &writer{}
	s.code(w)
	got.code(again)
	if string(w.buf) != string(again.buf) || got.savedAt != now || got.run != s.run {
		t.Errorf("%d bytes became %d, saved %v, run %x", len(w.buf), len(again.buf), got.savedAt, got.run)
	}

	l := got.summarize()
	if l.Sent != 7 || l.Acked != 5 || l.Lost != 1 || l.Foreign != 2 ||
		l.Violations[1] != (results.Violation{Kind: results.KindLost, Group: "g", Sequence: 3, Broker: "b", Queue: 1, Offset: 33}) {
		t.Errorf("ledger %+v", l)
	}
	if files, _ := os.ReadDir(dir); len(files) != 1 {
		t.Errorf("%d files are there after one was saved", len(files))
	}
	if _, err := readState(filepath.Join(dir, "none")); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("of a directory that is not there: %v", err)
	}
}

// encodedLedger is a file as Save writes it.
func encodedLedger(body []byte) []byte {
	b := append([]byte(fileMagic), body...)
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, castagnoli))
}

// Each damaged file is rejected with a clear error.
func TestDamagedLedgerFiles(t *testing.T) {
	t.Parallel()

	w := &writer{}
	sampleState().code(w)
	whole := encodedLedger(w.buf)
	flipped := append([]byte{}, whole...)
	flipped[len(flipped)/2] ^= 4

	for name, c := range map[string]struct {
		file []byte
		want string
	}{
		"empty":                {nil, "does not begin"},
		"other magic":          {[]byte("RMQBXXX2 and more"), "does not begin"},
		"newer":                {[]byte("RMQBLDGZ and more"), "use the rmqbench that wrote it"},
		"older":                {[]byte("RMQBLDG8 and more"), "use the rmqbench that wrote it"},
		"torn":                 {whole[:len(whole)-1], "checksum"},
		"a flipped bit":        {flipped, "checksum"},
		"cut, with a checksum": {encodedLedger(w.buf[:len(w.buf)/3]), "damaged"},
		"more than a ledger":   {encodedLedger(append(append([]byte{}, w.buf...), 0)), "trailing data"},
		"huge length":          {encodedLedger([]byte{0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 0x7f}), "exceeds the file"},
	} {
		path := filepath.Join(t.TempDir(), results.LedgerFile)
		if err := os.WriteFile(path, c.file, 0o600); err != nil {
			t.Fatal(err)
		}
		if _, err := readState(path); !errors.Is(err, errBadFile) || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// Reading any file terminates, and what was read encodes to the same size again.
func FuzzReadLedger(f *testing.F) {
	w := &writer{}
	sampleState().code(w)
	f.Add(w.buf)
	f.Add([]byte{})

	f.Fuzz(func(t *testing.T, body []byte) {
		s, err := decodeState(encodedLedger(body))
		if err != nil {
			return
		}

		first := &writer{}
		second := &writer{}
		s.code(first)
		again, err := decodeState(encodedLedger(first.buf))
		if err != nil {
			t.Fatal(err)
		}

		again.code(second)
		if len(first.buf) != len(second.buf) {
			t.Errorf("%d bytes became %d", len(first.buf), len(second.buf))
		}
	})
}

// saved saves the ledger and returns how large its file is.
func saved(t testing.TB, l *direct, path string) int64 {
	t.Helper()

	if err := l.Save(path, time.Unix(1_800_000_000, 0)); err != nil {
		t.Fatal(err)
	}

	info, err := os.Stat(path)
	if err != nil {
		t.Fatal(err)
	}
	return info.Size()
}

// heapInUse returns what is in use after a collection, without recycled buffers.
func heapInUse() int64 {
	for len(decodedStripes) > 0 {
		<-decodedStripes
	}
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// At any moment the sent count, live and in the file, is exact to one message, even if sequence numbers are
// skipped or come late.
func TestSentCountDuringBurst(t *testing.T) {
	t.Parallel()

	const looks = 30
	l := oneLedger("*")
	path := filepath.Join(t.TempDir(), results.LedgerFile)
	var begun, done atomic.Int64
	var over atomic.Bool
	stopped := make(chan struct{})
	go func() {
		defer close(stopped)

		one := func(sequence int64) {
			m := &driver.Message{Topic: "t", Sequence: sequence}
			begun.Add(1)
			l.RecordSend(m)
			done.Add(1)
			l.RecordResult(m, &driver.Result{Broker: "b", Offset: sequence})
			take(l, 0, sequence, "")
		}

		for base := int64(0); !over.Load(); base += 20 { // of 20 the last is dropped
			for i := range int64(16) {
				one(base + i)
			}
			one(base + 18)
			one(base + 16)
			one(base + 17)
			runtime.Gosched()
		}
	}()

	var last int64
	for i := range looks {
		least := done.Load()
		var got int64
		if i%3 == 0 {
			saved(t, l, path)
			state, err := readState(path)
			if err != nil {
				t.Fatal(err)
			}
			got = state.accounts[0].countSent()
		} else {
			counts, _ := l.Counts()
			got = counts.Sent
		}

		if most := begun.Load(); got < max(last, least) || got > most {
			t.Errorf("%d are said to be sent, after %d: there were %d to %d", got, last, least, most)
		}

		last = got
	}

	over.Store(true)
	<-stopped
}
