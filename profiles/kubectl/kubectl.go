// Package kubectl talks to Kubernetes by running kubectl, which finds the cluster and the credentials as it does
// in the user's shell. The official client library would make a cold build of rmqbench 29% slower.
package kubectl

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"os/exec"
	"strings"
	"syscall"
	"time"

	"rmqbench/results/i18n"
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
	cmd := exec.CommandContext(ctx, "kubectl", c.Args(args...)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.WaitDelay = time.Second // a credential plugin may outlive kubectl and hold its pipes
	return cmd
}

// Run runs kubectl with the input, and returns its output, also if it fails. The error is then kubectl's own
// message, or the cause of ctx.
func (c Client) Run(ctx context.Context, input []byte, args ...string) ([]byte, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, timeout, i18n.Errorf("kubectl %s: no response from the API server within %s", args[0], timeout))
	defer cancel()
	var stderr strings.Builder
	cmd := c.Command(ctx, args...)
	cmd.Stdin, cmd.Stderr = bytes.NewReader(input), &stderr
	out, err := cmd.Output()
	switch {
	case err == nil:
		return out, nil
	case errors.Is(err, exec.ErrNotFound):
		return nil, ErrNotInstalled
	case ctx.Err() != nil:
		return nil, context.Cause(ctx)
	}
	return out, i18n.Errorf("kubectl %s: %s", args[0], cmp.Or(LastLine(stderr.String()), err.Error()))
}

// LastLine returns the last line of a program's output. kubectl prints its error there, after logs and warnings.
func LastLine(output string) string {
	output = strings.TrimSpace(output)
	return strings.TrimPrefix(output[strings.LastIndexByte(output, '\n')+1:], "error: ")
}

// List returns the objects that `kubectl get` lists for the arguments.
func List[T any](ctx context.Context, c Client, args ...string) ([]T, error) {
	out, err := c.Run(ctx, nil, append([]string{"get", "--output=json"}, args...)...)
	if err != nil {
		return nil, err
	}
	var list struct{ Items []T }
	if err := json.Unmarshal(out, &list); err != nil {
		return nil, i18n.Errorf("kubectl %s: %s", "get", err)
	}
	return list.Items, nil
}

// Pods returns the pods that match a label selector.
func (c Client) Pods(ctx context.Context, selector string) ([]Pod, error) {
	return List[Pod](ctx, c, "pods", "--selector="+selector)
}
