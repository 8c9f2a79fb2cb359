// Package target is the boundary between package profiles, which starts, watches, breaks and stops
// processes, and the messaging system that those processes run.
//
// To support another system, implement Adapter in a package of its own (see Base), and add it to
// the table of systems in profiles.
// Users of profiles need not import this package: profiles has aliases for its types.
package target

import (
	"context"
	"crypto/tls"
	"fmt"
	"slices"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/refbroker/admin"
)

// Adapter has what is specific to one messaging system. It is created for one Spec and Options.
type Adapter interface {
	// CheckKey returns an error if users may not set a key for one node or, with allBrokers, for all
	// brokers. It does not check whether nodes know the key.
	CheckKey(key string, allBrokers bool) error
	// ReadFiles reads the user's own files that the Spec names, and completes the Spec from them.
	ReadFiles() []error
	// CheckUser returns an error, such as ErrNoUser, if the nodes cannot be started for the user in Spec.Access.
	CheckUser() error
	// Unsupported returns why the nodes lack a feature of the workload language and what to change, or "".
	Unsupported(feature string) i18n.Message
	// CheckTopology returns an error for each way in which the nodes cannot form a cluster.
	CheckTopology() []error
	// CheckSettings checks the settings of every node against the implementation that will run it.
	CheckSettings(context.Context, CheckOptions) error
	// Tune returns the settings that give a promise, or else the nearest one, or an error with the reason.
	Tune(Durability) (Tuning, error)
	// TuneClients is Tune for brokers that cannot be configured: it returns only the options of the clients.
	TuneClients(Durability) (map[string]string, error)
	// Promise returns what Spec.Client gives together with the nodes of the Spec, if the brokers have these settings.
	Promise(broker map[string]string) Promise
	// ObservedPromise is Promise for brokers that somebody else has configured. Their number is not known, and their
	// settings only as far as they report them.
	ObservedPromise(reported map[string]string) Promise
	// Install finds the software that the nodes need, and downloads it if necessary.
	Install(context.Context) error
	// Launcher checks the options, installs the software, and returns how to start the nodes.
	Launcher(context.Context) (Launcher, error)
	// Inspector returns a client for the running cluster.
	Inspector(Endpoints) Inspector
}

// ErrNoUser means that the nodes have access control, and no user is given.
var ErrNoUser = i18n.Errorf("brokers with authenticationEnabled or aclEnable accept only known users")

// Options are the parts of profiles.Options that an Adapter needs.
type Options struct {
	Overrides map[string]string
	Command   []string
	Admin     admin.Invoker // RocketMQ only
	TLS       *tls.Config   // for the Inspector of another system; nil: plain connections
	Notice    func(i18n.Message)
}

// Launcher says how to start nodes as local processes. A node is identified by its index in
// Spec.Nodes. A Launcher is safe for concurrent use.
type Launcher interface {
	// Settings returns how the processes are started, for the record of a run: "broker-a.heap".
	Settings() map[string]string
	// PortOffsets returns the ports on which a node listens, relative to its main port.
	PortOffsets(node int) []int
	// FixedPort returns the main port that the user has set for a node, or 0.
	FixedPort(node int) (int, error)
	// StartOrder returns the nodes in stages. A stage starts when the one before has joined the cluster.
	StartOrder() [][]int
	// Configure returns the configuration and command line of a node, given the placement of all.
	Configure(node int, all []Placement) Launch
}

// Loopback is the address on which local nodes listen.
const Loopback = "127.0.0.1"

// Placement is the port, the paths and the permission that are assigned to a local node.
type Placement struct {
	Port       int
	PprofPort  int    // 0: the node has no pprof endpoint
	Dir        string // data directory and working directory
	ConfigFile string
	IsReadOnly bool // a broker is to stay out of the producers' routes
}

// Address returns the host:port of the node.
func (p Placement) Address() string { return fmt.Sprintf("%s:%d", Loopback, p.Port) }

// Launch describes the process of one node.
type Launch struct {
	Argv, Env    []string
	Init         []string          // a command that prepares Placement.Dir before the first start; optional
	Files        map[string][]byte // the configuration files, such as Placement.ConfigFile, by path
	Settings     map[string]string // the keys and values in them
	Version      string
	Endpoints    map[Protocol]string    // see Node.Endpoints
	OwnLogs      string                 // pattern for the log files that the node writes below Placement.Dir
	GCLogs       string                 // likewise, for the logs of its garbage collector
	CommitLog    string                 // pattern for the directory of its commit log below Placement.Dir; optional
	ReadyLine    string                 // part of the line that the node prints once it serves
	CheckLog     func(log string) error // may refuse a node for what it has printed up to that line; optional
	RetryLine    string                 // part of the line with which a start fails that may succeed later; optional
	Standby      bool                   // it listens only while it is the master, which may be long after that line
	ReadyTimeout time.Duration          // from the start to that line
	StopTimeout  time.Duration          // from SIGTERM to SIGKILL
}

// Endpoints are the addresses at which a cluster can be queried.
type Endpoints struct {
	NameServers, Controllers []string
	// ClusterSize is the number of nodes in the whole cluster, or 0 if that is not known.
	ClusterSize int
	// Nodes returns the current state of the nodes, with their addresses, logs and data directories. Those of an external
	// target other than RocketMQ are the profile's nodes and endpoints, which have only an address.
	Nodes func() []Node
}

// Inspector queries a running cluster. Each request has a short timeout, because nodes may be frozen.
type Inspector interface {
	// Groups returns the registered brokers, without what only the controllers know.
	Groups(context.Context) ([]Group, error)
	// FindControllers returns the addresses of the controllers that the brokers are configured with.
	FindControllers(context.Context, []Group) []string
	// Roles returns the current roles, without offsets. With an error it returns a partial result, never nil.
	Roles(context.Context) (*Roles, error)
	// FetchOffsets sets Offset in all replicas.
	FetchOffsets(context.Context, *Roles)
	// Pending says what is missing until the started nodes form a healthy cluster; "" if nothing is.
	Pending(ctx context.Context, started []Node) i18n.Message
	// DiskUsage returns how full the disks of a broker are, in percent, and the capacity of the commit log's disk, in bytes.
	// The capacity is 0 if the broker does not report it. An error means that the usage is not known.
	DiskUsage(ctx context.Context, address string) (percent, capacity float64, err error)
}

// Administrator is an Inspector that can also change a running cluster, as a rolling restart needs. Only RocketMQ has one.
type Administrator interface {
	// Settings returns the settings that a broker uses.
	Settings(ctx context.Context, address string) (map[string]string, error)
	// ApplyPermission gives a running broker the permission that it would have if it started with these Launch.Settings.
	ApplyPermission(ctx context.Context, address string, settings map[string]string) error
	// HandOver makes the controllers elect an in-sync slave of a group, and returns when the name servers list it as the master.
	HandOver(ctx context.Context, cluster, group string) error
}

// Node is one process of a cluster.
type Node struct {
	Name    string // "namesrv", "broker-a", …
	Role    string // RoleNameServer, RoleBroker, RoleController or RoleProxy
	Kind    Kind
	Group   string // the broker name; empty if it is not a broker
	Address string // host:port that clients use
	Version string
	PID     int // 0 if the node is down or external
	Command string
	Log     string        // path of its captured output
	Data    string        // its data directory
	Boot    time.Duration // from the start of its process to its ready line; 0 for external nodes

	Endpoints map[Protocol]string `json:",omitempty"` // host:port of the node's proxy; nil if it has none
}

// IsDown reports whether the process of the node is known not to run. That is never known of an external node.
func (n Node) IsDown() bool { return n.PID == 0 && n.Kind.IsStarted() }

// Roles is a snapshot of the roles in a cluster.
type Roles struct {
	Leader string  `json:"leader,omitempty"` // address of the controller leader; empty if there is none
	Groups []Group `json:"groups"`           // sorted by name
}

// Group is the set of replicas with one broker name.
type Group struct {
	Name     string    `json:"name"`
	Master   string    `json:"master,omitempty"` // its address; empty if there is none
	Epoch    int       `json:"epoch,omitempty"`  // master epoch; 0 without controllers
	Replicas []Replica `json:"replicas"`         // registered replicas, sorted by broker ID
}

// Has reports whether the group has a replica at the address.
func (g Group) Has(address string) bool {
	return slices.ContainsFunc(g.Replicas, func(r Replica) bool { return r.Address == address })
}

// Replica is one broker of a group.
type Replica struct {
	Address string `json:"address"`
	ID      int64  `json:"id"`     // the broker ID in routes; the master has 0
	InSync  bool   `json:"inSync"` // it is in the SyncStateSet; always false without controllers
	Offset  int64  `json:"offset"` // end of its commit log; -1 if unknown, see Inspector.FetchOffsets
}

// Of returns the role of a node. A node that is down has none, even if the cluster has not noticed
// yet. While there is no controller leader, there are no followers.
func (r *Roles) Of(n Node) faults.Role {
	switch {
	case n.IsDown(), n.Role == RoleController && r.Leader == "":
		return faults.Role{}
	case n.Role == RoleController && n.Address == r.Leader:
		return faults.Role{Name: faults.Leader}
	case n.Role == RoleController:
		return faults.Role{Name: faults.Follower}
	}

	for _, g := range r.Groups {
		if n.Address == g.Master {
			return faults.Role{Name: faults.Master, Group: g.Name}
		}
		if g.Has(n.Address) {
			return faults.Role{Name: faults.Slave, Group: g.Name}
		}
	}

	return faults.Role{}
}
