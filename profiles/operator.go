package profiles

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"math"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"

	"rmqbench/internal/child"
	"rmqbench/internal/i18n"
	"rmqbench/internal/kubectl"
	"rmqbench/internal/option"
	"rmqbench/internal/secret"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/internal/proc"
)

// Operator does the part of an external cluster's faults that needs the user's shell or kubeconfig. Its arguments
// and results are plain data, so that a run in a pod can forward the calls to the user's machine.
type Operator interface {
	// Pods returns the pods that match the profile's selector.
	Pods(context.Context) ([]kubectl.Pod, error)
	// Apply runs a command of the profile, or deletes a pod. After an error it may have taken effect all the same.
	Apply(context.Context, Operation) error
}

// Operation is an action on one node of an external cluster.
type Operation struct {
	Action faults.Action // Kill or Stop; with commands also Freeze, Start or Thaw
	Node   string        // its name in the profile, or that of its pod
	IP     string        // the pod is deleted only if it still has this address
}

// ErrPodFaultsNotAllowed is returned for a fault of a pod without the user's consent.
var ErrPodFaultsNotAllowed = i18n.Errorf("the workload's faults delete pods: add %s if that is intended", option.AllowPodFaults)

// LocalOperator is the Operator on this machine. Whatever it is asked, it runs only the commands of its profile, and
// deletes only pods within the selector. It is safe for concurrent use.
type LocalOperator struct {
	Profile *Profile

	kubectl  *kubectl.Client // nil until AllowPodFaults
	applying sync.RWMutex    // held by Apply for reading, so that Restore waits for it
	undo     sync.Map        // by the name of a node with a fault: the faults.Action that ends it
}

// AllowPodFaults lets the operator list and delete pods through c, whose namespace applies unless the profile has one.
// It pins the kubeconfig's context, so that switching it cannot send a fault to another cluster, and fails if the user
// lacks the rights. Call it before the other methods.
func (o *LocalOperator) AllowPodFaults(ctx context.Context, c kubectl.Client) error {
	c.Namespace = cmp.Or(o.Profile.Pods.Namespace, c.Namespace)
	c, err := c.Resolve(ctx)
	if err != nil {
		return err
	}

	missing, err := c.MissingRights(ctx, []kubectl.Right{{Verb: "list", Resource: "pods"}, {Verb: "delete", Resource: "pods"}})
	if err != nil {
		return err
	}
	if missing != "" {
		return i18n.Errorf("you may not %s in the namespace %s: ask for the Role in deploy/role-pod-faults.yaml", missing, c.Namespace)
	}

	o.kubectl = &c
	return nil
}

// Pods implements Operator.
func (o *LocalOperator) Pods(ctx context.Context) ([]kubectl.Pod, error) {
	if o.kubectl == nil {
		return nil, ErrPodFaultsNotAllowed
	}
	return o.kubectl.Pods(ctx, o.Profile.Pods.Selector)
}

// Apply implements Operator. A command that has been started runs to its end, even if ctx ends.
func (o *LocalOperator) Apply(ctx context.Context, op Operation) error {
	o.applying.RLock()
	defer o.applying.RUnlock()

	if o.Profile.HasPods() {
		return o.deletePod(ctx, op)
	}

	if op.Action.Kind() == faults.Repair {
		o.undo.Delete(op.Node)
	} else {
		o.undo.Store(op.Node, undoCommand(op.Action))
	}

	return o.runCommand(op.Node, op.Action)
}

// Restore ends the faults that a run has left behind, because the connection to it broke.
func (o *LocalOperator) Restore() (errs error) {
	o.applying.Lock()
	defer o.applying.Unlock()
	for node, action := range o.undo.Range {
		errs = errors.Join(errs, o.runCommand(node.(string), action.(faults.Action)))
	}
	o.undo.Clear()
	return errs
}

// findCommand returns the shell command that the profile has for an action on a node.
func (p *Profile) findCommand(node string, a faults.Action) (string, error) {
	for _, n := range p.Nodes {
		if n.Name == node && n.Commands[a] != "" {
			return n.Commands[a], nil
		}
	}
	return "", i18n.Errorf("%s has no command for it in the profile", node)
}

// FaultCommand is a shell command of a profile.
type FaultCommand struct {
	Node    string        `json:"node"`
	Action  faults.Action `json:"action"`
	Command string        `json:"command"` // with secrets concealed
}

// FaultCommands returns every command that a fault may run on this machine.
func (p *Profile) FaultCommands() (all []FaultCommand) {
	for _, n := range p.Nodes {
		for _, a := range slices.Sorted(maps.Keys(n.Commands)) {
			all = append(all, FaultCommand{n.Name, a, secret.ConcealCommand(n.Commands[a])})
		}
	}

	if p.HasPods() {
		for _, a := range []faults.Action{faults.Kill, faults.Stop} {
			args := p.deletePodArgs(Operation{Action: a, Node: "POD", IP: "IP"})
			all = append(all, FaultCommand{"POD", a, "kubectl " + strings.Join(args, " ")})
		}
	}

	return all
}

// runCommand runs a command of a node in the shell. The command survives this process and writes
// to a file, so it can finish undoing a fault after the user has killed us. It has no terminal, so
// Ctrl-C does not reach it and a password prompt fails at once.
func (o *LocalOperator) runCommand(node string, a faults.Action) error {
	command, err := o.Profile.findCommand(node, a)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), commandTimeout)
	defer cancel()

	cmd := child.CommandWithLogins(ctx, "/bin/sh", "-c", command)
	output, outputErr := createUnnamedFile()
	if outputErr == nil { // a full TMPDIR must not keep a node down
		defer output.Close()
		cmd.Stdout = output
		cmd.Stderr = output
	}

	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	err = cmd.Run()
	if ctx.Err() != nil {
		return i18n.Errorf("the command %s of %s did not end within %s", a, node, commandTimeout)
	}

	if err != nil {
		var text []byte
		if outputErr == nil {
			text, outputErr = io.ReadAll(io.NewSectionReader(output, 0, math.MaxInt64))
		}

		filter := secret.NewFilter(command, map[string]string{"secretKey": o.Profile.Access.SecretKey})
		last := secret.ConcealCommand(proc.LastLines(filter.Replace(string(text)), 1))
		return i18n.Errorf("the command %s of %s failed: %w: %s", a, node, errors.Join(err, outputErr), last)
	}

	return nil
}

// createUnnamedFile returns a temporary file that disappears with the last process that has it
// open, even if that is killed. The output of a command may repeat a password.
func createUnnamedFile() (*os.File, error) {
	file, err := os.CreateTemp("", "rmqbench-command-")
	if err != nil {
		return nil, err
	}
	if err := os.Remove(file.Name()); err != nil {
		return nil, errors.Join(err, file.Close())
	}
	return file, nil
}

// deletePod leaves it to the API server to check that the pod has the selector's labels and the address now. It never
// forces a deletion, after which the old process and its replacement could use one volume at the same time.
func (o *LocalOperator) deletePod(ctx context.Context, op Operation) error {
	if o.kubectl == nil {
		return ErrPodFaultsNotAllowed
	}
	deleted, err := o.kubectl.Run(ctx, nil, o.Profile.deletePodArgs(op)...)
	if err == nil && !bytes.HasPrefix(deleted, []byte("pod/")) {
		err = i18n.Errorf("no pod %s with the address %s matches %s any more", op.Node, op.IP, o.Profile.Pods.Selector)
	}
	return err
}

func (p *Profile) deletePodArgs(op Operation) []string {
	args := []string{
		"delete", "pods", "--selector=" + p.Pods.Selector,
		"--field-selector=metadata.name=" + op.Node + ",status.podIP=" + op.IP, "--wait=false", "--output=name",
	}
	if op.Action == faults.Kill {
		args = append(args, "--grace-period=1") // the shortest
	}
	return args
}
