package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

// The random streams of a seed besides that of drawScenario, whose draws they leave unchanged.
const (
	hazardStream = 1 + iota
	worseningStream
	applicationStream
)

// hazard is behaviour of the target that the reference does not know. Only the properties check a scenario that has one.
// Most hazards also add to behaviour.shares or behaviour.failures.
type hazard struct {
	name string // "" if the scenario has none

	onlyGroup    string  // the consumer group from which messages are withheld; "" for all
	onlyTopic    string  // whose messages have the anomalies; "" for all
	rejects      float64 // the share of the sends that a broker with the failure "reject some" rejects
	relabels     bool    // a message of another topic arrives under the name of the group's own topic
	hidesOffsets bool    // acknowledgements name no offset
	unreadable   string  // why topics cannot be read: "forbidden", "error" or ""

	// sequel is a failure that comes with the planned fault. Its times count from the fault's end.
	sequel failure

	timerDelay, checkDelay, retryDelay time.Duration // on top of the usual ones
}

// ampleDrain is long enough for a healthy target and the slowest consumers to finish ampleMessages messages.
const (
	ampleDrain    = 60 * sec
	ampleMessages = 1000
	ampleSlots    = 4096
)

// hazardKind is a hazard, and the condition under which a scenario can have it.
type hazardKind struct {
	name    string
	applies bool
	add     func()
}

// drawHazard gives a third of the scenarios a hazard. Most of them lose all other trouble, which would decide the verdict
// whether or not the run notices the hazard.
func (s *scenario) drawHazard() {
	d := dice{rand.New(rand.NewPCG(s.seed, hazardStream))}
	if len(s.producers) == 0 || !d.chance(0.35) {
		return
	}

	if d.chance(0.85) {
		s.removeTrouble()
	}
	if d.chance(0.5) {
		s.drain().duration = 8 * sec
	}
	s.hazard.unreadable = pick(d, "", "", "", "", "", "", "forbidden", "error")
	s.hazard.hidesOffsets = d.chance(0.1)

	family := pick(d, s.healthyKinds, s.messageHarms, s.brokerHarms, s.slowKinds)
	if (s.steps() != nil || s.service != nil) && d.chance(0.5) {
		family = s.applicationHarms
	}

	kind := pick(d, where(family(d), func(k hazardKind) bool { return k.applies })...)
	s.hazard.name = kind.name
	kind.add()
}

// removeTrouble makes the target and the generators healthy, and leaves the verdict to the default checks.
func (s *scenario) removeTrouble() {
	s.thresholds = where(s.thresholds, threshold.isOfResults)
	s.fleet = fleet{clocks: s.fleet.clocks}

	s.target.shares = map[string]float64{}
	s.target.failures = nil
	s.target.spacing = 0
	s.target.truncates = 0

	for _, p := range s.producers {
		p.maxInFlight = ampleSlots
	}

	if s.service != nil {
		s.service.drops = 0
		s.service.doubles = 0
	}
}

func (s *scenario) healthyKinds(d dice) []hazardKind {
	return []hazardKind{
		{"healthy", true, func() { s.drain().duration = ampleDrain }},
		{"recovers", s.canHaveFault(), func() {
			s.drain().duration = ampleDrain
			s.planFault(d)
		}},
	}
}

func (s *scenario) messageHarms(d dice) []hazardKind {
	share := pick(d, 0.01, 0.1, 1)
	anomaly := func(name string, applies bool) hazardKind {
		return hazardKind{name, applies, func() { s.target.shares[name] = share }}
	}
	withholding := func(name string) hazardKind {
		return hazardKind{name, len(s.consumers) > 0, func() {
			s.target.shares[name] = share
			s.hazard.onlyGroup = pick(d, "", pick(d, s.consumers...).name)
		}}
	}

	return []hazardKind{
		anomaly("altered tag", true),
		anomaly("altered property", true),
		anomaly("dropped property", true),
		anomaly("altered key", s.sends("ordered")),
		anomaly("altered priority", s.sends("priority")),
		anomaly("unfiltered", some(s.consumers, func(c *consumerGroup) bool { return c.filter != "" })),
		anomaly("discarded", true),
		withholding("withheld"),
		withholding("passed over"),
		{"other topic", len(s.topics) > 1 && len(s.consumers) > 0, func() {
			s.target.shares["other topic"] = share
			s.hazard.relabels = d.chance(0.5)
		}},
		{"discards to the end", true, func() { s.addFailure(d, "discard", never) }},
	}
}

// applicationHarms happen before, at or after one step of a chain, or in the service.
func (s *scenario) applicationHarms(d dice) []hazardKind {
	share := pick(d, 0.02, 0.2, 1)
	if s.service != nil && (s.steps() == nil || d.chance(0.5)) {
		return []hazardKind{
			{"service drops", true, func() { s.service.drops = share }},
			{"service doubles", true, func() { s.service.doubles = share }},
			{"slow service", true, func() { s.service.delay = pick(d, 3*sec, 10*sec) }},
		}
	}

	step := pick(d, s.steps()...)
	s.hazard.onlyTopic = pick(d, step.topic, step.publishes.topic)
	var kinds []hazardKind
	for _, name := range []string{"lost", "passed over", "stored twice", "delivered twice", "rejected"} {
		kinds = append(kinds, hazardKind{name + " at a step", true, func() { s.target.shares[name] = share }})
	}
	return kinds
}

func (s *scenario) brokerHarms(d dice) []hazardKind {
	s.hazard.rejects = pick(d, 0.5, 0.9)
	kind := pick(d, "kill", "freeze", "reject", "reject some", "withhold")

	return []hazardKind{
		{"never recovers", true, func() { s.addFailure(d, kind, never) }},
		{"never recovers from the fault", s.canHaveFault(), func() {
			s.hazard.sequel = failure{kind, s.planFault(d).broker, span{0, never}}
		}},
		{"errors on another broker", s.canHaveFault() && len(s.target.brokers) > 1, func() {
			fault := s.planFault(d)
			others := where(s.target.brokers, func(broker string) bool { return broker != fault.broker })
			s.hazard.sequel = failure{"reject", pick(d, others...), span{-fault.length, d.time(0, sec)}}
		}},
		{"errors after the recovery", s.canHaveFault() && s.loadLength() > 4*sec, func() {
			s.hazard.sequel = failure{"reject", s.planFault(d).broker, span{1500 * ms, d.time(2*sec, 3*sec)}}
		}},
		{"stalls until no slot is free", true, func() {
			s.addFailure(d, "freeze", d.time(500*ms, 2*sec))
			for _, p := range s.producers {
				p.maxInFlight = 20
			}
		}},
	}
}

// slowKinds are behaviours of a correct target.
func (s *scenario) slowKinds(d dice) []hazardKind {
	delay := pick(d, 2*sec, 5*sec, 20*sec, 600*sec) + d.time(0, sec)
	hasRetries := some(s.consumers, func(c *consumerGroup) bool { return c.fails })

	return []hazardKind{
		{"late dispatch", !s.hasEvent("rewind"), func() { s.addFailure(d, "dispatch", delay) }},
		{"late deliveries", true, func() { s.addFailure(d, "withhold", delay) }},
		{"late timers", s.sends("timer", "level"), func() { s.hazard.timerDelay = delay }},
		{"late checks", s.sends("transaction"), func() { s.hazard.checkDelay = delay }},
		{"late retries", hasRetries, func() { s.hazard.retryDelay = delay }},
		{"stored late", s.sends("ordered") || d.chance(0.3), func() { s.target.shares["stored late"] = pick(d, 0.005, 0.05) }},
	}
}

// addFailure adds an unplanned failure, which begins at any time of the load or in its last moments.
func (s *scenario) addFailure(d dice, kind string, length time.Duration) {
	end := s.loadLength()
	from := d.time(pick(d, 100*ms, end-100*ms), end)
	s.target.failures = append(s.target.failures, failure{kind, pick(d, s.target.brokers...), span{from, from + length}})
}

func (s *scenario) canHaveFault() bool {
	return some(s.loadPhases(), func(p *phase) bool { return p.messages == 0 })
}

// planFault returns the scenario's fault, and adds one if it has none.
func (s *scenario) planFault(d dice) event {
	if e, planned := s.plannedFault(); planned {
		return e
	}

	p := where(s.loadPhases(), func(p *phase) bool { return p.messages == 0 })[0]
	e := event{
		at: d.time(600*ms, p.duration), length: d.time(200*ms, sec),
		what: pick(d, "kill", "freeze"), broker: pick(d, s.target.brokers...),
	}
	e.yaml = fmt.Sprintf("fault: {%s: %s, for: %s}", e.what, e.broker, e.length)
	p.events = append(p.events, e)
	return e
}

func (s *scenario) plannedFault() (fault event, planned bool) {
	for _, p := range s.phases {
		for _, e := range p.events {
			if e.broker != "" {
				return e, true
			}
		}
	}
	return event{}, false
}

func (s *scenario) sends(kinds ...string) bool {
	return some(s.producers, func(p *producerGroup) bool { return slices.Contains(kinds, p.kind) })
}

func (s *scenario) loadPhases() []*phase { return s.phases[:len(s.phases)-1] }

func (s *scenario) drain() *phase { return s.phases[len(s.phases)-1] }

func (s *scenario) loadLength() (length time.Duration) {
	for _, p := range s.loadPhases() {
		length += p.duration
	}
	return length
}

// canRead reports whether the target lets a run read its topics.
func (s *scenario) canRead() bool { return s.target.admin != "none" && s.hazard.unreadable == "" }

// mayProbe reports whether the run has topics of its own, to which it may send more than its load.
func (s *scenario) mayProbe() bool {
	sendsToOwnTopic := func(g *producerGroup) bool { return !g.isStep && !s.isServiceTopic(g.topic) }
	return s.target.admin != "none" && (s.service == nil || some(s.producers, sendsToOwnTopic))
}

// drawWorsening makes an eighth of the scenarios stricter or their targets worse, and says how. It returns "" for the others.
//
// A worsening either leaves the time of every event unchanged or is a failure in itself. Otherwise it could remove by chance
// the one message for which the original scenario fails.
func (s *scenario) drawWorsening() string {
	d := dice{rand.New(rand.NewPCG(s.seed, worseningStream))}
	if len(s.producers) == 0 || !d.chance(0.125) {
		return ""
	}

	_, hasFault := s.plannedFault()
	runsToItsEnd := s.fleet.death == 0 && s.fleet.interruption == 0
	showsRejections := runsToItsEnd && !hasFault && !s.sends("one-way")
	tightened := slices.IndexFunc(s.thresholds, func(t threshold) bool { return t.limit > 0 && !t.aborts })

	kinds := []hazardKind{
		{"another threshold", !s.sends("one-way"), func() {
			before := len(s.thresholds)
			s.drawThreshold(d)
			for i := before; i < len(s.thresholds); i++ {
				s.thresholds[i].aborts = false
			}
		}},
		{"a threshold that is looser than a default check", true, func() {
			s.addThreshold(threshold{op: "send", metric: "errorRate", cmp: "<=", limit: 100, unit: "%"})
			if len(s.consumers) > 0 {
				s.addThreshold(threshold{metric: "lost", cmp: "<=", limit: 100_000})
				s.addThreshold(threshold{metric: "corrupt", cmp: "<=", limit: 100_000})
			}
		}},
		{"a stricter threshold", tightened >= 0, func() {
			stricter := s.thresholds[tightened]
			stricter.tighten()
			s.thresholds = slices.Delete(s.thresholds, tightened, tightened+1)
			s.addThreshold(stricter)
		}},
		{"a target that also alters tags", true, func() { s.target.shares["altered tag"] += 0.05 }},
		{"a target that rejects most sends", showsRejections, func() { s.target.shares["rejected"] += 0.7 }},
		{"a broker that never recovers from the fault", hasFault && s.hazard.name == "recovers" && s.isUntroubled(), func() {
			s.hazard.sequel = failure{"reject", s.planFault(d).broker, span{0, never}}
		}},
	}
	kind := pick(d, where(kinds, func(k hazardKind) bool { return k.applies })...)
	kind.add()
	return kind.name
}

func (s *scenario) addThreshold(t threshold) {
	if !some(s.thresholds, func(o threshold) bool { return o.String() == t.String() }) {
		s.thresholds = append(s.thresholds, t)
	}
}

func (t *threshold) tighten() {
	if strings.HasPrefix(t.cmp, ">") {
		t.limit *= 4
	} else {
		t.limit = float64(int(t.limit / 4))
	}
}

// isUntroubled reports whether the scenario has nothing that removeTrouble removes.
func (s *scenario) isUntroubled() bool {
	hasHealthyTarget := len(s.target.shares) == 0 && len(s.target.failures) == 0 && s.target.spacing == 0
	hasHealthyGenerators := s.fleet.stall == (span{}) && s.fleet.death == 0 && s.fleet.interruption == 0
	hasAmpleSlots := !some(s.producers, func(p *producerGroup) bool { return p.maxInFlight < ampleSlots })
	hasHealthyService := s.service == nil || s.service.drops+s.service.doubles == 0
	hasLimits := count(s.thresholds, threshold.isOfResults) < len(s.thresholds)
	return hasHealthyTarget && hasHealthyGenerators && hasAmpleSlots && hasHealthyService && !hasLimits
}
