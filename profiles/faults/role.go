package faults

import (
	"cmp"
	"regexp"
)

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
