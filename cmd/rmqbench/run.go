package main

import (
	"cmp"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/results/export"
	"rmqbench/workloads/calibrate"
	"rmqbench/workloads/runner"
)

// runFlags are the flags of `run`, some of which `compare` and `capacity` share.
type runFlags struct {
	profile, driver, out, data string
	set                        setting.List
	repeat                     int
	json, quiet, dryRun        bool
	resume, pprof              bool
	metrics                    string
	page                       runPage
	fleet                      *fleetFlags // shared by the copies of a comparison's workloads
}

func newRun(s *state) *cobra.Command {
	f := &runFlags{}
	cmd := &cobra.Command{
		Use:   "run [WORKLOAD]",
		Short: "Run a workload against a cluster and report the results",
		Long: "Run a workload against a cluster and report the results.\n\n" +
			"WORKLOAD is a file, also one of the OpenMessaging Benchmark, or a name from `rmqbench list`.\n" +
			"Without one, --rate, --duration and --size describe the load of one producer and one consumer.\n\n" +
			"The cluster is started for the run, unless --namesrv, --endpoint or " + envNameServers + " give the\n" +
			"address of a running cluster. --set overrides a value of the workload\n" +
			"(phases.rush.arrivals.rate=5000/s), a setting of the started brokers\n" +
			"(broker.flushDiskType=SYNC_FLUSH), or one of the cluster (cluster=NAME if the name server\n" +
			"knows several).\n\n" +
			"A cluster with access control needs accessKey=NAME, and that user's secret key in the\n" +
			"environment variable " + runner.SecretKeyEnv + ", because command lines are visible to all users.\n" +
			"tls=true connects with TLS; tlsCA=FILE verifies the cluster's certificates, and\n" +
			"tlsCert=FILE and tlsKey=FILE are the client's certificate and its key.\n\n" +
			"--generators N shares the load among N processes, on this machine or, with --on kubernetes,\n" +
			"in pods. --resume continues an interrupted series of --repeat.\n\n" +
			"To compare several clusters, drivers or settings, use `rmqbench compare`.\n\n" +
			"Ctrl-C ends the run cleanly and keeps what was measured; a second Ctrl-C aborts it.",
		Example: "  rmqbench run flashsale.yaml\n" +
			"  rmqbench run --rate 5000/s --duration 30s --size 1KiB\n" +
			"  rmqbench run --rate 500/s --endpoint 10.0.0.1:8081 --topic orders --group bench --set allowSharedGroups=bench\n" +
			"  rmqbench run flashsale.yaml --profile java-single --driver wire\n" +
			"  rmqbench run my.yaml --namesrv 10.0.0.1:9876\n" +
			"  rmqbench run my.yaml --namesrv 10.0.0.1:9876 --set accessKey=bench --set tls=true\n" +
			"  rmqbench run steady.yaml --driver wire --set broker.flushDiskType=SYNC_FLUSH --repeat 3\n" +
			"  rmqbench run failover.yaml --profile go-controller --repeat 10 --out failover --resume\n" +
			"  rmqbench run flashsale.yaml --dry-run\n" +
			"  rmqbench run my.yaml --namesrv rocketmq-namesrv:9876 --on kubernetes --image IMAGE --generators 8",
		Args: cobra.MatchAll(rejectUIAddress,
			wantArguments(cobra.MaximumNArgs(1), i18n.Sprintf("WORKLOAD only once; `rmqbench compare` runs several"))),
		ValidArgsFunction: s.completeWorkload,
		RunE: func(cmd *cobra.Command, args []string) error {
			if strings.Contains(f.profile+f.driver, ",") {
				return s.referToCompare()
			}

			workload, err := f.chooseWorkload(cmd.Flags(), args)
			if err == nil {
				err = s.chooseTarget(cmd.Flags(), f, nil)
			}
			if err != nil {
				return err
			}

			err = s.run(workload, f)
			if len(args) == 0 {
				return explainMissingName(err)
			}
			return err
		},
	}

	flags := cmd.Flags()
	registerQuickFlags(flags)
	// These two are lists, so that a repeated flag is refused instead of replacing the first one.
	commaVar(flags, &f.profile, "profile", profiles.DefaultName, "`NAME|FILE` of the cluster's profile (see rmqbench list)")
	commaVar(flags, &f.driver, "driver", runner.AutoDriver, driverHelp)
	settingsVar(flags, &f.set, "set", "override one value, `path=value`; may be repeated")
	flags.IntVar(&f.repeat, "repeat", 1, "run it `N` times, each on a fresh cluster")
	flags.StringVar(&f.out, "out", "", "directory of the run (default results/runs/<UTC time>-<workload>-<profile>)")
	flags.BoolVar(&f.json, "json", false, "print JSON, one object per line; the last one has the whole result")
	flags.BoolVarP(&f.quiet, "quiet", "q", false, "print only errors and a one-line verdict")
	flags.BoolVar(&f.resume, "resume", false, "continue the series in --out: keep its complete runs, and make the missing ones")
	flags.StringVar(&f.metrics, "metrics", "",
		"serve the live run to Prometheus at `ADDR`, for example 127.0.0.1:9464, or port 0 for a free one")
	f.registerObserverFlags(flags)
	s.registerRunFlags(cmd, f)
	return cmd
}

// registerObserverFlags adds the flags with which `run` and `compare` watch a run.
func (f *runFlags) registerObserverFlags(flags *pflag.FlagSet) {
	flags.BoolVar(&f.pprof, "pprof", false, "save CPU and heap profiles of the Go nodes and the generators in the run's directory")
	flags.StringVar(&f.page.address, "ui", "", "show the run live in a browser until it ends; --ui=`HOST:PORT` chooses the address")
	flags.Lookup("ui").NoOptDefVal = defaultUIAddress
}

// run checks the input, and then makes the runs of one variant.
func (s *state) run(workload string, f *runFlags) error {
	opt, err := s.runOptions(workload, f)
	if err != nil {
		return err
	}

	job, err := runner.Prepare(s.stop.ctx, opt)
	if err != nil {
		return s.workloadError(err, f.json)
	}
	if err := s.printManifests(f); err != nil {
		return err
	}
	if f.dryRun {
		return s.dryRun(job, f)
	}
	if err := f.page.start(s, f.out); err != nil {
		return err
	}
	defer f.page.close()

	printer := &runPrinter{s: s, flags: f, drill: job.Plan.Drill && f.repeat == 1}
	printer.observes = job.Plan.ObservesOnly() && f.repeat == 1
	if f.metrics != "" {
		if printer.endpoint, err = export.Serve(f.metrics); err != nil {
			return usagef("--metrics %s: %w; choose another address, or port 0 for a free one", f.metrics, err)
		}
		printer.Note(i18n.Sprintf("Metrics: http://%s/metrics", printer.endpoint.Address))
	}

	ctx := s.stop.listen()
	stop, err := s.startFleet(ctx, f.fleet)
	if err != nil {
		return err
	}
	defer stop()

	for _, err := range runner.Series(ctx, []*runner.Job{job}, runner.SeriesOptions{
		Repeat:   f.repeat,
		Resume:   f.resume,
		Observer: printer,
	}) {
		printer.worst = worseOutcome(printer.worst, err)
		if endsSeries(printer.worst) || (printer.last != nil && ctx.Err() != nil) {
			break
		}
	}

	printer.summarize()
	if printer.endpoint != nil {
		return cmp.Or(printer.worst, printer.endpoint.Close())
	}
	return printer.worst
}

// baseOptions returns the options that come from the process, its environment, and the flags that describe the target.
func (s *state) baseOptions(f *runFlags) (runner.Options, error) {
	node, err := selfCommand("node")
	calibration, _ := calibrate.File(s.getenv) // without a cache directory, runs have no calibration
	return runner.Options{
		Profile:     f.profile,
		Driver:      f.driver,
		Set:         f.set,
		Command:     append([]string{"rmqbench"}, s.args...),
		DryRun:      f.dryRun,
		Credentials: runner.Credentials{SecretKey: s.getenv(runner.SecretKeyEnv)},
		Calibration: calibration,
		Nodes:       runner.NodeOptions{Command: node, Download: s.mayDownload},
		History:     s.runs,
		ClusterWait: s.clusterWait,
		Console:     runner.Console{Notice: s.note, Confirm: s.confirm, Interrupts: s.stop, Verbose: s.verbose, NameFlags: true},
	}, err
}

func (s *state) runOptions(workload string, f *runFlags) (runner.Options, error) {
	o, err := s.baseOptions(f)
	if err != nil {
		return o, err
	}

	o.Workload = workload
	o.Out = f.out
	o.Nodes.Data = f.data
	o.Pprof = f.pprof
	if err := cmp.Or(f.check(), f.fleet.configure(&o)); err != nil {
		return o, usageError(err)
	}

	return o, nil
}

// check rejects invalid values, and flags that exclude each other.
func (f *runFlags) check() error {
	switch {
	case f.profile == "" || f.driver == "": // probably an unset shell variable
		return i18n.Errorf("--profile and --driver want a name")
	case f.repeat < 1:
		return i18n.Errorf("--repeat wants a number of 1 or more")
	case f.resume && (f.out == "" || f.repeat < 2):
		return i18n.Errorf("--resume continues a series: add --repeat N and the --out of the series")
	case f.metrics != "" && !isAddress(f.metrics):
		return i18n.Errorf("--metrics %s: want HOST:PORT, for example 127.0.0.1:9464", f.metrics)
	}

	return nil
}

// dryRun prints what a run would do.
func (s *state) dryRun(j *runner.Job, f *runFlags) error {
	out := i18n.Plain(f.out)
	if out.IsZero() {
		_, name, _ := strings.Cut(results.ID(time.Time{}, j.Plan.Name, j.Profile.Name), "-")
		out = i18n.Sprintf("%s/<UTC time>-%s", results.DefaultRoot, name)
	} else if f.repeat > 1 {
		out = i18n.Sprintf("%s, one directory for each of %d {run|runs}", out, f.repeat)
	}

	if f.json {
		return s.printJSON(struct {
			Plan        any                     `json:"plan"`
			Target      string                  `json:"target"`
			Out         string                  `json:"out"`
			Resources   runner.Resources        `json:"resources"`
			Generators  int                     `json:"generators"`
			Commands    []profiles.FaultCommand `json:"commands,omitempty"`
			JavaOptions string                  `json:"javaOptions,omitempty"`
			ClientCode  []string                `json:"clientCode,omitempty"`
		}{
			j.Plan.WithoutSecrets(), describeTarget(j).Text, out.Text, j.Resources(), f.fleet.generators,
			j.Profile.FaultCommands(), javaOptions(j.Profile), clientCode(j),
		})
	}

	lines := []i18n.Message{i18n.Sprintf("Cluster: %s", describeTarget(j)), i18n.Sprintf("Results: %s", out)}
	if f.fleet.isDistributed() {
		lines = append(lines, i18n.Sprintf("Generators: %d (%s)", f.fleet.generators, f.fleet.on))
	}

	lines = slices.Concat(lines, describeResources(j, j.Resources()), describeCommands(j), j.Warnings)
	if j.Unchecked != nil {
		lines = append(lines, i18n.MessageOf(j.Unchecked))
	}

	const curveHeight = 10 // lines
	return s.printf("%s\n%s\n%sNothing was started.\n", j.Plan.Summary(),
		j.Plan.Curve(min(s.screen().Width, 100)-12, curveHeight), asLines(lines))
}

// asLines ends each text with a newline.
func asLines(all []i18n.Message) i18n.Message {
	if len(all) == 0 {
		return i18n.None
	}
	return i18n.Sprintf("%s\n", i18n.Join(all, "\n"))
}

func describeTarget(j *runner.Job) i18n.Message {
	p := j.Profile
	what := i18n.Plain(p.Name)
	if p.File != "" {
		what = i18n.Sprintf("%s (%s)", what, p.File)
	}

	if p.StartsNodes() {
		what = describeStartedNodes(what, j)
	} else {
		what = describeRunningCluster(what, j)
	}

	return i18n.Sprintf("%s, by %s", what, j.Describe().DriverLabel())
}

func describeStartedNodes(profile i18n.Message, j *runner.Job) i18n.Message {
	var nodes []string
	for _, n := range j.Profile.Nodes {
		nodes = append(nodes, n.Name)
	}

	what := i18n.Sprintf("%s, %s nodes that are started for it (%s)", profile, j.Profile.Kind, strings.Join(nodes, ", "))
	if j.WarmsUp() {
		return i18n.Sprintf("%s and warmed up first", what)
	}
	return what
}

func describeRunningCluster(profile i18n.Message, j *runner.Job) i18n.Message {
	p := j.Profile
	addresses := slices.Concat(p.NameServers, p.Endpoints)
	if p.AddressServer != "" {
		addresses = slices.Insert(addresses, 0, secret.ConcealURLs(p.AddressServer))
	}

	what := i18n.Sprintf("%s, the cluster of %s", profile, strings.Join(addresses, ";"))
	if p.ClientOnly() {
		return i18n.Sprintf("%s, client-only (on its existing topics and groups)", what)
	}
	if j.Plan.LoadsApplication() || j.Plan.ObservesOnly() {
		return i18n.Sprintf("%s, on the application's topics", what)
	}
	return i18n.Sprintf("%s, on new topics and groups named rmqbench-NAME-…", what)
}

// describeResources lists what a job touches on its cluster, and which safeguards it lacks there.
func describeResources(j *runner.Job, touched runner.Resources) []i18n.Message {
	return append(touched.Describe(), j.MissingSafeguards()...)
}

// describeCommands lists what a job may run besides its nodes. The options of a JVM can load code and run commands.
func describeCommands(j *runner.Job) (lines []i18n.Message) {
	p := j.Profile
	for _, c := range p.FaultCommands() {
		lines = append(lines, i18n.Sprintf("A fault may run this command (%s %s): %s", c.Action, c.Node, c.Command))
	}
	if options := javaOptions(p); options != "" {
		lines = append(lines, i18n.Sprintf("Java nodes run with these options: %s", options))
	}

	code := clientCode(j)
	for _, source := range code {
		lines = append(lines, i18n.Sprintf("The driver runs the code in %s", i18n.Printable(source)))
	}
	if len(code) > 0 {
		lines = append(lines, i18n.Sprintf("Only a real run checks the client and its settings, because that executes its code."))
	}
	return lines
}

// clientCode lists the jars that a job's driver executes. Those of pods are in their image, so only
// the class path is known here.
func clientCode(j *runner.Job) []string {
	if len(j.ClientCode) > 0 {
		return j.ClientCode
	}
	return filepath.SplitList(j.Profile.Client["jars"])
}

func javaOptions(p *profiles.Profile) string {
	return secret.ConcealCommand(strings.Join(p.Java.Options, " "))
}

// describeEffects lists, for a dry run, what a job touches, the files that it reads and the commands that it may run.
func describeEffects(j *runner.Job, touched runner.Resources) []i18n.Message {
	return slices.Concat(describeResources(j, touched), j.Plan.DescribeFiles(), describeCommands(j), j.Warnings)
}
