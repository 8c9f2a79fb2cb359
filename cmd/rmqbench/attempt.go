package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/report"
	"rmqbench/results"
	"rmqbench/workloads/calibrate"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/load"
)

// attempt is one run of one workload against one target, from nothing to its report.
type attempt struct {
	s *state
	*job
	stop    *interrupts
	out     string    // folder of the run; "" for a name chosen by time
	host    *host     // keeps the target up for other workloads; nil: it is this run's own
	metrics *metrics  // nil when nobody scrapes
	observe *observer // nil: the run itself tells the user the result

	dir    string
	suffix string       // see randomSuffix
	run    *results.Run // what is known so far
	writer *results.Writer
	log    *slog.Logger
	view   *view
	owner  lockFile // held while the nodes have temporary data
	cold   string   // a sentence, if the nodes could not be warmed up
}

// observer follows a run that is part of a larger command, which tells the user the result.
type observer struct {
	target func(ctx context.Context, cluster profiles.Cluster) // called right before the load, and after it
	shown  func(results.Snapshot)                              // called once an interval
}

func (o *observer) look(ctx context.Context, cluster profiles.Cluster) {
	if o != nil {
		o.target(ctx, cluster)
	}
}

// do runs and reports. Its error has the exit code.
func (a *attempt) do() error {
	a.view = a.s.newView(fmt.Sprintf("%s on %s by %s", a.plan.Name, a.profile.Name, a.flags.driver), a.flags)
	a.stop.onNote(a.view.note)
	if err := a.prepare(); err != nil {
		return wrong(err)
	}
	logFile, err := a.openLog()
	if err != nil {
		return wrong(errors.Join(err, a.writer.Close()))
	}
	defer logFile.Close()
	problem := a.measure()
	_ = a.owner.Close() // what it locked is gone
	a.view.done()
	if problem != nil {
		a.run.Verdict.Reasons = append(a.run.Verdict.Reasons, problem.Error())
	}
	return a.finish(problem)
}

// finish keeps the result and reports it. One that cannot be kept is reported all the same.
func (a *attempt) finish(problem error) error {
	unsaved := errors.Join(a.writer.Save(a.run), a.writer.Close())
	if unsaved != nil {
		problem = errors.Join(problem, fmt.Errorf("keeping the result in %s: %w; what was written before is still there", a.dir, unsaved))
	}
	if problem != nil && len(a.run.Phases) == 0 {
		ending := failed
		if errors.Is(problem, driver.ErrUnauthenticated) || errors.Is(problem, errNotInForce) { // no other run would fare better
			ending = wrong
		}
		return ending(fmt.Errorf("%w\nNothing was measured; logs are in %s", problem, a.dir))
	}
	rec, err := results.Open(a.dir)
	switch {
	case unsaved != nil: // the folder only has what was known when the load began
		if err != nil {
			rec = &results.Record{Dir: a.dir}
		}
		rec.Run, rec.Recovered = results.WithoutSecrets(*a.run), false
	case err != nil:
		return failed(errors.Join(problem, fmt.Errorf("reading the result back: %w", err)))
	}
	return a.conclude(rec, problem)
}

// prepare makes the run's folder and begins its record, so that a folder that
// cannot be written is known before anything is started.
func (a *attempt) prepare() error {
	now := time.Now()
	id := results.ID(now, a.plan.Name, a.profile.Name)
	a.dir, a.suffix = a.out, randomSuffix()
	if a.dir == "" {
		dir, err := results.NewDir(results.DefaultRoot, id)
		if err != nil {
			return fmt.Errorf("making a folder for the run: %w; name one that can be written with --out", err)
		}
		a.dir, id = dir, filepath.Base(dir)
	} else { // no directory reserves the name, and baselines and exports identify runs by it
		id += "-" + a.suffix
	}
	a.run = a.record()
	a.run.ID, a.run.Started = id, now.UTC()
	var err error
	if a.writer, err = results.Create(a.dir, a.run); err != nil {
		return err
	}
	return nil
}

// record returns what is known of a run before it begins.
func (j *job) record() *results.Run {
	set := asTold(j.flags.set)
	if j.profile.Kind == profiles.External { // a series that full disks have ended may go on with another limit
		set = slices.DeleteFunc(set, func(s string) bool { return strings.HasPrefix(s, "maxDisk=") })
	}
	return &results.Run{
		Schema: results.Schema, Driver: j.flags.driver,
		Tool:     identified(tool()),
		Workload: load.Workload(j.plan, set),
		Profile:  results.Profile{Name: j.profile.Name, File: j.profile.File, Kind: string(j.profile.Kind), Settings: map[string]string{}},
		Shard:    j.part.record(),
	}
}

// openLog sends what the program logs to a file: a terminal shows the live view.
func (a *attempt) openLog() (*os.File, error) {
	f, err := os.Create(filepath.Join(a.dir, results.LogFile))
	if err != nil {
		return nil, fmt.Errorf("creating the log of the run: %w", err)
	}
	a.log = slog.New(slog.NewTextHandler(f, nil))
	return f, nil
}

// measure starts the target, drives the load and stops the target again. What
// it learned is in a.run, also when it returns an error.
func (a *attempt) measure() (err error) {
	node, err := itself("node")
	if err != nil {
		return err
	}
	for _, text := range a.left {
		a.view.note(text)
	}
	start := a.launch
	if a.host != nil {
		start = func(opt profiles.Options) (profiles.Cluster, error) { return a.host.cluster(a, opt) }
	}
	cluster, err := start(profiles.Options{
		Dir: filepath.Join(a.dir, "nodes"), Temp: a.flags.data, Overrides: a.brokerSettings(), Notice: a.view.note,
		Command: node, Ask: a.access.Ask, Faults: prepared(a.plan), Temporary: a.claim,
	})
	if err != nil {
		return fmt.Errorf("the target could not be started: %w", err)
	}
	if a.profile.Kind == profiles.External { // nobody else starts the nodes again that the run has stopped
		a.stop.beforeEnd(func() { _ = cluster.Stop(a.stop.hard) })
	}
	// A second interrupt ends the nodes under the load: what waits for them ends too.
	defer context.AfterFunc(a.stop.hard, func() { _ = cluster.Stop(a.stop.hard) })()
	defer func() {
		if serr := cluster.Stop(a.stop.hard); serr != nil {
			err = errors.Join(err, fmt.Errorf("stopping the target: %w", serr))
		}
	}()
	data := dataFolder(cluster.Nodes(), a.dir)
	a.run.Environment = results.Probe(data)
	if a.profile.Kind == profiles.External { // whose data is elsewhere
		a.run.Environment.Filesystem, a.run.Environment.Disk = "", results.Disk{}
	}
	if text := inMemory(a.run.Environment, data); text != "" && a.profile.Kind != profiles.External {
		a.view.note(text)
	}
	a.run.Calibration = a.calibration(data)
	return a.load(cluster)
}

// launch starts the target, or connects to it.
func (a *attempt) launch(opt profiles.Options) (profiles.Cluster, error) {
	if a.profile.Kind != profiles.External {
		for _, dir := range removeAbandoned(cmp.Or(a.flags.data, os.TempDir())) {
			a.view.note("Removed the data of a run that was killed: " + dir)
		}
		a.view.note("Starting " + a.profile.Name + " …")
	}
	return a.profile.Start(a.stop.ctx, opt)
}

// claim marks the nodes' temporary data as this run's, see removeAbandoned.
func (a *attempt) claim(dir string) {
	_ = a.owner.Close() // of a start that lost its ports, where there was one
	var err error
	if a.owner, err = lockFolder(dir); err != nil {
		a.log.Warn("the nodes' temporary data will stay if this process is killed", "error", err)
	}
}

// calibration returns the limits of this machine, where they were measured.
func (a *attempt) calibration(folder string) *results.Calibration {
	file, err := calibrate.File(a.s.getenv)
	if err != nil {
		a.log.Info("looking for the limits of this machine", "error", err)
		return nil
	}
	limits, why := calibrate.Load(file, folder, time.Now())
	if limits == nil {
		a.log.Info("the limits of this machine are not known", "reason", why)
	}
	return limits
}

// brokerSettings returns the settings for the brokers that the run starts.
func (a *attempt) brokerSettings() map[string]string {
	if a.profile.Kind == profiles.External {
		return nil
	}
	return brokerOverrides(a.plan, a.sets)
}

// dataFolder is where the nodes keep their data, fallback for nodes elsewhere.
func dataFolder(nodes []profiles.Node, fallback string) string {
	for _, n := range nodes {
		if n.Role == profiles.RoleBroker && n.Data != "" {
			return n.Data
		}
	}
	return fallback
}

// load runs the workload against the target.
func (a *attempt) load(cluster profiles.Cluster) error {
	client, admin, err := a.clients(cluster)
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()
	defer func() { _ = client.Close() }()
	ctx, cancel := context.WithCancelCause(a.stop.ctx)
	defer cancel(nil)
	go a.watchDisks(ctx, cluster, cancel)
	deaths := watchNodes(ctx, cluster)
	a.run.Nodes = a.identify(cluster)
	if err := a.verifySettings(cluster.Settings(), a.run.Nodes); err != nil {
		return err
	}
	a.run.Profile.Settings = a.settings(cluster.Settings(), a.run.Nodes)
	if err := a.writer.Save(a.begun()); err != nil {
		return err
	}
	if err := a.warmUp(ctx, cluster, deaths); err != nil {
		return err
	}
	a.metrics.begin(a.run)
	a.observe.look(ctx, cluster)
	run, err := load.Run(ctx, load.Config{
		Plan: a.plan, Driver: client, Admin: admin, RunID: a.runID(), Isolate: a.profile.Kind == profiles.External || a.host != nil,
		Out: a.writer, Progress: a.progress, Nodes: cluster.Nodes, Faults: controlOf(a, cluster), Exits: deaths.exits, Log: a.log,
		Broker: brokersSay(a.run.Nodes), Shard: load.Shard{Index: a.part.Index, Of: a.part.Of}, Start: a.part.Start, Calibration: a.run.Calibration,
		Ledger:     filepath.Join(a.dir, results.LedgerFile),
		CompileSQL: compileSQL,
	})
	if err != nil {
		return notStarted(keptOut(err, &a.profile.Access), deaths.first(deathGrace))
	}
	if death := deaths.first(0); death != nil && len(death.Last) > 0 {
		a.view.note(death.Node.Name + " printed last:")
		for _, line := range death.Last {
			a.view.note("    " + line)
		}
	}
	a.observe.look(ctx, cluster)
	a.adopt(run)
	return nil
}

// begun records what is known when the load begins, in case the generator is killed.
func (a *attempt) begun() *results.Run {
	run := *a.run
	run.Phases = load.Planned(a.plan)
	return &run
}

// progress shows the state of the run to the user, the observer and Prometheus.
func (a *attempt) progress(s results.Snapshot) {
	a.metrics.show(s)
	a.view.show(s)
	if a.observe != nil {
		a.observe.shown(s)
	}
}

// deathGrace is how long a node that died may take to be missed, after an error
// that its death explains.
const deathGrace = 300 * time.Millisecond

func notStarted(err error, death *profiles.Exit) error {
	if death != nil {
		return fmt.Errorf("%s died before the load began (%w): its log is %s", death.Node.Name, death.Err, death.Node.Log)
	}
	return fmt.Errorf("the load could not be started: %w", err)
}

// runID names what the run makes on the target and marks its messages: unlike
// the folder's name it differs between two runs of the same second.
func (a *attempt) runID() string {
	if a.part.RunID != "" {
		return a.part.RunID
	}
	return a.run.Started.Format("20060102T150405") + "-" + a.suffix
}

// randomSuffix distinguishes runs that start in the same second.
func randomSuffix() string { return fmt.Sprintf("%06x", rand.N(1<<24)) }

// adopt takes what the engine measured and keeps what only the command knows.
func (a *attempt) adopt(measured *results.Run) {
	known := a.run
	measured.Schema, measured.ID, measured.Tool, measured.Workload = known.Schema, known.ID, known.Tool, known.Workload
	measured.Profile, measured.Driver, measured.Environment, measured.Calibration = known.Profile, known.Driver, known.Environment, known.Calibration
	measured.Nodes = withSettings(measured.Nodes, known.Nodes)
	if known.Shard != nil && measured.Shard != nil {
		known.Shard.ClockAheadUs, known.Shard.ClockUncertain = measured.Shard.ClockAheadUs, measured.Shard.ClockUncertain
	}
	measured.Shard = known.Shard
	measured.Verdict.Reasons = append(measured.Verdict.Reasons, a.left...)
	if a.cold != "" {
		measured.Verdict.Reasons = append(measured.Verdict.Reasons, a.cold)
	}
	a.run = measured
}

// conclude writes the reports, tells the user the result, and returns it as an exit code.
func (a *attempt) conclude(rec *results.Record, problem error) error {
	if _, err := report.Save(rec, a.s.language()); err != nil {
		problem = errors.Join(problem, err)
	}
	if a.observe != nil {
		// the observer tells the user
	} else if told, err := a.s.tell(a.flags, rec); told {
		problem = errors.Join(problem, err)
	} else {
		problem = errors.Join(problem, a.s.printReport(rec))
	}
	if problem != nil {
		return failed(problem)
	}
	return ending(&rec.Run)
}

// tell writes the result of a run in the form that --json, --quiet or turns ask for, and
// reports whether one of them did.
func (s *state) tell(f *runFlags, rec *results.Record) (told bool, err error) {
	switch {
	case f.json:
		return true, json.NewEncoder(s.stdout).Encode(struct {
			Event string       `json:"event"`
			Dir   string       `json:"dir"`
			Run   *results.Run `json:"run"`
		}{"result", rec.Dir, &rec.Run})
	case f.quiet, f.brief:
		screen, _ := s.screen(s.stdout)
		_, err = fmt.Fprintf(s.stdout, "%s · %s\n", report.Line(rec, screen), filepath.Join(rec.Dir, results.ReportFile))
		return true, err
	}
	return false, nil
}

// ending turns a verdict and thresholds into an exit code, with the one sentence
// that is worth repeating below the report.
func ending(run *results.Run) error {
	if run.Verdict.Status == results.Incomplete {
		return failed(errors.New(firstReason(run)))
	}
	if missed := missedBy(run); len(missed) > 0 {
		return &exitError{exitThreshold, fmt.Errorf("threshold failed: %s", strings.Join(missed, "; "))}
	}
	if run.Verdict.Status == results.Invalid {
		return &exitError{exitInvalid, fmt.Errorf("not valid as a measurement: %s", firstReason(run))}
	}
	return nil
}

// missedBy names the thresholds that a run missed. If the run is not valid as a
// measurement, only thresholds on counts are named: a lost message is not noise. For a
// shard there are none, because merge judges the whole load.
func missedBy(run *results.Run) (missed []string) {
	for _, t := range run.Thresholds {
		if !t.Passed && run.Shard == nil && run.Judges(t) {
			missed = append(missed, t.Miss())
		}
	}
	return missed
}

// worse returns the ending that weighs more: of a run that failed, of one that missed
// a threshold, of one that is not valid. Of two alike it is the first.
func worse(a, b error) error {
	if weight(b) > weight(a) {
		return b
	}
	return a
}

func weight(err error) int {
	switch codeOf(err) {
	case exitFine:
		return 0
	case exitInvalid:
		return 1
	case exitThreshold:
		return 2
	}
	return 3
}

// firstReason returns the cause; the reasons after it follow from it.
func firstReason(run *results.Run) string {
	if len(run.Verdict.Reasons) == 0 {
		return "no reason is recorded"
	}
	return run.Verdict.Reasons[0]
}
