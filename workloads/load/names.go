package load

import (
	"fmt"
	"hash/fnv"
	"regexp"
)

// nameMapper maps topics and groups of the plan to their names on the target.
type nameMapper struct {
	isolate   bool
	run       string
	namespace string
}

// InNamespace returns the name of a topic or group as the clients of a namespace use it (Java: NamespaceUtil).
func InNamespace(namespace, name string) string {
	if namespace == "" {
		return name
	}
	return namespace + "%" + name
}

// maxName keeps the retry and dead letter topics of a group within the limit of 127 bytes.
const maxName = 110

var illegalInName = regexp.MustCompile(`[^\w-]`)

// OwnName returns the name under which an isolated run creates a topic or group of its plan. A long name is shortened
// in the middle, so that every name ends with the ID of its run.
func OwnName(namespace, name, runID string) string {
	head := InNamespace(namespace, "rmqbench-"+illegalInName.ReplaceAllString(name, "-"))
	tail := "-" + illegalInName.ReplaceAllString(runID, "-")
	if len(head)+len(tail) > maxName {
		tail = fmt.Sprintf("-%08x%s", uint32(hashOf(head)), tail)
		head = head[:max(0, maxName-len(tail))]
	}
	return head + tail
}

func (n nameMapper) of(name string) string {
	if !n.isolate {
		return InNamespace(n.namespace, name)
	}
	return OwnName(n.namespace, name, n.run)
}

func hashOf(s string) uint64 {
	h := fnv.New64a()
	h.Write([]byte(s))
	return h.Sum64()
}
