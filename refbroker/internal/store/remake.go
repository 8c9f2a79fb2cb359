package store

import (
	"fmt"
	"math"
	"path/filepath"

	"rmqbench/refbroker/internal/vfs"
	"rmqbench/refbroker/protocol"
)

// A replica may get records of a topic before it knows the topic's attributes, so that
// Options.IsBatchTopic has to guess, and the queues may be of the wrong kind. They hold
// nothing that the log does not have, and are made again from it: by RebuildQueues as
// soon as the broker knows the kind, and with Options.Remake when the store is opened.

// kindMismatch is a folder with queues of another kind than their topic wants.
type kindMismatch struct{ dir, topic, has, wants string }

func (w *kindMismatch) err() error {
	return fmt.Errorf("%s holds queues of kind %s, but topic %s has queue.type=%s: correct the topic in topics.json, or %s",
		w.dir, w.has, w.topic, w.wants, rebuildAdvice(filepath.Dir(w.dir)))
}

// rebuildAdvice says how to have the queues in a folder of the store made again. Without
// the folder of the simple ones recovery goes through the whole log.
func rebuildAdvice(dir string) string {
	simple := filepath.Join(filepath.Dir(dir), simpleQueue.dirName)
	if dir == simple {
		return "delete the folder " + dir + ", which is made again from the log"
	}
	return "delete the folders " + simple + " and " + dir + ", which are made again from the log"
}

// dropMismatchedQueues deletes the folders of queues of the wrong kind when the store is
// opened, and returns from where the log has to be dispatched again.
func (r *recovery) dropMismatchedQueues() (int64, error) {
	wrong := r.s.queues.mismatched
	if len(wrong) == 0 {
		return math.MaxInt64, nil
	}
	if err := r.replayFrom(0); err != nil {
		return 0, err
	}
	for _, w := range wrong {
		r.s.logger.Warn("queues of the wrong kind are made again from the log", "dir", w.dir, "topic", w.topic, "queue.type", w.wants)
		if err := vfs.RemoveAll(r.s.fs, w.dir); err != nil {
			return 0, fmt.Errorf("delete queues of the wrong kind: %w", err)
		}
	}
	return 0, nil
}

// RebuildQueues makes the queues of a topic again from the log if they are not of the
// kind that Options.IsBatchTopic reports now. If it fails, the store takes nothing more
// until it is opened again.
func (s *Store) RebuildQueues(topic string) error {
	kind := s.queues.kindOf(topic)
	s.flushMu.Lock()
	defer s.flushMu.Unlock()
	s.dispatcher.mu.Lock()
	defer s.dispatcher.mu.Unlock()
	wrong := s.queues.filter(func(q *queue) bool { return q.topic == topic && q.kind != kind })
	if len(wrong) == 0 {
		return nil
	}
	s.logger.Warn("queues of the wrong kind are made again from the log", "topic", topic, "queue.type", kind.name, "queues", len(wrong))
	if err := s.rebuildQueues(kind, wrong); err != nil {
		err = fmt.Errorf("make queues of %s again: %w", topic, err)
		s.fail(err) // some may lack messages, and only recovery can do the rest
		return err
	}
	return nil
}

// rebuildQueues is called with the locks held that keep dispatch and flushes out.
func (s *Store) rebuildQueues(kind *queueKind, wrong []*queue) error {
	// If a crash comes before the new queues are durable, recovery reads the whole log.
	s.checkpoint.update(func(t *checkpointData) { t.queueTime, t.queueOffset = 0, 0 })
	if err := s.checkpoint.write(); err != nil {
		return err
	}
	for _, q := range wrong {
		records, err := q.recordOffsets()
		if err != nil {
			return err
		}
		next := s.replaceQueue(q, kind)
		if err := vfs.RemoveAll(s.fs, q.dir); err != nil {
			return err
		}
		if q.ext != nil {
			if err := vfs.RemoveAll(s.fs, q.ext.dir); err != nil {
				return err
			}
		}
		if err := s.refillQueue(next, records); err != nil {
			return err
		}
	}
	if err := vfs.RemoveAll(s.fs, filepath.Dir(wrong[0].dir)); err != nil {
		return err
	}
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	for _, old := range wrong {
		q := s.queues.find(old.topic, old.id)
		q.next = max(q.next, q.max.Load())
	}
	return nil
}

// recordOffsets returns the physical offsets of all records that a queue knows.
func (q *queue) recordOffsets() (all []int64, _ error) {
	for n := q.firstUnit(); n < q.end.Load(); n++ {
		u, err := q.unit(n)
		if err != nil {
			return nil, err
		}
		if !u.blank() {
			all = append(all, u.phys)
		}
	}
	return all, nil
}

// replaceQueue puts an empty queue of a kind into the place of q.
func (s *Store) replaceQueue(q *queue, kind *queueKind) *queue {
	s.log.mu.Lock()
	defer s.log.mu.Unlock()
	s.queues.mu.Lock()
	defer s.queues.mu.Unlock()
	q.deleted = true
	q.close()
	next := s.queues.create(kind, q.topic, q.id)
	next.createdAtPhys = q.createdAtPhys
	next.compacted.Store(q.compacted.Load())
	return next
}

// refillQueue gives a queue the units of records that the log still has. Nobody is told:
// none of the messages is new.
func (s *Store) refillQueue(q *queue, records []int64) error {
	var m protocol.Message
	var p dispatchProps
	for _, phys := range records {
		f := s.log.find(phys)
		if f == nil {
			continue
		}
		err := f.touchRecord(phys, f.end())
		if err == nil {
			_, err = protocol.DecodeMessage(f.data[phys-f.base:], &m)
		}
		if err == nil {
			m.PhysicalOffset = phys
			p.parse(m.Properties)
			if u, ext, ok := s.dispatcher.makeUnit(&m, q, &p); ok {
				_, err = q.add(u, &ext)
			}
		}
		f.release()
		if err == nil && len(q.pending) > roundMessages*bcqUnitSize {
			err = q.flushUnits()
		}
		if err != nil {
			return err
		}
	}
	return q.flushUnits()
}
