package main

import (
	"context"
	"regexp"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/kubernetes"
)

func registerKubernetesFlags(flags *pflag.FlagSet, o *kubernetes.Options) {
	flags.StringVar(&o.Context, "context", "", "`NAME` of the kubeconfig's context (default the current one)")
	flags.StringVar(&o.Namespace, "kube-namespace", "",
		"Kubernetes namespace `NAME` (default that of the context); RocketMQ's is --set namespace=")
	flags.StringVar(&o.Image, "image", "", "`IMAGE` of the pods, with the same build of rmqbench")
	flags.StringVar(&o.CPU, "cpu", "2", "`CORES` that each pod requests")
	flags.StringVar(&o.Memory, "memory", "1Gi", "memory request and limit of each pod, as a `QUANTITY`")
	flags.StringVar(&o.PodPatch, "pod-patch", "", "`FILE` with a strategic merge patch of each pod, for example for a nodeSelector")
	flags.DurationVar(&o.StartTimeout, "start-timeout", 5*time.Minute, "how long pods may wait for a node and their image")
}

// quantity matches the usual forms of a positive Kubernetes quantity.
var quantity = regexp.MustCompile(`^(0*\.0*)?[1-9]\d*(\.\d+)?(m|k|[MGT]|[KMGT]i)?$`)

// checkKubernetes rejects invalid values of the flags for pods, and those flags without --on kubernetes.
func (f *fleetFlags) checkKubernetes() error {
	switch o := &f.kubernetes; {
	case f.on != onKubernetes && !f.allowPodFaults && (o.Context != "" || o.Namespace != ""):
		return i18n.Errorf(
			"--context and --kube-namespace need --on kubernetes or --allow-pod-faults; RocketMQ's namespace is --set namespace=NAME")
	case f.on != onKubernetes:
		for _, name := range []string{"image", "cpu", "memory", "pod-patch", "start-timeout"} {
			if f.given(name) {
				return i18n.Errorf("--%s needs --on kubernetes", name)
			}
		}
	case o.Image == "":
		return i18n.Errorf("--on kubernetes needs --image: docs/guides/kubernetes.md shows how to build one")
	case !quantity.MatchString(o.CPU):
		return flagError("cpu", o.CPU, nil, i18n.Sprintf("a quantity such as %s", "500m"))
	case !quantity.MatchString(o.Memory) || !strings.ContainsAny(o.Memory, "MGT"): // 2 is two bytes, and 500m half of one
		return flagError("memory", o.Memory, nil, i18n.Sprintf("a quantity such as %s", "2Gi"))
	case o.StartTimeout <= 0:
		return flagError("start-timeout", o.StartTimeout.String(), nil, i18n.Sprintf("a duration such as %s", "10m"))
	}

	return nil
}

// newDeployment returns the pods for the jobs that have been prepared.
func (s *state) newDeployment(f *fleetFlags) *kubernetes.Deployment {
	o := f.kubernetes
	o.Generators = f.generators
	o.Secrets = f.remote.Secrets()
	o.Note = s.note
	return kubernetes.New(o)
}

// startPods is startFleet for --on kubernetes.
func (s *state) startPods(ctx context.Context, f *fleetFlags) (stop func(), err error) {
	d := s.newDeployment(f)
	stop = func() {
		if err := d.Close(); err != nil {
			s.note(i18n.MessageOf(err))
		}
	}
	if err := d.Start(ctx, f.remote); err != nil {
		stop()
		return nil, err
	}

	return stop, nil
}

// printManifests begins a dry run. With --on kubernetes it prints the manifests, and sends the rest of the output to
// standard error, so that they can be piped.
func (s *state) printManifests(f *runFlags) error {
	if !f.dryRun || f.json || f.fleet.on != onKubernetes {
		return nil
	}

	manifests, err := s.newDeployment(f.fleet).Manifests(s.stop.ctx)
	if err == nil {
		err = s.printf("%s", manifests)
	}

	s.stdout = s.stderr
	return err
}
