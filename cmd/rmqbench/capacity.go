package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/clientgo"
)

// capacityFlags are what the user asks of a search beside the workload.
type capacityFlags struct {
	run                runFlags
	slo                []string
	maxRate, tolerance string
	maxTime            time.Duration
	markdown           bool

	target, headroom  string // of the plan
	retention, outage string
	backlog           int64
}

func newCapacity(s *state) *cobra.Command {
	f := &capacityFlags{run: runFlags{repeat: 1}}
	cmd := &cobra.Command{
		Use:   "capacity WORKLOAD",
		Short: "Find the highest rate that meets objectives, and plan with it",
		Long: "Find the highest rate that meets objectives, and plan with it.\n\n" +
			"The search multiplies all arrival rates of the workload by one factor, so its shape stays.\n" +
			"Rates in the report are those of the phase that the objectives name. The search raises the\n" +
			"rate until an objective is missed, narrows the limit down, and confirms it with a longer run.\n" +
			"An objective is written like a threshold of a workload, or is `lag bounded`: the backlog does\n" +
			"not grow during the phase. Without --slo, the thresholds of the workload are the objectives.\n" +
			"A rate is also missed if the target refuses sends, or if the queue of unanswered sends grows.\n\n" +
			"The report names what ran out first. Its plan says how many brokers, how much disk and how much\n" +
			"memory a rate takes, and how long a backlog takes to drain. --resume continues a search, or\n" +
			"makes a new plan from a finished one.\n\n" +
			"Exit codes: 0 a rate was found, 1 the search was broken off, 2 wrong usage or input,\n" +
			"98 nothing could be measured, 99 no rate meets the objectives.",
		Example: "  rmqbench capacity flashsale.yaml --slo 'rush.send.p99<=20ms' --slo 'lost==0' --slo 'lag bounded'\n" +
			"  rmqbench capacity steady.yaml --driver wire --slo 'steady.send.p99<=5ms' --set scale=0.5 --target 200k/s --retention 72h\n" +
			"  rmqbench capacity my.yaml --profile external --set namesrv=10.0.0.1:9876 --max-rate 50k/s --slo 'send.p99<=50ms'",
		Args:              oneArgument("WORKLOAD, for example: rmqbench capacity flashsale.yaml"),
		ValidArgsFunction: completeWorkload,
		RunE:              func(cmd *cobra.Command, args []string) error { return s.capacity(cmd.Context(), args[0], f) },
	}
	flags := cmd.Flags()
	flags.StringArrayVar(&f.slo, "slo", nil, "`OBJECTIVE`, such as 'rush.send.p99<=20ms' or 'lag bounded'; may be repeated")
	flags.StringVar(&f.run.profile, "profile", profiles.DefaultName, "`NAME|FILE` of the target: one that rmqbench list names, or a file")
	flags.StringVar(&f.run.driver, "driver", clientgo.Name, "`NAME` of the driver: client-go (what applications see) or wire (what the broker does)")
	flags.StringArrayVar(&f.run.set, "set", nil, "`path=value`, as for run; scale=0.2 makes each step a fifth as long")
	flags.StringVar(&f.run.out, "out", "", "folder of the search (default results/runs/<UTC time>-<workload>-<profile>-capacity)")
	flags.StringVar(&f.run.data, "data", "", "`DIR` for the brokers' data: each run makes a new folder in it, and removes it afterwards (default TMPDIR)")
	flags.BoolVar(&f.run.resume, "resume", false, "continue the search in --out; a finished one only gets a new plan")
	flags.BoolVar(&f.run.dryRun, "dry-run", false, "check everything and print what would be run, and how long it takes; start nothing")
	flags.BoolVar(&f.run.json, "json", false, "write JSON, one object a line, the last one with the whole result")
	flags.BoolVar(&f.markdown, "markdown", false, "print Markdown")
	flags.BoolVarP(&f.run.quiet, "quiet", "q", false, "print only errors and the report")
	flags.StringVar(&f.maxRate, "max-rate", "", "highest `RATE` at any moment of a step; required for an external target")
	flags.DurationVar(&f.maxTime, "max-time", time.Hour, "start no step that would end later than this")
	flags.StringVar(&f.tolerance, "tolerance", "5%", "precision of the answer, as a `SHARE` of it")
	flags.StringVar(&f.target, "target", "", "`RATE` to plan for (default: the one that was found)")
	flags.StringVar(&f.headroom, "headroom", "30%", "`SHARE` of each broker that the plan leaves free")
	flags.StringVar(&f.retention, "retention", "72h", "`TIME` for which messages are kept, such as 7d, for the plan's disks")
	flags.Int64Var(&f.backlog, "backlog", 0, "`MESSAGES` in a backlog: the plan says how long they take to drain")
	flags.StringVar(&f.outage, "outage", "30m", "`TIME` for which all consumers are away: the plan says how long they take to catch up; 0 without --backlog skips the run that measures it")
	cmd.MarkFlagsMutuallyExclusive("json", "markdown", "dry-run")
	cmd.MarkFlagsMutuallyExclusive("resume", "dry-run")
	completeTarget(cmd)
	return cmd
}

// These are higher than any real rate or time, and low enough for the calculations of a plan.
const (
	mostTarget = 1e9
	mostTime   = 3653 * 86400 // seconds
)

// asked reads the questions to the plan.
func (f *capacityFlags) asked() (results.CapacityAsk, error) {
	ask := results.CapacityAsk{Backlog: float64(f.backlog)}
	var err error
	if f.target != "" {
		if ask.Target, err = workloads.ParseRate(f.target); err != nil || ask.Target <= 0 || ask.Target > mostTarget {
			return ask, flagMistake("target", f.target, err, "a rate above 0 and up to a billion a second, for example 200k/s")
		}
	}
	if ask.Headroom, err = workloads.ParseShare(f.headroom); err != nil || ask.Headroom < 0 || ask.Headroom > 0.95 {
		return ask, flagMistake("headroom", f.headroom, err, "a share from 0% to 95%")
	}
	if ask.Retention, err = workloads.ParseTime(f.retention); err != nil || ask.Retention == 0 || ask.Retention > mostTime {
		return ask, flagMistake("retention", f.retention, err, "a time above 0 and up to ten years")
	}
	if ask.Outage, err = workloads.ParseTime(f.outage); err != nil || ask.Outage > mostTime {
		return ask, flagMistake("outage", f.outage, err, "a time of up to ten years")
	}
	if f.backlog < 0 {
		return ask, errors.New("--backlog cannot be negative")
	}
	return ask, nil
}

// bounds reads the limits of the search.
func (f *capacityFlags) bounds() (maxRate, tolerance float64, err error) {
	if f.maxRate != "" {
		if maxRate, err = workloads.ParseRate(f.maxRate); err != nil || maxRate <= 0 {
			return 0, 0, flagMistake("max-rate", f.maxRate, err, "a rate above 0, for example 50k/s")
		}
	}
	if tolerance, err = workloads.ParseShare(f.tolerance); err != nil || tolerance < 0.005 || tolerance > 1 {
		return 0, 0, flagMistake("tolerance", f.tolerance, err, "a share from 0.5% to 100%")
	}
	if f.maxTime <= 0 {
		return 0, 0, errors.New("--max-time wants a time above 0, for example 1h")
	}
	return maxRate, tolerance, nil
}

func flagMistake(name, value string, err error, want string) error {
	if err != nil {
		return fmt.Errorf("--%s %s: %w", name, value, err)
	}
	return fmt.Errorf("--%s %s: want %s", name, value, want)
}

// capacity checks all that is asked for, searches, and reports.
func (s *state) capacity(ctx context.Context, workload string, f *capacityFlags) error {
	h, err := s.newHunt(workload, f)
	if err != nil {
		return err
	}
	if f.run.dryRun {
		return h.dryRun()
	}
	if err := h.open(); err != nil {
		return wrong(err)
	}
	h.stop = s.interruptible(ctx)
	defer h.stop.release()
	problem := h.search()
	if problem == nil {
		problem = h.drain()
	}
	if err := h.conclude(); err != nil {
		return failed(errors.Join(problem, err))
	}
	if problem != nil {
		return problem
	}
	return h.ending()
}
