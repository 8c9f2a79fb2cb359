package main

import (
	"context"
	"os"
	"path/filepath"
	"time"

	"rmqbench/profiles"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
)

// startEcho starts the limit for sends, which acknowledges them without storing.
func startEcho(ctx context.Context, b *bench) (*target, error) { return startLimit(ctx, b, "echo") }

// serveLimit runs a server for startLimit until its standard input ends.
func serveLimit(kind string) error {
	serve := map[string]func() (address string, err error){"forwarder": serveForwarder, "grpc": serveGRPCLimit}[kind]
	if serve == nil {
		return calibrate.ServeEcho(os.Stdin, os.Stdout)
	}

	address, err := serve()
	if err != nil {
		return err
	}
	return calibrate.AnnounceEcho(address, os.Stdin, os.Stdout)
}

// startLimit starts a server that does none of a broker's work, as a separate process. serveLimit has the kinds.
func startLimit(ctx context.Context, b *bench, kind string) (*target, error) {
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}

	echo, err := calibrate.StartEcho(ctx, []string{self, "limit", kind})
	if err != nil {
		return nil, err
	}

	t := &target{name: limitName, bench: b, stopLimit: echo.Close}
	t.broker = profiles.Node{Name: limitName, Address: echo.Address, PID: echo.PID()}
	if err := t.connect([]string{echo.Address}); err != nil {
		echo.Close()
		return nil, err
	}

	return t, nil
}

// bareDisk is the upper limit for SYNC_FLUSH: a loop of pwrite and fdatasync without a broker. Each write holds
// the records of all requests in flight, like a perfect group commit. The file is written in advance, because
// growing a file costs more.
func bareDisk(_ context.Context, b *bench) (*target, error) {
	f, err := os.Create(filepath.Join(b.dir, "disk"))
	if err != nil {
		return nil, err
	}
	return &target{name: limitName, bench: b, disk: f, stopLimit: func() { f.Close() }}, nil
}

// measureDisk measures the bare disk's equivalent of a load.
func (t *target) measureDisk(ctx context.Context, l load) (sample, error) {
	record := protocol.Message{Topic: benchTopic, Body: make([]byte, l.size), Properties: "WAIT\x01true\x02"}
	inFlight := l.conns * l.window * max(1, l.batch)
	var c results.Calibration
	err := calibrate.MeasureSyncs(ctx, t.disk, int64(inFlight*record.Size()), t.bench.duration, &c)
	p50 := time.Duration(c.SyncP50) * time.Microsecond
	p99 := time.Duration(c.SyncP99) * time.Microsecond
	return sample{Value: c.SyncsPerSec * float64(inFlight), P50: p50, P99: p99}, err
}
