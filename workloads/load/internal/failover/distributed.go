package failover

import (
	"bytes"
	"cmp"
	"context"
	"encoding/gob"
	"slices"
	"time"

	"rmqbench/results"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
)

// The coordinator probes the cluster, but only the generators see the load. The generators' gaps cannot be merged
// afterwards, because a queue counts as served as long as any generator is served, and a message is acknowledged at
// one generator and delivered at another. So while a fault is watched, generators sample their results and deliveries,
// and the coordinator replays the samples of all generators in time order. A generator cannot know that another
// generator has received a message before, so such a redelivery counts as service here.
//
// To bound the coordinator's work, a stream keeps only the first and the last of the samples within the resolution. A
// longer gap still has the samples at both of its ends, so that gap is measured exactly.

const (
	fetchInterval = 100 * time.Millisecond
	// Limits in samples per second, for one generator and for all generators together.
	maxSampleRate, maxTotalSampleRate = 20_000, 200_000
)

// stream is one kind of sample in one queue.
type stream struct {
	Queue     driver.Queue
	Delivered bool           // if false, the samples are results of sends
	Group     int            // that received the messages; for sends, the first group that reads their topic, or -1
	Outcome   driver.Outcome // of sends
}

// sample is a result or a delivery. Times are in Unix nanoseconds of the coordinator's clock.
type sample struct {
	At, Intended, Called, Offset int64
	stream                       *streamSamples // set by the coordinator
}

type streamSamples struct {
	Stream  stream
	Topic   string // for sends: any one of the topics with the same readers
	Samples []sample
	first   int // index of the sample with which the current period of the resolution began
}

// export is what a generator has observed since its last export.
type export struct {
	Streams    []*streamSamples
	Until      int64         // later exports have only later samples
	Resolution time.Duration // the longest period within which samples were dropped; 0 if none were dropped
}

// fetch replays the generators' samples up to the time that all generators have reached, and keeps later samples for
// the next call. If ending is not nil, this is the last fetch for that watch. fetch returns the number of samples
// replayed.
func (w *Monitor) fetch(ending *observations) int {
	w.fetchMu.Lock()
	defer w.fetchMu.Unlock()
	watches, more := w.endWatch(ending)
	until, resolution := w.cfg.Now().UnixNano(), time.Duration(0)
	exports, err := w.cfg.Fetch(more)
	for _, encoded := range exports {
		var one export
		if failed := gob.NewDecoder(bytes.NewReader(encoded)).Decode(&one); failed != nil {
			err = cmp.Or(err, failed)
			continue
		}
		until, resolution = min(until, one.Until), max(resolution, one.Resolution)
		for _, t := range one.Streams {
			for _, s := range t.Samples {
				s.stream = t
				w.pending = append(w.pending, s)
			}
		}
	}
	slices.SortFunc(w.pending, func(a, b sample) int { return cmp.Compare(a.At, b.At) })
	due, _ := slices.BinarySearchFunc(w.pending, until+1, func(s sample, at int64) int { return cmp.Compare(s.At, at) })
	for _, s := range watches {
		s.replay(w.pending[:due])
		s.mu.Lock()
		s.replayed = replayState{time.Unix(0, until).Sub(s.dueAt), max(resolution, s.replayed.resolution), cmp.Or(s.replayed.err, err)}
		s.mu.Unlock()
	}
	if w.pending = slices.Delete(w.pending, 0, due); !more {
		w.pending = nil
	}
	return due
}

func (w *Monitor) fetchUntilDone(ctx context.Context) {
	for pause := fetchInterval; driver.Sleep(ctx, pause); {
		// Each fetch has samples of every stream, so wait longer after a large fetch.
		samples := w.fetch(nil)
		pause = max(fetchInterval, time.Duration(samples)*time.Second/maxTotalSampleRate)
	}
}

// replayState says how much of the generators' observations a watch has.
type replayState struct {
	until, resolution time.Duration
	err               error // why some observations are missing
}

func (s *observations) addReplayNotes(f *results.Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.replayed
	if r.resolution > probeInterval {
		f.AddNotes(i18n.Coded("fault.sampled", "the generators sampled their messages, so the clients' outages are exact only above %s",
			r.resolution.Round(time.Millisecond)))
	}
	if r.err != nil {
		f.AddNotes(i18n.Coded("fault.unobserved", "the clients' outages lack the observations of %v", r.err))
	}
}

func (s *observations) replay(samples []sample) {
	for _, one := range samples {
		key, at := &one.stream.Stream, time.Unix(0, one.At)
		if key.Delivered {
			r := &driver.Received{Broker: key.Queue.Broker, Queue: key.Queue.ID, Offset: one.Offset}
			s.recordDelivery(key.Group, one.Called, r, at)
			s.recordDelivery(key.Group, one.Intended, r, at)
			continue
		}
		s.recordResult(&driver.Message{Topic: one.stream.Topic, Intended: time.Unix(0, one.Intended), Called: time.Unix(0, one.Called)},
			&driver.Result{Outcome: key.Outcome, Broker: key.Queue.Broker, Queue: key.Queue.ID, Offset: one.Offset}, at)
	}
}
