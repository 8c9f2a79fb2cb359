// Command library runs a workload through the package runner, with a driver of its own.
//
//	go run . [WORKLOAD]
//
// Everything else has its default: the target is a name server and a broker in child processes, and the run is saved below
// results/runs.
package main

import (
	"context"
	"fmt"
	"log"
	"os"
	"os/signal"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/runner"
)

func main() {
	workload := "smoke"
	if len(os.Args) > 1 {
		workload = os.Args[1]
	}

	if err := run(workload); err != nil {
		log.Fatal(err)
	}
}

func run(workload string) error {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	defer stop()

	var counted counters
	job, err := runner.Prepare(ctx, runner.Options{Workload: workload, OwnDrivers: []driver.Spec{countingSpec(&counted)}})
	if err != nil {
		return err
	}

	record, err := job.Run(ctx, printer{})
	if err != nil {
		return err
	}

	ledger := record.Run.Ledger
	lost := record.Run.Count("", "lost") // has no number if the run could not check it
	fmt.Printf("The driver %s sent %d messages and received %d.\n", record.Run.Driver, counted.sent.Load(), counted.received.Load())
	fmt.Printf("The ledger has %d acknowledged, %d received and %s lost.\n", ledger.Acked, ledger.Received, lost)
	fmt.Printf("%s; the run is in %s\n", record.Run.Result(), record.Dir)
	return nil
}

// printer is a runner.Observer that prints the notes of a run.
type printer struct{}

func (printer) Note(text runner.Message)  { fmt.Println(text) }
func (printer) Progress(results.Snapshot) {}
