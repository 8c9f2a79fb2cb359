// Command bugs runs chaos.yaml and upgrade.yaml against released bugs of Apache RocketMQ and against current clusters, and
// writes the tables of docs/internals/bugs.md. Run it in the repository's root:
//
//	go run ./test/tools/bugs -rmqbench bin/rmqbench
//
// The result of each run is saved in docs/internals/bugs.json. The command makes only the runs that this file lacks, so it
// resumes, also on another machine. To repeat a run, delete its entry and its files below -out.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"slices"
	"strconv"
	"strings"
	"syscall"

	"golang.org/x/sync/errgroup"
)

const (
	pagePath   = "docs/internals/bugs.md"
	recordPath = "docs/internals/bugs.json"
)

func main() {
	r := new(runner)
	flag.StringVar(&r.program, "rmqbench", "bin/rmqbench", "the `program` to test")
	flag.StringVar(&r.out, "out", "results/runs/bugs", "the `directory` of the runs")
	flag.BoolVar(&r.onlyReads, "table", false, "write the tables of the finished runs, and make no run")
	only := flag.String("only", "", "the `issues` and profiles to try, with commas between them; default: all")
	parallel := flag.Int("parallel", 2, "how many clusters run at once; each Java broker needs most of a core")
	flag.Parse()

	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	err := update(ctx, r, *only, *parallel)
	stop()

	if err != nil {
		fmt.Fprintln(os.Stderr, "bugs:", err)
		os.Exit(1)
	}
}

// update makes the missing runs that only selects, and then writes the tables from all results.
func update(ctx context.Context, r *runner, only string, parallel int) error {
	known, aside, err := parseBugLists()
	if err != nil {
		return err
	}
	if r.record, err = readRecord(recordPath); err != nil {
		return err
	}

	jobs := map[string][]func(){} // by issue or profile
	var order []string
	addJob := func(name string, job func()) {
		if jobs[name] == nil {
			order = append(order, name)
		}
		jobs[name] = append(jobs[name], job)
	}

	run := func(t trial) (result, bool) { return r.run(ctx, t) }
	for _, b := range slices.Concat(known, aside) {
		addJob(strconv.Itoa(b.Issue), func() {
			if !b.judge(r.lookUp).isFound { // one workload is enough
				b.judge(run)
			}
		})
	}
	for _, profile := range currentProfiles {
		for _, t := range trialsOfCluster(profile) {
			addJob(profile, func() { run(t) })
		}
	}

	if only != "" {
		order = strings.Split(only, ",")
	}
	if i := slices.IndexFunc(order, func(name string) bool { return jobs[name] == nil }); i >= 0 {
		return fmt.Errorf("-only: %q is neither a listed issue nor one of %s", order[i], strings.Join(currentProfiles, ", "))
	}

	var running errgroup.Group
	running.SetLimit(max(1, parallel))
	for _, name := range order {
		for _, job := range jobs[name] {
			running.Go(func() error {
				job()
				return nil
			})
		}
	}
	_ = running.Wait() // the runner collects the errors

	page, err := os.ReadFile(pagePath)
	if err != nil {
		return err
	}
	if page, err = replaceTables(page, r.record, known, aside); err != nil {
		return err
	}
	return errors.Join(r.err, os.WriteFile(pagePath, page, 0o644))
}
