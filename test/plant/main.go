// Command plant shows that the measuring code finds exactly the faults that are there. It runs the load engine
// with both drivers against an in-memory target with one known fault at a time, and prints what was planted
// beside what was reported.
//
//	go run ./test/plant              as text
//	go run ./test/plant -markdown    as in docs/measurements.md
//	go run ./test/plant -short       half as long
//
// It takes a few minutes and needs a quiet machine. Its exit status is 1 if a report differs from what was
// planted.
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"syscall"
)

func main() {
	markdown := flag.Bool("markdown", false, "print the tables in Markdown")
	short := flag.Bool("short", false, "run half as long, with half the rate")
	flag.Parse()
	slog.SetDefault(slog.New(slog.DiscardHandler))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	diffs, err := compare(ctx, *short, *markdown, os.Stdout, os.Stderr)
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "plant:", err)
		os.Exit(1)
	}
	for _, w := range diffs {
		fmt.Fprintln(os.Stderr, "differs:", w)
	}
	if len(diffs) > 0 {
		os.Exit(1)
	}
}
