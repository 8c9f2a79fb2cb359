package main

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/report"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver/clientgo"
	"rmqbench/workloads/driver/wire"
)

// runFlags are what the user asks of a run beside the workload.
type runFlags struct {
	profile, driver, out, data string
	set                        []string
	repeat                     int
	json, quiet, dryRun        bool
	brief                      bool // no live view and one line at the end: the run is part of something larger
	resume                     bool
	metrics                    string
	shard                      shardFlags
}

func newRun(s *state) *cobra.Command {
	f := &runFlags{}
	cmd := &cobra.Command{
		Use:   "run WORKLOAD",
		Short: "Run a workload against a target and report the results",
		Long: "Run a workload against a target and report the results.\n\n" +
			"WORKLOAD is a file, or the name of one in the library (see `rmqbench list`).\n" +
			"--set changes a value of the workload (phases.rush.arrivals.rate=5000/s), a setting of\n" +
			"the brokers that are started (broker.flushDiskType=SYNC_FLUSH), or the address of an\n" +
			"external target (namesrv=HOST:PORT, and cluster=NAME where it has several).\n\n" +
			"A target with access control needs accessKey=NAME, and the secret key of that user in the\n" +
			"environment variable " + envSecret + ", because all users of a machine can read its command lines.\n" +
			"tls=true connects with TLS; tlsCA=FILE verifies the target's certificates.\n\n" +
			"Several generators make one load together with --shard INDEX/COUNT and the same --start;\n" +
			"in the pods of a Kubernetes Indexed Job, --shards COUNT is enough. `rmqbench merge` then\n" +
			"merges their runs. --resume continues a series of --repeat that was broken off.\n\n" +
			"Several targets or drivers, separated by commas, take turns and are compared.\n\n" +
			"Ctrl-C ends the run cleanly and keeps what was measured; a second Ctrl-C ends it at once.",
		Example: "  rmqbench run flashsale.yaml\n" +
			"  rmqbench run flashsale.yaml --profile java-single --driver wire\n" +
			"  rmqbench run my.yaml --profile external --set namesrv=10.0.0.1:9876\n" +
			"  rmqbench run my.yaml --profile external --set namesrv=10.0.0.1:9876 --set accessKey=bench --set tls=true\n" +
			"  rmqbench run steady.yaml --set broker.flushDiskType=SYNC_FLUSH --repeat 3\n" +
			"  rmqbench run failover.yaml --profile go-controller,java-controller --repeat 10 --out failover --resume\n" +
			"  rmqbench run flashsale.yaml --dry-run\n" +
			"  START=$(date -u -d '+3 minutes' +%Y-%m-%dT%H:%M:%SZ)   # once, for all shards\n" +
			"  rmqbench run my.yaml --profile external --set namesrv=10.0.0.1:9876 --shard 0/4 --start $START",
		Args:              oneArgument("WORKLOAD, for example: rmqbench run flashsale.yaml"),
		ValidArgsFunction: completeWorkload,
		RunE:              func(cmd *cobra.Command, args []string) error { return s.run(cmd.Context(), args[0], f) },
	}
	flags := cmd.Flags()
	commaVar(flags, &f.profile, "profile", profiles.DefaultName, "`NAME|FILE` of the target: one that rmqbench list names, or a file; several with commas take turns")
	commaVar(flags, &f.driver, "driver", clientgo.Name, "`NAME` of the driver: client-go (what applications see) or wire (what the broker does), or both with a comma")
	flags.StringArrayVar(&f.set, "set", nil, "`path=value`; may be repeated")
	flags.IntVar(&f.repeat, "repeat", 1, "run it `N` times, each on a fresh target")
	flags.StringVar(&f.out, "out", "", "folder of the run (default results/runs/<UTC time>-<workload>-<profile>)")
	flags.StringVar(&f.data, "data", "", "`DIR` for the brokers' data: each run makes a new folder in it, and removes it afterwards (default TMPDIR)")
	flags.BoolVar(&f.json, "json", false, "write JSON, one object a line, the last one with the whole result")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print only errors and, at the end, one line with the verdict")
	flags.BoolVar(&f.dryRun, "dry-run", false, "check everything and print what would be done; start nothing")
	flags.BoolVar(&f.resume, "resume", false, "continue the series in --out: keep its complete runs, and make the missing ones")
	flags.StringVar(&f.metrics, "metrics", "", "serve the live run to Prometheus at `ADDR`, for example 127.0.0.1:9464, or port 0 for a free one")
	f.shard.register(flags)
	completeTarget(cmd)
	return cmd
}

// job is a run whose flags, workload and target have been checked.
type job struct {
	flags   *runFlags
	plan    *workloads.Plan
	profile *profiles.Profile
	sets    sets
	access  wire.Access // of every client to the target
	part    part
	left    []string // sentences on what the run cannot do here
}

// warms reports whether the target gets load before a run: see warmUp.
func (j *job) warms() bool { return inJava(j.profile) && !j.profile.Java.Cold }

// inJava reports whether some node of a profile is one of Java's.
func inJava(p *profiles.Profile) bool { return p.Java.Version != "" }

// run checks all that is asked for before anything is touched, then runs it.
func (s *state) run(ctx context.Context, workload string, f *runFlags) error {
	if f.several() {
		return s.runTurns(ctx, workload, f)
	}
	j, err := s.job(workload, f)
	if err != nil {
		return err
	}
	if f.dryRun {
		return s.dryRun(j)
	}
	kept, err := f.kept(j.record())
	if err != nil {
		return wrong(err)
	}
	scraped, err := s.metricsFor(f)
	if err != nil {
		return wrong(err)
	}
	stop := s.interruptible(ctx)
	defer stop.release()
	worst := repeat(stop, f.repeat, func(i int) error {
		if kept[i] {
			return s.keep(f, f.folder(i))
		}
		return (&attempt{s: s, job: j, stop: stop, out: f.folder(i), metrics: scraped}).do()
	})
	if err := scraped.close(); err != nil && worst == nil {
		return failed(err)
	}
	return worst
}

// job checks flags, workload and target, and that they go together.
func (s *state) job(workload string, f *runFlags) (*job, error) {
	if err := f.check(); err != nil {
		return nil, wrong(err)
	}
	sets, err := splitSets(f.set, isExternal(f.profile))
	if err != nil {
		return nil, wrong(err)
	}
	plan, err := workloads.Load(workload, workloads.Options{Set: sets.workload, CheckSQL: checkSQL})
	if err != nil {
		return nil, s.badWorkload(err, f.json)
	}
	profile, err := sets.profile(f.profile)
	if err != nil {
		return nil, wrong(err)
	}
	if profile.Access.CA != "" && f.driver == clientgo.Name {
		return nil, wrong(errors.New("tlsCA: the driver client-go does not verify certificates; leave tlsCA out, or use --driver wire"))
	}
	unchecked := s.checkSettings(profile, plan, sets)
	if unchecked != nil && !errors.Is(unchecked, javadist.ErrNoJava) { // without jars no Java node starts either
		return nil, unchecked
	}
	access, err := s.access(profile, brokerOverrides(plan, sets))
	if err != nil {
		return nil, wrong(err)
	}
	left, err := serves(plan, profile, f.driver)
	if err != nil {
		return nil, err
	}
	if unchecked != nil && f.dryRun {
		left = append(left, unchecked.Error())
	}
	mine, err := f.shard.part(s.getenv, time.Now(), plan, profile)
	if err != nil {
		return nil, wrong(err)
	}
	if mine.Of > 1 && f.repeat > 1 {
		return nil, wrong(errors.New("--repeat is for one generator: shards would begin all runs but the first at another moment"))
	}
	if !mine.Start.IsZero() && f.repeat > 1 {
		return nil, wrong(errors.New("--start is for one run: the next of --repeat would miss it; start them one by one, or leave --start out"))
	}
	return &job{flags: f, plan: plan, profile: profile, sets: sets, access: access, part: mine, left: left}, nil
}

// check refuses flags with useless values, or that exclude each other.
func (f *runFlags) check() error {
	switch {
	case drivers[f.driver] == nil:
		return fmt.Errorf("there is no driver %q: want %s", f.driver, strings.Join(slices.Sorted(maps.Keys(drivers)), " or "))
	case f.repeat < 1:
		return errors.New("--repeat wants a number of 1 or more")
	case f.resume && (f.out == "" || f.repeat < 2):
		return errors.New("--resume goes on with a series: add --repeat N and the --out of the series")
	case f.metrics != "" && !isAddress(f.metrics):
		return fmt.Errorf("--metrics %s: want HOST:PORT, for example 127.0.0.1:9464", f.metrics)
	case isFile(f.data):
		return fmt.Errorf("--data %s is a file; name a folder on the disk that brokers are to use", f.data)
	}
	return nil
}

// isAddress reports whether a server could listen on the address; the port may be a name.
func isAddress(text string) bool {
	_, port, err := net.SplitHostPort(text)
	if err == nil {
		_, err = net.LookupPort("tcp", port)
	}
	return err == nil
}

func isFile(path string) bool {
	info, err := os.Stat(path)
	return path != "" && err == nil && !info.IsDir()
}

// metricsFor starts the endpoint of --metrics; it returns nil without that flag.
func (s *state) metricsFor(f *runFlags) (*metrics, error) {
	if f.metrics == "" {
		return nil, nil
	}
	m, err := serveMetrics(f.metrics)
	if err == nil && !f.quiet {
		s.say("Metrics: http://%s/metrics\n", m.address)
	}
	return m, err
}

// folder returns where the i-th run goes, "" for a name chosen by time.
func (f *runFlags) folder(i int) string {
	if f.out == "" || f.repeat == 1 {
		return f.out
	}
	return filepath.Join(f.out, strconv.Itoa(i+1))
}

// keep counts a run of the series that was there, and makes its report if the
// generator died before that.
func (s *state) keep(f *runFlags, dir string) error {
	rec, err := results.Open(dir)
	if err != nil {
		return failed(err)
	}
	if _, err := os.Stat(filepath.Join(dir, results.ReportFile)); err != nil {
		if _, err := report.Save(rec, s.language()); err != nil {
			return failed(err)
		}
	}
	told, err := s.tell(f, rec)
	if err != nil {
		return failed(err)
	}
	if !told {
		s.say("%s is complete and is kept.\n", dir)
	}
	return ending(&rec.Run)
}

// repeat makes the runs one after the other and returns the worst ending. A run
// that fails or is interrupted is the last; one that is invalid or over a
// threshold is not.
func repeat(stop *interrupts, times int, next func(i int) error) (worst error) {
	for i := range times {
		err := next(i)
		worst = worse(worst, err)
		if isBroken(err) || err != nil && stop.ctx.Err() != nil {
			break
		}
	}
	return worst
}
