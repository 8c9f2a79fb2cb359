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

// The coordinator probes the cluster, but only the generators see the load. Their gaps cannot be
// merged afterwards, because a queue is served as long as any generator is, and a message is acknowledged at one
// generator and delivered at another. So while a fault is watched, generators sample their results and deliveries,
// and the coordinator replays the samples of all in the order of time. A generator cannot know
// that another has received a message before, so such a redelivery counts as service here.
//
// To bound the coordinator's work, a stream keeps only the first and the last of the samples within the resolution.
// A longer gap still has the samples at both of its ends, so it is measured exactly.

const (
	fetchInterval = 100 * time.Millisecond
	// Samples per second, of one generator and of all together.
	maxSampleRate, maxTotalSampleRate = 20_000, 200_000
)

// stream is one kind of sample in one queue.
type stream struct {
	Queue     driver.Queue
	Delivered bool           // else the samples are results of sends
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
	Topic   string // of sends: one of those with the same readers
	Samples []sample
	first   int // index of the sample with which the current period of the resolution began
}

// export is what a generator has observed since its last one.
type export struct {
	Streams    []*streamSamples
	Until      int64         // later exports have only later samples
	Resolution time.Duration // the longest within which samples were dropped; 0 if none were
}

// fetch replays the generators' samples up to the time that all of them have reached, and keeps the later ones for the
// next call. It is the last one for the watch ending, which may be nil. It returns the number of samples.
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
	for samples := 0; ; {
		select {
		case <-time.After(max(fetchInterval, time.Duration(samples)*time.Second/maxTotalSampleRate)): // a fetch has every stream
			samples = w.fetch(nil)
		case <-ctx.Done():
			return
		}
	}
}

// replayState says how much of the generators' observations a watch has.
type replayState struct {
	until, resolution time.Duration
	err               error // why some are missing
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
