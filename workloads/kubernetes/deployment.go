// Package kubernetes runs the coordinator and the generators of a distributed run as Jobs, and connects this process
// to the coordinator through the API server. The pods have no rights in the cluster.
//
// The coordinator starts first, so that a wrong image costs one pod and the generators can be given its IP address.
//
// Nothing stays in the cluster, even if this process is killed. The coordinator's Job owns all other objects, and
// Kubernetes deletes it soon after it has ended. It ends at its deadline until this process has attached, and from
// then on when the connection does.
package kubernetes

import (
	"context"
	"crypto/rand"
	"maps"
	"regexp"
	"strings"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/internal/kubectl"
	"rmqbench/workloads/runner"
)

// deleteTimeout bounds Close, after which Kubernetes is left to clean up.
const deleteTimeout = 20 * time.Second

// Options describe the pods. Error messages name them by the flags of `rmqbench run`.
type Options struct {
	kubectl.Client
	Generators   int
	Image        string            // has the same build of rmqbench on its PATH
	CPU, Memory  string            // of each pod, as Kubernetes quantities
	PodPatch     string            // file with a strategic merge patch of each pod; may be empty
	StartTimeout time.Duration     // for the coordinator, and again for the generators
	Secrets      map[string]string // environment variables of the coordinator
	Note         func(i18n.Message)
}

// Deployment is the set of objects that serve one command.
type Deployment struct {
	options  Options
	name     string            // of the Secret, and the prefix of the Jobs
	env      map[string]string // the content of the Secret
	created  bool              // the coordinator's Job may exist
	ownerUID string            // of that Job
	stream   *attachment
}

// New returns a Deployment of which nothing has been created.
func New(o Options) *Deployment {
	d := &Deployment{
		options: o,
		name:    "rmqbench-" + strings.ToLower(rand.Text()[:8]),
		env:     map[string]string{runner.TokenEnv: rand.Text()},
	}
	maps.Copy(d.env, o.Secrets)
	return d
}

// Start creates the objects, and returns when all generators have connected to the coordinator. Errors in the kubeconfig, the
// rights and the patch wrap runner.ErrUsage. Call Close also after an error.
func (d *Deployment) Start(ctx context.Context, remote *runner.Remote) (err error) {
	d.options.Client, err = d.options.Resolve(ctx)
	if ctx.Err() != nil {
		return context.Cause(ctx)
	}
	if err != nil {
		return runner.UsageError(err)
	}

	if err := checkRights(ctx, d.options.Client); err != nil {
		return err
	}

	pod, err := d.startCoordinator(ctx)
	if err != nil {
		return err
	}
	if d.stream, err = attachToPod(d.options.Client, pod.Metadata.Name); err != nil {
		return err
	}

	if err := remote.Attach(ctx, d.stream, d.explainLoss); err != nil {
		return err
	}

	// From now on the coordinator exits by itself when this process is gone, so it needs no deadline.
	const removeDeadline = `--patch={"spec":{"activeDeadlineSeconds":null}}`
	if _, err := d.options.Run(ctx, nil, "patch", "job", d.jobName(coordinator), removeDeadline); err != nil {
		return err
	}
	return d.startGenerators(ctx, remote, pod.Status.PodIP)
}

// startCoordinator returns the coordinator's pod once it runs.
func (d *Deployment) startCoordinator(ctx context.Context) (pod kubectl.Pod, err error) {
	job, err := d.coordinatorJob(ctx)
	if err != nil {
		return pod, err
	}

	d.options.Note(i18n.Sprintf("Starting the Jobs %s-* in namespace %s of context %q.", d.name, d.options.Namespace,
		d.options.Context))
	d.created = true

	// A request that is interrupted could take effect after Close.
	if d.ownerUID, err = d.createObject(context.WithoutCancel(ctx), job); err != nil {
		return pod, err
	}
	if _, err := d.createObject(ctx, d.newSecret()); err != nil {
		return pod, err
	}

	err = d.supervisePods(ctx, coordinator, 1, func(pods []kubectl.Pod) bool {
		pod = pods[0]
		return true
	})
	return pod, err
}

func (d *Deployment) startGenerators(ctx context.Context, remote *runner.Remote, coordinatorIP string) error {
	job, err := d.generatorJob(ctx, coordinatorIP)
	if err != nil {
		return err
	}
	if _, err := d.createObject(ctx, job); err != nil {
		return err
	}

	// Running pods are not enough, because they must also reach the coordinator. So the supervisor goes on until Await
	// returns, and ends the wait if the pods cannot start.
	ctx, cancel := context.WithCancelCause(ctx)
	neverDone := func([]kubectl.Pod) bool { return false }
	var supervisor sync.WaitGroup
	supervisor.Go(func() { cancel(d.supervisePods(ctx, generator, d.options.Generators, neverDone)) })
	defer supervisor.Wait()
	defer cancel(nil)

	return remote.Await(ctx)
}

// invalidObject matches the API server's refusal of a manifest, of which kubectl gives only the text.
var invalidObject = regexp.MustCompile(`\(BadRequest\)| is invalid: `)

// createObject creates an object, and returns its UID.
func (d *Deployment) createObject(ctx context.Context, manifest object) (string, error) {
	uid, err := d.options.Run(ctx, []byte(toJSON(manifest)), "create", "--filename=-", "--output=jsonpath={.metadata.uid}")
	if err != nil && d.options.PodPatch != "" && invalidObject.MatchString(err.Error()) {
		err = d.patchError(err)
	}
	return string(uid), err
}

// Close ends the connection and deletes the objects, without waiting for the pods to terminate. Its error has the
// command that deletes them.
func (d *Deployment) Close() error {
	if d.stream != nil {
		d.stream.close()
	}
	if !d.created {
		return nil
	}

	ctx, cancel := context.WithTimeoutCause(context.Background(), deleteTimeout,
		i18n.Errorf("kubectl %s: no response from the API server within %s", "delete", deleteTimeout))
	defer cancel()

	args := []string{"delete", "job", d.jobName(coordinator), d.jobName(generator), "--ignore-not-found"}
	if _, err := d.options.Run(ctx, nil, append(args, "--wait=false")...); err != nil {
		return i18n.Errorf("the Jobs could not be deleted (%w). Kubernetes deletes them within minutes; to do it now: kubectl %s",
			err, strings.Join(d.options.Args(args...), " "))
	}
	return nil
}
