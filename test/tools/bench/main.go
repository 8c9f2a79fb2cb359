// Command bench compares refbroker with Java's broker on one machine, in interleaved rounds. For each row it prints the
// medians of the rate and of the brokers' CPU time per message, refbroker's lead, and whether that meets the target.
//
//	go run ./test/tools/bench                                     every row, except the long ones
//	go run ./test/tools/bench -list                               list the rows
//	go run ./test/tools/bench -rows 'async-*' -java '' -old HEAD  some rows, against the last commit instead of Java
//	go run ./test/tools/bench -rows async-1 -pprof bin/profiles   save CPU and heap profiles of refbroker
//	go run ./test/tools/bench page                                measure what docs/bench.json lacks, and generate its page
//	go run ./test/tools/bench page -rows sync-1                   measure the stage of that row again
//	go run ./test/tools/bench brokers                             compare all systems, for docs/brokers.md and docs/java.md
//	go run ./test/tools/bench java                                the same for refbroker and RocketMQ only, for docs/java.md
//
// A stage is a setup of the brokers, and a row is a load on it, at which each target is measured once in each round. Most loads
// are closed loops: every connection keeps a fixed number of requests in flight. That measures the capacity of a broker,
// not the latency that its users would see, which the rows of whole workloads measure.
//
// CPU time, memory, a cold page cache and the bound on disk space need Linux.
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
	duration time.Duration // of a measurement
	warm     time.Duration
	java     []string // versions
	old      string   // commit
	binary   bool
	pprof    string // directory
	dir      string
	huge     int64 // messages
}

func main() {
	slog.SetDefault(slog.New(slog.DiscardHandler))
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	var err error
	switch {
	case len(os.Args) > 2 && os.Args[1] == "limit":
		err = serveLimit(os.Args[2])
	case len(os.Args) > 1 && os.Args[1] == "brokers":
		err = runComparison(ctx, os.Args[2:], brokersPage, javaPage)
	case len(os.Args) > 1 && os.Args[1] == "java":
		err = runComparison(ctx, os.Args[2:], javaPage)
	case len(os.Args) > 1 && os.Args[1] == "page":
		err = publish(ctx, parse(os.Args[2:]))
	default:
		err = run(ctx, parse(os.Args[1:]))
	}
	if err != nil && ctx.Err() != nil {
		err = fmt.Errorf("interrupted: %w", err)
	}

	stop()
	if err != nil {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

// parse returns the options, or exits with code 2.
func parse(args []string) options {
	var o options
	flags := flag.NewFlagSet("bench", flag.ExitOnError)
	flags.StringVar(&o.rows, "rows", "", "which rows, names or patterns separated by commas (default: all but the long ones)")
	flags.BoolVar(&o.list, "list", false, "list the rows and exit")
	flags.IntVar(&o.rounds, "rounds", 5, "how often each broker is measured at each row; a ratio needs 5")
	flags.DurationVar(&o.duration, "duration", 2*time.Second,
		"duration of one measurement, for rows that have no fixed amount of work")
	flags.DurationVar(&o.warm, "warm", 10*time.Minute, "longest warm-up of a Java broker for one row")
	java := flags.String("java", "5.3.3,5.5.0", "versions of the Java broker, separated by commas; empty: none")
	flags.StringVar(&o.old, "old", "", "also measure the refbroker of this `commit`")
	flags.BoolVar(&o.binary, "binary", false, "send binary headers instead of JSON")
	flags.StringVar(&o.pprof, "pprof", "",
		"save the profiles of each measurement of refbroker in this `directory`; it costs some CPU time")
	flags.StringVar(&o.dir, "dir", "", "directory for the brokers' data, on the disk to be measured (default: TMPDIR)")
	flags.Int64Var(&o.huge, "huge", hugeMessages, "number of `messages` in the huge backlog")
	_ = flags.Parse(args) // exits after an error
	if flags.NArg() > 0 || o.rounds < 1 || o.duration <= 0 || o.huge < 1 {
		fmt.Fprintln(os.Stderr, "bench: want only flags, and positive values for -rounds, -duration and -huge; -h lists them")
		os.Exit(2)
	}

	o.java = strings.FieldsFunc(*java, func(r rune) bool { return r == ',' })
	return o
}

// run measures the chosen rows and prints them, after an error those that it has measured.
func run(ctx context.Context, o options) error {
	if o.list {
		listRows(os.Stdout, stages)
		return nil
	}

	chosen, err := choose(stages, o.rows)
	if err != nil {
		return err
	}

	began := time.Now()
	b, err := newBench(ctx, o)
	if err != nil {
		return err
	}
	defer b.close()

	var lines []line
	for i := 0; i < len(chosen) && err == nil; i++ {
		var more []line
		if more, err = b.runStage(ctx, &chosen[i]); err != nil {
			err = fmt.Errorf("%s: %w", chosen[i].name, err)
		}
		lines = append(lines, more...)
	}

	headers := map[bool]string{false: "JSON", true: "binary"}[o.binary]
	fmt.Printf("\nMedians of %d interleaved rounds of %s, with %s headers, after %s in all.\n%s\n%s",
		o.rounds, o.duration, headers, time.Since(began).Round(time.Second), legend, formatResults(lines))
	return err
}
