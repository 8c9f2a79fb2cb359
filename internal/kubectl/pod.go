package kubectl

import "time"

// Pod has those fields of a core/v1 Pod that rmqbench reads.
type Pod struct {
	Metadata struct {
		Name              string
		DeletionTimestamp time.Time // zero unless the pod is terminating
	}
	Status struct {
		Phase, Reason, Message, PodIP            string
		Conditions                               []Condition
		InitContainerStatuses, ContainerStatuses []ContainerStatus
	}
}

// Condition is a condition of a pod. Its Status is "True", "False" or "Unknown".
type Condition struct{ Type, Status, Reason, Message string }

// ContainerStatus is the state of one container. At most one of the states is set.
type ContainerStatus struct {
	Name  string
	State struct{ Waiting, Running, Terminated *ContainerState }
}

// ContainerState says why a container waits or has terminated.
type ContainerState struct {
	Reason, Message string
	ExitCode        int
}
