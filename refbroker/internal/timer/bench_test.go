package timer

import (
	"log/slog"
	"strconv"
	"testing"
	"time"

	"rmqbench/refbroker/internal/store"
	"rmqbench/refbroker/protocol"
)

// BenchmarkDeliver delivers 5,000 small messages per slot, like POP's checkpoints and acknowledgements.
func BenchmarkDeliver(b *testing.B) {
	cfg := store.DefaultConfig()
	set := DefaultSettings()
	now := start
	cfg.StorePathRootDir = b.TempDir()
	s, err := store.Open(cfg, store.Options{Log: slog.New(slog.DiscardHandler), Host: anyHost})
	if err != nil {
		b.Fatal(err)
	}
	defer s.Close() //nolint:errcheck // a benchmark

	if err := s.Start(); err != nil {
		b.Fatal(err)
	}

	tm, err := Open(Options{Root: cfg.StorePathRootDir, Log: slog.New(slog.DiscardHandler), Store: s, Settings: func() *Settings {
		return &set
	},
		Now: func() time.Time { return time.UnixMilli(now) }})
	if err != nil {
		b.Fatal(err)
	}
	defer tm.Close() //nolint:errcheck // a benchmark

	for i := range b.N {
		var props []byte
		for _, p := range [][2]string{
			{protocol.PropUniqKey, strconv.Itoa(i)}, {protocol.PropTimerOutMs, strconv.FormatInt(start+2000+int64(i/5000)*1000, 10)},
			{protocol.PropRealTopic, "T"}, {protocol.PropRealQueueID, "3"},
		} {
			props = protocol.AppendProperty(props, p[0], p[1])
		}
		s.Append(&protocol.Message{Topic: Topic, Body: make([]byte, 200), Properties: string(props), BornHost: anyHost})
	}

	for s.Stats().Dispatched < s.MaxPhysical() {
		time.Sleep(time.Millisecond)
	}

	for n := 1; n > 0; {
		if n, err = tm.enqueue(); err != nil {
			b.Fatal(err)
		}
	}

	now = start + 10_000 + int64(b.N/5000)*1000
	b.ReportAllocs()
	b.ResetTimer()
	if _, err := tm.dequeue(); err != nil {
		b.Fatal(err)
	}

	b.StopTimer()
	if n := tm.Metrics().Get("T"); n != 0 {
		b.Fatalf("%d of %d messages wait", n, b.N)
	}
}
