package flow

import (
	"math/bits"
	"slices"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Sender records the flows that the messages of one producer group start.
type Sender struct {
	journal  *Journal
	requests []request // the groups that match results with these messages
	steps    []hop     // of the chains that begin with these messages, each after those that lead to it
	ends     []hop

	arrivals []arrival // by topic; scratch memory of RecordSend
	topic    int       // of the producer group
	isStep   bool
}

// request is where a message has the value that a group looks for in its results.
type request struct {
	group int32
	place place
}

// hop is a consumer group in a chain. Topics are indices of Plan.Topics.
type hop struct {
	group    int32
	from, to int // to is valid for a step
}

// arrival says whether a message reaches a topic or a group.
type arrival struct {
	isPossible bool
	certain    uint64 // the set of the branches by which it does for certain
}

// NewSender returns the sender of a producer group, or nil if its messages start no flow.
func (j *Journal) NewSender(producer *workloads.Producer) *Sender {
	s := &Sender{journal: j, arrivals: make([]arrival, len(j.plan.Topics)), topic: j.indexOfTopic(producer.Topic)}
	s.isStep = producer.IsStep
	for i, c := range j.plan.Consumers {
		if c.Match != nil && c.Match.Topic == producer.Topic {
			s.requests = append(s.requests, request{group: int32(i), place: newPlace(c.Match.Request)})
		}
	}

	// A step continues the chains that others have begun.
	if !producer.IsStep {
		s.findChains()
	}

	if len(s.requests)+len(s.ends) == 0 {
		return nil
	}
	return s
}

func (j *Journal) indexOfTopic(name string) int {
	return slices.IndexFunc(j.plan.Topics, func(t workloads.Topic) bool { return t.Name == name })
}

// findChains sets the steps and the ends that the messages of the sender's topic can reach.
func (s *Sender) findChains() {
	j := s.journal
	isReachable := map[int]bool{s.topic: true}

	for _, p := range j.plan.Producers {
		if !p.IsStep {
			continue
		}

		group := j.plan.ConsumerIndex(p.Name)
		step := hop{group: int32(group), from: j.indexOfTopic(j.plan.Consumers[group].Topic), to: j.indexOfTopic(p.Topic)}
		if isReachable[step.from] {
			isReachable[step.to] = true
			s.steps = append(s.steps, step)
		}
	}

	for group := range j.plan.Consumers {
		c := &j.plan.Consumers[group]
		if from := j.indexOfTopic(c.Topic); isReachable[from] && j.plan.EndsChain(c) {
			s.ends = append(s.ends, hop{group: int32(group), from: from})
		}
	}
}

// RecordSend records the flows of a message or a batch that is about to be sent. Calls must not overlap.
func (s *Sender) RecordSend(m *driver.Message) {
	for i := range m.Messages() {
		item := itemOf(m, i)
		start := Start{Intended: m.Intended.UnixNano() - int64(item.Waited), Phase: uint8(m.Phase)}
		start.IsUncertain = m.RollsBack() // only a faulty broker delivers it

		s.startChains(start, keyOfFirst(m.Producer, m.Sequence+int64(i)), &item)
		for k := range s.requests {
			value := s.requests[k].place.valueOfRequest(&item)
			start.Ref = Ref{Group: s.requests[k].group, Key: keyOfValue(value)}
			start.MayRepeat = s.isStep
			start.LacksValue = value == ""
			start.Request = keyOfFirst(m.Producer, m.Sequence+int64(i))
			s.journal.addStart(start)

			if s.journal.OnRequest != nil {
				s.journal.OnRequest(m.Producer, m.Sequence+int64(i), int(start.Group), value)
			}
		}
	}
}

// startChains starts a flow for each last group that a message will reach. Tag and properties stay the same along a chain, so
// all filters can be evaluated here.
func (s *Sender) startChains(start Start, key Key, item *driver.Item) {
	clear(s.arrivals)
	s.arrivals[s.topic] = arrival{isPossible: true, certain: 1}
	if start.IsUncertain {
		s.arrivals[s.topic].certain = 0
	}

	for _, step := range s.steps {
		if IsPublished(s.journal.plan, int(step.group), key) {
			atStep := s.arrivalAt(step, item)
			next := &s.arrivals[step.to]
			next.isPossible = next.isPossible || atStep.isPossible
			next.certain |= bits.RotateLeft64(atStep.certain, int(s.journal.branchOffsets[step.group]))
		}
	}

	for _, end := range s.ends {
		if arrival := s.arrivalAt(end, item); arrival.isPossible {
			start.Ref = Ref{Group: end.group, Key: key}
			start.Branches = arrival.certain
			start.IsUncertain = arrival.certain == 0
			s.journal.addStart(start)
		}
	}
}

// arrivalAt returns whether a message reaches a group, given whether it reaches the group's topic.
func (s *Sender) arrivalAt(h hop, item *driver.Item) arrival {
	switch selects := s.journal.selectors[h.group]; {
	case selects == nil:
		return arrival{isPossible: s.arrivals[h.from].isPossible}
	case selects(item.Tag, item.Properties):
		return s.arrivals[h.from]
	}
	return arrival{}
}

// RecordUnacked records that a send has ended with an error, so that its flows need not end. The content of m
// must still be that of RecordSend. It may be called concurrently.
func (s *Sender) RecordUnacked(m *driver.Message) {
	j := s.journal
	j.mu.Lock()
	defer j.mu.Unlock()

	for i := range m.Messages() {
		item := itemOf(m, i)
		for _, end := range s.ends {
			j.entries.Unacked = append(j.entries.Unacked, Ref{Group: end.group, Key: keyOfFirst(m.Producer, m.Sequence+int64(i))})
		}
		for k := range s.requests {
			value := s.requests[k].place.valueOfRequest(&item)
			j.entries.Unacked = append(j.entries.Unacked, Ref{Group: s.requests[k].group, Key: keyOfValue(value)})
		}
	}
}

func (j *Journal) addStart(start Start) {
	j.mu.Lock()
	defer j.mu.Unlock()

	j.entries.Starts = append(j.entries.Starts, start)
}

// itemOf returns message i of a send.
func itemOf(m *driver.Message, i int) driver.Item {
	if len(m.Batch) > 0 {
		return m.Batch[i]
	}
	return driver.Item{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties}
}
