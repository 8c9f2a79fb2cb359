package session

import (
	"context"
	"errors"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/resources"
)

// locateInterval is shorter than the 30 s after which clients refresh their routes.
const locateInterval = 10 * time.Second

// Watch observes the target until stop is called. The returned context also ends when the disk of a
// broker is too full, or when a topic has spread to a cluster whose disks are not watched.
func (s *Session) Watch(ctx context.Context) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	s.exits = watchNodes(ctx, s.cluster)
	for _, warning := range MissingSafeguards(s.cfg.Plan, s.cfg.Profile) {
		s.cfg.Note(warning)
	}

	// Open has checked that the topics are in the cluster, so its disks are all that the run fills.
	var guards sync.WaitGroup
	if len(s.cfg.resources.With(resources.Send)) > 0 {
		guards.Go(func() { cancel(s.watchDisks(ctx)) })
	}
	if len(s.cfg.resources.Existing()) > 0 && s.cfg.Profile.Cluster != "" {
		guards.Go(func() { cancel(s.watchClusters(ctx)) })
	}

	return ctx, func() {
		cancel(nil)
		guards.Wait()
	}
}

// watchDisks returns an error when the disk of a broker is too full, and nil when ctx ends. It warns
// once of each broker whose disk it cannot see.
func (s *Session) watchDisks(ctx context.Context) error {
	hasWarned := map[string]bool{}
	for {
		check, err := s.cluster.CheckDisks(ctx)
		if err != nil || ctx.Err() != nil {
			return err
		}

		for _, unknown := range check.Unknown {
			// A user whom the brokers do not know cannot send either, and gets an error that says so.
			if !hasWarned[unknown.Broker] && !errors.Is(unknown.Err, driver.ErrUnauthenticated) {
				hasWarned[unknown.Broker] = true
				s.warn(i18n.Coded("disk.unguarded", "%v; nothing stops the run from filling a disk that it cannot see", unknown.Err))
			}
		}

		if !driver.Sleep(ctx, check.Next) {
			return nil
		}
	}
}

// watchClusters returns an error when a topic has queues in another cluster, and nil when ctx ends.
func (s *Session) watchClusters(ctx context.Context) error {
	for driver.Sleep(ctx, locateInterval) {
		// While no name server responds, the clients learn of no new queues either.
		if _, err := s.locate(ctx); errors.Is(err, resources.ErrOtherCluster) {
			return err
		}
	}
	return nil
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
