// Package kubectl talks to Kubernetes by running kubectl, which finds the cluster and the credentials as it does
// in the user's shell. The official client library would make a cold build of rmqbench 29% slower.
package kubectl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os"
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"

	"rmqbench/internal/child"
	"rmqbench/internal/i18n"
	"rmqbench/internal/option"
)

// timeout bounds one call of Run, because kubectl waits forever for an API server that has gone silent.
const timeout = time.Minute

// ErrNotInstalled is the error of Run if there is no kubectl.
var ErrNotInstalled = i18n.Errorf("kubectl is not on the PATH: install it, see https://kubernetes.io/docs/tasks/tools/")

// Client runs kubectl. Empty fields have the values of the kubeconfig.
type Client struct{ Context, Namespace string }

// Args returns the arguments of kubectl for a subcommand.
func (c Client) Args(args ...string) (all []string) {
	if c.Context != "" {
		all = append(all, "--context="+c.Context)
	}
	if c.Namespace != "" {
		all = append(all, "--namespace="+c.Namespace)
	}
	return append(all, args...)
}

// Command returns kubectl as a command that has not been started. Ctrl-C in the terminal does not reach it.
func (c Client) Command(ctx context.Context, args ...string) *exec.Cmd {
	cmd := child.CommandWithLogins(ctx, "kubectl", c.Args(args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.WaitDelay = time.Second // a credential plugin may outlive kubectl and hold its pipes
	return cmd
}

// Run runs kubectl with the input, and returns its output. The error is kubectl's own message, or the cause of ctx.
func (c Client) Run(ctx context.Context, input []byte, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout,
		i18n.Errorf("kubectl %s: no response from the API server within %s", args[0], timeout))
	defer cancel()

	var stderr strings.Builder
	cmd := c.Command(ctx, args...)
	cmd.Stdin = bytes.NewReader(input)
	cmd.Stderr = &stderr

	out, err := cmd.Output()
	switch {
	case err == nil:
		return out, nil
	case errors.Is(err, exec.ErrNotFound):
		return nil, ErrNotInstalled
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}

	return nil, i18n.Errorf("kubectl %s: %s", args[0], cmp.Or(Message(stderr.String()), err.Error()))
}

// noise matches what kubectl prints around its error: log lines, warnings and the prefix.
var noise = regexp.MustCompile(`(?m)^([IWEF]\d{4} .*|Warning: .*|error: )`)

// Message returns the error in kubectl's standard error, as one line.
func Message(stderr string) string {
	lines := strings.Split(noise.ReplaceAllString(stderr, ""), "\n")
	lines = slices.Compact(lines) // kubectl repeats an error for each object
	return strings.Join(strings.Fields(strings.Join(lines, " ")), " ")
}

// Decode is Run for a subcommand that can print JSON.
func Decode[T any](ctx context.Context, c Client, input []byte, args ...string) (object T, err error) {
	out, err := c.Run(ctx, input, append(args, "--output=json")...)
	if err != nil {
		return object, err
	}
	if err := json.Unmarshal(out, &object); err != nil {
		return object, i18n.Errorf("kubectl %s: %s", args[0], err)
	}
	return object, nil
}

// Pods returns the pods that match a label selector.
func (c Client) Pods(ctx context.Context, selector string) ([]Pod, error) {
	list, err := Decode[struct{ Items []Pod }](ctx, c, nil, "get", "pods", "--selector="+selector)
	return list.Items, err
}

// Resolve returns c with the current values of the kubeconfig in its empty fields, so that a later
// `kubectl config use-context` does not redirect it. It does not contact the cluster.
func (c Client) Resolve(ctx context.Context) (Client, error) {
	type namedContext struct {
		Name    string
		Context struct{ Namespace string }
	}
	config, err := Decode[struct{ Contexts [1]namedContext }](ctx, c, nil, "config", "view", "--minify")
	switch {
	case err == nil:
		current := config.Contexts[0]
		return Client{current.Name, cmp.Or(c.Namespace, current.Context.Namespace, "default")}, nil
	case errors.Is(err, ErrNotInstalled) || ctx.Err() != nil:
		return c, err
	case c.Context == "" && c.Namespace != "" && os.Getenv("KUBERNETES_SERVICE_HOST") != "":
		return c, nil // in a pod, kubectl uses the pod's service account
	}

	return c, i18n.Errorf(
		"no Kubernetes cluster is selected: set KUBECONFIG, or name one of the kubeconfig's contexts with %s (%w)", option.Context, err)
}
