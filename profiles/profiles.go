// Package profiles starts, watches, breaks and stops the clusters that are measured.
//
// A profile is a YAML file that lists the nodes of a cluster and their settings, or the addresses of
// a cluster that is already running. The binary contains a library of them. Load reads a profile,
// and Profile.Start returns the running Cluster.
//
// Each node is a child process, so that its CPU time and memory are counted apart from the load
// generator's, and so that faults are real. No node outlives this process, even if that is killed.
// What is specific to a messaging system is behind target.Adapter.
//
// Process faults work on Linux and macOS. Network and disk faults, and power cuts, need Linux.
package profiles

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/faults"
	"rmqbench/profiles/internal/rocketmq"
	"rmqbench/profiles/target"
	"rmqbench/refbroker/admin"
)

//nolint:revive // these types are shared with the adapters, and documented in package target
type (
	System       = target.System
	Durability   = target.Durability
	Kind         = target.Kind
	NodeSpec     = target.NodeSpec
	Access       = target.Access
	Protocol     = target.Protocol
	Node         = target.Node
	Roles        = target.Roles
	Group        = target.Group
	Replica      = target.Replica
	CheckOptions = target.CheckOptions
	Overrides    = target.Overrides
	SettingError = target.SettingError
)

// The kinds of target and the roles of nodes; see package target.
const (
	Go       = target.Go
	Java     = target.Java
	External = target.External

	RoleNameServer = target.RoleNameServer
	RoleBroker     = target.RoleBroker
	RoleController = target.RoleController
	RoleProxy      = target.RoleProxy

	Remoting = target.Remoting
	GRPC     = target.GRPC
)

// Exit reports that the process of a node has exited unexpectedly.
type Exit struct {
	Node Node
	At   time.Time
	Err  error    // how it exited, on one line
	Last []string // the last lines of its log
}

// Cluster is a running target. It is safe for concurrent use.
type Cluster interface {
	// NameServers returns the host:port of each name server.
	NameServers() []string
	// Endpoints returns the host:port of each proxy for the clients of a protocol. It is empty if the load goes
	// directly to the brokers. The endpoints of an external cluster are those of the profile, whatever they speak.
	Endpoints(Protocol) []string
	// Nodes returns the current state of the nodes. One that is down has PID 0.
	Nodes() []Node
	// Settings returns every key in the nodes' configuration files, such as "broker-a.flushDiskType",
	// and how they were started, such as "broker-a.heap". It is empty for an external cluster.
	Settings() map[string]string
	// Exits receives a message for each node that exits other than by a fault or Stop, which closes it.
	Exits() <-chan Exit
	// CheckDisks returns an error if the disk of a broker is too full for the load to continue.
	CheckDisks(ctx context.Context) (DiskCheck, error)
	// DialPprof connects to the pprof endpoint of a node (see Options.Pprof). Network faults do not affect it. The
	// error is errors.ErrUnsupported if the node has none.
	DialPprof(node string) (*net.TCPConn, error)
	// Stop ends all faults, stops the nodes with SIGTERM, and removes temporary data. It sends SIGKILL
	// after a timeout or when ctx ends. It may be called more than once.
	Stop(ctx context.Context) error

	// Fault injects a fault, or ends one, and returns as soon as that has taken effect. It fails if no
	// node has the name or role, the node is down or already has a process fault, or the cluster was not
	// prepared for the fault (Options.Faults, ErrUnmanaged). A node that does not exit within a minute
	// of SIGTERM is killed, and Effect.Wait returns an error.
	Fault(ctx context.Context, f faults.Fault) (*Effect, error)
	// Roles queries the current roles of the nodes. With an error it returns a partial result.
	Roles(ctx context.Context) (*Roles, error)
	// FetchOffsets sets Offset in all replicas of r. A frozen replica delays it by two seconds.
	FetchOffsets(ctx context.Context, r *Roles)
	// Maintenance returns nil for an external cluster.
	Maintenance() Maintenance
}

// Options are the arguments of Profile.Start.
type Options struct {
	Dir        string            // directory for the nodes' logs and configuration files; empty: Data
	Data       string            // directory for the nodes' data, which is kept; empty: a temporary one, which Stop removes
	DataParent string            // parent of the temporary directory; empty: TMPDIR
	Overrides  map[string]string // broker settings that override the profile's (--set broker.KEY=VALUE)

	// Command starts a Go node, for example {"rmqbench", "node"}. It is required if the profile has any.
	// The arguments "namesrv -c FILE", "controller -c FILE" or "broker -n ADDRESS -c FILE" are appended.
	Command []string
	// Pprof gives each Go node a pprof endpoint on loopback.
	Pprof bool
	// Env is added to the environment of every node.
	Env []string
	// Admin carries requests to nodes. With it, Start waits until all brokers are registered, have a master
	// and are in sync. Without it, nodes cannot be found by their roles.
	Admin admin.Invoker
	// TLS is for the requests to the nodes of a system other than RocketMQ; nil: plain connections.
	TLS *tls.Config
	// Faults lists the faults that will be injected. Preparing for those of networks and disks, and for power
	// cuts, makes the cluster a little slower. Other faults need to be listed only for a profile with pods.
	Faults []faults.Action
	// RollingRestarts lists the rolling restarts that will be made, in order. Start fetches the software for all of them.
	RollingRestarts []*faults.RollingRestart
	// Operator carries out the faults of an external cluster; nil: a LocalOperator that may not delete pods.
	Operator Operator
	// ClaimDataDir, if not nil, is called with the temporary directory while that is still empty.
	ClaimDataDir func(dir string)
	// Notice, if not nil, is called with a sentence about each step that takes long.
	Notice func(i18n.Message)
}

// Start starts the nodes and returns when all are ready, or connects to an external cluster. After an
// error no process is left. The error says what happened and what to do.
func (p *Profile) Start(ctx context.Context, opt Options) (Cluster, error) {
	if opt.Notice == nil {
		opt.Notice = func(i18n.Message) {}
	}
	return p.kind().start(ctx, opt)
}

// Prepare finds the software that the nodes need, and downloads jars if necessary.
// Start does that too; call Prepare to learn early that something is missing.
func (p *Profile) Prepare(ctx context.Context, notice func(i18n.Message)) error {
	return p.kind().prepare(ctx, notice)
}

// CheckLocation returns an error if p does not say where its cluster is.
func (p *Profile) CheckLocation() error { return p.kind().checkLocation() }

// CheckSettings checks the settings of every node against the implementation that will run it,
// without starting anything. It returns a *SettingError, joined with the others, for each unknown
// key and each value that a node cannot parse, rejects or overrides. Any other error means that
// Java nodes could not be checked; it wraps javadist.ErrNoJava if their jars are not available.
func (p *Profile) CheckSettings(ctx context.Context, opt CheckOptions) error {
	if opt.Notice == nil {
		opt.Notice = func(i18n.Message) {}
	}
	if opt.Ignored == nil {
		opt.Ignored = func(*SettingError) {}
	}
	if opt.Warn == nil {
		opt.Warn = func(i18n.Message) {}
	}

	return p.kind().checkSettings(ctx, opt)
}

// CheckSetting returns an error if users may not set a key for all RocketMQ brokers. It does not check
// whether brokers know the key; see Profile.CheckSettings.
func CheckSetting(key string) error { return new(Profile).adapter(Options{}).CheckKey(key, true) }

// SimilarNodeKey returns the one of a node's keys that the user most likely meant by key, or "" if none is similar.
func SimilarNodeKey(key string, keys []string) string { return rocketmq.SimilarKey(key, keys) }

// SameValue reports whether the value that a RocketMQ node reports for a setting is the requested one.
func SameValue(requested, got string) bool { return rocketmq.SameValue(requested, got) }

// CheckUser returns an error if p cannot start its brokers, with these overrides, for the user in p.Access. It is
// target.ErrNoUser if they need a user and there is none.
func (p *Profile) CheckUser(overrides map[string]string) error {
	return p.adapter(Options{Overrides: overrides}).CheckUser()
}

// VersionLacks returns why a version of Apache RocketMQ, such as "4.9.7", lacks a feature of the workload language
// and what to change, or "" if it has it.
func VersionLacks(version, feature string) i18n.Message {
	return rocketmq.VersionLacks(version, feature)
}
