// Command plant shows that the measuring code finds exactly the faults that are there. It runs the load engine
// with every driver against an in-memory target with one known fault at a time, and prints what was planted
// beside what was reported.
//
//	go run ./test/plant              as text
//	go run ./test/plant -markdown    as in docs/internals/measurements.md
//	go run ./test/plant -short       half as long
//
// It takes a few minutes and needs a quiet machine. Its exit status is 1 if a report differs from what was planted.
package main

import (
	"context"
	"flag"
	"fmt"
	"log/slog"
	"os"
	"os/signal"
	"slices"
	"syscall"
	"time"

	"rmqbench/report/compare"

	"rmqbench/results"
)

func main() {
	markdown := flag.Bool("markdown", false, "print the tables in Markdown")
	short := flag.Bool("short", false, "run half as long, with half the rate")
	flag.Parse()
	slog.SetDefault(slog.New(slog.DiscardHandler))

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	diffs, err := compareDrivers(ctx, remotingDrivers, *short, *markdown)
	if err == nil {
		var more []string
		more, err = compareDrivers(ctx, grpcDrivers, *short, *markdown)
		diffs = append(diffs, more...)
	}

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

// none marks an empty cell.
const none = "–"

// timeTries bounds the runs of a latency scenario on a noisy machine.
const timeTries = 5

// compareDrivers runs every scenario with two drivers, prints the tables, and returns the differences from what was planted.
func compareDrivers(ctx context.Context, drivers []string, short, markdown bool) (diffs []string, err error) {
	a, b := drivers[0], drivers[1]
	times := compare.Table{{
		"planted", "", "calculated", a + ", from intended", a + ", from call", b + ", from intended", b + ", from call",
		"closed loop, " + a, "closed loop, " + b,
	}}
	counts := compare.Table{{"planted", "", a + ": planted", "reported", "named", b + ": planted", "reported", "named"}}
	for _, s := range slices.Concat(latencyScenarios(short), delayScenarios(), countScenarios(), consistencyScenarios()) {
		rows, differs, err := s.rows(ctx, drivers)
		if err != nil {
			return nil, err
		}

		if s.op != "" {
			times = append(times, rows...)
		} else {
			counts = append(counts, rows...)
		}

		diffs = append(diffs, differs...)
	}

	format := compare.Table.Text
	if markdown {
		format = compare.Table.Markdown
	}

	_, err = fmt.Printf("%s\n%s\n", format(times), format(counts))
	return diffs, err
}

// rows measures one fault with each driver and makes its rows of the table.
func (s *scenario) rows(ctx context.Context, drivers []string) (rows [][]string, diffs []string, err error) {
	rows = s.leadingCells()
	tries := 1
	if s.op != "" {
		tries = timeTries
	}

	for _, name := range drivers {
		r, err := s.quietest(ctx, name, tries)
		if err != nil {
			return nil, nil, err
		}

		fmt.Fprintf(os.Stderr, "%s, %s: longest stall of the machine: %s\n", s.name, name, r.stall)

		for _, w := range s.diff(r) {
			diffs = append(diffs, fmt.Sprintf("%s, %s: %s", s.name, name, w))
		}

		if s.check != "" {
			rows[0] = append(rows[0], s.consistencyCells(r)...)
			continue
		}
		if s.op == "" {
			rows[0] = append(rows[0], s.plantedCell(&r.truth), fmt.Sprint(s.count(&r.run.Ledger)), s.namedCell(r))
			continue
		}

		intended, call, err := r.latencies(s.op)
		if err != nil {
			return nil, nil, err
		}

		s.addCells(rows, intended, call)
	}

	if s.op == "" {
		return rows, diffs, nil
	}
	return rows, diffs, s.addClosed(ctx, drivers, rows)
}

// leadingCells returns the leading cells: one row, or one for each percentile.
func (s *scenario) leadingCells() [][]string {
	if s.op == "" {
		return [][]string{{s.name, s.planted}}
	}

	rows := make([][]string, len(s.percentiles))
	for i, f := range s.percentiles {
		rows[i] = []string{"", f.name, millis(f.want)}
	}

	rows[0][0] = s.name + ": " + s.planted
	return rows
}

// addClosed adds what a closed loop measures of the same fault.
func (s *scenario) addClosed(ctx context.Context, drivers []string, rows [][]string) error {
	for _, name := range drivers {
		l := &results.Latency{}
		if s.op == results.OpSend {
			fmt.Fprintf(os.Stderr, "%s, closed loop over %s\n", s.name, name)
			var err error
			if l, err = s.closedLoop(ctx, name); err != nil {
				return err
			}
		}

		s.addCells(rows, l)
	}

	return nil
}

// addCells appends each percentile of each latency to its row.
func (s *scenario) addCells(rows [][]string, of ...*results.Latency) {
	for i, f := range s.percentiles {
		for _, l := range of {
			cell := none
			if v := l.At(f.name); v != nil {
				cell = millis(time.Duration(*v) * time.Microsecond)
			} else if l.Count > 0 {
				cell = "too few samples"
			}
			rows[i] = append(rows[i], cell)
		}
	}
}

// plantedCell is the number of messages to find. For swaps it includes those that the client reordered.
func (s *scenario) plantedCell(b *groundTruth) string {
	if by := len(b.Reordered) - len(b.Planted); s.fault.anomaly == swap && by > 0 {
		return fmt.Sprintf("%d, and %d by the client", len(b.Planted), by)
	}
	return fmt.Sprint(len(b.Planted))
}

func (s *scenario) namedCell(r *report) string {
	switch {
	case s.kind == "":
		return none
	case len(s.diffViolations(r)) == 0:
		return "exact"
	}
	return "wrong"
}

func millis(d time.Duration) string { return fmt.Sprintf("%.1f ms", float64(d.Microseconds())/1000) }
