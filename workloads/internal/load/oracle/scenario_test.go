package oracle

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"
)

const (
	us    = time.Microsecond
	ms    = time.Millisecond
	sec   = time.Second
	never = 1000 * time.Hour
)

// scenario is everything that a seed decides.
type scenario struct {
	seed       uint64
	topics     []topic
	producers  []*producerGroup
	consumers  []*consumerGroup
	phases     []*phase // the last one is the drain
	thresholds []threshold
	interval   time.Duration
	target     behaviour
	fleet      fleet
	hazard     hazard
	others     otherSenders // only in a scenario without producers
	service    *service
	hasBacklog bool // a group has to catch up with more than a thousand messages
}

// otherSenders describes three producers outside the run.
type otherSenders struct {
	anonymous int           // how many of them are no rmqbench
	backlog   int           // messages that they have stored before the run
	spacing   time.Duration // of their later messages; 0: there are none
}

type topic struct {
	name          string
	count, queues int
}

type producerGroup struct {
	name, topic               string
	kind                      string // plain, batch, linger, one-way, ordered, timer, level, transaction, request or priority
	options                   string // YAML that the reference does not need
	count, batch, maxInFlight int
	timeout, linger           time.Duration
	// predictable means that the reference can compute each arrival. Only such a group has few enough slots to drop
	// messages, because the target never sees a dropped one.
	predictable bool
	isStep      bool // it has the sends of the consumer group with the same name
}

func (p *producerGroup) isHeldBack() bool {
	return p.kind == "timer" || p.kind == "level" || p.kind == "transaction"
}

type consumerGroup struct {
	name, topic, mode string
	filter            string // "", tags, sql, or opaque: SQL that only the broker can evaluate
	options           string
	members           int
	broadcast         bool
	fails             bool    // at some time
	failShare         float64 // until an event changes it
	batch             int
	processing        time.Duration // of one call of a handler
	pause, churn      period
	publishes         *producerGroup // nil unless it is a step
	share             float64        // that it publishes
}

type period struct{ every, length time.Duration }

type phase struct {
	name     string
	duration time.Duration
	messages int
	arrivals map[string]arrivals // by producer group
	events   []event
}

type arrivals struct {
	yaml   string
	closed bool
	curve  []ratePoint // linear between the points
	trace  []time.Duration
}

type ratePoint struct{ seconds, rate float64 }

type event struct {
	at, length          time.Duration
	what, group, broker string
	yaml                string
	processing          time.Duration
	failShare           float64
}

// isKey reports whether the workload has the event as a key of its phase.
func (e event) isKey() bool { return e.at == 0 }

// behaviour describes the target. Its times, like those of fleet, count from the start of the first producer.
type behaviour struct {
	brokers          []string
	latency, transit time.Duration      // of a send, and from the store to a consumer
	spacing          time.Duration      // between two sends that a broker accepts: its rate limit
	shares           map[string]float64 // of the messages that have each of the anomalies
	failures         []failure
	truncates        int    // messages that each queue loses when its broker is killed
	admin            string // full, "lag unknown", "lag fails" or none
	reportsFetches   bool
	buffers          bool // its producers implement driver.BufferedProducer
	hasSlaves        bool
	hidesLevels      bool          // its table of delay levels cannot be read
	routeDelay       time.Duration // until a killed broker has left the route, and producers avoid it
}

var anomalies = []string{
	"slow", "busy", "rejected", "unsent", "flush timeout", "no response", "vanished", "resent", "lost", "stored twice",
	"delivered twice", "reordered", "corrupt", "foreign", "unseen", "early", "visible", "misplaced", "not retried", "not replayed",
}

// correctAnomalies are those that a correct target may have.
var correctAnomalies = []string{
	"slow", "busy", "rejected", "unsent", "flush timeout", "no response", "vanished", "resent", "foreign", "unseen", "stored late",
}

// failure is a time in which a broker is frozen or killed, or only withholds its deliveries. Hazards have more kinds: the
// broker rejects all sends or some, discards what it acknowledges, or does not dispatch what it stores to its queues.
type failure struct {
	kind, broker string
	span
}

type span struct{ from, to time.Duration }

func (s span) has(t time.Duration) bool { return s.from <= t && t < s.to }

type fleet struct {
	clocks       []time.Duration // how far each remote generator's clock is ahead; none for a run in one process
	stall        span            // in which no pacer wakes up
	victim       int
	death        time.Duration // of the victim, or 0
	interruption time.Duration // by the user, or 0
}

// Settings that all scenarios share.
const (
	delayLevels   = "1s 1s 1s 1s 1s 1s"
	levelDelay    = sec
	checkDelay    = 500 * ms // until the broker has checked an open transaction
	invisibleTime = 5 * sec
	latenessLimit = 16383 * us
)

type dice struct{ *rand.Rand }

func (d dice) chance(p float64) bool { return d.Float64() < p }

// time draws a time that is no whole millisecond, and so ties with no boundary of a phase or an interval.
func (d dice) time(from, to time.Duration) time.Duration {
	return (from + time.Duration(d.Int64N(int64(to-from)))).Truncate(ms) + time.Duration(1+d.IntN(998))*us
}

func pick[T any](d dice, from ...T) T { return from[d.IntN(len(from))] }

func drawScenario(seed uint64) *scenario {
	d := dice{rand.New(rand.NewPCG(seed, 0))}
	s := &scenario{seed: seed, interval: pick(d, 500*ms, sec, sec)}
	s.target.brokers = []string{"broker-a", "broker-b", "broker-c"}[:pick(d, 1, 2, 2, 3)]
	s.target.admin = pick(d, "full", "full", "full", "full", "lag unknown", "lag fails", "none")
	if seed%16 == 8 {
		s.drawConsumerOnly(d)
		return s
	}

	for i := range pick(d, 1, 1, 2, 3) {
		s.drawProducer(d, fmt.Sprint("shop", i))
	}

	for _, p := range s.producers {
		if p.kind == "request" {
			s.consumers = append(s.consumers,
				&consumerGroup{name: "desk-" + p.name, topic: p.topic, mode: "push", members: 1, options: ", reply: 16B"})
		}
	}

	for i := range pick(d, 0, 1, 1, 1, 1, 2, 2, 3) {
		s.drawConsumer(d, fmt.Sprint("group", i), pick(d, s.producers...))
	}

	length := s.drawPhases(d)
	s.drawBehaviour(d, length)
	s.drawFleet(d, length)

	for range d.IntN(6) {
		s.drawThreshold(d)
	}

	for i := 0; seed%8 == 4 && i < len(s.producers); i++ {
		s.drawClientOptions(d, s.producers[i])
	}

	return s
}

// The limits of the batches of a producer of the kind linger, besides its time.
const (
	batchMessages = 5
	batchBytes    = 600
)

// drawClientOptions gives a plain producer batching by time or one-way sends, and perhaps a template.
func (s *scenario) drawClientOptions(d dice, g *producerGroup) {
	if g.kind != "plain" {
		return
	}

	g.maxInFlight = 4096
	if d.chance(0.5) {
		g.options = `content: {kind: template, template: "order {{uuid}} {{random 1 100000}}"}`
	}

	if d.chance(0.5) || some(s.phases, func(p *phase) bool { return p.arrivals[g.name].closed }) {
		g.kind, g.linger = "linger", d.time(5*ms, 120*ms)
		g.options += fmt.Sprintf(", batch: {linger: %dus, messages: %d, size: %dB}", g.linger/us, batchMessages, batchBytes)
		return
	}

	g.kind = "one-way"
	g.options += ", oneWay: true"
	s.thresholds = where(s.thresholds, func(t threshold) bool { return t.op != "send" || t.metric == "errorRate" })
}

func (s *scenario) drawConsumerOnly(d dice) {
	s.topics = []topic{{"topic0", pick(d, 1, 1, 2), pick(d, 1, 2, 3)}}
	s.others = otherSenders{
		anonymous: pick(d, 0, 1, 1, 3), backlog: pick(d, 0, 200, 1200, 1200), spacing: pick(d, 0, 0, 10*ms, 30*ms),
	}

	for i := range pick(d, 1, 1, 2) {
		c := &consumerGroup{
			name: fmt.Sprint("group", i), topic: "topic0", mode: pick(d, "push", "push", "pull", "orderly", "pop"), members: pick(d, 1, 2),
			filter: pick(d, "", "", "", "tags"), options: fmt.Sprint(", threads: ", pick(d, 1, 4)), processing: pick(d, ms, 3*ms),
		}
		c.broadcast, s.consumers = c.mode == "push" && d.chance(0.3), append(s.consumers, c)
	}

	for _, name := range pick(d, []string{"first"}, []string{"first", "second"}, []string{"warm-up", "first", "drain"},
		[]string{"drain"}) {
		s.phases = append(s.phases, &phase{name: name, duration: pick(d, 300*ms, sec, 5*sec)})
	}

	s.target.admin = pick(d, "full", "full", "full", "none")
	s.target.transit = pick(d, 100*us, 3*ms)

	s.target.shares = map[string]float64{}
	for _, name := range []string{"lost", "stored twice", "delivered twice", "corrupt"} {
		s.target.shares[name] = pick(d, 0, 0, 0.01)
	}

	for range pick(d, 0, 0, 2) {
		s.fleet.clocks = append(s.fleet.clocks, pick(d, 0, time.Hour))
	}
}

func (s *scenario) drawProducer(d dice, name string) {
	p := &producerGroup{
		name: name, count: pick(d, 1, 1, 2), batch: 1, maxInFlight: 4096, timeout: pick(d, 300*ms, sec, 3*sec),
		predictable: d.chance(0.75),
		kind: pick(d, "plain", "plain", "plain", "batch", "ordered", "ordered", "timer", "level", "transaction",
			"request", "priority"),
	}

	needsOwnTopic := func(p *producerGroup) bool { return p.kind == "request" || p.kind == "priority" }
	if n := len(s.producers); n == 0 || needsOwnTopic(p) || needsOwnTopic(s.producers[n-1]) || d.chance(0.4) {
		t := topic{fmt.Sprint("topic", n), pick(d, 1, 1, 1, 2), pick(d, 1, 2, 3)}
		if p.kind == "priority" {
			t.queues = 3
		}
		s.topics = append(s.topics, t)
	}

	p.topic = s.topics[len(s.topics)-1].name
	if p.kind == "batch" {
		p.batch = 2 + d.IntN(5)
	}
	if p.predictable && d.chance(0.2) {
		p.maxInFlight = pick(d, 4, 8, 20)
	}

	p.options = pick(d, "size: 64B", "size: 20B", "size: {distribution: uniform, from: 60B, to: 300B}",
		"size: 200B, content: json") +
		map[string]string{
			"batch":   fmt.Sprint(", batch: ", p.batch),
			"ordered": ", ordered: true, keys: " + pick(d, "{kind: uniform, count: 12}", "{kind: flow, steps: [red, blue], open: 5}"),
			"timer": ", delay: " + pick(d, "1s", "{after: {distribution: uniform, from: 100ms, to: 1s}, share: 50%}",
				"{at: 2s}", "{at: 8s}"),
			"level":       ", delay: {level: 1, share: 60%}",
			"transaction": ", transaction: {commit: 60%, rollback: 20%, unknown: 20%, check: {commit: 50%, rollback: 50%}}",
			"request":     ", request: true",
			"priority":    ", priority: [0, 2]",
		}[p.kind]

	s.producers = append(s.producers, p)
}

// drawConsumer adds a group that consumes the topic of p.
func (s *scenario) drawConsumer(d dice, name string, p *producerGroup) *consumerGroup {
	c := &consumerGroup{
		name: name, topic: p.topic, mode: pick(d, "push", "push", "pull", "orderly", "pop"), members: pick(d, 1, 1, 2, 3),
		filter:  pick(d, "", "", "", "", "", "", "tags", "tags", "sql", "opaque"),
		options: fmt.Sprint(", threads: ", pick(d, 1, 2, 4)), processing: pick(d, 0, ms, 3*ms, 25*ms),
	}

	if p.kind == "priority" {
		c.mode = "pop"
	} else if p.kind == "ordered" && d.chance(0.7) {
		c.mode = "orderly"
	}

	c.broadcast = c.mode == "push" && d.chance(0.3)
	c.fails = !c.broadcast && c.mode != "pull" && d.chance(0.25)
	if c.fails {
		c.failShare = 0.05
		c.options += ", maxReconsume: 2, fail: {share: 5%, attempts: " + pick(d, "1", "2", "always") + "}"
	}

	// The documentation does not say how the periods of several groups are staggered, so only one group has each.
	if d.chance(0.15) && !some(s.consumers, func(o *consumerGroup) bool { return o.pause.every > 0 }) {
		c.pause = period{d.time(700*ms, 1500*ms), d.time(100*ms, 600*ms)}
	}
	if d.chance(0.2) && !c.broadcast && !some(s.consumers, func(o *consumerGroup) bool { return o.churn.every > 0 }) {
		c.churn = period{d.time(sec, 1500*ms), d.time(100*ms, 600*ms)}
	}

	s.consumers = append(s.consumers, c)
	return c
}

// drawPhases returns the length of the load.
func (s *scenario) drawPhases(d dice) (length time.Duration) {
	names := []string{"warm-up", "first", "second", "third"}[pick(d, 0, 1, 1):pick(d, 2, 3, 3, 4)]
	for _, name := range names {
		p := &phase{name: name, duration: time.Duration(10+d.IntN(14)) * 100 * ms, arrivals: map[string]arrivals{}}
		for _, g := range s.producers {
			if name == "first" || d.chance(0.85) {
				p.arrivals[g.name] = drawArrivals(d, g, p.duration, 130/float64(len(s.producers)))
			}
		}

		if g := s.producers[0]; d.chance(0.1) && (name != "first" || len(s.producers) == 1) {
			a := arrivals{yaml: pick(d, "max", "{closedLoop: {concurrency: 4, think: 20ms}}"), closed: true}
			p.messages = 40 + d.IntN(150)
			if !g.predictable && d.chance(0.5) {
				a = arrivals{yaml: "100/s"}
				p.messages = int(p.duration / (10 * ms))
			}
			p.arrivals = map[string]arrivals{g.name: a}
		}

		s.phases = append(s.phases, p)
		length += p.duration
	}

	s.phases = append(s.phases, &phase{name: "drain", duration: pick(d, 100*ms, 500*ms, 2*sec, 2*sec, 4*sec, 4*sec, 7*sec, 12*sec)})
	if len(s.consumers) > 0 && d.chance(0.07) {
		s.drawBacklog(d)
	}

	for range pick(d, 0, 0, 1, 1, 2, 3) {
		s.drawEvent(d, s.phases[d.IntN(len(names))])
	}

	return length
}

func drawArrivals(d dice, g *producerGroup, length time.Duration, top float64) arrivals {
	a := top * (0.2 + 0.8*d.Float64())
	b := top * (0.05 + 0.95*d.Float64())
	end := length.Seconds()

	shape := func(format string, curve ...ratePoint) arrivals {
		return arrivals{yaml: fmt.Sprintf(format, a, b), curve: curve}
	}

	switch form := d.IntN(10); {
	case form == 0:
		return arrivals{yaml: "{closedLoop: {concurrency: 4, think: 60ms}}", closed: true}
	case !g.predictable && form < 4: // the reference needs only its mean
		return shape("{sine: {low: 0/s, high: %[1]v/s}}", ratePoint{0, a / 2}, ratePoint{end, a / 2})
	case !g.predictable:
		return shape("{rate: %[1]v/s, process: poisson}", ratePoint{0, a}, ratePoint{end, a})
	case form == 1:
		return shape("{ramp: {from: %v/s, to: %v/s}}", ratePoint{0, a}, ratePoint{end, b})
	case form == 2:
		return shape("{steps: [%v/s, %v/s]}", ratePoint{0, a}, ratePoint{end / 2, a}, ratePoint{end / 2, b}, ratePoint{end, b})
	case form == 3:
		return shape("{points: [{at: 0s, rate: %v/s}, {at: 500ms, rate: %v/s}]}", ratePoint{0, a}, ratePoint{0.5, b}, ratePoint{end, b})
	case form == 4:
		return shape("{bursts: {rate: 3.0137/s, burst: %[1]v/s, for: 600ms, every: "+length.String()+"}}",
			ratePoint{0, 3.0137}, ratePoint{end - 0.6, 3.0137}, ratePoint{end - 0.6, a}, ratePoint{end, a})
	case form == 5 && g.batch == 1:
		var trace []time.Duration
		for at := d.time(ms, 50*ms); at < length; at = at.Truncate(ms) + d.time(ms, 50*ms) {
			trace = append(trace, at)
		}
		return arrivals{trace: trace}
	}

	return shape("%[1]v/s", ratePoint{0, a}, ratePoint{end, a})
}

// drawBacklog keeps a group away from a busy first phase, so that it has to catch up in the second.
func (s *scenario) drawBacklog(d dice) {
	c := pick(d, s.consumers...)
	first := s.phases[0]
	second := s.phases[1]
	g := where(s.producers, func(g *producerGroup) bool { return g.topic == c.topic })[0]
	rate := (1100 + 400*d.Float64()) / first.duration.Seconds()
	back := d.time(0, second.duration/2)
	if first.messages > 0 {
		return
	}

	s.hasBacklog = true
	first.arrivals[g.name] = arrivals{yaml: fmt.Sprint(rate, "/s"), curve: []ratePoint{{0, rate}, {first.duration.Seconds(), rate}}}
	if c.broadcast || d.chance(0.5) {
		first.events = append(first.events, pauseEvent(c, d.time(0, 50*ms), first.duration+back))
		return
	}

	first.events = append(first.events, membersEvent(c, d.time(0, 50*ms), 0))
	second.events = append(second.events, membersEvent(c, back, 3))
}

func pauseEvent(c *consumerGroup, at, length time.Duration) event {
	length = length.Truncate(ms)
	return event{
		at: at, what: "pause", group: c.name, length: length, yaml: fmt.Sprintf("pause: {group: %s, for: %s}", c.name, length),
	}
}

func membersEvent(c *consumerGroup, at time.Duration, n int) event {
	return event{at: at, what: "members", group: c.name, yaml: fmt.Sprintf("members: {%s: %d}", c.name, n)}
}

func (s *scenario) drawEvent(d dice, p *phase) {
	at := d.time(ms, p.duration)
	what := pick(d, "pause", "members", "rewind", "rewind", "fault")
	if what == "fault" && !s.hasEvent("kill", "freeze") && p.messages == 0 {
		e := event{
			at: d.time(600*ms, p.duration), what: pick(d, "kill", "freeze"), broker: pick(d, s.target.brokers...),
			length: d.time(200*ms, 2*sec),
		}
		e.yaml = fmt.Sprintf("fault: {%s: %s, for: %s}", e.what, e.broker, e.length)
		p.events = append(p.events, e)
	}

	// run.json tells events apart by time.
	if len(s.consumers) == 0 || some(p.events, func(e event) bool { return (e.at - at).Abs() < 2*ms }) {
		return
	}

	switch c := pick(d, s.consumers...); {
	case what == "pause":
		p.events = append(p.events, pauseEvent(c, at, d.time(100*ms, pick(d, sec, sec, 8*sec))))
	case what == "members" && !c.broadcast:
		p.events = append(p.events, membersEvent(c, at, d.IntN(4)))
	case what == "rewind" && !c.broadcast && c.mode != "pop" && s.target.admin != "none":
		to := pick(d, "to: first", "to: last", "offset: 5", "back: 500ms", "phase: "+p.name)
		p.events = append(p.events, event{at: at, what: what, group: c.name, yaml: fmt.Sprintf("rewind: {group: %s, %s}", c.name, to)})
	}
}

// addRareCase gives some seeds a combination that independent draws produce only once in hundreds of seeds.
func (s *scenario) addRareCase() {
	switch {
	case s.seed%64 == 24:
		// A run without producers ends in the middle of its backlog, and is further in some queues than in others.
		s.others.backlog = 1200
		s.topics[0].queues = 2
		s.consumers[0].members = 2
		s.consumers[0].processing = 40 * ms
	case s.seed%32 == 7 && len(s.consumers) > 0 && !s.sends("request", "priority"):
		// Several groups wait for a broker, and no anomaly leaves the reference in doubt that this is an outage.
		idle := &consumerGroup{name: "idle", topic: s.producers[0].topic, mode: "push", members: 1}
		s.consumers = append(s.consumers, idle)
		s.target.shares = map[string]float64{}
		s.target.failures = []failure{{"withhold", s.target.brokers[0], span{400*ms + us, 2900*ms + us}}}
	case s.seed%5 == 0:
		// The delay levels are unknown even with admin rights, as they are if the brokers disagree.
		s.target.hidesLevels = true
	}
}

// knowsDueTimes reports whether a run can tell when its delayed messages are due.
func (s *scenario) knowsDueTimes() bool {
	return !s.target.hidesLevels || !some(s.producers, func(p *producerGroup) bool { return p.kind == "level" })
}

func (s *scenario) hasEvent(kinds ...string) bool {
	return some(s.phases, func(p *phase) bool {
		return some(p.events, func(e event) bool { return slices.Contains(kinds, e.what) })
	})
}

func (s *scenario) drawBehaviour(d dice, length time.Duration) {
	b := &s.target
	b.latency = pick(d, 300*us, 2*ms, 10*ms, 60*ms)
	b.transit = pick(d, 100*us, 3*ms, 40*ms)
	b.reportsFetches = d.chance(0.5)
	b.buffers = d.chance(0.5)
	b.hasSlaves = d.chance(0.1)
	b.truncates = pick(d, 0, 3)
	if d.chance(0.1) {
		b.spacing = d.time(5*ms, 40*ms)
	}

	b.routeDelay = pick(d, 30*ms, 400*ms, never)
	b.hidesLevels = b.admin == "none" && s.seed%2 == 0

	b.shares = map[string]float64{}
	density := pick(d, 0, 0.1, 0.1, 0.3)
	for _, name := range anomalies {
		if d.chance(density) {
			b.shares[name] = pick(d, 0.005, 0.02, 0.1)
		}
	}

	if d.chance(0.01) {
		b.shares["rejected"] = 1
	}

	for range pick(d, 0, 0, 0, 1, 1, 2) {
		from := d.time(400*ms, length+400*ms)
		if s.seed%10 == 6 { // before the broker's first acknowledgement
			from = 1
		}
		b.failures = append(b.failures,
			failure{
				pick(d, "freeze", "kill", "withhold"), pick(d, b.brokers...), span{from, from + d.time(50*ms, pick(d, sec, 2*sec, 6*sec))},
			})
	}
}

func (s *scenario) drawFleet(d dice, length time.Duration) {
	f := &s.fleet
	for range pick(d, 0, 0, 0, 0, 0, 0, 0, 0, 1, 2, 2, 3, 4) {
		f.clocks = append(f.clocks, pick(d, 0, 0, time.Hour, -3*sec))
	}

	if d.chance(0.12) {
		f.stall.from = d.time(400*ms, length)
		f.stall.to = f.stall.from + d.time(5*ms, pick(d, 50*ms, 1500*ms))
	}

	if at := d.time(500*ms, length+sec); len(f.clocks) > 0 && d.chance(0.12) {
		f.victim = d.IntN(len(f.clocks))
		f.death = at
		for _, p := range s.producers { // the log could not tell a survivor's drop from an arrival of the victim
			p.maxInFlight = 4096
		}
	} else if d.chance(0.04) {
		f.interruption = at
	}
}

// threshold is "[phase.][group.][op[@broker].]metric cmp limit [per window]".
type threshold struct {
	phase, group, op, broker, metric, cmp string
	limit                                 float64
	unit                                  string
	per, abortDelay                       time.Duration
	aborts, isDefault                     bool
}

func (s *scenario) drawThreshold(d dice) {
	t := threshold{cmp: "<="}
	switch kind := d.IntN(11); {
	case kind == 10:
		t.metric = "outage." + strings.Repeat("consumers.", d.IntN(1+min(1, len(s.consumers))))
		if d.chance(0.3) {
			t.metric += "count"
		} else {
			t.metric += pick(d, "max", "total")
			t.limit = 1_205_000
			t.unit = "us"
		}
	case kind < 6:
		t = s.drawOperationThreshold(d)
	case kind == 6 || len(s.consumers) == 0:
		t.metric = pick(d, "failed", "unknown")
		t.limit = pick(d, 0., 5)
		t.aborts = d.chance(0.2)
	case kind == 7:
		t = pick(d, threshold{metric: "corrupt", cmp: "==", aborts: d.chance(0.3)}, threshold{metric: "disappeared", cmp: "=="},
			threshold{phase: s.phases[1].name, metric: "catchUp", cmp: "<=", limit: 900_000, unit: "us"},
			threshold{phase: s.phases[1].name, metric: "drainRate", cmp: ">=", limit: 700, unit: "/s"})
	default:
		t.metric = pick(d, "lost", "lost", "duplicated")
		t.limit = pick(d, 0., 0, 5)
		t.group = pick(d, "", pick(d, s.consumers...).name)
	}

	if !some(s.thresholds, func(o threshold) bool { return o.String() == t.String() }) {
		s.thresholds = append(s.thresholds, t)
	}
}

func (s *scenario) drawOperationThreshold(d dice) threshold {
	p := pick(d, where(s.phases, func(p *phase) bool { return p.name != "warm-up" && len(p.arrivals) > 0 })...)
	g := pick(d, where(s.producers, func(g *producerGroup) bool {
		_, sends := p.arrivals[g.name]
		return sends
	})...)

	t := threshold{phase: pick(d, "", p.name), group: g.name, op: "send", cmp: "<="}
	if readers := where(s.consumers, func(c *consumerGroup) bool { return c.topic == g.topic }); len(readers) > 0 && d.chance(0.5) {
		t.op = "receive"
		t.group = pick(d, readers...).name
		if g.kind == "timer" || g.kind == "level" {
			t.op = "delivery"
		}
	} else if g.kind == "request" {
		t.op = "reply"
	}

	t.metric = pick(d, "p50", "p75", "p90", "p99", "max", "mean", "rate", "count", "errorRate")
	switch t.metric {
	case "rate":
		t.cmp = ">="
		t.limit = pick(d, 10.37, 50.37)
		t.unit = "/s"
	case "count":
		t.cmp = ">="
		t.limit = pick(d, 10., 80)
	case "errorRate":
		t.limit = pick(d, 0, 3.17, 30.17)
		t.unit = "%"
	default: // each limit is the top of a histogram's bucket, so that rounding cannot decide a percentile's threshold
		t.limit = pick(d, 4095., 65535, 524287, 2097151)
		t.unit = "us"
	}

	neverReceived := t.metric == "errorRate" && !t.isOfSends() // is known only at the end, and not by broker
	if d.chance(0.7) {
		t.group = ""
		if d.chance(0.2) && !neverReceived {
			t.broker = pick(d, s.target.brokers...)
		}
	}

	if t.metric != "mean" && !neverReceived {
		t.per = pick(d, 0, 0, s.interval, sec)
		t.aborts = (t.metric != "count" || t.per > 0) && d.chance(0.08)
		t.abortDelay = pick(d, 0, 1700*ms)
	}

	return t
}

func (t threshold) isOfSends() bool { return t.op == "send" || t.op == "reply" }

func (t threshold) isOfOutages() bool { return strings.HasPrefix(t.metric, "outage") }

func (t threshold) isOfResults() bool { return slices.Contains(resultCounts, t.metric) }
