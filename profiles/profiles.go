// Package profiles starts the clusters that are measured. A profile has the nodes of a
// cluster and their settings. For each node, whether in Go or in Java, the package
// writes a Java-style config file, starts a process, waits until it is ready, watches
// it and stops it. It imports no part of refbroker.
//
// A profile is a YAML file. The binary contains a library of profiles, with single
// brokers and clusters of replicas, in Go, in Java and mixed. Load takes the name of
// one of them, or the path of a file.
//
// A running target can have faults of its processes, of the links between them, and of
// their disks: see the package faults.
//
// # Files of the package
//
// What is started:
//
//	profile.go      what a profile says; parse.go reads the file, nearest.go guesses what was meant
//	access.go       users and TLS; features.go: what a target does not offer
//	settings.go     whether settings will be in force
//	javaschema.go   the settings of a Java version, from the class files that classfile.go reads
//
// A cluster that this process starts, and one that was there before:
//
//	start.go        nodes, in their order; settle.go waits until they know each other
//	cluster.go      the cluster until it is stopped; roles.go: who is master now
//	process.go      the process of a node; config.go: its settings, ports.go: its ports, disk.go: room on its disk
//	gonode.go       nodes in Go; java.go: in Java, of the RocketMQ that peer.go finds, or an old one, peer4.go
//	external.go     the cluster of somebody else
//
// Faults:
//
//	fault.go        a fault from beginning to end; find.go: whom it strikes
//	processfaults.go  processes that are killed, stopped or frozen
//	linkfaults.go   links; wires.go relays them, wirefilter.go loses packets
//	diskfaults.go   disks; brake.go slows them down, lateness.go says by how much
//	room.go         the namespaces that links and disks need
//	commands.go     faults of an external cluster, by commands of the user
package profiles

import (
	"context"
	"time"

	"rmqbench/profiles/faults"
)

// Kind says what kind of nodes a target has.
type Kind string

// The kinds of target.
const (
	Go       Kind = "go"       // this binary, started as a node
	Java     Kind = "java"     // Apache RocketMQ in Java
	External Kind = "external" // a cluster that is already running, given by its addresses
)

// Roles of nodes.
const (
	RoleNameServer = "namesrv"
	RoleBroker     = "broker"
	RoleController = "controller"
)

// Node is one process of a target.
type Node struct {
	Name    string // "namesrv", "broker-a", …
	Role    string // namesrv, broker, controller
	Kind    Kind
	Group   string // the broker name; empty if it is not a broker
	Address string // host:port that clients use
	Version string
	PID     int // 0 for external nodes
	Command string
	Log     string        // path of its captured output
	Data    string        // its data folder
	Boot    time.Duration // from the start of its process to its ready line; 0 for external nodes
}

// Exit says that a node's process has ended by itself.
type Exit struct {
	Node Node
	At   time.Time
	Err  error    // how it ended, on one line
	Last []string // the last lines of its log
}

// Cluster is a running target.
type Cluster interface {
	NameServers() []string
	// Nodes returns the nodes as they are now. A node that is down has PID 0, and a
	// restarted node has a new PID.
	Nodes() []Node
	// Settings returns the settings of all nodes: every key in their config files, for
	// example "broker-a.flushDiskType", and how their processes were started, for
	// example "broker-a.heap". It is empty for an external target.
	Settings() map[string]string
	// Exits receives a message for each node that dies by itself. Stop closes it.
	Exits() <-chan Exit
	// CheckDisks returns an error if the disk of a broker is too full for the load to go
	// on. In an external cluster it asks the masters.
	CheckDisks(ctx context.Context) error
	// Stop ends all processes that Start has started, with SIGTERM, and with SIGKILL
	// after a while or when ctx ends. It also ends current faults and removes temporary
	// data. It may be called twice.
	Stop(ctx context.Context) error

	// Fault makes a fault, or ends one, and returns as soon as that has taken effect.
	// Otherwise the error says in one sentence why not: there is no such node, no node
	// has the role, the node is down, it already has a fault, or the target was not
	// prepared for this kind of fault. For an external target without commands the error is
	// ErrNotOurs.
	// Exits does not report processes that end because of a fault. A node that does not
	// end within a minute of SIGTERM is killed; Wait then returns an error.
	Fault(ctx context.Context, f faults.Fault) (*Effect, error)
	// Roles asks the cluster for the current roles of its nodes. With an error it returns
	// what it had found out before.
	Roles(ctx context.Context) (*Roles, error)
	// Offsets asks all replicas where their logs end, and sets Offset in r. A frozen one
	// delays it by two seconds.
	Offsets(ctx context.Context, r *Roles)
}

// Options of a start.
type Options struct {
	Dir       string            // folder for logs and config files of nodes
	Data      string            // folder for the nodes' data, which is kept; empty: a temporary folder, which Stop removes
	Temp      string            // folder in which the temporary folder is created; empty: TMPDIR
	Overrides map[string]string // broker settings that override the profile's (--set broker.KEY=VALUE)

	// Command is the command that starts a Go node, for example "rmqbench", "node". It
	// is needed if the profile has such nodes. The arguments "namesrv -c FILE",
	// "controller -c FILE" or "broker -n ADDRESS -c FILE" are added to it.
	Command []string
	// Env is added to the environment of every node.
	Env []string
	// Ask sends requests to nodes, see wire.Ask in workloads/driver. With Ask, Start
	// waits until all brokers are registered, have a master and are in sync. Without
	// it, nodes cannot be found by their roles.
	Ask Ask
	// Faults lists the faults of links and disks that will be needed. The target has to
	// be prepared for them, which makes it a little slower. Faults of processes need no
	// preparation.
	Faults []faults.Action
	// Temporary is called with the temporary folder while it is still empty. It may be nil.
	Temporary func(dir string)
	// Notice is called with a sentence about each step that takes long. It may be nil.
	Notice func(string)
}

// Start starts the profile's nodes, name servers first, and returns when all of them
// are ready. With Ask it also waits until the cluster is complete. After an error no
// process is left. The error is one sentence that says what happened and what to do.
func (p *Profile) Start(ctx context.Context, opt Options) (Cluster, error) {
	if opt.Notice == nil {
		opt.Notice = func(string) {}
	}
	if p.Kind == External {
		return attach(ctx, p, opt)
	}
	return launch(ctx, p, opt)
}
