package kubernetes

import (
	"bytes"
	"cmp"
	"context"
	_ "embed"
	"encoding/json"
	"maps"
	"net"
	"strconv"
	"text/template"
	"time"

	"github.com/goccy/go-yaml"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/workloads/runner"
)

// component is the kind of a pod: its label, and the subcommand that it runs.
type component string

const (
	coordinator component = "coordinator"
	generator   component = "generator"
)

const (
	containerName   = "rmqbench" // see pod.yaml
	coordinatorPort = "7070"
	instanceLabel   = "app.kubernetes.io/instance"
	componentLabel  = "app.kubernetes.io/component"
	indexLabel      = "batch.kubernetes.io/job-completion-index"

	// finishedTTL is how long Kubernetes keeps the objects after the coordinator has exited, so that explainLoss finds its pod.
	finishedTTL = time.Minute
)

//go:embed pod.yaml
var podYAML string

var podTemplate = template.Must(template.New("pod").Funcs(template.FuncMap{"json": toJSON}).Parse(podYAML))

// object is a Kubernetes object, or a part of one.
type object = map[string]any

// toJSON encodes values that have only strings, numbers and containers of them, which cannot fail.
func toJSON(value any) string {
	text, _ := json.Marshal(value)
	return string(text)
}

// Manifests returns as YAML what Start would create, without contacting the cluster. Secret values are concealed,
// and those that Kubernetes assigns are placeholders.
func (d *Deployment) Manifests(ctx context.Context) (string, error) {
	// The placeholders go into a copy, so that the Deployment can still be started.
	d = &Deployment{options: d.options, name: d.name, env: maps.Clone(d.env), ownerUID: "UID_OF_THE_COORDINATOR_JOB"}
	for key := range d.env {
		d.env[key] = secret.Concealed
	}

	owner, err := d.coordinatorJob(ctx)
	if err != nil {
		return "", err
	}

	generators, err := d.generatorJob(ctx, "IP_OF_THE_COORDINATOR_POD")
	if err != nil {
		return "", err
	}

	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	for _, manifest := range []object{owner, d.newSecret(), generators} {
		concealPatch(manifest)
		if err := encoder.Encode(manifest); err != nil {
			return "", err
		}
	}

	return out.String(), nil
}

// concealPatch conceals the secrets that a pod patch may have added to a manifest, such as environment variables.
func concealPatch(node any) any {
	switch n := node.(type) {
	case string:
		return secret.ConcealCommand(n)
	case []any:
		for i := range n {
			n[i] = concealPatch(n[i])
		}
	case object:
		for key := range n {
			n[key] = concealPatch(n[key])
		}
		name, named := n["name"].(string)
		if value, ok := n["value"].(string); ok && named {
			n["value"] = secret.ConcealValue(name, value)
		}
	}

	return node
}

func (d *Deployment) jobName(c component) string { return d.name + "-" + string(c) }

func (d *Deployment) selector(c component) string {
	return instanceLabel + "=" + d.name + "," + componentLabel + "=" + string(c)
}

func (d *Deployment) labels(c component) object {
	return object{"app.kubernetes.io/name": "rmqbench", instanceLabel: d.name, componentLabel: string(c)}
}

func (d *Deployment) metadata(name string, c component) object {
	metadata := object{"name": name, "labels": d.labels(c)}
	if d.options.Namespace != "" {
		metadata["namespace"] = d.options.Namespace
	}
	if owner := d.jobName(coordinator); name != owner {
		metadata["ownerReferences"] = []object{{"apiVersion": "batch/v1", "kind": "Job", "name": owner, "uid": d.ownerUID}}
	}
	return metadata
}

func (d *Deployment) newSecret() object {
	return object{
		"apiVersion": "v1", "kind": "Secret", "metadata": d.metadata(d.name, coordinator), "immutable": true, "stringData": d.env,
	}
}

// coordinatorJob returns the owner of all other objects. Its deadline ends it if this process dies while the pod
// cannot start, and is removed once the coordinator can notice that by itself.
func (d *Deployment) coordinatorJob(ctx context.Context) (object, error) {
	spec := object{
		"ttlSecondsAfterFinished": int(finishedTTL.Seconds()),
		"activeDeadlineSeconds":   int((d.options.StartTimeout + time.Minute).Seconds()),
	}
	return d.newJob(ctx, coordinator, 1, spec, "--listen", ":"+coordinatorPort, "--generators", strconv.Itoa(d.options.Generators))
}

func (d *Deployment) generatorJob(ctx context.Context, coordinatorIP string) (object, error) {
	return d.newJob(ctx, generator, d.options.Generators, object{}, "--coordinator",
		net.JoinHostPort(coordinatorIP, coordinatorPort))
}

// newJob returns an Indexed Job whose pods all run at once. A pod that fails is not replaced, and the others go on.
func (d *Deployment) newJob(ctx context.Context, c component, pods int, spec object, args ...string) (object, error) {
	pod, err := d.newPodTemplate(ctx, c, args)
	if err != nil {
		return nil, err
	}

	maps.Copy(spec, object{
		"completionMode":       "Indexed",
		"completions":          pods,
		"parallelism":          pods,
		"backoffLimitPerIndex": 0,
		"template":             pod,
	})
	return object{"apiVersion": "batch/v1", "kind": "Job", "metadata": d.metadata(d.jobName(c), c), "spec": spec}, nil
}

// newPodTemplate returns the pod template of a component, with the user's patch.
func (d *Deployment) newPodTemplate(ctx context.Context, c component, args []string) (pod object, err error) {
	// A generator gets the key of the load from the coordinator, and must not get that of the admin.
	onlyVariable := ""
	if c == generator {
		onlyVariable = runner.TokenEnv
	}

	var text bytes.Buffer
	err = podTemplate.Execute(&text, object{
		"Labels":       d.labels(c),
		"Image":        d.options.Image,
		"CPU":          d.options.CPU,
		"Memory":       d.options.Memory,
		"Secret":       d.name,
		"OnlyVariable": onlyVariable,
		"Command":      append([]string{"rmqbench", string(c)}, args...),
		"Stdin":        c == coordinator,
	})
	if err != nil {
		return nil, err
	}

	manifest := text.Bytes()
	if d.options.PodPatch != "" {
		manifest, err = d.options.Run(ctx, manifest, "patch", "--local", "--filename=-", "--patch-file="+d.options.PodPatch,
			"--output=json")
		if err != nil {
			return nil, cmp.Or(context.Cause(ctx), d.patchError(err))
		}
	}

	// kubectl can patch only a whole Pod, but the template in a Job has neither a version nor a kind.
	err = yaml.Unmarshal(manifest, &pod)
	delete(pod, "apiVersion")
	delete(pod, "kind")
	return pod, err
}

func (d *Deployment) patchError(err error) error {
	return runner.UsageError(i18n.Errorf("--pod-patch %s: %w", d.options.PodPatch, err))
}
