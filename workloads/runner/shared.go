package runner

import (
	"context"
	"fmt"
	"slices"

	"rmqbench/profiles"
	"rmqbench/profiles/dirlock"
)

// host keeps a target up for several runs of different workloads, so that not every one
// of them has to wait until it has started and is warm. A workload that wants other
// settings gets a new start.
type host struct {
	up    profiles.Cluster // nil: none is up
	with  string           // what it was started with
	owner *dirlock.Lock    // held while the nodes have temporary data
}

// cluster returns the target that is up, or starts it.
func (h *host) cluster(ctx context.Context, r *run, opt profiles.Options) (profiles.Cluster, error) {
	with := fmt.Sprint(opt.Overrides, opt.Faults)
	if h.up != nil && h.with == with && h.whole() {
		return lent{h.up}, nil
	}
	h.close(r.abort)
	up, err := r.launch(ctx, opt)
	if err != nil {
		return nil, err
	}
	h.up, h.with, h.owner, r.owner = up, with, r.owner, nil
	return lent{up}, nil
}

// whole reports whether all nodes are there.
func (h *host) whole() bool {
	return !slices.ContainsFunc(h.up.Nodes(), func(n profiles.Node) bool { return n.PID == 0 })
}

// close stops the target.
func (h *host) close(ctx context.Context) {
	if h.up != nil {
		_ = h.up.Stop(ctx) // its runs are over and kept
		_ = h.owner.Close()
	}
	h.up, h.owner = nil, nil
}

// lent is a target that stays up after a run, unless the run was ended at once.
type lent struct{ profiles.Cluster }

// Stop implements profiles.Cluster.
func (l lent) Stop(ctx context.Context) error {
	if ctx.Err() == nil {
		return nil
	}
	return l.Cluster.Stop(ctx)
}
