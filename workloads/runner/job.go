package runner

import (
	"context"
	"errors"
	"slices"
	"time"

	"rmqbench/internal/kubectl"
	"rmqbench/internal/option"
	"rmqbench/internal/setting"
	"rmqbench/profiles"
	"rmqbench/profiles/javadist"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/build"
	"rmqbench/workloads/internal/compat"
	"rmqbench/workloads/internal/drivers"
	"rmqbench/workloads/internal/fleet"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/overrides"
	"rmqbench/workloads/internal/session"
	"rmqbench/workloads/internal/usage"
)

// Job is a validated run. Its fields are read-only.
type Job struct {
	Options  Options // with the defaults filled in, and the scopes of the settings resolved
	Plan     *workloads.Plan
	Profile  *profiles.Profile
	Warnings []Message // what the run omits or cannot show on this machine or target
	// Unchecked is set if the settings of Java nodes were not validated, because the jars are missing.
	Unchecked error
	// ClientCode lists the jars or Maven artifacts that the driver would execute on this machine.
	// It is set only with Options.DryRun.
	ClientCode []string

	workload results.Workload // identifies Plan in the record
	brokers  overrides.Brokers
	access   access.Access
	operator profiles.Operator // carries out the faults of an external target

	driver    driver.Spec
	client    string       // see results.Run.Client
	requested fleet.Choice // a Remote's coordinator chooses again from this, because only it can reach the target

	hasAwaitedCluster bool
}

// Prepare loads the workload and the profile, and checks that the workload, the profile and the driver are compatible. It
// starts nothing, but may connect to an external target to learn its protocol, and wait for it. Errors in the input wrap
// ErrUsage; errors in the workload file also wrap *language.Errors.
//
// Prepare also installs the driver's client, and may execute it to check its settings. With
// o.DryRun, it executes nothing that a file or a setting supplies.
func Prepare(ctx context.Context, o Options) (*Job, error) {
	j := &Job{Options: o}
	if err := j.prepare(ctx); err != nil {
		return nil, o.Console.addOptions(err)
	}
	return j, nil
}

// prepare has two stages, so that no step has to ask whether it may execute its input.
func (j *Job) prepare(ctx context.Context) error {
	if err := j.checkInput(ctx); err != nil {
		return err
	}
	if j.Options.DryRun {
		return j.inspectClient(ctx)
	}
	if err := j.makeRunnable(ctx); err != nil {
		return err
	}
	return j.awaitCluster(ctx)
}

// awaitCluster implements Options.ClusterWait. A job waits only once.
func (j *Job) awaitCluster(ctx context.Context) error {
	o := &j.Options
	if j.hasAwaitedCluster || o.ClusterWait == 0 || o.DryRun || o.isRemote() || j.Profile.StartsNodes() {
		return nil
	}
	j.hasAwaitedCluster = true

	return session.Startup{Profile: j.Profile, Access: j.access.Load, Timeout: o.ClusterWait, Note: j.notify}.Await(ctx)
}

// notify tells the user something outside of a run.
func (j *Job) notify(text Message) {
	if j.Options.Console.Notice != nil {
		j.Options.Console.Notice(text)
	}
}

// checkInput treats files and settings only as data, because the user may not trust them yet. A step
// that executes anything that they supply belongs in makeRunnable.
func (j *Job) checkInput(ctx context.Context) error {
	if err := j.checkOptions(); err != nil {
		return err
	}

	loader, err := j.loadFiles(ctx)
	if err != nil {
		return usage.Wrap(err)
	}
	if err := j.Options.Generators.checkTarget(j.Profile); err != nil {
		return err
	}

	// Missing jars are not an error yet. Starting the nodes downloads the jars, or fails.
	settingWarnings, err := loader.Check(ctx, j.Plan)
	if err != nil && !errors.Is(err, javadist.ErrNoJava) {
		return err
	}
	j.Unchecked = j.Options.Console.addOptions(err)

	j.brokers = loader.Brokers()
	user := j.Options.Credentials
	if j.access, err = access.Resolve(j.Profile, user.AccessKey, user.SecretKey, j.brokers.With(j.Plan)); err != nil {
		return err
	}

	j.requested = fleet.Choice{Driver: j.Options.Driver, Protocol: j.Profile.Protocol}

	// Only a running proxy shows its protocol. Any other wait comes last, so that it delays no error in the input.
	if j.Profile.IsRocketMQ() && len(j.Profile.Endpoints) > 0 && j.Profile.Protocol == "" {
		if err := j.awaitCluster(ctx); err != nil {
			return err
		}
	}

	j.chooseDriver(ctx)
	if err := j.checkDriver(); err != nil {
		return err
	}
	j.Warnings = append(j.Warnings, settingWarnings...)

	// The plan is final now, because compat.Check has removed what the run leaves out.
	j.workload = load.Workload(j.Plan, j.recordedSettings())
	if err := j.Options.Generators.addJob(j.fleetJob(j.Plan)); err != nil {
		return err
	}

	j.operator = &profiles.LocalOperator{Profile: j.Profile}
	if j.deletesPods() && j.Options.PodFaults == nil {
		return usage.Wrap(profiles.ErrPodFaultsNotAllowed)
	}
	return nil
}

// inspectClient finds out what installClient would execute.
func (j *Job) inspectClient(ctx context.Context) (err error) {
	if j.driver.Inspect == nil || j.Options.isRemote() {
		return nil
	}

	options := drivers.Options(j.Profile, j.access.Load, nil, nil)
	j.client, j.ClientCode, err = j.driver.Inspect(ctx, options)
	return err
}

// makeRunnable does the checks that execute the input. It fails if the client cannot be used, or if
// the user lacks the permissions for the job's pod faults.
func (j *Job) makeRunnable(ctx context.Context) error {
	if err := j.installClient(ctx); err != nil || !j.deletesPods() {
		return err
	}

	pods := j.Options.PodFaults
	client := kubectl.Client{Context: pods.Context, Namespace: pods.Namespace}
	return usage.Wrap(j.operator.(*profiles.LocalOperator).AllowPodFaults(ctx, client))
}

// checkOptions fills in the defaults, and checks the options that need no file to be read.
func (j *Job) checkOptions() (err error) {
	o := &j.Options
	if err := o.setDefaults(); err != nil {
		return err
	}
	if j.driver, err = drivers.Find(o.Driver, o.OwnDrivers...); err != nil {
		return err
	}
	if isFile(o.Nodes.Data) {
		return usage.Errorf("%s %s is a file; name a directory on the disk that brokers should use", option.Data, o.Nodes.Data)
	}
	return nil
}

// loadFiles reads the workload and the profile, with the settings applied.
func (j *Job) loadFiles(ctx context.Context) (*overrides.Loader, error) {
	loader, err := overrides.NewLoader(j.Options.overridesConfig())
	if err != nil {
		return nil, err
	}
	if j.Plan, err = loader.LoadPlan(ctx, j.Options.Workload); err != nil {
		return nil, err
	}

	j.Options.Set = loader.Settings()
	j.Profile, err = loader.LoadRunnableProfile()
	return loader, err
}

// chooseDriver decides the run's protocol, and its driver if the caller has left that choice.
func (j *Job) chooseDriver(ctx context.Context) {
	o, p := &j.Options, j.Profile
	if o.DryRun || o.isRemote() {
		j.driver, p.Protocol = drivers.Guess(j.driver, p)
	} else {
		j.driver, p.Protocol = drivers.Choose(ctx, j.driver, p, j.access.Load)
	}
	o.Driver = j.driver.Name
}

// checkDriver checks that the driver and the protocol fit the plan and the profile, and sets the job's warnings.
func (j *Job) checkDriver() error {
	capabilities, err := drivers.Capabilities(j.driver, j.Profile)
	if err != nil {
		return usage.Wrap(err)
	}
	if err := access.CheckDriver(j.Profile, j.driver.Name, capabilities); err != nil {
		return err
	}

	if j.Warnings, err = compat.Check(j.Plan, j.Profile, j.driver); err != nil {
		return err
	}
	return j.checkResources()
}

// installClient prepares the driver's client, so that a missing JDK or an unknown setting is found before anything starts.
// A Remote does that on its own machine.
func (j *Job) installClient(ctx context.Context) (err error) {
	if j.driver.Install == nil || j.Options.isRemote() {
		return nil
	}

	j.client, err = j.driver.Install(ctx, drivers.Options(j.Profile, j.access.Load, nil, nil), j.notify)
	return err
}

// recordedSettings returns the settings by which the job's runs are told from others. They have no secrets. maxDisk is left
// out, so that a series that has ended on full disks can be resumed with another limit.
func (j *Job) recordedSettings() Settings {
	return slices.DeleteFunc(j.Options.Set.Redacted(), func(s Setting) bool { return s.Is(setting.Profile, "maxDisk") })
}

// deletesPods reports whether the job's faults delete pods.
func (j *Job) deletesPods() bool { return j.Profile.HasPods() && len(j.Plan.Faults()) > 0 }

// WithOut returns a copy of the job that writes to dir.
func (j *Job) WithOut(dir string) *Job {
	moved := *j
	moved.Options.Out = dir
	return &moved
}

// Searching returns a copy of the job that looks for the highest rate; see workloads.Plan.Searching.
func (j *Job) Searching(search workloads.Search) *Job {
	searching := *j
	searching.Plan = j.Plan.Searching(search)
	return &searching
}

// Describe returns the part of the run's record that is known before the run begins. The record contains no secrets.
func (j *Job) Describe() *results.Run {
	record := &results.Run{
		Schema:   results.Schema,
		Driver:   j.Options.Driver,
		Client:   j.client,
		Tool:     build.Identify(),
		Command:  results.ConcealCommand(j.Options.Command, j.workload.Set),
		Workload: j.workload,
		Profile: results.Profile{
			Name:       j.Profile.Name,
			File:       j.Profile.File,
			System:     string(j.Profile.System),
			Kind:       string(j.Profile.Kind),
			Settings:   map[string]string{},
			ClientOnly: j.Profile.ClientOnly(),
		},
	}

	if !j.isProtocolGuessed() {
		record.Protocol = string(j.Profile.Protocol)
	}

	j.Options.Generators.describe(record)
	return record
}

// isProtocolGuessed reports whether the coordinator of a Remote may still find another protocol at the endpoint.
func (j *Job) isProtocolGuessed() bool { return j.Options.isRemote() && j.requested.Protocol == "" }

// PossibleMetrics lists the names of the metrics that a run of the job can have. Any broker and any percentile is
// possible, so the list has only the broker and the percentile that the name wanted contains.
func (j *Job) PossibleMetrics(wanted string) []results.Metric {
	return load.PossibleMetrics(j.Plan, wanted)
}

// CheckThreshold returns an error if the job's target and driver cannot measure the additional threshold t.
func (j *Job) CheckThreshold(t workloads.Threshold) error {
	plan := *j.Plan
	plan.Thresholds = []workloads.Threshold{t}
	_, err := compat.Check(&plan, j.Profile, j.driver)
	return j.Options.Console.addOptions(err)
}

// WarmsUp reports whether the target gets warm-up load before the run. Only Java nodes do.
func (j *Job) WarmsUp() bool { return session.WarmsUp(j.Profile) }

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
