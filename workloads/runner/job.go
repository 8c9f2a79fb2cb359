// Package runner runs workloads: it starts the target, warms it up, drives the load, saves the result
// and stops the target. It is the library behind `rmqbench run` and `rmqbench compare`.
//
// [Prepare] does every check that needs no running target, so that bad input starts nothing and
// creates no file. [Job.Run] makes one run, and [Series] repeats and interleaves runs. [Open] reads
// a run from disk. With a [Fleet], other processes generate the load.
//
// The package prints nothing and renders no report; progress goes to an [Observer]. A missed threshold
// or an invalid measurement is part of the record, not an error. Brokers are reached only through a driver.
//
// A Job does not change after Prepare, and can be run repeatedly. Each run starts a target of its own.
package runner

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"runtime/debug"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/kubectl"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/profiles/target"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/inforce"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/overrides"
)

// ErrUsage is wrapped by errors that invalid input causes. Retrying with the same input cannot succeed.
var ErrUsage = target.ErrUsage

// UsageError returns an error with the text of err that wraps both err and ErrUsage, or nil if err is nil.
func UsageError(err error) error { return target.UsageError(err) }

func usagef(format string, args ...any) error { return UsageError(i18n.Errorf(format, args...)) }

// Options describe a run. Error messages name them by the flags of `rmqbench run`.
type Options struct {
	Workload    string   // file, or name of a built-in workload
	Profile     string   // file, or name of a built-in profile; default profiles.DefaultName
	Driver      string   // one of Drivers; default AutoDriver, for which Prepare may connect to an endpoint
	DryRun      bool     // the job will not be run, so Prepare does not connect to the target
	Out         string   // directory of the run; by default a new directory below results.DefaultRoot
	Data        string   // parent of the nodes' temporary data directory; default os.TempDir
	Set         Settings // changes to the workload, the profile and the nodes; see ParseSettings
	Credentials Credentials
	Calibration string // file written by `rmqbench calibrate`; optional
	Verbose     bool   // the observer gets the errors of clients as notes
	Pprof       bool   // save CPU and heap profiles of the Go nodes and the generators in results.PprofDir

	// Fleet, if set, generates the load in place of this process.
	Fleet *Fleet
	// Remote, if set, executes the runs in another process, which has its own Fleet. The target must be external.
	Remote *Remote

	AllowPodFaults bool   // faults may delete the pods that the profile selects
	KubeContext    string // the kubeconfig context for these pods; by default the current context
	KubeNamespace  string // the pods' namespace, unless the profile sets it; by default the context's

	// History is shared by jobs that run one after the other on the same existing groups; default: the job's own.
	History *History
	// Confirm is called before a run sends to existing topics of an external target, with a text that says who else will
	// get the messages. Confirm returns nil if the user consents. If Confirm is nil, such a run is refused.
	Confirm func(ctx context.Context, consequences i18n.Message) error

	// NodeCommand starts a Go node: the path of refbroker, or that of rmqbench and "node".
	NodeCommand []string
	// NodeSchema validates the settings of Go nodes: refbroker/cli.Schema{}. Like NodeCommand, it is
	// not needed for an external target.
	NodeSchema target.Schema
	// Download allows Prepare to download the Java jars that settings are validated against.
	Download bool
	// Notice is called when a download of Java jars begins, and with the warnings of PrepareCluster. It may be nil.
	Notice func(i18n.Message)

	// EndLoad, if set, ends the load of a drill when it is canceled. The run then drains, and is complete.
	EndLoad context.Context
	// Abort, if set, stops the target at once when it is canceled. To end a run cleanly, cancel the run's own context.
	Abort context.Context
	// BeforeExit registers a cleanup that must finish even if the process exits right after Abort: the cleanup undoes
	// the faults of an external target. BeforeExit may be nil.
	BeforeExit func(cleanup func())
	// Inspect is called with the state of the brokers right before and after the load. It may be nil.
	Inspect func(BrokerState)
	// Created is called with the directory of each run, once the directory holds its first run.json. It may be nil.
	Created func(dir string)
}

func (o *Options) notice(text i18n.Message) {
	if o.Notice != nil {
		o.Notice(text)
	}
}

// Job is a validated run. Its fields are read-only.
type Job struct {
	Options  Options // with the defaults filled in, and the scopes of the settings resolved
	Plan     *workloads.Plan
	Profile  *profiles.Profile
	Warnings []i18n.Message // what the run omits or cannot show on this machine or target
	// Unchecked is set if the settings of Java nodes were not validated, because the jars are missing.
	Unchecked error

	operator    profiles.Operator // carries out the faults of an external target
	brokers     overrides.Brokers
	access      wire.Access // for the load
	adminAccess wire.Access // for all other requests

	guessedDriver bool // the Remote must resolve AutoDriver again, because only the Remote can reach the target
}

// Prepare loads the workload and the profile, and checks that the workload, the profile and the driver are compatible.
// Errors in the input wrap ErrUsage; errors in the workload file also wrap *language.Errors.
func Prepare(o Options) (*Job, error) {
	o.Profile = cmp.Or(o.Profile, profiles.DefaultName)
	o.Driver = cmp.Or(o.Driver, AutoDriver)
	o.Abort = cmp.Or(o.Abort, context.Background())
	o.History = cmp.Or(o.History, new(History))
	if o.Remote != nil {
		o.Fleet = o.Remote.fleet
	}
	if err := checkDriver(o.Driver); err != nil {
		return nil, err
	}
	if isFile(o.Data) {
		return nil, usagef("--data %s is a file; name a directory on the disk that brokers should use", o.Data)
	}

	plan, loader, err := o.loadPlan()
	if err != nil {
		return nil, err
	}

	o.Set = loader.Settings()
	j := &Job{Options: o, Plan: plan}
	if j.Profile, err = loader.LoadRunnableProfile(); err != nil {
		return nil, UsageError(err)
	}
	if o.Remote != nil && j.Profile.Kind != profiles.External {
		return nil, usagef("profile %s starts its nodes on this machine, where pods cannot reach them: "+
			"name a running cluster with --namesrv or --endpoint, or use --on local", j.Profile.Name)
	}
	if o.Fleet != nil && o.Fleet.Elsewhere && j.Profile.Kind != profiles.External {
		return nil, usagef("profile %s starts its nodes on this machine, where other machines cannot reach them: "+
			"name a running cluster with --namesrv or --endpoint, or omit --listen", j.Profile.Name)
	}
	if o.Driver == AutoDriver {
		j.Options.Driver = j.chooseDriver()
		j.guessedDriver = o.Remote != nil
	}
	if j.Profile.Access.CA != "" && j.driverSpec().SkipsTLSVerification {
		return nil, usagef("tlsCA: the driver %s does not verify certificates; omit tlsCA, or use --driver wire", j.Options.Driver)
	}
	if j.Profile.Access.Cert != "" && j.driverSpec().SkipsTLSVerification {
		return nil, usagef("tlsCert: the driver %s cannot present a certificate; use --driver wire", j.Options.Driver)
	}

	// Missing jars are not an error yet. Starting the nodes downloads the jars, or fails.
	ofFiles, err := o.checkSettings(loader, j.Profile, plan)
	j.Unchecked = err
	if j.Unchecked != nil && !errors.Is(j.Unchecked, javadist.ErrNoJava) {
		return nil, j.Unchecked
	}

	j.brokers = loader.Brokers()
	if j.access, err = o.Credentials.resolve(j.Profile, j.brokers.With(plan)); err != nil {
		return nil, UsageError(err)
	}
	if j.adminAccess, err = adminAccess(j.Profile); err != nil {
		return nil, UsageError(err)
	}

	o.Remote.addSecrets(j.Profile)
	if j.Warnings, err = checkCompatible(plan, j.Profile, j.Options.Driver); err != nil {
		return nil, err
	}

	j.Warnings = append(j.Warnings, ofFiles...)
	if err := o.Fleet.checkPlan(plan); err != nil {
		return nil, UsageError(err)
	}
	if j.operator, err = j.newOperator(); err != nil {
		return nil, UsageError(err)
	}

	return j, nil
}

// newOperator returns the operator that carries out the faults of an external target. It fails if the job's faults
// delete pods, and the user has not allowed pod faults or lacks the permissions.
func (j *Job) newOperator() (*profiles.LocalOperator, error) {
	o := &j.Options
	operator := &profiles.LocalOperator{Profile: j.Profile}
	switch {
	case !j.Profile.HasPods() || len(j.Plan.Faults()) == 0:
	case !o.AllowPodFaults:
		return nil, profiles.ErrPodFaultsNotAllowed
	case !o.DryRun:
		return operator, operator.AllowPodFaults(o.Abort, kubectl.Client{Context: o.KubeContext, Namespace: o.KubeNamespace})
	}

	return operator, nil
}

func (o *Options) loadPlan() (*workloads.Plan, *overrides.Loader, error) {
	loader, err := overrides.NewLoader(o.overridesConfig())
	if err != nil {
		return nil, nil, UsageError(err)
	}

	plan, err := loader.LoadPlan(context.Background(), o.Workload)
	return plan, loader, UsageError(err)
}

func (o *Options) checkSettings(loader *overrides.Loader, p *profiles.Profile, plan *workloads.Plan) ([]i18n.Message, error) {
	if o.NodeSchema == nil && p.StartsNodes() {
		return nil, usagef("profile %s starts nodes: set Options.NodeSchema and Options.NodeCommand", p.Name)
	}
	return loader.Check(context.Background(), plan)
}

// Validate checks a workload like Prepare, but needs no name server address and no credentials. It checks compatibility
// with a profile or a driver only if o names it. Without a profile, broker settings are checked against the default
// profile.
func Validate(o Options) (plan *workloads.Plan, warnings []i18n.Message, err error) {
	plan, loader, err := o.loadPlan()
	if err == nil && o.Driver != "" {
		err = checkDriver(o.Driver)
	}
	if err != nil {
		return nil, nil, err
	}

	profile, err := loader.LoadProfile()
	switch {
	case err != nil:
	case o.Profile == "":
		var capabilities driver.Capabilities
		if capabilities, err = driverCapabilities(o.Driver, profile); err == nil {
			err = cmp.Or(driver.CheckPlan(plan, capabilities), checkRocketMQLimits(plan))
		}
	default:
		warnings, err = checkCompatible(plan, profile, o.Driver)
	}

	if err != nil {
		return nil, nil, UsageError(err)
	}
	if profile.Kind == profiles.External && len(inforce.RequiredOfExternal(plan)) > 0 {
		return plan, append(warnings, i18n.Sprintf("The broker settings were not checked: "+
			"a run compares them with those of the external cluster before it begins.")), nil
	}

	ofFiles, err := o.checkSettings(loader, profile, plan)
	if err != nil && o.Profile == "" {
		err = usagef("%w\nThe settings were checked against %s; name another target with --profile", err, profiles.DefaultName)
	}
	return plan, append(warnings, ofFiles...), err
}

// PrepareCluster checks o.Profile and o.Set for a cluster that runs without a workload. It returns
// the profile and the options to start it with; the caller adds directories and faults.
func PrepareCluster(o Options) (*profiles.Profile, profiles.Options, error) {
	var none profiles.Options
	loader, err := overrides.NewLoader(o.overridesConfig())
	if err != nil {
		return nil, none, UsageError(err)
	}
	if err := loader.RejectWorkloadSettings(context.Background()); err != nil {
		return nil, none, UsageError(err)
	}

	p, err := loader.LoadProfile()
	if err != nil {
		return nil, none, UsageError(err)
	}
	if p.Kind == profiles.External {
		return nil, none, usagef("an external cluster is up already: name a profile whose nodes rmqbench starts")
	}

	warnings, err := o.checkSettings(loader, p, new(workloads.Plan))
	if err != nil {
		return nil, none, err
	}

	for _, w := range warnings {
		o.notice(w)
	}

	broker := loader.Brokers().Overrides
	access, err := o.Credentials.resolve(p, broker)
	if err != nil {
		return nil, none, UsageError(err)
	}
	return p, profiles.Options{Overrides: broker, Command: o.NodeCommand, Admin: access, TLS: access.TLS, Notice: o.Notice}, nil
}

// WithOut returns a copy of the job that writes to dir.
func (j *Job) WithOut(dir string) *Job {
	moved := *j
	moved.Options.Out = dir
	return &moved
}

// Describe returns the part of the run's record that is known before the run begins. The record contains no secrets.
func (j *Job) Describe() *results.Run {
	set := j.Options.Set.Redacted()
	if j.Profile.Kind == profiles.External { // a series that ended on full disks may be resumed with another limit
		set = slices.DeleteFunc(set, func(s Setting) bool { return s.Is(setting.Profile, "maxDisk") })
	}

	return &results.Run{
		Schema:     results.Schema,
		Driver:     j.Options.Driver,
		Tool:       identifyTool(),
		Workload:   load.Workload(j.Plan, set),
		Generators: j.Options.Fleet.describe(),
		Image:      j.Options.Remote.describe(),
		Profile: results.Profile{
			Name:       j.Profile.Name,
			File:       j.Profile.File,
			System:     string(j.Profile.System),
			Kind:       string(j.Profile.Kind),
			Settings:   map[string]string{},
			ClientOnly: j.Profile.ClientOnly(),
		},
	}
}

// PossibleMetrics lists the names of the metrics that a run of the job can have. Any broker and any percentile is
// possible, so the list has only the broker and the percentile that the name wanted contains.
func (j *Job) PossibleMetrics(wanted string) []results.Metric {
	return load.PossibleMetrics(j.Plan, wanted)
}

// WarmsUp reports whether the target gets warm-up load before the run. Only Java nodes do.
func (j *Job) WarmsUp() bool { return j.Profile.HasJavaNodes() && !j.Profile.Java.Cold }

// Overhead estimates generously how long the target takes to start, warm up and stop. On two cores, one Java broker
// warmed up in about a minute, and four brokers in up to five minutes.
func (j *Job) Overhead() time.Duration {
	if !j.Profile.HasJavaNodes() {
		return 5 * time.Second
	}

	total := 20 * time.Second
	if j.WarmsUp() {
		for _, replicas := range j.Profile.Groups() {
			total += time.Duration(replicas) * 70 * time.Second
		}
	}

	return total
}

// Tool identifies this binary by its build information. A build without version control has no commit.
func Tool() results.Tool {
	t := results.Tool{Version: "unknown", Go: runtime.Version()}
	info, ok := debug.ReadBuildInfo()
	if !ok {
		return t
	}

	t.Version = info.Main.Version

	for _, s := range info.Settings {
		switch s.Key {
		case "vcs.revision":
			t.Commit = s.Value
		case "vcs.modified":
			t.Modified = s.Value == "true"
		}
	}

	return t
}

// identifyTool returns Tool, and adds the hash of the binary if no commit identifies its sources.
func identifyTool() results.Tool {
	tool := Tool()
	if tool.Commit == "" || tool.Modified {
		tool.SHA256 = binaryHash()
	}
	return tool
}

// sameBuild reports whether two results of identifyTool have the same sources. The version of Go does not matter.
func sameBuild(a, b results.Tool) bool { return a.Commit == b.Commit && a.SHA256 == b.SHA256 }

// describeBuild returns the version of a tool, and enough of its hash or commit to tell it from another build.
func describeBuild(t results.Tool) string {
	return fmt.Sprintf("%s (%.12s)", t.Version, cmp.Or(t.SHA256, t.Commit))
}

// binaryHash returns the SHA-256 of this binary, or "" if it cannot be read.
var binaryHash = sync.OnceValue(func() string {
	path, err := os.Executable()
	if err != nil {
		return ""
	}

	f, err := os.Open(path)
	if err != nil {
		return ""
	}
	defer f.Close()

	sum := sha256.New()
	if _, err := io.Copy(sum, f); err != nil {
		return ""
	}
	return hex.EncodeToString(sum.Sum(nil))
})

func isFile(path string) bool {
	info, err := os.Stat(path)
	return err == nil && !info.IsDir()
}
