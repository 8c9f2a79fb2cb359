package runner

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"rmqbench/internal/dirlock"
	"rmqbench/internal/i18n"
	"rmqbench/internal/spool"
	"rmqbench/profiles"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/calibrate"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/diagnosis"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/judge"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/sampling"
)

// Observer follows a run. Its methods are called one at a time. A run waits for them only when its results are saved. An
// Observer that falls far behind misses calls, and gets a note with their number.
type Observer interface {
	// Note receives a sentence for the user, such as which target is being started.
	Note(i18n.Message)
	// Progress receives the state of the load once per interval.
	Progress(results.Snapshot)
}

// LoadObserver is an Observer that also receives the run's identity right before the load begins.
type LoadObserver interface {
	Observer
	LoadStarting(*results.Run)
}

type nopObserver struct{}

func (nopObserver) Note(i18n.Message)         {}
func (nopObserver) Progress(results.Snapshot) {}

// run is one execution of a Job.
type run struct {
	*Job
	observer spooledObserver
	shared   *SharedTarget // keeps the target up for other workloads; nil if the run owns its target

	dir         string
	id          string       // set only if a Remote has chosen the ID
	suffix      string       // random; distinguishes runs that start in the same second
	result      *results.Run // what is known so far
	writer      *results.Writer
	log         *slog.Logger
	logFile     io.Writer          // the file behind log; generators append their lines to it
	owner       *dirlock.Lock      // held while the nodes have temporary data
	found       []i18n.Message     // warnings about the running target
	measurement *judge.Measurement // of result; nil unless this process has coordinated the load
}

// warn shows a warning about the running target, and keeps it for the verdict.
func (r *run) warn(m i18n.Message) {
	r.observer.Note(m)
	r.found = append(r.found, m)
}

// Run starts the target, drives the load, saves the result and stops the target. observer may be nil. Canceling ctx
// ends the load early and marks the run incomplete.
//
// The record is nil if nothing was measured. Otherwise the record is returned even with an error, for example if the
// result could not be saved or the target could not be stopped.
func (j *Job) Run(ctx context.Context, observer Observer) (*results.Record, error) {
	return j.newRun(observer, nil).execute(ctx)
}

func (j *Job) newRun(observer Observer, shared *SharedTarget) *run {
	if observer == nil {
		observer = nopObserver{}
	}

	spooled := spooledObserver{next: observer, calls: spool.New(maxObserverCalls)}
	return &run{Job: j, observer: spooled, shared: shared, suffix: fmt.Sprintf("%06x", rand.N(1<<24))}
}

func (r *run) execute(ctx context.Context) (*results.Record, error) {
	defer r.observer.calls.Flush()

	if err := r.createRecord(); err != nil {
		return nil, UsageError(err)
	}
	measure := r.measure
	if r.Options.Remote != nil {
		measure = r.measureRemotely
	}
	problem := r.withLog(ctx, measure)
	_ = r.owner.Close() // the locked directory is already removed
	if r.Options.Pprof && len(r.result.Phases) > 0 {
		r.observer.Note(describePprof(r.dir))
	}
	r.conclude(problem)
	return r.finish(problem)
}

// conclude has the judge give the verdict. problem is what has gone wrong around the measurement, or nil.
func (r *run) conclude(problem error) {
	switch {
	case r.measurement != nil:
		if problem != nil {
			r.measurement.Failures = append(r.measurement.Failures, i18n.MessageOf(problem))
		}
		r.measurement.Conclude()
	case problem != nil:
		judge.Unfinished(r.result, i18n.MessageOf(problem))
	}
}

// withLog calls measure while r.log is open.
func (r *run) withLog(ctx context.Context, measure func(context.Context) error) error {
	logFile, err := os.Create(filepath.Join(r.dir, results.LogFile))
	if err != nil {
		return usagef("creating the log of the run: %w", err)
	}
	defer logFile.Close()

	// Clients log their errors, and must not wait for the disk.
	lines := spool.New(maxLogLines)
	direct := slog.New(slog.NewTextHandler(logFile, nil))
	defer lines.Flush()
	r.logFile = spool.Writer{
		Queue: lines,
		To:    logFile,
		ReportSkip: func(n int) {
			direct.Warn("lines of the log were dropped", "count", n)
		},
	}
	r.log = slog.New(slog.NewTextHandler(r.logFile, nil))

	return measure(ctx)
}

// createRecord creates the run's directory and run.json, so that an unwritable directory is found
// before anything is started.
func (r *run) createRecord() (err error) {
	r.result = r.Describe()
	r.result.Started = time.Now().UTC()
	id := results.ID(r.result.Started, r.Plan.Name, r.Profile.Name)

	// With --out, nothing makes the ID unique, so add a suffix. Baselines and exports identify runs by their IDs.
	r.dir = r.Options.Out
	if r.dir != "" {
		r.result.ID = cmp.Or(r.id, id+"-"+r.suffix)
	} else if r.dir, err = results.NewDir(id); err != nil {
		return err
	}

	if r.writer, err = results.Create(r.dir, r.result); err == nil && r.Options.Created != nil {
		r.Options.Created(r.dir)
	}
	return err
}

// finish saves the result and reads it back. A result that cannot be saved is still returned.
func (r *run) finish(problem error) (*results.Record, error) {
	r.result.Diagnosis = diagnosis.Of(&results.Record{Dir: r.dir, Run: *r.result})
	unsaved := errors.Join(r.writer.Save(r.result), r.writer.Close())
	if unsaved != nil {
		problem = errors.Join(problem,
			i18n.Errorf("saving the result in %s: %w; what was written earlier is still there", r.dir, unsaved))
	}

	if problem != nil && len(r.result.Phases) == 0 {
		problem = i18n.Errorf("%w\nNothing was measured; logs are in %s", problem, r.dir)
		if isSetupProblem(problem) {
			problem = UsageError(problem)
		}
		return nil, problem
	}

	rec, err := Open(r.dir)
	switch {
	case unsaved != nil: // the directory has only what was known when the load began
		if err != nil {
			rec = &results.Record{Dir: r.dir}
		}
		r.conclude(unsaved)
		rec.Run = results.WithoutSecrets(*r.result)
		rec.Recovered = false
	case err != nil:
		return nil, errors.Join(problem, i18n.Errorf("reading the result back: %w", err))
	}

	return rec, problem
}

// isSetupProblem reports whether an error that has prevented a run would prevent every other run too.
func isSetupProblem(err error) bool {
	return driver.IsSetupError(err) || errors.Is(err, load.ErrGroupInUse) || errors.Is(err, inforce.ErrNotEffective) ||
		errors.Is(err, workloads.ErrUnknownBroker) || errors.Is(err, wire.ErrCluster) || errors.Is(err, load.ErrFileLimit) ||
		errors.As(err, new(x509.UnknownAuthorityError)) || errors.As(err, new(x509.HostnameError)) ||
		errors.As(err, new(tls.RecordHeaderError))
}

// measure starts the target, drives the load and stops the target. r.result is filled in as far as possible,
// even with an error.
func (r *run) measure(ctx context.Context) error {
	for _, note := range r.Plan.Notes {
		r.observer.Note(i18n.Sprintf("Note: %s", note))
	}
	for _, warning := range slices.Concat(r.Plan.DescribeFiles(), r.Warnings) {
		r.observer.Note(warning)
	}
	return r.withTarget(ctx, r.runLoad)
}

// withTarget starts the target or connects to it, calls use, and stops the target.
func (r *run) withTarget(ctx context.Context, use func(context.Context, profiles.Cluster) error) (err error) {
	external := r.Profile.Kind == profiles.External
	opt := profiles.Options{
		Dir:       filepath.Join(r.dir, "nodes"),
		Temp:      r.Options.Data,
		Notice:    r.observer.Note,
		Command:   r.Options.NodeCommand,
		Admin:     r.adminAccess,
		Faults:    faultActions(r.Plan),
		Temporary: r.claimData,
		Operator:  r.operator,
		TLS:       r.access.TLS,
		Pprof:     r.Options.Pprof,
	}

	if !external {
		opt.Overrides = r.brokers.With(r.Plan)
		isMixed := func(t workloads.Topic) bool { return driver.TopicType(r.Plan, t.Name) == driver.TypeMixed }
		if r.Profile.UsesProxy() && slices.ContainsFunc(r.Plan.Topics, isMixed) {
			opt.Overrides["enableMixedMessageType"] = cmp.Or(opt.Overrides["enableMixedMessageType"], "true")
		}
	} else if r.protocol() != "" {
		if err := r.checkPorts(ctx); err != nil {
			return err
		}
	}

	var cluster profiles.Cluster
	if r.shared != nil {
		cluster, err = r.shared.acquire(ctx, r, opt)
	} else {
		cluster, err = r.startTarget(ctx, opt)
	}

	if err != nil {
		return i18n.CodedErrorf("target.startFailed", "the target could not be started: %w", err)
	}
	if external && r.Options.BeforeExit != nil { // nothing else would restart the nodes that a fault has stopped
		r.Options.BeforeExit(func() { _ = cluster.Stop(r.Options.Abort) })
	}

	// An abort stops the nodes during the load, which also unblocks everything that waits for them.
	defer context.AfterFunc(r.Options.Abort, func() { _ = cluster.Stop(r.Options.Abort) })()
	defer func() {
		if serr := cluster.Stop(r.Options.Abort); serr != nil {
			err = errors.Join(err, i18n.CodedErrorf("target.stopFailed", "stopping the target: %w", serr))
		}
	}()

	if external && r.driverSpec().NewAdmin != nil {
		err = r.checkHandshake(ctx, cluster)
	} else if external {
		err = r.checkRoutes(ctx)
	}

	if err != nil {
		return err
	}
	if r.Profile.UsesProxy() {
		r.result.Profile.Endpoints = cluster.Endpoints(r.protocol())
	}
	if err := r.checkProxyFeatures(ctx, r.result.Profile.Endpoints); err != nil {
		return err
	}

	data := brokerDataDir(cluster.Nodes(), r.dir)
	r.result.Environment = results.Probe(data)
	if external { // the brokers' data is not on this machine
		r.result.Environment.Filesystem = ""
		r.result.Environment.Disk = results.Disk{}
	} else if text := warnInMemory(r.result.Environment, data); !text.IsZero() {
		r.observer.Note(text)
	}

	if r.Options.Calibration != "" {
		var why string
		r.result.Calibration, why = calibrate.Load(r.Options.Calibration, data, time.Now())
		if r.result.Calibration == nil {
			r.log.Info("this machine is not calibrated", "reason", why)
		}
	}

	return use(ctx, cluster)
}

func (r *run) startTarget(ctx context.Context, opt profiles.Options) (profiles.Cluster, error) {
	if r.Profile.Kind != profiles.External {
		for _, dir := range dirlock.RemoveAbandoned(cmp.Or(r.Options.Data, os.TempDir())) {
			r.observer.Note(i18n.Sprintf("Removed the data of a run that was killed: %s", dir))
		}
		r.observer.Note(i18n.Sprintf("Starting %s …", r.Profile.Name))
	}
	return r.Profile.Start(ctx, opt)
}

// claimData locks the nodes' temporary data directory; see dirlock.RemoveAbandoned.
func (r *run) claimData(dir string) {
	_ = r.owner.Close() // releases the lock of an earlier attempt to start, if any
	var err error
	if r.owner, err = dirlock.Claim(dir); err != nil {
		r.log.Warn("the nodes' temporary data will stay if this process is killed", "error", err)
	}
}

// brokerDataDir returns the data directory of a broker, or fallback if the brokers are external.
func brokerDataDir(nodes []profiles.Node, fallback string) string {
	for _, n := range nodes {
		if n.Role == profiles.RoleBroker && n.Data != "" {
			return n.Data
		}
	}
	return fallback
}

func (r *run) runLoad(ctx context.Context, cluster profiles.Cluster) error {
	client, admin, err := r.newClients(cluster)
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()
	defer func() { _ = client.Close() }()

	preflight, closePreflight, err := r.newPreflight(cluster, client)
	if err != nil {
		return err
	}
	defer closePreflight()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)

	go watchDisks(ctx, cluster, cancel)
	exits := watchNodes(ctx, cluster)
	r.result.Nodes = r.describeNodes(ctx, cluster)
	if err := r.checkVersions(r.result.Nodes); err != nil {
		return err
	}

	timing, err := r.recordSettings(cluster.Settings())
	if err != nil {
		return err
	}
	if err := r.writer.Save(r.plannedRecord()); err != nil {
		return err
	}
	if err := r.warmUp(ctx, cluster, exits); err != nil {
		return err
	}

	plan, err := r.placedPlan(ctx, cluster)
	if err != nil {
		return err
	}
	if r.Profile.Kind == profiles.External && !r.Profile.ClientOnly() {
		defer r.claimNames(ctx, admin)()
		r.announceOwnTopics(ctx, admin)
	}

	r.observer.LoadStarting(r.result)
	r.inspect(ctx, cluster)
	var showErrors func(i18n.Message)
	if r.Options.Verbose {
		showErrors = r.observer.Note
	}

	sampler := sampling.New(r.samplingConfig(cluster))
	defer sampler.Close()

	var endLoad <-chan struct{}
	if r.Options.EndLoad != nil {
		endLoad = r.Options.EndLoad.Done()
	}
	external := !r.Profile.StartsNodes()
	measured, err := r.generate(ctx, cluster, load.Config{
		Plan: plan, Driver: client, Admin: admin, CompileSQL: compileSQL, DriverName: r.result.Driver, Log: r.log, EndLoad: endLoad,
		Scope: load.Scope{
			Broker: timing, RunID: r.targetRunID(), Isolate: !r.Profile.ClientOnly() && (external || r.shared != nil),
			Proxied: r.Profile.UsesProxy(), Namespace: r.Profile.Namespace, ClientOnly: r.Profile.ClientOnly(),
		},
		Target: load.Target{
			HasOtherUsers: external, HasOwnClock: external, Preflight: preflight, SharedGroups: r.sharedGroups(),
			EarlierRuns: r.Options.History.add(r.targetRunID()), Confirm: r.confirmSending, Nodes: cluster.Nodes,
			Faults: r.newFaultInjector(cluster), Exits: exits.forward, NodeStates: r.nodeStates(cluster),
			AbortAfter: r.abortAfter(), Sampler: sampler,
		},
		Reporting: load.Reporting{
			Record: r.result, Out: r.writer, Ledger: filepath.Join(r.dir, results.LedgerFile), Progress: r.observer.Progress,
			ShowErrors: showErrors, Notice: func(m i18n.Message) { r.observer.Note(i18n.Sprintf("Note: %s", m)) },
		},
	})
	if err != nil {
		return loadStartError(explainSetupError(explainAuthError(err, r.Profile), r.Profile), exits.firstExit(exitGrace))
	}
	if d, ok := client.(interface{ UsesBareNames() bool }); ok && d.UsesBareNames() {
		r.warn(i18n.Coded("proxy.bareNames", "the topics were not found with the prefix %s%%, so the run used its topics and groups "+
			"without it; Apache's proxies then ignore the namespace: check its spelling", r.Profile.Namespace))
	}
	if shared := r.sharedGroups(); len(shared) > 0 && measured.Run.Ledger.Foreign > 0 {
		r.found = append(r.found, i18n.Coded("group.consumedForeign", "%d messages that the run did not send were received; "+
			"allowSharedGroups lets it consume them in %s", measured.Run.Ledger.Foreign, results.ListNames(shared)))
	}

	if exit := exits.firstExit(0); exit != nil && len(exit.Last) > 0 {
		r.observer.Note(i18n.Sprintf("%s printed last:", exit.Node.Name))
		for _, line := range exit.Last {
			r.observer.Note(i18n.Plain("    " + line))
		}
	}

	r.inspect(ctx, cluster)
	r.adoptMeasured(measured)
	return nil
}

// samplingConfig returns the configuration of the sampler, which lists no nodes if the target is not RocketMQ.
func (r *run) samplingConfig(cluster profiles.Cluster) sampling.Config {
	if !r.Profile.System.HasNameServers() {
		return sampling.Config{Log: r.log}
	}

	return sampling.Config{
		NameServers: cluster.NameServers(),
		Cluster:     r.Profile.Cluster,
		ClientOnly:  r.Profile.ClientOnly(),
		Proxies:     r.result.Profile.Endpoints,
		GRPC:        r.protocol() != profiles.Remoting,
		Credentials: r.adminAccess.Credentials,
		TLS:         r.adminAccess.TLS,
		ProxyTLS:    r.access.TLS,
		Log:         r.log,
	}
}

// abortAfter returns load.Config.AbortAfter. Other users may depend on an external cluster, so a run against it
// aborts by default, except in a drill. The default is longer than a failover plus the 30 s after which clients
// refresh their routes.
func (j *Job) abortAfter() time.Duration {
	switch {
	case j.Plan.Limits.AbortAfter != nil:
		return *j.Plan.Limits.AbortAfter
	case j.Profile.Kind == profiles.External && !j.Plan.Drill:
		return time.Minute
	}
	return 0
}

// plannedRecord returns the record with the planned phases, which recovery needs if the generator is killed.
func (r *run) plannedRecord() *results.Run {
	run := *r.result
	run.Phases = load.Planned(r.Plan)
	return &run
}

// exitGrace is how long to wait for a node's exit to be reported, after an error that the exit might explain.
const exitGrace = 300 * time.Millisecond

func loadStartError(err error, exit *profiles.Exit) error {
	if exit != nil {
		return i18n.Errorf("%s died before the load began (%w): its log is %s", exit.Node.Name, exit.Err, exit.Node.Log)
	}
	return i18n.CodedErrorf("load.startFailed", "the load could not be started: %w", err)
}

// targetRunID returns the ID that is part of the run's topic and group names on the target, and that marks the run's
// messages.
func (r *run) targetRunID() string {
	return r.result.Started.Format("20060102T150405") + "-" + r.suffix
}

// adoptMeasured makes the engine's record the result, and fills in what the engine does not know.
func (r *run) adoptMeasured(m *judge.Measurement) {
	m.Notes = slices.Concat(m.Notes, r.Warnings, r.found)
	r.measurement = m
}
