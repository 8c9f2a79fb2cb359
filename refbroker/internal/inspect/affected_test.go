package inspect

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/google/go-cmp/cmp"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

const logFileSize = 4096

// goStore is a store that package store has written: 60 records in two queues and four log files.
type goStore struct {
	Settings
	t       *testing.T
	records []protocol.Message
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

func newGoStore(t *testing.T) *goStore {
	g := &goStore{t: t, Settings: Settings{StorePathRootDir: t.TempDir(), MaxHashSlotNum: 100, MaxIndexNum: 1000}}
	host := netip.MustParseAddrPort("127.0.0.1:10911")
	g.run(func(s *store.Store) {
		for i := range 60 {
			s.Append(&protocol.Message{Topic: "T", QueueID: int32(i % 2), BornHost: host, Body: []byte(strings.Repeat("b", 100)),
				Properties: fmt.Sprintf("KEYS\x01k%d\x02", i)})
		}
	})

	f, err := Open(g.Settings)
	must(t, err)

	_, _, err = f.Records(0, func(r *Record) error {
		g.records = append(g.records, r.Message)
		return nil
	})
	if err != nil || len(g.records) != 60 {
		t.Fatalf("%d records, %v", len(g.records), err)
	}
	return g
}

// run opens the store, calls f and closes it.
func (g *goStore) run(f func(*store.Store)) {
	cfg := store.DefaultConfig()
	cfg.StorePathRootDir = g.StorePathRootDir
	cfg.MappedFileSizeCommitLog = logFileSize
	cfg.MappedFileSizeConsumeQueue = 400
	cfg.MaxHashSlotNum = 100
	cfg.MaxIndexNum = 1000
	cfg.MaxMessageSize = 1024
	cfg.EnabledAppendPropCRC = true
	s, err := store.Open(cfg,
		store.Options{Log: slog.New(slog.DiscardHandler), Host: netip.MustParseAddrPort("127.0.0.1:10911"), Replicated: true})
	must(g.t, err)
	must(g.t, s.Start())
	f(s)
	must(g.t, s.Close())
}

// between returns the messages whose records overlap a range of the log.
func (g *goStore) between(from, to int64) (all MessageRanges) {
	for _, m := range g.records {
		if m.PhysicalOffset < to && m.PhysicalOffset+int64(m.StoreSize) > from {
			all = append(all, MessageRange{"T", m.QueueID, m.QueueOffset, m.QueueOffset})
		}
	}
	return all.sorted()
}

func (g *goStore) logFile(at int64) string {
	return filepath.Join(g.StorePathRootDir, "commitlog", fmt.Sprintf("%020d", at-at%logFileSize))
}

func (g *goStore) flip(at int64) {
	b, err := os.ReadFile(g.logFile(at))
	must(g.t, err)
	b[at%logFileSize] ^= 1 << (at % 8)
	must(g.t, os.WriteFile(g.logFile(at), b, 0o644))
}

// expect verifies the store. It must have one finding about damage at most, apart from those about the lengths of files.
func (g *goStore) expect(damaged, lost MessageRanges) {
	g.t.Helper()
	r := verify(g.t, g.Settings)
	if d := cmp.Diff([]MessageRanges{damaged.sorted(), lost.sorted()}, []MessageRanges{r.Damaged, r.Lost}); d != "" ||
		r.Sound != (len(damaged) == 0) {
		g.t.Fatalf("sound %v, %+v\n-want +got:\n%s", r.Sound, r.Findings, d)
	}

	if slices.ContainsFunc(r.Findings, func(f Finding) bool {
		return (!strings.HasPrefix(f.File, "commitlog") && f.File != "cut") || strings.Contains(f.What, "a recovery")
	}) {
		g.t.Fatalf("found %+v", r.Findings)
	}
}

// TestEveryByteOfARecord: a flipped bit in any field affects exactly that message, also at the end of the log.
func TestEveryByteOfARecord(t *testing.T) {
	t.Parallel()

	g := newGoStore(t)
	for _, m := range []protocol.Message{g.records[20], g.records[59]} {
		for at := m.PhysicalOffset; at < m.PhysicalOffset+int64(m.StoreSize); at++ {
			g.flip(at)
			g.expect(g.between(at, at+1), nil)
			g.flip(at)
		}
	}
}

// TestDamagedThenLost: the messages that Verify reports as damaged are those that a store without replicas gives up. They
// are then reported as lost, and the store is sound.
func TestDamagedThenLost(t *testing.T) {
	t.Parallel()

	flip := func(record int) func(*goStore) (int64, int64) {
		return func(g *goStore) (from, to int64) {
			at := g.records[record].PhysicalOffset + protocol.OffBornHost
			g.flip(at)
			return at, at + 1
		}
	}

	truncate := func(record int) func(*goStore) (int64, int64) {
		return func(g *goStore) (from, to int64) {
			at := g.records[record].PhysicalOffset + int64(g.records[record].StoreSize) - 5
			must(g.t, os.Truncate(g.logFile(at), at%logFileSize))
			return at, at - at%logFileSize + logFileSize
		}
	}

	remove := func(at int64) func(*goStore) (int64, int64) {
		return func(g *goStore) (from, to int64) {
			must(g.t, os.Remove(g.logFile(at)))
			return at, at + logFileSize
		}
	}

	for name, damage := range map[string]func(*goStore) (from, to int64){
		"flipped bit": flip(55), "flipped bit in the last record": flip(59),
		"truncated file": truncate(20), "truncated last file": truncate(55),
		"deleted first file": remove(0), "deleted file": remove(logFileSize), "deleted last file": remove(3 * logFileSize),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			g := newGoStore(t)
			want := g.between(damage(g))
			g.expect(want, nil)

			g.run(func(s *store.Store) {
				must(t, s.Repair(t.Context(), func(context.Context) ([]store.Replica, error) { return nil, nil }))
			})

			g.expect(nil, want)
			if got := statsOf(t, g.Settings).Messages; got != 60-want.Count() {
				t.Errorf("the statistics count %d messages, and %d are lost", got, want.Count())
			}
		})
	}
}

func TestCheckpointOffsets(t *testing.T) {
	t.Parallel()

	g := newGoStore(t)
	f, err := Open(g.Settings)
	end := g.records[59].PhysicalOffset + int64(g.records[59].StoreSize)
	c, readErr := f.Checkpoint()
	must(t, errors.Join(err, readErr))
	if d := cmp.Diff(&Offsets{Log: end, Queues: end}, c.Offsets); d != "" {
		t.Errorf("-want +got:\n%s", d)
	}

	poke(t, f.Root, "checkpoint", 464, "X")
	if r := verify(t, g.Settings); !r.Sound || r.Warnings != 1 || r.Findings[0].File != "checkpoint" {
		t.Errorf("damaged offsets: %+v", r.Findings)
	}
	if fromCopy, err := f.Checkpoint(); err != nil || !cmp.Equal(fromCopy.Offsets, c.Offsets) {
		t.Errorf("offsets of the second copy: %+v, %v", fromCopy.Offsets, err)
	}
}
