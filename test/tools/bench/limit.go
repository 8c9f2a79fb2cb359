package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/calibrate"
)

// startLimit starts the echo server, which acknowledges without storing, as a separate process.
func startLimit(ctx context.Context, b *bench) (*target, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	echo, err := calibrate.StartEcho(ctx, []string{self, "limit"})
	if err != nil {
		return nil, err
	}
	t := &target{name: limitName, bench: b, stopLimit: echo.Close}
	if err := t.connect([]string{echo.Address}); err != nil {
		echo.Close()
		return nil, err
	}
	return t, nil
}

// runLimit runs the echo server until standard input ends.
func runLimit() int {
	if err := calibrate.ServeEcho(os.Stdin, os.Stdout); err != nil {
		fmt.Fprintln(os.Stderr, "limit:", err)
		return 1
	}
	return 0
}

// diskFileSize is the size of the file that bareDisk overwrites repeatedly.
const diskFileSize = 256 << 20

// bareDisk is the upper limit for SYNC_FLUSH: a loop of pwrite and fdatasync without a broker. Each write holds
// the records of all requests in flight, like a perfect group commit. The file is written in advance, because
// growing a file costs more.
func bareDisk(_ context.Context, b *bench) (*target, error) {
	f, err := os.Create(filepath.Join(b.dir, "disk"))
	if err != nil {
		return nil, err
	}
	t := &target{name: limitName, bench: b, stopLimit: func() { f.Close(); os.Remove(f.Name()) }}
	zeros := make([]byte, 1<<20)
	for at := int64(0); at < diskFileSize && err == nil; at += int64(len(zeros)) {
		_, err = f.WriteAt(zeros, at)
	}
	if err = errors.Join(err, f.Sync()); err != nil {
		t.stopLimit()
		return nil, err
	}
	at := int64(0)
	t.measureLimit = func(ctx context.Context, l load, length time.Duration) (sample, error) {
		inFlight := l.conns * l.window * max(1, l.batch)
		buf := make([]byte, inFlight*recordSize(l.size))
		for i := range buf {
			buf[i] = byte(i * 7)
		}
		hist, syncs := newHistogram(), 0
		began := time.Now()
		for time.Since(began) < length && ctx.Err() == nil {
			one := time.Now()
			if at+int64(len(buf)) > diskFileSize {
				at = 0
			}
			if _, err := f.WriteAt(buf, at); err != nil {
				return sample{}, err
			}
			if err := syncData(f); err != nil {
				return sample{}, fmt.Errorf("fdatasync: %w", err)
			}
			at += int64(len(buf))
			syncs++
			hist.RecordValue(int64(time.Since(one))) //nolint:errcheck // a minute is more than a sync may take
		}
		s := sample{Value: float64(syncs*inFlight) / time.Since(began).Seconds()}
		s.setLatency(hist)
		return s, ctx.Err()
	}
	return t, nil
}

// recordSize returns the size of a benchmark message in the commit log.
func recordSize(body int) int {
	m := protocol.Message{Topic: benchTopic, Body: make([]byte, body), Properties: "WAIT\x01true\x02"}
	return m.Size()
}
