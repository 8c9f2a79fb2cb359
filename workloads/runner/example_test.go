package runner_test

import (
	"context"
	"fmt"
	"os"

	"rmqbench/refbroker"
	"rmqbench/workloads/runner"
)

// This example runs a tenth of smoke.yaml against a cluster inside the process.
func Example() {
	ctx := context.Background()
	cluster, err := refbroker.Start(ctx, refbroker.Config{})
	if err != nil {
		panic(err)
	}
	defer cluster.Stop()

	out, _ := os.MkdirTemp("", "run")
	defer os.RemoveAll(out)

	job, err := runner.Prepare(ctx, runner.Options{
		Workload: "smoke.yaml", Profile: "external", Driver: "wire", Out: out,
		Set: runner.ParseSettings("namesrv="+cluster.NameServer(), "scale=0.1", "maxDisk=99%"),
	})
	if err != nil {
		panic(err)
	}

	rec, err := job.Run(ctx, nil)
	if err != nil {
		panic(err)
	}

	fmt.Println("sent:", rec.Run.Ledger.Sent > 0, "lost:", rec.Run.Ledger.Lost)
	// Output: sent: true lost: 0
}
