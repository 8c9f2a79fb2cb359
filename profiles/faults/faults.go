// Package faults describes injected faults: the action, the node that it applies to, and the duration. The
// workload language, the command line and package profiles share these types, which are plain data.
package faults

import (
	"cmp"
	"regexp"
	"strings"
	"time"
)

// Fault is a fault of a node, or the repair of one.
type Fault struct {
	Action Action `json:"action"`
	// Target is the name of a node, or a role such as "master of broker-a", see
	// ParseRole. The node with that role is looked up when the fault begins. A repair
	// without a target repairs all nodes. PowerCut also takes AllBrokers and AllNodes.
	Target string `json:"target,omitempty"`
	// For is how long the fault lasts. For a node that is stopped, it is the time from
	// the end of the process to the next start. 0: until a repair ends the fault; in a
	// workload, the node is started again at once.
	For time.Duration `json:"for,omitempty"`

	Peers []string      `json:"peers,omitempty"` // links: the other ends, each a Target or Clients; empty: all
	Way   string        `json:"way,omitempty"`   // links: Both, Out or In
	By    time.Duration `json:"by,omitempty"`    // Delay: of all data; SlowDisk: of each call that waits for the disk
	Share float64       `json:"share,omitempty"` // 0 to 1. Loss: of the packets; FullDisk: of the disk, where 0 means all

	// Files is a pattern for the files or directories that Corrupt damages, relative to the node's data directory and
	// in the syntax of path.Match; empty: the commit log.
	Files  string `json:"files,omitempty"`
	Damage Damage `json:"damage,omitempty"`

	// HandOver makes the controllers elect a slave before Restart stops a master. Only a rolling restart sets it.
	HandOver bool `json:"-"`
}

// Damage is what Corrupt does to each file.
type Damage string

// The kinds of damage. Written data excludes the zeros at the end of a preallocated file.
const (
	BitFlip  Damage = "bitflip"  // one random bit of the written data is inverted; the default
	Truncate Damage = "truncate" // the file ends at a random place in the written data
	Delete   Damage = "delete"
)

// The targets that select several nodes.
const (
	AllBrokers = "all brokers"
	AllNodes   = "all nodes"
)

// SelectsAll reports whether target is AllBrokers or AllNodes.
func SelectsAll(target string) bool { return target == AllBrokers || target == AllNodes }

// Clients as a peer means everything that is not a node of the cluster, including the
// load generator.
const Clients = "clients"

// Directions of a link, as seen from the target of a fault.
const (
	Both = ""
	Out  = "out" // what the target sends
	In   = "in"  // what the target receives
)

// String returns action and target: "kill master of broker-a".
func (f Fault) String() string {
	text := string(f.Action)
	if f.Target != "" {
		text += " " + f.Target
	}
	if len(f.Peers) > 0 {
		text += " from " + strings.Join(f.Peers, ", ")
	}
	return text
}

// ByRole reports whether Target is a role, and not the name of a node.
func (f Fault) ByRole() bool {
	_, is := ParseRole(f.Target)
	return is
}

// Action is the kind of a fault, or of a repair.
type Action string

// The actions.
const (
	Kill    Action = "kill"    // SIGKILL; the node is started again when the fault ends
	Stop    Action = "stop"    // SIGTERM; the node is started again when the fault ends
	Restart Action = "restart" // SIGTERM; the node is started again at once or after For
	Freeze  Action = "freeze"  // SIGSTOP; SIGCONT when the fault ends

	PowerCut Action = "power-cut" // like Kill, and the node's disk loses what was not synced
	Corrupt  Action = "corrupt"   // like Restart, and Files are damaged while the node is stopped

	Partition Action = "partition" // all packets are lost
	Delay     Action = "delay"     // all data arrives By later
	Loss      Action = "loss"      // Share of the packets are lost; TCP sends them again

	FullDisk Action = "fullDisk" // Share of the node's disk is in use
	SlowDisk Action = "slowDisk" // each call that waits for the disk takes By longer

	Start Action = "start" // ends kill, stop and power-cut, and starts a node that has crashed
	Thaw  Action = "thaw"  // ends freeze
	Heal  Action = "heal"  // ends faults of links and disks
)

// Actions lists all actions, repairs last.
func Actions() []Action {
	return []Action{Kill, Stop, Restart, Freeze, PowerCut, Corrupt, Partition, Delay, Loss, FullDisk, SlowDisk, Start, Thaw, Heal}
}

// Kind says what an action affects.
type Kind int

// The kinds of actions. Only faults of a process keep the node from running.
const (
	Process Kind = iota + 1
	Link
	Disk
	Repair // it ends other actions
)

// Kind returns what an action affects, 0 if there is no such action.
func (a Action) Kind() Kind {
	switch a {
	case Kill, Stop, Restart, Freeze, PowerCut, Corrupt:
		return Process
	case Partition, Delay, Loss:
		return Link
	case FullDisk, SlowDisk:
		return Disk
	case Start, Thaw, Heal:
		return Repair
	}

	return 0
}

// Ends reports whether a is the repair of a fault.
func (a Action) Ends(fault Action) bool {
	switch a {
	case Start:
		return fault.Kind() == Process && fault != Freeze
	case Thaw:
		return fault == Freeze
	case Heal:
		return fault.Kind() == Link || fault.Kind() == Disk
	}

	return false
}

// Role is the current role of a node, or the role that a fault target selects. The zero
// value is that of a node without a role.
type Role struct {
	Name  string // Master, Slave, Leader or Follower
	Group string // the broker name of a master or slave; as a target "" for any
}

// The names of roles.
const (
	Master   = "master"
	Slave    = "slave"
	Leader   = "controller leader"
	Follower = "controller follower"
)

// name is the form of a node's name, and of a broker name.
const name = `[A-Za-z0-9][A-Za-z0-9_.-]{0,63}`

var (
	nameForm = regexp.MustCompile(`^` + name + `$`)
	roleForm = regexp.MustCompile(`^(?:(master|slave) of (` + name + `)|any (master|slave)|(controller (?:leader|follower)))$`)
)

// ParseRole reads a target that is a role: "master of broker-a", "slave of broker-a",
// "any master", "any slave", "controller leader" or "controller follower". It returns
// false for everything else, such as the name of a node.
func ParseRole(target string) (Role, bool) {
	m := roleForm.FindStringSubmatch(target)
	if m == nil {
		return Role{}, false
	}
	return Role{Name: cmp.Or(m[1], m[3], m[4]), Group: m[2]}, true
}

// IsTarget reports whether text has the form of a node's name or of a role.
func IsTarget(text string) bool { return nameForm.MatchString(text) || roleForm.MatchString(text) }

// Includes reports whether a node with the role has is selected by r.
func (r Role) Includes(has Role) bool {
	return r.Name != "" && r.Name == has.Name && (r.Group == "" || r.Group == has.Group)
}

// String returns "master of broker-a", or just the name if any group will do.
func (r Role) String() string {
	if r.Group == "" {
		return r.Name
	}
	return r.Name + " of " + r.Group
}
