package profiles

import (
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
)

// profileKind is what differs between a profile whose nodes this program starts (localKind) and the profile of a cluster
// that is already running (externalKind). A method without a comment implements the method of Profile that has its name.
type profileKind interface {
	start(context.Context, Options) (Cluster, error)
	prepare(ctx context.Context, notice func(i18n.Message)) error
	topology() Topology
	unsupported(feature string) i18n.Message

	// checkFile reports the values in the profile's file that do not fit the kind, or each other.
	checkFile(profileChecker)
	// checkOtherSystemNodes returns an error if the brokers of a system other than RocketMQ form no cluster.
	checkOtherSystemNodes() error
	checkLocation() error
	checkSettings(context.Context, CheckOptions) error

	// tune returns the settings that give the requested durability, as far as this program may change them.
	tune() (target.Tuning, error)
	promise(broker map[string]string) target.Promise
}

// kind decides which kind of profile p is.
func (p *Profile) kind() profileKind {
	if p.StartsNodes() {
		return localKind{p}
	}
	return externalKind{p}
}

// Topology is the shape of a whole cluster, as far as its profile determines it. That of an external cluster is the zero
// value, because its profile lists only the nodes that can have faults.
type Topology struct {
	IsKnown     bool
	Groups      map[string]int // the number of replicas for each broker name
	Controllers int
	Elects      bool // a replica can replace a master
	HasProxy    bool
}

// Topology returns the shape of the cluster that Start will return.
func (p *Profile) Topology() Topology { return p.kind().topology() }
