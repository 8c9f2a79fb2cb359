package analysis

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/history"
)

const (
	dayClients = 1000
	dayBrokers = 16
	dayFaults  = 100
	daySeconds = 24 * 3600
)

// BenchmarkDay analyses a synthetic day. Each fault hits every producer and every member, and each of
// them needs up to 30 s to find the new master.
func BenchmarkDay(b *testing.B) {
	dir := b.TempDir()
	size := writeDay(b, filepath.Join(dir, results.HistoryFile))

	for b.Loop() {
		rec := &results.Record{Dir: dir, Run: results.Run{Phases: make([]results.Phase, 1)}}
		m, err := Replay(rec, func(*workloads.Plan) error { return nil })
		if err != nil {
			b.Fatal(err)
		}

		m.Conclude()
		if len(rec.Run.Outages) != 2*dayFaults {
			b.Fatalf("%d outages", len(rec.Run.Outages))
		}
	}

	var memory runtime.MemStats
	runtime.ReadMemStats(&memory)
	b.ReportMetric(float64(size)/1e6, "MB-file")
	b.ReportMetric(float64(memory.Sys)/1e6, "MB-memory")
}

func writeDay(b *testing.B, path string) (size int) {
	var file bytes.Buffer
	write := func(entry history.Entry) {
		if err := history.Write(&file, entry); err != nil {
			b.Fatal(err)
		}
	}

	plan := &workloads.Plan{Producers: make([]workloads.Producer, 1)}
	first := history.Entry{Setup: &history.Setup{Plan: plan, Subscribers: []history.Subscriber{{Group: "g", SeesWork: true}}}}
	for i := range dayClients * dayBrokers {
		first.Spans = append(first.Spans, history.Span{State: history.Served, Path: dayPath(i/dayBrokers, i), To: history.Never})
	}
	write(first)

	for second := range daySeconds {
		write(dayEntry(second))
	}
	write(history.Entry{Evidence: &history.Evidence{Backlogs: make([]history.Backlog, 1)}})

	if err := os.WriteFile(path, file.Bytes(), 0o600); err != nil {
		b.Fatal(err)
	}
	return file.Len()
}

// dayPath makes every second client a member with one queue of each broker.
func dayPath(client, broker int) history.Path {
	path := history.Path{Client: client, Broker: fmt.Sprint("broker-", broker%dayBrokers)}
	if client%2 == 1 {
		return history.Path{Consumes: true, Broker: path.Broker, Queue: int32(client)}
	}
	return path
}

func dayEntry(second int) history.Entry {
	dice := rand.New(rand.NewPCG(uint64(second), 0))
	now := time.Duration(second+1) * time.Second
	recently := func() time.Duration { return now - time.Duration(dice.IntN(1e8)) }

	entry := history.Entry{At: now, Sends: &history.Interval{From: now - time.Second, To: now}}
	for broker := range dayBrokers {
		entry.Sends.Sends = append(entry.Sends.Sends, history.Sends{
			Phase: "load", Group: "shop", Broker: dayPath(0, broker).Broker, LastAck: recently(),
			SendCount: history.SendCount{All: 5000 + dice.Int64N(500)},
		})
	}

	fault := second / (daySeconds / dayFaults)
	since := second % (daySeconds / dayFaults)
	began := time.Duration(second-since) * time.Second
	if since == 0 {
		entry.Event = &history.Event{Kind: history.Fault, Action: "kill", NotBefore: began, From: began, To: now}
	}

	// As in a run, a producer reports its span every second, and a queue at its beginning and its end.
	for client := range dayClients {
		last := 1 + client%30
		if since > last || (client%2 == 1 && since > 0 && since < last) {
			continue
		}

		from := began + time.Duration(client)*98_765
		span := history.Span{
			State: history.Failing, Path: dayPath(client, fault), From: from, To: recently(), LastProgress: from,
			NextProgress: history.Never, Failed: int64(10 * (since + 1)), LongestWait: now - recently(), LastAck: recently(),
		}
		if since == last {
			span.NextProgress = now
		}
		entry.Spans = append(entry.Spans, span)
	}
	return entry
}
