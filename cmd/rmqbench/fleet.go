package main

import (
	"cmp"
	"context"
	"strconv"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"rmqbench/results/i18n"
	"rmqbench/workloads/kubernetes"
	"rmqbench/workloads/runner"
)

// The values of --on.
const (
	onLocal      = "local"
	onKubernetes = "kubernetes"
)

// fleetFlags say how many generators share the load, and where they run.
type fleetFlags struct {
	on             string
	generators     int
	allowPodFaults bool
	kubernetes     kubernetes.Options
	given          func(flag string) bool

	// One of these serves the whole command, however often configure is called.
	local  *runner.Fleet
	remote *runner.Remote
}

func registerFleetFlags(flags *pflag.FlagSet) *fleetFlags {
	f := &fleetFlags{given: flags.Changed}
	flags.IntVar(&f.generators, "generators", 1, "share the load among `N` generator processes")
	flags.StringVar(&f.on, "on", onLocal, "`WHERE` the generators run: local (child processes) or kubernetes")
	flags.BoolVar(&f.allowPodFaults, "allow-pod-faults", false, "let faults delete the pods that match the profile's pods.selector")
	registerKubernetesFlags(flags, &f.kubernetes)
	return f
}

// distributed reports whether the load comes from other processes than this one.
func (f *fleetFlags) distributed() bool { return f.given("on") || f.given("generators") }

// configure checks the flags, and makes the jobs that are prepared with o use the generators. It starts nothing.
func (f *fleetFlags) configure(o *runner.Options) error {
	o.AllowPodFaults, o.KubeContext, o.KubeNamespace = f.allowPodFaults, f.kubernetes.Context, f.kubernetes.Namespace
	switch {
	case !f.distributed():
	case f.generators < 1 || f.generators > runner.MaxGenerators:
		return i18n.Errorf("--generators wants a number from 1 to %d", runner.MaxGenerators)
	case f.on == onLocal:
		f.local = cmp.Or(f.local, runner.NewFleet(f.generators))
		o.Fleet = f.local
	case f.on == onKubernetes:
		f.remote = cmp.Or(f.remote, runner.NewRemote(f.generators, f.kubernetes.Image))
		o.Remote = f.remote
	default:
		return flagError("on", f.on, nil, i18n.Sprintf("local or kubernetes"))
	}
	return f.checkKubernetes()
}

// startFleet starts the generators of a command, if it has any. All jobs must have been prepared.
// Unless there is an error, the caller must call stop.
func (s *state) startFleet(ctx context.Context, f *fleetFlags) (stop func(), err error) {
	if !f.distributed() {
		return func() {}, nil
	}
	if f.on == onKubernetes {
		return s.startPods(ctx, f)
	}
	command, err := selfCommand("generator", "--wait", "0s", "--coordinator")
	if err != nil {
		return nil, err
	}
	if err := f.local.StartLocal(ctx, command); err != nil {
		f.local.Close()
		return nil, err
	}
	return f.local.Close, nil
}

// newGenerator is the hidden command that runs one generator of a fleet.
func newGenerator(s *state) *cobra.Command {
	var o runner.GeneratorOptions
	cmd := &cobra.Command{
		Use:    "generator",
		Hidden: true,
		Args:   noArguments,
		RunE: func(cmd *cobra.Command, _ []string) (err error) {
			if o.Index, err = strconv.Atoi(s.getenv(runner.IndexEnv)); err != nil {
				return usagef("%s is not set: this command is for the processes that `rmqbench run --generators` starts", runner.IndexEnv)
			}
			o.Token = s.getenv(runner.TokenEnv)
			return runner.ServeGenerator(cmd.Context(), o)
		},
	}
	cmd.Flags().StringVar(&o.Coordinator, "coordinator", "", "`HOST:PORT` of the coordinator")
	cmd.Flags().DurationVar(&o.Wait, "wait", 15*time.Minute, "how long to wait for the coordinator to start")
	return cmd
}
