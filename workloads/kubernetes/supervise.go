package kubernetes

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"rmqbench/internal/i18n"
	"rmqbench/internal/kubectl"
)

const (
	pollInterval = time.Second
	// errorGrace is how long an error may last that Kubernetes retries. A registry may throttle many pods at once,
	// the pods of the previous command may still count against a quota, and a pod may start before its Secret exists.
	errorGrace = 30 * time.Second
	// explainTimeout is how long explainLoss waits for the kubelet to report the end of a pod.
	explainTimeout = 10 * time.Second
)

// severity says how long a problem is waited out.
type severity int

const (
	none      severity = iota
	starting           // until Options.StartTimeout
	pending            // as long, because an autoscaler may add a node, but the user is told
	retried            // for errorGrace
	permanent          // not at all
)

// problem is why a pod does not run.
type problem struct {
	severity severity
	err      error
}

// supervisePods polls the n pods of a component until all of them run and done returns true, or they cannot start.
func (d *Deployment) supervisePods(ctx context.Context, c component, n int, done func([]kubectl.Pod) bool) error {
	start := time.Now()
	lastWithoutError := start
	hasNoted := false

	for {
		pods, worst := d.inspectPods(ctx, c, n)
		if worst.severity < retried {
			lastWithoutError = time.Now()
		}

		expired := time.Since(start) >= d.options.StartTimeout
		hasRetriedEnough := expired || time.Since(lastWithoutError) >= errorGrace
		switch {
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case worst.severity == none && done(pods):
			return nil
		case worst.severity == permanent, worst.severity == retried && hasRetriedEnough:
			return worst.err
		case expired && worst.severity == none:
			return i18n.Errorf("the generators run, but have not all connected after %s: network policies must let them reach port %s "+
				"of the coordinator's pod", d.options.StartTimeout, coordinatorPort)
		case expired:
			return i18n.Errorf("not started after %s (see --start-timeout, --cpu and --memory): %w", d.options.StartTimeout, worst.err)
		case worst.severity == pending && !hasNoted:
			hasNoted = true
			d.options.Note(i18n.Sprintf("Waiting up to %s: %s", d.options.StartTimeout, worst.err))
		}

		sleep(ctx, pollInterval)
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-ctx.Done():
	case <-time.After(d):
	}
}

// inspectPods returns the pods of a component, of which there should be n, and their worst problem.
func (d *Deployment) inspectPods(ctx context.Context, c component, n int) (pods []kubectl.Pod, worst problem) {
	pods, err := d.options.Pods(ctx, d.selector(c))
	if err != nil {
		return nil, problem{retried, apiError(err)}
	}
	if len(pods) < n {
		worst = d.diagnoseJob(ctx, d.jobName(c), len(pods), n)
	}

	for _, pod := range pods {
		if p := d.diagnosePod(pod); p.severity > worst.severity {
			worst = p
		}
	}

	return pods, worst
}

func apiError(err error) error {
	return i18n.Errorf("the connection to the Kubernetes API server was lost: %w", err)
}

// diagnoseJob says why a Job lacks pods. A refusal by a quota or by admission control shows only in its events.
func (d *Deployment) diagnoseJob(ctx context.Context, job string, have, want int) problem {
	type event struct{ Message string }
	events, err := kubectl.Decode[struct{ Items []event }](ctx, d.options.Client, nil,
		"get", "events", "--field-selector=reason=FailedCreate,involvedObject.name="+job)
	switch n := len(events.Items); {
	case err != nil:
		return problem{retried, apiError(err)}
	case n > 0:
		return problem{retried, i18n.Errorf("Kubernetes refuses the pods of Job %s (see --cpu, --memory and --pod-patch): %s",
			job, events.Items[n-1].Message)}
	}

	return problem{starting, i18n.Errorf("Job %s has %d of %d {pod|pods}", job, have, want)}
}

func (d *Deployment) diagnosePod(pod kubectl.Pod) problem {
	if err := d.terminationError(pod); err != nil {
		return problem{permanent, err}
	}

	name := pod.Metadata.Name
	for _, condition := range pod.Status.Conditions {
		if condition.Type == "PodScheduled" && condition.Status == "False" {
			return problem{pending, i18n.Errorf("pod %s is Pending: %s", name, cmp.Or(condition.Message, condition.Reason))}
		}
	}

	for _, c := range slices.Concat(pod.Status.InitContainerStatuses, pod.Status.ContainerStatuses) {
		switch waiting := c.State.Waiting; {
		case c.Name == containerName && c.State.Running != nil && pod.Status.PodIP != "":
			return problem{}
		case waiting == nil || waiting.Reason == "ContainerCreating" || waiting.Reason == "PodInitializing":
		case strings.Contains(waiting.Reason, "Image"): // ErrImagePull, ImagePullBackOff, InvalidImageName, ...
			return problem{retried,
				i18n.Errorf("pod %s cannot pull its image; check --image, or add imagePullSecrets with --pod-patch: %s",
					name, cmp.Or(waiting.Message, waiting.Reason))}
		default:
			return problem{retried, i18n.Errorf("pod %s cannot start: %s", name, cmp.Or(waiting.Message, waiting.Reason))}
		}
	}

	return problem{starting, i18n.Errorf("pod %s is still being created; `kubectl get events` shows why", name)}
}

// terminationError says why a pod has ended or is being ended. It is nil for one that is starting or running.
func (d *Deployment) terminationError(pod kubectl.Pod) error {
	if err := d.disruptionError(pod); err != nil {
		return err
	}

	switch end := terminationState(pod); {
	case end != nil && end.Reason == "StartError":
		return i18n.Errorf("pod %s cannot start rmqbench, which --image must have on its PATH: %s", pod.Metadata.Name, end.Message)
	case end != nil && end.ExitCode == 2 && strings.Contains(end.Message, "unknown command"):
		return i18n.Errorf("the rmqbench in image %s is too old for --on kubernetes: use an image of this build", d.options.Image)
	case end != nil:
		return i18n.Errorf("pod %s exited with code %d: %s", pod.Metadata.Name, end.ExitCode, cmp.Or(lastText(end.Message), end.Reason))
	case pod.Status.Phase == "Failed": // refused by the kubelet, or an init container failed
		return i18n.Errorf("pod %s failed: %s", pod.Metadata.Name, cmp.Or(pod.Status.Message, pod.Status.Reason, "Init:Error"))
	}

	return nil
}

// disruptionError says why a pod was ended from outside, or is nil.
func (d *Deployment) disruptionError(pod kubectl.Pod) error {
	name := pod.Metadata.Name
	if end := terminationState(pod); end != nil && end.Reason == "OOMKilled" {
		return i18n.Errorf("pod %s ran out of memory (OOMKilled): raise --memory above %s", name, d.options.Memory)
	}
	if pod.Status.Reason == "Evicted" {
		return i18n.Errorf("pod %s was evicted: %s", name, pod.Status.Message)
	}

	for _, c := range pod.Status.Conditions {
		if c.Type == "DisruptionTarget" && c.Status == "True" {
			return i18n.Errorf("pod %s was evicted: %s", name, cmp.Or(c.Message, c.Reason))
		}
	}

	if !pod.Metadata.DeletionTimestamp.IsZero() {
		return i18n.Errorf("pod %s was deleted", name)
	}
	return nil
}

// terminationState returns how the container of rmqbench has ended, or nil.
func terminationState(pod kubectl.Pod) *kubectl.ContainerState {
	for _, c := range pod.Status.ContainerStatuses {
		if c.Name == containerName {
			return c.State.Terminated
		}
	}
	return nil
}

// lastText returns the end of a container's log as one line. The coordinator's log begins with its binary output.
func lastText(log string) string {
	log = log[max(0, len(log)-maxQuotedBytes):]
	isBinary := func(r rune) bool {
		return r == unicode.ReplacementChar || (unicode.IsControl(r) && !unicode.IsSpace(r))
	}
	if i := strings.LastIndexFunc(log, isBinary); i >= 0 {
		log = strings.TrimLeftFunc(log[i:], isBinary)
	}
	return strings.Join(strings.Fields(log), " ")
}

// explainLoss says why the connection to a generator has ended, or that to the coordinator if index is negative. It
// waits some seconds for the status of the pod, and returns nil if Kubernetes knows no reason.
func (d *Deployment) explainLoss(ctx context.Context, index int) error {
	ctx, cancel := context.WithTimeout(ctx, explainTimeout)
	defer cancel()

	if index < 0 {
		return d.explainCoordinator(ctx)
	}

	for ; ctx.Err() == nil; sleep(ctx, pollInterval) {
		pods, err := d.options.Pods(ctx, d.selector(generator)+","+indexLabel+"="+strconv.Itoa(index))
		if err != nil {
			continue
		}
		if len(pods) == 0 {
			return i18n.Errorf("the pod of generator %d was evicted or deleted", index)
		}
		if err := d.terminationError(pods[0]); err != nil {
			return i18n.Errorf("generator %d: %w", index, err)
		}
	}

	return nil
}

// explainCoordinator tells a coordinator that has died from one that exited because the connection had ended.
func (d *Deployment) explainCoordinator(ctx context.Context) error {
	d.stream.close()
	cause := cmp.Or(lastText(kubectl.Message(string(d.stream.stderr))), "kubectl attach: no response")

	for ; ctx.Err() == nil; sleep(ctx, pollInterval) {
		pods, err := d.options.Pods(ctx, d.selector(coordinator))
		if err != nil {
			break
		}
		if len(pods) == 0 {
			return i18n.Errorf("the coordinator's pod no longer exists: it was evicted or deleted, or the connection was down for minutes")
		}

		end := terminationState(pods[0])
		if hasExitedByItself := end != nil && end.ExitCode <= 1 && d.disruptionError(pods[0]) == nil; hasExitedByItself {
			break
		}
		if err := d.terminationError(pods[0]); err != nil {
			return err
		}
	}

	return apiError(errors.New(cause))
}
