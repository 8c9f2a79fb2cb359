package runner

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/access"
	"rmqbench/workloads/internal/gonode"
	"rmqbench/workloads/internal/usage"
)

// Options describe a run. Only Workload is required.
type Options struct {
	Workload string   // file, or name of a built-in workload
	Profile  string   // file, or name of a built-in profile; default profiles.DefaultName
	Set      Settings // changes to the workload, the profile and the nodes; see ParseSettings

	// Driver names one of Drivers or of OwnDrivers. The default is the first of OwnDrivers, or else AutoDriver.
	Driver string
	// OwnDrivers are the caller's drivers. They cannot be combined with Generators, whose processes do not have them.
	OwnDrivers []driver.Spec
	// Generators, if set, generate the load in place of this process.
	Generators Generators

	Out         string // directory of the run; by default a new directory below results.DefaultRoot
	DryRun      bool   // the job will not be run, so Prepare neither connects to the target nor executes the client
	Pprof       bool   // save CPU and heap profiles of the Go nodes and the generators in results.PprofDir
	Calibration string // file with the limits of this machine, from package calibrate; optional

	// Command is the command line that asked for the run. Reports show it, without its secrets. It is optional.
	Command []string

	// Nodes applies to a target that the run starts.
	Nodes NodeOptions
	// Credentials identify the user on a target with access control.
	Credentials Credentials
	// PodFaults, if set, allows faults to delete the pods that the profile of an external target selects.
	PodFaults *PodFaults
	// History is shared by jobs that run one after the other on the same existing groups; default: the job's own.
	History *History
	// StartCaughtUp delays the load until the watched groups have caught up. The run does not start if their lag stops falling.
	StartCaughtUp bool
	// ClusterWait is how long Prepare waits for an external target that is still starting; by default it does not wait.
	ClusterWait time.Duration

	// Console connects the runs to a person.
	Console Console
}

// NodeOptions say how a run starts the nodes of its target.
type NodeOptions struct {
	// Data is the parent of the nodes' temporary data directory; default os.TempDir.
	Data string
	// Command starts a Go node, such as the path of refbroker. The default starts the calling program again, so the init
	// functions of its packages may run in each node. A program whose initialization has side effects should set Command.
	Command []string
	// Download allows Prepare to download the Java jars that settings are validated against.
	Download bool
}

// SecretKeyEnv is the environment variable from which rmqbench fills Credentials.SecretKey, and which
// error messages recommend. A command line would be visible to all users of the machine.
const SecretKeyEnv = access.SecretKeyEnv

// Credentials apply where the profile and Options.Set have none. SecretKey is ignored if there is no access key.
type Credentials struct{ AccessKey, SecretKey string }

// PodFaults say where the pods of a target are.
type PodFaults struct {
	Context   string // of the kubeconfig; by default the current context
	Namespace string // unless the profile sets it; by default the context's
}

// Console is what an interactive command adds to its runs. Every field is optional.
type Console struct {
	// Notice is called outside of runs: when a download of Java jars or a wait for the cluster begins, and
	// with the warnings of PrepareCluster.
	Notice func(Message)
	// Confirm is called before a run sends to existing topics of an external target, with a text that says who else will
	// get the messages. Confirm returns nil if the user consents. If Confirm is nil, such a run is refused.
	Confirm func(ctx context.Context, consequences Message) error
	// Interrupts lets the user do more than cancel the context of a run.
	Interrupts Interrupts

	Verbose   bool // the observer gets the errors of clients as notes
	NameFlags bool // errors name only the flags of rmqbench, and are not wrapped in an OptionError
}

// Interrupts are the ways to end a run other than canceling its context, which ends the load and cleans up.
type Interrupts interface {
	// LoadEnded is closed to end the load of a drill, or an observation. The run then drains, and is complete.
	LoadEnded() <-chan struct{}
	// AbortContext is canceled to stop the target at once.
	AbortContext() context.Context
	// BeforeExit registers a cleanup that must finish even if the process exits right after an abort: the cleanup undoes
	// the faults of an external target.
	BeforeExit(cleanup func())
}

type noInterrupts struct{}

func (noInterrupts) LoadEnded() <-chan struct{}    { return nil }
func (noInterrupts) AbortContext() context.Context { return context.Background() }
func (noInterrupts) BeforeExit(func())             {}

// confirm asks the user through Confirm. A refusal wraps ErrUsage.
func (c *Console) confirm(ctx context.Context, consequences Message) error {
	if c.Confirm == nil {
		return usage.Errorf("%s\nThat needs consent: set Options.Console.Confirm", consequences)
	}

	err := c.Confirm(ctx, consequences)
	if ctx.Err() != nil { // the user has not refused, but interrupted the run
		return err
	}
	return usage.Wrap(err)
}

// addOptions tells a program which options err concerns. Every exported function that has Options passes its error through it.
func (c *Console) addOptions(err error) error {
	if c.NameFlags {
		return err
	}
	return usage.WithOptions(err)
}

// History holds the IDs of the runs of one command. An overloaded run leaves messages in existing groups, and a later run
// of the same command may consume these messages. The zero value is ready for use. A History is safe for concurrent use.
type History struct {
	mu  sync.Mutex
	ids []string
}

// add records the ID of a run, and returns the IDs of the earlier runs.
func (h *History) add(id string) (earlier []string) {
	h.mu.Lock()
	defer h.mu.Unlock()
	earlier = slices.Clone(h.ids)
	h.ids = append(h.ids, id)
	return earlier
}

// setDefaults fills in the options that the caller has left out.
func (o *Options) setDefaults() (err error) {
	if len(o.OwnDrivers) > 0 {
		o.Driver = cmp.Or(o.Driver, o.OwnDrivers[0].Name)
	}

	o.Driver = cmp.Or(o.Driver, AutoDriver)
	o.Profile = cmp.Or(o.Profile, profiles.DefaultName)
	o.History = cmp.Or(o.History, new(History))
	if o.Generators == nil {
		o.Generators = thisProcess{}
	}
	if o.Console.Interrupts == nil {
		o.Console.Interrupts = noInterrupts{}
	}

	if len(o.Nodes.Command) == 0 {
		o.Nodes.Command, err = gonode.Command()
	}
	return err
}
