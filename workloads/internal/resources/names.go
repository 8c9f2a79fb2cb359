package resources

import (
	"fmt"
	"hash/fnv"
	"regexp"
)

// The names of the resources that a run adds to those of its workload.
const (
	leaseGroup = "_lease"
	probeTopic = "scout"
)

// maxName keeps the retry and dead letter topics of a group within the limit of 127 bytes.
const maxName = 110

var illegalInName = regexp.MustCompile(`[^\w-]`)

// InNamespace returns the name of a topic or group as the clients of a namespace use it
// (Java: NamespaceUtil).
func InNamespace(namespace, name string) string {
	if namespace == "" {
		return name
	}
	return namespace + "%" + name
}

// UniqueName returns the name of a run's own topic or group on a target that outlives the run.
// A long name is shortened in the middle, so that every name ends with the ID of its run.
func UniqueName(namespace, name, runID string) string {
	head := InNamespace(namespace, "rmqbench-"+illegalInName.ReplaceAllString(name, "-"))
	tail := "-" + illegalInName.ReplaceAllString(runID, "-")
	if len(head)+len(tail) > maxName {
		hash := fnv.New32a()
		hash.Write([]byte(head))
		tail = fmt.Sprintf("-%08x%s", hash.Sum32(), tail)
		head = head[:max(0, maxName-len(tail))]
	}
	return head + tail
}

// LeaseName returns the name of a run's lease. It has the same form as the names of the run's
// groups, so the lease of a dead run is found as a leftover too.
func LeaseName(namespace, runID string) string { return UniqueName(namespace, leaseGroup, runID) }

func (p Policy) ownName(name string) string {
	if p.Isolate || p.ClientOnly {
		return UniqueName(p.Namespace, name, p.RunID)
	}
	return InNamespace(p.Namespace, name)
}
