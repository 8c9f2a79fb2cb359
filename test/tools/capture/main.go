// Command capture records golden frames of RocketMQ's remoting protocol. It starts a Java name server and
// broker, each behind a recording proxy, sends traffic from the Java client, mqadmin, client-go and itself, and
// writes one frame of each kind to the test data of package protocol.
//
//	go run ./test/tools/capture [-out refbroker/protocol/testdata/golden] [-log FILE]
//
// It uses the same jars as the profile java-single, needs Java 17 or later, and takes about five minutes. The
// broker listens on 127.0.0.1 and advertises 127.0.0.2, where its proxy is, so that clients which look it up go
// through the proxy too. On macOS that address has to be added to lo0 first.
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"path/filepath"

	"rmqbench/profiles/javadist"
)

func main() {
	log := flag.String("log", os.DevNull, "file for what the programs print")
	out := flag.String("out", "refbroker/protocol/testdata/golden", "directory for the frames; its old frames are removed")
	flag.Parse()
	if flag.NArg() > 0 {
		flag.Usage()
		os.Exit(2)
	}

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	if err := capture(ctx, *log, *out); err != nil {
		slog.Error("capture failed", "err", err)
		os.Exit(1)
	}
}

// capture runs one session with each header encoding of the Java side and
// writes what it recorded.
func capture(ctx context.Context, logFile, out string) error {
	dist, err := javadist.Find(ctx)
	if err != nil {
		return err
	}

	work, err := os.MkdirTemp("", "capture")
	if err != nil {
		return err
	}
	defer os.RemoveAll(work)

	log, err := os.Create(logFile)
	if err != nil {
		return err
	}
	defer log.Close()

	rec := newRecorder(work)
	sessions := []*session{
		{encoding: "JSON"},
		{encoding: "ROCKETMQ", settings: "enabledAppendPropCRC=true\nforceRegister=false\nuseServerSideResetOffset=false\n"},
	}
	for _, s := range sessions {
		s.dist = dist
		s.work = filepath.Join(work, s.encoding)
		s.log = log
		s.rec = rec
		if err := s.run(ctx); err != nil {
			return fmt.Errorf("session with %s headers: %w", s.encoding, err)
		}
	}

	return rec.write(out)
}
