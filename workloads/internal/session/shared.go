package session

import (
	"context"
	"fmt"
	"slices"

	"rmqbench/internal/dirlock"
	"rmqbench/profiles"
)

// Shared keeps started nodes running across the runs of several workloads, which saves the time to start them and to warm
// them up. The nodes are restarted for a workload that needs other settings or faults. All runs must have the same profile.
//
// The zero value is ready to use, and must be closed. A Shared is not safe for concurrent use.
type Shared struct {
	running     profiles.Cluster // nil if none is running
	startedWith string           // the overrides and faults of running
	dataLock    *dirlock.Lock    // held while the nodes have temporary data
}

// acquire returns the running cluster if it matches options, and otherwise has t start a new one.
func (s *Shared) acquire(ctx, abort context.Context, t *started, options profiles.Options) (profiles.Cluster, error) {
	if len(options.RollingRestarts) > 0 { // they leave the nodes with other versions and settings
		s.Close(abort)
		return t.startNodes(ctx, options)
	}

	wanted := fmt.Sprint(options.Overrides, options.Faults)
	if s.running != nil && s.startedWith == wanted && s.allNodesRunning() {
		return borrowedCluster{s.running}, nil
	}

	s.Close(abort)
	cluster, err := t.startNodes(ctx, options)
	if err != nil {
		return nil, err
	}

	*s = Shared{running: cluster, startedWith: wanted, dataLock: t.dataLock}
	t.dataLock = nil
	return borrowedCluster{cluster}, nil
}

func (s *Shared) allNodesRunning() bool {
	return !slices.ContainsFunc(s.running.Nodes(), func(n profiles.Node) bool { return n.PID == 0 })
}

// Close stops the nodes, and kills them if abort has ended.
func (s *Shared) Close(abort context.Context) {
	if s.running != nil {
		_ = s.running.Stop(abort) // the runs on this target are already saved
		_ = s.dataLock.Close()
	}
	*s = Shared{}
}

// borrowedCluster is the cluster of a Shared. Stop has no effect unless the run is aborted.
type borrowedCluster struct{ profiles.Cluster }

func (c borrowedCluster) Stop(abort context.Context) error {
	if abort.Err() == nil {
		return nil
	}
	return c.Cluster.Stop(abort)
}
