package judge_test

import (
	"cmp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/internal/analysis/judge"
	"rmqbench/workloads/internal/history"
	"rmqbench/workloads/language"
)

const (
	brokerA  = "broker-a"
	brokerB  = "broker-b"
	noBroker = results.Unattributed

	ms     = time.Millisecond
	theEnd = 1000 // a second after the end of every run
)

// defaultSections complete the workload of a story.
var defaultSections = map[string]string{
	"producers": "{shop: {timeout: 3s}}",
	"consumers": "{billing: }",
	"phases":    "{load: {duration: 10s, arrivals: 200/s}}",
	"limits":    "{lateness: 10ms, drops: 0.1%}",
}

// world is what really happens in a run. Unless a story says otherwise, each producer group sends 100 messages a second to
// each of two brokers, which acknowledge them after 1 ms and deliver them. A story sets the evidence and the anomalies of the
// ledger directly. The world derives all other counts, so that they add up.
type world struct {
	judge.Measurement

	brokers    []string
	perSecond  int64
	abortAfter time.Duration
	stopAt     int  // the second in which the user presses Ctrl-C
	oneWay     bool // no send is acknowledged
	delayed    bool // deliveries count under the operation `delivery`
	backlog    int64
	untimed    int64 // deliveries of each phase without a valid time

	faults   []span
	changes  []change
	catchUp  map[string]*results.CatchUp     // by phase
	progress []results.GroupProgress         // in each phase
	probe    map[string]history.SendCount    // what a new producer would see; nil if the run may not send one
	interim  func(second int) results.Ledger // the ledger while the run is in progress

	action        string // of the faults; default kill
	routeInterval time.Duration
	events        []history.Event // other than the faults

	sent  []batch
	soFar []results.Threshold // as displayed in the last second
}

// span is a broker ("": each one) in the seconds from `from` until before `to`.
type span struct {
	broker   string
	from, to int
}

type change struct {
	span
	apply func(*batch)
}

// batch has the sends of one producer group to one broker in one second.
type batch struct {
	history.Sends
	second            int
	timedOut          int64         // of the errors; their sends were called one timeout earlier
	errorsAt          time.Duration // within the second; default 100 ms
	service, lateness time.Duration
}

func (b *batch) acked() int64 { return b.All - b.Failed }

func newWorld(t *testing.T, workload string) *world {
	t.Helper()
	for key, value := range defaultSections {
		if !strings.Contains("\n"+workload, "\n"+key+":") {
			workload += "\n" + key + ": " + value
		}
	}
	plan, err := language.Parse("story.yaml", []byte(workload), nil)
	if err != nil {
		t.Fatal(err)
	}

	w := &world{brokers: []string{brokerA, brokerB}, perSecond: 100, stopAt: theEnd, catchUp: map[string]*results.CatchUp{}}
	w.Case = judge.Case{Plan: plan, Run: &results.Run{Started: at(0)}, Samples: w.samples}
	w.Generators = make([]history.GeneratorHealth, 1)
	w.Groups = make([]history.GroupEvidence, len(plan.Consumers))
	w.probe = map[string]history.SendCount{brokerA: {All: 50}, brokerB: {All: 50}}
	for _, c := range plan.Consumers {
		w.Run.Ledger.Groups = append(w.Run.Ledger.Groups, results.GroupLedger{Name: c.Name})
	}
	return w
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
func at(second int) time.Time     { return time.Unix(1_800_000_000+int64(second), 0) }

// fault plans a fault. It causes no errors by itself.
func (w *world) fault(broker string, from, to int) {
	w.faults = append(w.faults, span{broker, from, to})
	if to == theEnd {
		w.End.LeftDown = append(w.End.LeftDown, broker)
	}
}

func (w *world) change(broker string, from, to int, apply func(*batch)) {
	w.changes = append(w.changes, change{span{broker, from, to}, apply})
}

// reject lets a percentage of the sends fail.
func (w *world) reject(broker string, from, to int, percent int64) {
	w.change(broker, from, to, func(b *batch) { b.Failed = max(b.Failed, b.All*percent/100) })
}

func (w *world) timeOut(broker string, from, to int, percent int64) {
	w.reject(broker, from, to, percent)
	w.change(broker, from, to, func(b *batch) { b.timedOut = b.Failed })
}

// dropLate lets the generator drop a percentage of the messages because it is late.
func (w *world) dropLate(from, to int, percent int64) {
	w.reject("", from, to, percent)
	w.change("", from, to, func(b *batch) { b.LateDrops = b.All * percent / 100 })
}

// silence lets no send end.
func (w *world) silence(broker string, from, to int) {
	w.change(broker, from, to, func(b *batch) { b.SendCount = history.SendCount{} })
}

func (w *world) slowTarget(from, to int, service time.Duration) {
	w.change("", from, to, func(b *batch) { b.service = service })
}

func (w *world) lateGenerator(from, to int, lateness time.Duration) {
	w.change("", from, to, func(b *batch) { b.lateness = lateness })
}

// staysDown lets a broker reject every send from a second on, including those of the probe.
func (w *world) staysDown(broker string, from int) {
	w.reject(broker, from, theEnd, 100)
	w.probe[broker] = history.SendCount{All: 50, Failed: 50}
}

// outage records an outage that the clients have observed.
func (w *world) outage(clients, broker string, from, to int) {
	place := results.OutagePlace{Broker: broker, FromMillis: 1000 * int64(from), ToMillis: 1000*int64(to) - 500, Open: to == theEnd}
	if !place.Open {
		place.ServedMillis = place.ToMillis
	}

	w.Run.Outages = append(w.Run.Outages, results.Outage{
		Clients: clients, Broker: broker, AtMillis: place.FromMillis, Millis: place.ToMillis - place.FromMillis,
		Places: []results.OutagePlace{place},
	})
}

func (w *world) playFaults(second int) {
	for _, f := range w.faults {
		event := history.Event{
			Kind: history.Fault, Action: cmp.Or(w.action, "kill"), Subject: f.broker, Broker: strings.TrimPrefix(f.broker, noBroker),
			NotBefore: seconds(f.from), From: seconds(f.from), To: history.Never,
		}
		if second == f.to {
			event.To = seconds(second)
		}
		if second == f.from || second == f.to {
			w.Judge.Add(&history.Entry{Event: &event})
		}
	}
}

func (w *world) group(name string) *results.GroupLedger {
	groups := w.Run.Ledger.Groups
	return &groups[slices.IndexFunc(groups, func(g results.GroupLedger) bool { return g.Name == name })]
}

// run plays the run second by second, and calls the judge as the engine does.
func (w *world) run() {
	w.Judge = judge.New(&history.Setup{
		Plan: w.Plan, AbortAfter: w.abortAfter, SendTimeout: time.Second, RouteInterval: w.routeInterval,
	})
	second := 0
	for i := range w.Plan.Phases {
		phase := &w.Plan.Phases[i]
		from := second
		length := phase.Duration
		if phase.Drain {
			length = time.Second
		}

		for ; seconds(second-from) < length && w.Abort.Reason.IsZero(); second++ {
			w.playFaults(second)
			w.playSecond(phase, second)
		}

		if second > from {
			w.recordPhase(phase, from, second)
		}
	}
	w.Stopped = seconds(second)
	for _, event := range w.events {
		w.Judge.Add(&history.Entry{Event: &event})
	}

	w.recordDeliveries()
	lateness := results.LatencyOf(w.histogram(results.LogLateness, func(b *batch) bool { return b.Phase != "warm-up" }))
	w.Generators[0].Lateness = lateness
	w.Run.Generator.Lateness = lateness

	if len(w.Plan.Producers) > 0 && w.Abort.Reason.IsZero() {
		w.End.Probe = w.probe
	}
	w.Conclude()
}

func (w *world) playSecond(phase *workloads.Phase, second int) {
	interval := history.Interval{From: seconds(second), To: seconds(second + 1)}
	for _, arrivals := range phase.Arrivals {
		for _, broker := range w.brokers {
			b := w.send(history.Sends{Phase: phase.Name, Group: arrivals.Producer, Broker: broker}, second)
			if b.All > 0 {
				w.sent = append(w.sent, b)
				interval.Sends = append(interval.Sends, b.Sends)
			}
		}
	}
	w.Judge.Add(&history.Entry{Sends: &interval})

	// openWindow returns the messages since the end of a threshold's last window.
	openWindow := func(i int) *history.Window {
		t := w.Plan.Thresholds[i]
		if t.Window == 0 {
			return w.window(t, 0, second+1)
		}
		return w.window(t, second+1-(second+1)%int(t.Window.Seconds()), second+1)
	}
	for i, t := range w.Plan.Thresholds {
		length := int(t.Window.Seconds())
		if length == 0 || (second+1)%length != 0 {
			continue
		}
		if window := w.window(t, second+1-length, second+1); window != nil {
			w.Judge.Add(&history.Entry{Window: w.Judge.MeasureWindow(i, window)})
		}
	}
	if w.interim != nil && w.Judge.NeedsLedger() {
		w.Judge.AddLedger(w.interim(second))
	}

	w.Abort = w.Judge.Abort(openWindow)
	if second+1 == w.stopAt {
		w.Abort.Reason = i18n.Plain("interrupted")
		w.soFar = w.Judge.SoFar(map[string]int64{"duplicated": 2, "acked": 9}, openWindow)
	}
}

func (w *world) send(sends history.Sends, second int) batch {
	b := batch{Sends: sends, second: second, service: ms}
	if b.Broker != noBroker || len(w.brokers) == 1 {
		b.All = w.perSecond
	}
	for _, c := range w.changes {
		if cmp.Or(c.broker, b.Broker) == b.Broker && c.from <= second && second < c.to {
			c.apply(&b)
		}
	}

	// The errors of a second come before its successes.
	if b.Failed > 0 {
		b.LastError = seconds(second) + cmp.Or(b.errorsAt, 100*ms)
		b.LastErrorEnd = b.LastError
	}
	if b.timedOut > 0 {
		b.LastError -= w.Plan.Producers[0].Timeout
	}
	if w.oneWay {
		b.OneWay = b.acked()
	} else if b.acked() > 0 {
		b.LastAck = seconds(second) + 900*ms
	}
	return b
}

// window returns the messages of a threshold in some seconds, or nil if there are none.
func (w *world) window(t workloads.Threshold, from, to int) *history.Window {
	keep := func(b *batch) bool { return from <= b.second && b.second < to }
	sends := w.sumSends(keep)
	if sends.Planned == 0 {
		return nil
	}

	sum := &history.Sum{
		Times: w.histogram(t.Op, keep), Planned: sends.Planned, Count: sends.Count, Completed: sends.Count,
		Failed: sends.Failures(), Span: seconds(to - from),
	}
	log := func(name string) *hdrhistogram.Histogram { return w.histogram(name, keep) }
	return &history.Window{Sum: sum, Length: t.Window, End: seconds(to), Log: log}
}

func (w *world) sumSends(keep func(*batch) bool) results.Operation {
	o := results.Operation{Name: results.OpSend, Errors: map[string]int64{}}
	for i := range w.sent {
		if b := &w.sent[i]; keep(b) {
			o.Planned += b.All
			o.Count += b.acked()
			o.Errors["timeout"] += b.timedOut
			o.Errors["dropped"] += b.LateDrops
			o.Errors["SYSTEM_BUSY"] += b.Failed - b.timedOut - b.LateDrops
		}
	}

	if w.oneWay {
		o.OneWay = o.Count
		o.Count = 0
	}

	o.Completed = o.Count
	o.Latency = results.Latency{Count: o.Count, Failed: o.Failures()}
	o.ServiceTime = results.Latency{Count: o.Count, Failed: o.Failures() - o.Errors["dropped"]}
	return o
}

func (w *world) recordPhase(planned *workloads.Phase, from, to int) {
	p := results.Phase{
		Name: planned.Name, Warmup: planned.Warmup, StartMillis: 1000 * int64(from), EndMillis: 1000 * int64(to),
		CatchUp: w.catchUp[planned.Name],
		Groups:  w.progress,
	}
	for _, arrivals := range planned.Arrivals {
		if len(w.Plan.Producers) > 1 {
			o := w.sumSends(func(b *batch) bool { return b.Phase == planned.Name && b.Group == arrivals.Producer })
			o.Group = arrivals.Producer
			p.Operations = append(p.Operations, o)
		}
	}
	for _, broker := range w.brokers {
		o := w.sumSends(func(b *batch) bool { return b.Phase == planned.Name && b.Broker == broker })
		o.Broker = broker
		p.Brokers = append(p.Brokers, o)
	}
	total := w.sumSends(func(b *batch) bool { return b.Phase == planned.Name })
	if total.Planned > 0 {
		p.Operations = append(p.Operations, total)
	}
	w.Run.Phases = append(w.Run.Phases, p)

	l := &w.Run.Ledger
	l.Sent += total.Planned - total.Errors["dropped"]
	l.Acked += total.Count
	l.Failed += total.Errors["SYSTEM_BUSY"]
	l.Unknown += total.Errors["timeout"] + total.OneWay
}

// recordDeliveries delivers each acknowledged message that is neither lost nor left. Those are of the first phase.
func (w *world) recordDeliveries() {
	l := &w.Run.Ledger
	l.ConsumesOnly = w.Plan.ConsumesOnly()
	l.Lost = l.LostUnsubscribed
	for i := range l.Groups {
		g := &l.Groups[i]
		g.Received = l.Acked + w.backlog + g.Unretried - g.Lost - g.Left - g.Skipped
		g.Expected = cmp.Or(g.Expected, l.Acked+w.backlog)
		l.Received += g.Received
		l.Lost += g.Lost
		l.Left += g.Left
		l.LeftAsPlanned += g.LeftAsPlanned
		l.Duplicated += g.Duplicated
		l.OutOfOrder += g.OutOfOrder
		l.Copies += g.Copies
		l.Replayed += g.Replayed
		l.NotReached += g.NotReached
	}

	for i := range w.Run.Phases {
		p := &w.Run.Phases[i]
		acked := w.sumSends(func(b *batch) bool { return b.Phase == p.Name }).Count
		var allDue, allMissing int64
		for _, g := range l.Groups {
			due, missing := acked, int64(0)
			if i == 0 {
				due = acked + w.backlog - g.Skipped - l.RolledBack
				missing = g.Lost + g.Left - g.Unretried
			}
			if len(l.Groups) > 1 {
				p.Operations = append(p.Operations, w.deliveries(g.Name, "", due, missing)...)
			}

			allDue += due
			allMissing += missing
		}

		if allDue > 0 {
			p.Operations = append(p.Operations, w.deliveries("", "", allDue, allMissing)...)
			p.Brokers = append(p.Brokers, w.deliveries("", w.brokers[0], allDue, allMissing)...)
		}

		p.SetRates()
	}
}

func (w *world) deliveries(group, broker string, due, missing int64) []results.Operation {
	n := due - missing
	receive := results.Operation{
		Name: results.OpReceive, Group: group, Broker: broker, Planned: due, Count: n, Completed: n, Untimed: w.untimed,
		Latency: results.Latency{Count: n - w.untimed, Failed: missing},
	}
	if !w.delayed {
		return []results.Operation{receive}
	}

	delivery := receive
	delivery.Name = results.OpDelivery
	receive.Latency = results.Latency{}
	return []results.Operation{receive, delivery}
}

// samples implements judge.Case.Samples. As in the engine, a broker has no lateness.
func (w *world) samples(log, _, broker string, keep func(phase string) bool) *hdrhistogram.Histogram {
	if broker != "" && log == results.LogLateness {
		return nil
	}
	return w.histogram(log, func(b *batch) bool { return keep(b.Phase) && cmp.Or(broker, b.Broker) == b.Broker })
}

// histogram returns a histogram that is no larger than necessary, because the tests run once for each mutant.
func (w *world) histogram(log string, keep func(*batch) bool) *hdrhistogram.Histogram {
	counts := map[int64]int64{}
	var highest int64
	for i := range w.sent {
		b := &w.sent[i]
		if !keep(b) || b.acked() == 0 {
			continue
		}

		d := b.service + b.lateness
		switch log {
		case results.LogLateness:
			d = b.lateness
		case results.LogSendService:
			d = b.service
		case "":
			panic("the judge asks for a log without a name")
		}
		counts[d.Microseconds()] += b.acked()
		highest = max(highest, d.Microseconds())
	}
	if len(counts) == 0 {
		return nil
	}

	h := hdrhistogram.New(1, highest+2, 3)
	for micros, n := range counts {
		_ = h.RecordValues(micros, n) // every value is in range
	}
	return h
}
