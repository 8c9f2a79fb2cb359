package session

import (
	"context"
	"time"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
)

// Watch observes the nodes until stop is called. The returned context also ends when the disk of a broker is too full.
func (s *Session) Watch(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	go watchDisks(ctx, s.cluster, cancel)
	s.exits = watchNodes(ctx, s.cluster)
	return ctx, func() { cancel(nil) }
}

// watchDisks ends the run when the disk of a broker is too full.
func watchDisks(ctx context.Context, cluster profiles.Cluster, cancel context.CancelCauseFunc) {
	for {
		pause, err := cluster.CheckDisks(ctx)
		if err != nil {
			cancel(err)
			return
		}
		if !driver.Sleep(ctx, pause) {
			return
		}
	}
}

// exitGrace is how long to wait for a node's exit to be reported, after an error that the exit might explain.
const exitGrace = 300 * time.Millisecond

// exitWatcher reports the first unexpected exit of a node to both the engine and the run.
type exitWatcher struct {
	forward chan profiles.Exit // read by the engine
	seen    chan profiles.Exit // read by firstExit
}

// watchNodes watches the nodes until ctx ends or the cluster is stopped.
func watchNodes(ctx context.Context, cluster profiles.Cluster) *exitWatcher {
	w := &exitWatcher{forward: make(chan profiles.Exit, 1), seen: make(chan profiles.Exit, 1)}
	go func() {
		select {
		case exit, open := <-cluster.Exits():
			if open {
				w.seen <- exit
				w.forward <- exit
			}
		case <-ctx.Done():
		}
	}()
	return w
}

// firstExit returns the first exit, or nil if there is none within grace. Later calls do not return the same exit
// again.
func (w *exitWatcher) firstExit(grace time.Duration) *profiles.Exit {
	select {
	case exit := <-w.seen:
		return &exit
	default:
	}

	select {
	case exit := <-w.seen:
		return &exit
	case <-time.After(grace):
		return nil
	}
}
