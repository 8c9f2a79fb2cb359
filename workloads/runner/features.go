package runner

import (
	"cmp"
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/profiles/faults"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/features"
	"rmqbench/workloads/internal/drivers/clientgo"
)

// PrepareFeatures returns a job for each profile, for Job.Features. It ignores o.Workload, o.Profile and o.Driver:
// each job uses the most capable driver of its system, which is wire for RocketMQ.
func PrepareFeatures(o Options, names []string) (jobs []*Job, err error) {
	sets := o.Set
	o.Workload = "smoke" // Prepare needs a workload, and every target supports smoke; it is never run

	for _, o.Profile = range names {
		o.Set = slices.DeleteFunc(slices.Clone(sets), func(set string) bool { return isForOthers(set, o.Profile, names) })
		p, err := profiles.Load(o.Profile)
		if err != nil {
			return nil, UsageError(err)
		}
		if parsed, _ := parseOverrides(o.Set, p.Kind == profiles.External); len(parsed.workload) > 0 {
			path, _, _ := strings.Cut(parsed.workload[0], "=")
			return nil, usagef("--set %s: the experiments have no workload; set only keys of the target", path)
		}

		o.Driver = mostCapableDriver(p)
		if p.TakesRocketMQSettings() {
			o.Set = slices.Insert(o.Set, 0, "broker.enablePropertyFilter=true")
		}

		j, err := Prepare(o)
		if err != nil {
			return nil, err
		}
		if j.Profile.ClientOnly() {
			return nil, usagef("the experiments create topics and groups: add --namesrv, and omit provision=false")
		}

		j.Profile.Java.Cold = true // the experiments measure no performance, so they need no warm-up
		jobs = append(jobs, j)
	}

	return jobs, nil
}

// Features starts the target, runs the experiments of package features, and stops the target. Logs go to dir, and
// progress to Options.Notice. The result is nil unless all experiments were run.
func (j *Job) Features(ctx context.Context, dir string) (result *results.FeatureTarget, err error) {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return nil, UsageError(err)
	}

	r := j.newRun(noteObserver(j.Options.notice), nil)
	defer r.observer.calls.Flush()

	r.dir, r.result = dir, &results.Run{Started: time.Now().UTC()}
	err = r.withLog(ctx, func(ctx context.Context) error {
		return r.withTarget(ctx, func(ctx context.Context, cluster profiles.Cluster) (err error) {
			result, err = r.runExperiments(ctx, cluster)
			return explainAuthError(err, r.Profile)
		})
	})

	_ = r.owner.Close() // the locked directory is already removed
	if isSetupProblem(err) {
		err = UsageError(err)
	}
	return result, err
}

type noteObserver func(i18n.Message)

func (f noteObserver) Note(m i18n.Message)     { f(m) }
func (noteObserver) Progress(results.Snapshot) {}

func (r *run) runExperiments(ctx context.Context, cluster profiles.Cluster) (*results.FeatureTarget, error) {
	client, admin, err := r.newClients(cluster)
	if err != nil {
		return nil, err
	}
	defer func() {
		_ = client.Close()
		_ = admin.Close()
	}()

	if pinger, ok := admin.(driver.Pinger); ok {
		if err := pinger.Ping(ctx); err != nil {
			return nil, i18n.Errorf("reaching the target: %w", err)
		}
	}

	defer r.claimNames(ctx, admin)()

	result := &results.FeatureTarget{Profile: r.Profile.Name, Driver: r.Options.Driver}
	ofDriver, _ := driverCapabilities(r.Options.Driver, r.Profile) // Prepare has checked the options
	target := &features.Target{
		Driver:       client,
		Admin:        admin.(driver.Provisioner),
		Prefix:       "rmqbench-" + r.targetRunID(),
		Proxied:      r.Profile.UsesProxy(),
		Elects:       r.Profile.Elects(),
		Brokers:      map[string]string{},
		Capabilities: []driver.Capabilities{ofDriver, targetCapabilities(r.Profile)},
	}

	for _, n := range r.describeNodes(ctx, cluster) {
		if n.Role == profiles.RoleBroker {
			target.Brokers[n.Name] = n.Address
			result.Version = cmp.Or(result.Version, n.Version)
			target.Capabilities = append(target.Capabilities, r.brokerCapabilities(n))
		}
	}

	target.Capabilities = append(target.Capabilities, driver.AdminCapabilities(admin))
	if r.Profile.Kind != profiles.External {
		target.Kill = faultInjector{Cluster: cluster}.killAll
	}

	// The driver client-go supports neither a CA file nor a client certificate.
	if slices.Contains(driversOf(r.Profile), clientgo.Name) && r.Profile.Access.CA+r.Profile.Access.Cert == "" {
		if target.Tracer, err = clientgo.Spec.New(r.driverOptions(cluster.NameServers(), r.log)); err != nil {
			return nil, err
		}
		defer func() { _ = target.Tracer.Close() }()
	}

	result.Experiments, err = features.Run(ctx, target, r.observer.Note)
	if result.Experiments == nil {
		return nil, err
	}
	return result, err
}

// brokerCapabilities returns the features that a broker lacks, according to the settings that it reports and, for an
// external broker, its version.
func (r *run) brokerCapabilities(n results.Node) driver.Capabilities {
	switches := map[workloads.Feature]string{workloads.SQLFilters: "enablePropertyFilter", workloads.Timers: "timerWheelEnable"}
	return driver.Capabilities{Unsupported: func(f workloads.Feature) i18n.Message {
		if n.Settings[switches[f]] == "false" {
			return i18n.Plain(switches[f] + "=false")
		} else if r.Profile.Kind == profiles.External && n.Version != "" {
			return profiles.VersionLacks(n.Version, string(f))
		}
		return i18n.None
	}}
}

// killAll implements features.Target.Kill. The nodes restart together, because they may wait for each other.
func (c faultInjector) killAll(ctx context.Context, nodes ...string) (restart func() error, err error) {
	var effects []*profiles.Effect
	for _, node := range nodes {
		effect, failed := c.Cluster.Fault(ctx, faults.Fault{Action: faults.Kill, Target: node})
		err = errors.Join(err, failed)
		if failed == nil {
			effects = append(effects, effect)
		}
	}

	return func() error {
		var all errgroup.Group
		for _, effect := range effects {
			all.Go(func() error { return effect.Undo(ctx) })
		}
		return all.Wait()
	}, err
}
