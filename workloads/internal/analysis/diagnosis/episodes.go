package diagnosis

import (
	"cmp"
	"slices"

	"rmqbench/results"
)

// episodeGapMillis is the calm time that ends an episode. It is longer than the 3 s for which a send
// may wait before it fails, and in which an interval shows nothing of it.
const episodeGapMillis = 5000

// series is one operation of one broker in a phase, divided into episodes. Failures and short stalls
// are notable by their number in the whole series, but a finding describes a single episode.
type series struct {
	troubleKey
	phase     *phaseEvidence
	calmLevel float64 // the typical time of the broker's calm periods; +Inf if it is not known

	total, calm       tally // of all intervals, and of those without trouble
	allStalls         mean  // the lengths of the stalls in the episodes that have ended
	heldUpUntilMillis int64 // the end of the latest interval in which messages waited, and did not only fail

	current  *trouble
	episodes []*trouble // the worst that have ended, the worst first
}

func (p *phaseEvidence) seriesOf(key troubleKey) *series {
	if p.series[key] == nil {
		s := &series{troubleKey: key, phase: p, calmLevel: p.run.measureCalmLevel(key)}
		s.current = s.newEpisode()
		p.series[key] = s
	}
	return p.series[key]
}

func (s *series) newEpisode() *trouble { return &trouble{series: s, samples: newSamples()} }

// episodeAt returns the episode that an interval continues or begins, if it is a bad one.
func (s *series) episodeAt(in *interval) *trouble {
	t := s.current
	hasCalmedDown := in.EndMillis-in.SpanMillis-t.toMillis >= episodeGapMillis

	// An event begins a new episode. But one at another broker does not explain a symptom that was there before.
	event := s.phase.run.findEvent(s.broker, in)
	meetsEvent := t.event == nil && event != nil && (event.isAt(s.broker) || t.symptom() == "")

	if hasCalmedDown || meetsEvent {
		s.endEpisode()
	}
	return s.current
}

func (s *series) endEpisode() {
	ended := s.current
	if ended.length == 0 {
		return
	}
	s.current = s.newEpisode()

	ended.stalls.end()
	s.allStalls = s.allStalls.plus(ended.stalls.length.value(), ended.stalls.length.weight)

	s.episodes = append(s.episodes, ended)
	slices.SortStableFunc(s.episodes, func(a, b *trouble) int {
		bySymptom := cmp.Compare(oneIf(b.symptom() != ""), oneIf(a.symptom() != ""))
		return cmp.Or(bySymptom, cmp.Compare(b.impact(), a.impact()))
	})
	s.episodes = s.episodes[:min(len(s.episodes), maxFindings)]
}

// wholePhase returns the phase as one episode. That is for a symptom which no single interval shows.
func (s *series) wholePhase() *trouble {
	p := s.phase
	t := &trouble{series: s, samples: p.samples, own: s.total, delivered: p.receivedFrom(s.broker)}

	if sends := findOperation(p.Brokers, results.OpSend, s.broker); sends != nil {
		t.sends = tally{latency: mean{}.plus(sends.Latency.Mean, float64(sends.Count)), bytes: sends.Bytes, errors: sends.Failures()}
	}
	return t
}

// troubles returns the episodes that have a symptom, in a fixed order.
func (p *phaseEvidence) troubles() (all []*trouble) {
	for _, s := range p.series {
		all = append(all, s.episodes...)
	}

	slices.SortStableFunc(all, func(a, b *trouble) int {
		return cmp.Or(cmp.Compare(a.broker, b.broker), cmp.Compare(b.operation, a.operation))
	})
	return slices.DeleteFunc(all, func(t *trouble) bool { return t.symptom() == "" })
}
