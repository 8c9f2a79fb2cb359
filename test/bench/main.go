// Command bench compares refbroker with Java's broker on one machine, in interleaved rounds, and prints medians
// and ratios as a table.
//
//	go run ./test/bench                          every row
//	go run ./test/bench -list                    list the rows
//	go run ./test/bench -rows 'sync*,pull-cold'  some of them
//	go run ./test/bench -rounds 5 -turn 10s      longer
//	go run ./test/bench page -only flashsale     run workloads too, and update docs/java.md
//	go run ./test/bench brokers                  compare with other systems, and update docs/brokers.md
//
// Loads are closed loops over the wire driver: every connection keeps a fixed number of requests in flight.
// That measures the capacity of a broker, not the latency that its users would see, which rmqbench measures.
//
// The rows for memory and for a cold page cache need Linux.
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"strings"
	"syscall"
	"time"
)

// options are the flags.
type options struct {
	rows     string
	list     bool
	rounds   int
	duration time.Duration
	warm     time.Duration
	java     []string // versions
	old      string   // commit
	binary   bool
	dir      string
	markdown bool

	loadBefore float64 // load average before the run
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == "limit" {
		os.Exit(runLimit())
	}
	slog.SetDefault(slog.New(slog.DiscardHandler))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	if len(os.Args) > 1 && os.Args[1] == "brokers" {
		err = runBrokers(ctx, os.Args[2:])
	} else {
		err = run(ctx, parse())
	}
	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func parse() options {
	var o options
	flag.StringVar(&o.rows, "rows", "", "which rows, names or patterns separated by commas")
	flag.BoolVar(&o.list, "list", false, "list the rows and exit")
	flag.IntVar(&o.rounds, "rounds", 3, "how often each broker is measured at each row")
	flag.DurationVar(&o.duration, "turn", 3*time.Second, "duration of one measurement, for rows that have no fixed amount of work")
	flag.DurationVar(&o.warm, "warm", time.Minute, "longest warm-up of a Java broker for one row")
	java := flag.String("java", "5.3.3,5.5.0", "versions of the Java broker, separated by commas; empty: none")
	flag.StringVar(&o.old, "old", "", "also measure the refbroker of this commit")
	flag.BoolVar(&o.binary, "binary", false, "send binary headers instead of JSON")
	flag.StringVar(&o.dir, "dir", "", "directory for the brokers' data, on the disk to be measured (default: TMPDIR)")
	flag.BoolVar(&o.markdown, "markdown", false, "print the table as Markdown")
	flag.Parse()
	o.java = strings.FieldsFunc(*java, func(r rune) bool { return r == ',' })
	return o
}

func run(ctx context.Context, o options) error {
	chosen, err := choose(stages, o.rows)
	if err != nil {
		return err
	}
	if o.list {
		listRows(os.Stdout, chosen)
		return nil
	}
	began := time.Now()
	b, err := newBench(ctx, o)
	if err != nil {
		return err
	}
	defer os.RemoveAll(b.dir) //nolint:errcheck // temporary
	var lines []line
	for i := range chosen {
		more, err := b.runStage(ctx, &chosen[i])
		lines = append(lines, more...)
		if err != nil {
			printTable(os.Stdout, o, lines) // the rows measured so far
			return fmt.Errorf("%s: %w", chosen[i].name, err)
		}
	}
	printTable(os.Stdout, o, lines)
	fmt.Fprintf(os.Stderr, "total time: %s\n", time.Since(began).Round(time.Second))
	return nil
}
