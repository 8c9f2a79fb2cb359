//go:build e2e

package hostile

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

var drivers = []string{"wire", "client-go", "wire-grpc"}

// javaDrivers run only with -all, because they need Java.
var javaDrivers = []string{"client-java", "client-java-grpc"}

// A measurement is a harm whose effect is known in numbers.
type measurement struct {
	name    string
	mode    string   // of the consumers
	quick   []string // the drivers that run without -all
	isTimed bool     // a busy machine may spoil it without a long stall
	// plant returns the scenario for one run, and the comparison of that run's report with what was planted.
	plant func() (scenario, func(*comparison))
}

var measurements = []measurement{
	{name: "counts", mode: "push", quick: drivers, plant: plantCounts},
	{name: "reordering", mode: "orderly", quick: []string{"wire", "wire-grpc"}, plant: plantReordering},
	{name: "stall", mode: "none", quick: drivers, isTimed: true, plant: plantStall},
	{name: "late-timers", mode: "push", quick: []string{"client-go"}, isTimed: true, plant: plantLateTimers},
	{name: "outage", mode: "push", quick: []string{"client-go"}, isTimed: true, plant: plantOutage},
}

// longStall is the stall of the machine from which on a run proves nothing, because sends may time out by themselves.
const longStall = 200 * time.Millisecond

// TestHostileNumbers checks that the reported numbers equal what the proxy has planted. With -v, it prints both.
func TestHostileNumbers(t *testing.T) {
	skipIfShort(t)
	t.Parallel()

	for _, m := range measurements {
		for _, driver := range slices.Concat(drivers, javaDrivers) {
			if !*all && !slices.Contains(m.quick, driver) {
				continue
			}

			t.Run(m.name+"/"+driver+"/"+m.mode, func(t *testing.T) {
				t.Parallel()
				harness.Attempt(t, func() error { return m.attempt(t, client{driver, m.mode}) })
			})
		}
	}
}

// attempt returns the differences for which the machine may be to blame, and ends the test on others.
func (m measurement) attempt(t *testing.T, c client) error {
	s, compare := m.plant()

	// The meter starts with the load, because stalls before it affect no number.
	var meter stallMeter
	startMeter := sync.OnceFunc(func() { go meter.watch(t.Context()) })
	onRequest := s.harm.onRequest
	s.harm.onRequest = func(x *exchange) {
		if x.number > 0 {
			startMeter()
		}
		onRequest(x)
	}

	result := &comparison{t: t, client: c, run: s.run(t, c).report}
	result.machineStall = meter.stop()
	compare(result)

	if result.differences != nil && !m.isTimed && result.machineStall < longStall {
		t.Fatal(result.differences)
	}
	return result.differences
}

// The sequence number of a message is in the identity at the start of its body.
const sequenceOffset, sequenceBits = 16, 40

func sequenceOf(body []byte) int64 {
	return int64(binary.BigEndian.Uint64(body[sequenceOffset:]) & (1<<sequenceBits - 1))
}

// The ways in which plantCounts mishandles a message.
const (
	erased      = "erased"      // stored, but left out of every read
	overwritten = "overwritten" // never stored, and acknowledged with the offset that the next message gets
	vanished    = "vanished"    // delivered, but left out of the read-back
	duplicated  = "duplicated"  // stored twice
	corrupted   = "corrupted"   // stored with a flipped bit
	rejected    = "rejected"    // in every attempt
	unanswered  = "unanswered"  // stored in every attempt, without a response
)

// fates says what happens to each message, by its number. No two fates are equally frequent, so that no count can stand in for
// another. The first and last messages are spared, because client-go sees a skipped offset only between two others.
var fates = func() map[int]string {
	byNumber := map[int]string{}
	for i, fate := range []string{erased, overwritten, vanished, duplicated, corrupted, rejected, unanswered} {
		for round := range 3 + i {
			byNumber[20*round+2*i+5] = fate
		}
	}
	return byNumber
}()

const (
	busyKind   = "[TIMEOUT_CLEAN_QUEUE]"
	busyRemark = busyKind + "broker busy, start flow control for a while, period in queue: 203ms, size of queue: 317"
)

// mishandling does to each message what fates says, and logs it.
type mishandling struct {
	attempts  map[string]int64              // by fate
	sequences map[string][]int64            // of the messages, by fate
	stored    map[int64][]results.Violation // the copies that the broker has returned, by sequence number
}

func plantCounts() (scenario, func(*comparison)) {
	m := &mishandling{attempts: map[string]int64{}, sequences: map[string][]int64{}, stored: map[int64][]results.Violation{}}
	adjust := func(w *workload) {
		w.producer["timeout"] = "2s"
		w.producer["keys"] = object{"kind": "uniform", "count": 1000}
		w.drain["duration"] = "8s" // it never ends early, because messages are lost
	}
	return scenario{harm: harm{m.onRequest, m.onResponse}, adjust: with(adjust)}, m.compare
}

func (m *mishandling) onRequest(x *exchange) {
	fate := fates[x.number]
	if fate == "" {
		return
	}

	m.attempts[fate]++
	if !x.harmed[x.number] {
		m.sequences[fate] = append(m.sequences[fate], sequenceOf(x.request.Body))
	}
	x.record(x.number)

	switch fate {
	case overwritten:
		x.acknowledge(nextOffset(x))
	case duplicated:
		x.storeSilently()
	case corrupted:
		x.alterSend(flipLastBit)
	case rejected:
		x.respond(protocol.RespSystemBusy, nil)
		x.response.Remark = busyRemark
	case unanswered:
		x.storeSilently()
		x.swallowed = true
	}
}

func (m *mishandling) onResponse(x *exchange) {
	if !x.isRead() {
		return
	}

	x.editMessages(func(number int, message *protocol.Message) bool {
		if fates[number] != "" {
			m.logCopy(message)
		}
		return fates[number] != erased && (fates[number] != vanished || x.isDelivery())
	})
}

func (m *mishandling) logCopy(message *protocol.Message) {
	key, _ := protocol.Property(message.Properties, protocol.PropKeys)
	id, hasUniqueKey := protocol.Property(message.Properties, protocol.PropUniqKey)
	if !hasUniqueKey {
		id = protocol.OffsetMsgID(message.StoreHost, message.PhysicalOffset)
	}

	stored := results.Violation{Queue: int(message.QueueID), Offset: message.QueueOffset}
	stored.Details = results.Details{Topic: strings.Clone(message.Topic), Key: strings.Clone(key), MessageID: strings.Clone(id)}
	sequence := sequenceOf(message.Body)
	m.stored[sequence] = append(m.stored[sequence], stored)
}

// compareDetails checks that each violation leads to its message in the broker.
func (m *mishandling) compareDetails(c *comparison) {
	for _, v := range c.run.Ledger.Violations {
		if v.Key == "" || v.SentAt.IsZero() || (v.Kind == results.KindCorrupt) != (v.Field == results.FieldBody) {
			c.differ("incomplete: %+v", v)
		}

		copies := m.stored[v.Sequence]
		isNamed := slices.ContainsFunc(copies, func(s results.Violation) bool {
			return s.Topic == v.Topic && s.Key == v.Key && s.MessageID == v.MessageID
		})
		isLocated := slices.ContainsFunc(copies, func(s results.Violation) bool {
			return s.Queue == v.Queue && s.Offset == v.Offset
		})

		// Over gRPC, only a delivery shows where a message is.
		hasNoLocation := c.client.usesGRPC() && slices.Contains(m.sequences[erased], v.Sequence) && v.Offset < 0
		if copies != nil && (!isNamed || (!isLocated && !hasNoLocation)) {
			c.differ("reported %+v, stored %+v", v, copies)
		}
	}
}

func (m *mishandling) compare(c *comparison) {
	planted := func(fate string) int64 { return int64(len(m.sequences[fate])) }
	resends := func(fate string) int64 { return m.attempts[fate] - planted(fate) }
	failures := planted(rejected) + planted(unanswered)
	lost := slices.Concat(m.sequences[erased], m.sequences[overwritten])

	l := &c.run.Ledger
	c.wantCount("sent", l.Sent, messages)
	c.wantCount("acked", l.Acked, messages-failures)
	c.wantCount("failed", l.Failed, planted(rejected))
	c.wantCount("unknown", l.Unknown, planted(unanswered))
	c.wantCount("unknown and received", l.UnknownReceived, planted(unanswered))
	c.wantCount("received", l.Received, messages-planted(rejected)-int64(len(lost)))
	c.wantCount("resent", l.Resent, resends(rejected)+resends(unanswered))
	c.wantCount("copies", l.Copies, resends(unanswered))
	c.wantCount("other problems", l.OutOfOrder+l.Foreign+l.Misrouted+l.Early+l.FailedReceived+l.Retried+l.Redelivered+l.Replayed, 0)

	c.wantViolations(results.KindLost, l.Lost, lost)
	c.wantViolations(results.KindDuplicated, l.Duplicated, m.sequences[duplicated])
	c.wantViolations(results.KindCorrupt, l.Corrupt, m.sequences[corrupted])
	m.compareDetails(c)

	c.wantConsistency(results.KindDisappeared, planted(vanished))
	if !c.client.usesGRPC() { // over gRPC, acknowledgements name no queue, and consumers pop
		c.wantConsistency(results.KindOffsetConflict, planted(overwritten))
		c.wantConsistency(results.KindSkippedOffset, planted(erased))
		c.wantConsistency(results.KindOffsetMismatch, 0)
	}

	var rejections int64
	for _, r := range c.run.Rejections {
		if r.Kind == busyKind && strings.Contains(r.Remark, busyRemark) {
			rejections += r.Count
		}
	}
	c.wantCount("rejections", rejections, m.attempts[rejected])

	// Failed sends rank as the slowest, and here they are more than a twentieth and less than a tenth.
	latency := c.latency(results.OpSend)
	c.wantCount("failures among the latencies", latency.Failed, failures)
	if latency.P90 == nil || latency.P95 != nil {
		c.differ("the latency must have a p90 and no p95: %+v", latency)
	}
}

// reordering acknowledges some messages with a made-up offset, and stores each of them after its successor.
type reordering struct {
	held      *exchange
	delivered map[int64]int64 // the sequence number at each offset
}

const reorderings = 9

func plantReordering() (scenario, func(*comparison)) {
	r := &reordering{delivered: map[int64]int64{}}
	oneKey := func(w *workload) { w.producer["keys"] = object{"kind": "uniform", "count": 1} }
	return scenario{harm: harm{r.onRequest, r.onResponse}, adjust: with(strictOrder, oneKey, longDrain)}, r.compare
}

func (r *reordering) onRequest(x *exchange) {
	if !every(20)(x.number) || x.number > 20*reorderings {
		return
	}

	r.release() // a burst of sends may reach this message before any response
	x.record(x.number)
	x.acknowledge(madeUpOffset(x))
	r.held = x
}

func (r *reordering) release() {
	if r.held != nil {
		r.held.storeSilently()
		r.held = nil
	}
}

func (r *reordering) onResponse(x *exchange) {
	if r.held != nil && x.number > r.held.number {
		r.release()
	}

	if x.isDelivery() {
		x.editMessages(func(_ int, m *protocol.Message) bool {
			r.delivered[m.QueueOffset] = sequenceOf(m.Body)
			return true
		})
	}
}

// compare goes by the order of the queue, because a client may reorder further messages, or undo a reordering.
func (r *reordering) compare(c *comparison) {
	var overtaken []int64
	var highest int64
	for _, offset := range slices.Sorted(maps.Keys(r.delivered)) {
		sequence := r.delivered[offset]
		if sequence < highest {
			overtaken = append(overtaken, sequence)
		}
		highest = max(highest, sequence)
	}

	if len(overtaken) < reorderings/2 {
		c.differ("broken test: only %d messages were overtaken", len(overtaken))
	}

	l := &c.run.Ledger
	c.wantViolations(results.KindOutOfOrder, l.OutOfOrder, overtaken)
	c.wantCount("received", l.Received, messages)
	c.wantCount("other problems", l.Lost+l.Duplicated+l.Corrupt+l.Foreign, 0)
	if !c.client.usesGRPC() {
		c.wantConsistency(results.KindOffsetMismatch, reorderings)
	}
}

// plantStall holds all sends for a second of a load of three. A message waits for the rest of the stall, so a share s of all
// messages waits for more than 1 s − s · 3 s. A tool that sent nothing during the stall would see only a few slow messages.
func plantStall() (scenario, func(*comparison)) {
	const held, whole = time.Second, 3 * time.Second
	isLaterSend := func(x *exchange) bool { return x.number > 100 }
	adjust := func(w *workload) { w.load["messages"] = 300 }

	return scenario{harm: stall(held, isLaterSend), adjust: with(adjust)}, func(c *comparison) {
		latency := c.latency(results.OpSend)
		c.wantCount("acked", c.run.Ledger.Acked, 300)
		c.wantLatency("p50", latency.P50, 0)
		c.wantLatency("p90", latency.P90, held-whole/10)
		c.wantLatency("p95", latency.P95, held-whole/20)
		c.wantLatency("max", &latency.Max, held)
	}
}

// plantLateTimers makes every fifth timer fire a second after it is due, which shows in the p90 and not in the median.
func plantLateTimers() (scenario, func(*comparison)) {
	const late = time.Second
	postpone := func(x *exchange) {
		if !every(5)(x.number) {
			return
		}

		text, _ := protocol.Property(x.send.Properties, protocol.PropTimerDeliverMs)
		due, err := strconv.ParseInt(text, 10, 64)
		x.check(err)

		x.record(x.number)
		x.alterSend(setProperty(protocol.PropTimerDeliverMs, strconv.FormatInt(due+late.Milliseconds(), 10)))
	}
	adjust := func(w *workload) { w.producer["delay"] = "1s" }

	return scenario{harm: harm{onRequest: postpone}, adjust: with(adjust, longDrain)}, func(c *comparison) {
		latency := c.latency(results.OpDelivery)
		c.wantCount("received", c.run.Ledger.Received, messages)
		c.wantTime("p50", micros(latency.P50), 0, timerPrecision)
		c.wantTime("p90", micros(latency.P90), late, timerPrecision)
	}
}

// plantOutage rejects all sends and holds all deliveries for two seconds. The broker also loses three messages from before.
func plantOutage() (scenario, func(*comparison)) {
	const (
		length     = 2 * time.Second
		lastServed = 150
		lost       = 3
	)

	rejectSends := func(x *exchange) {
		if !x.isSend() || x.progress() <= lastServed {
			return
		}

		x.record(0)
		if time.Since(x.began) < length {
			x.reject()
		}
	}
	harmReads := func(x *exchange) {
		switch {
		case x.isDelivery() && x.progress() >= lastServed: // the group waits for the last message that was served
			x.record(0)
			x.delay = time.Until(x.began.Add(length))
		case x.isRead() && !x.isDelivery():
			x.editMessages(func(number int, _ *protocol.Message) bool { return number > lost })
		}
	}
	adjust := func(w *workload) { w.load["messages"] = 450 }

	return scenario{harm: harm{rejectSends, harmReads}, adjust: with(adjust, drill, mediumDrain)}, func(c *comparison) {
		c.wantCount("outages", int64(len(c.run.Outages)), 2)
		for _, o := range c.run.Outages {
			// A stall of the machine that delays the last response before the outage makes the outage shorter.
			tolerance := 30*time.Millisecond + c.machineStall
			c.wantTime("outage for "+o.Clients, time.Duration(o.Millis)*time.Millisecond, length, tolerance)
			if o.Clients == results.Producers {
				missing, _ := o.Missing.Get()
				c.wantCount("missing", missing, lost)
			}
		}
	}
}

// comparison collects the differences between a report and what was planted.
type comparison struct {
	t            *testing.T
	client       client
	run          *results.Run
	machineStall time.Duration // the longest during the run
	differences  error
}

func (c *comparison) differ(format string, args ...any) {
	c.differences = errors.Join(c.differences, fmt.Errorf(format, args...))
}

func (c *comparison) wantCount(name string, reported, planted int64) {
	c.t.Logf("%s: reported %d, planted %d", name, reported, planted)
	if reported != planted {
		c.differ("%s: reported %d, planted %d", name, reported, planted)
	}
}

// wantViolations checks a count of the ledger, and that its violations name exactly the messages with these sequence numbers.
func (c *comparison) wantViolations(kind string, reported int64, planted []int64) {
	c.wantCount(kind, reported, int64(len(planted)))

	var named []int64
	for _, v := range c.run.Ledger.Violations {
		if v.Kind == kind {
			named = append(named, v.Sequence)
		}
	}

	slices.Sort(named)
	slices.Sort(planted)
	if !slices.Equal(named, planted) {
		c.differ("%s: named %v, planted %v", kind, named, planted)
	}
}

func (c *comparison) wantConsistency(check string, planted int64) {
	if reported, ok := c.run.Ledger.Count(check).Get(); !ok {
		c.differ("%s was not checked", check)
	} else {
		c.wantCount(check, reported, planted)
	}
}

// wantLatency allows the calculated value to be missed by the gap between two sends, since it is calculated for a
// continuous load.
func (c *comparison) wantLatency(name string, reported *int64, calculated time.Duration) {
	c.wantTime(name, micros(reported), calculated, 15*time.Millisecond)
}

// wantTime checks a time to within a tolerance. Only the upper bound allows for the noise of the machine.
func (c *comparison) wantTime(name string, reported, planted, tolerance time.Duration) {
	// A message can meet a stall of the machine in the generator, in the target and on its way back. The target also needs
	// some time for the requests that the proxy releases at once.
	noise := 3*c.machineStall + 30*time.Millisecond

	text := fmt.Sprintf("%s: reported %s, planted %s; the machine stalled for %s", name, reported, planted, c.machineStall)
	c.t.Log(text)
	if reported < planted-tolerance || reported > planted+tolerance+noise {
		c.differ("%s", text)
	}
}

// latency returns the latency of an operation in the load, from the intended time.
func (c *comparison) latency(operation string) results.Latency {
	for phase, o := range c.run.Operations {
		if phase.Name == "load" && o.Name == operation && o.Group == "" {
			return o.Latency
		}
	}

	c.t.Fatalf("the load has no operation %s", operation)
	return results.Latency{}
}

// micros converts a percentile. One that the report lacks counts as an hour.
func micros(percentile *int64) time.Duration {
	if percentile == nil {
		return time.Hour
	}
	return time.Duration(*percentile) * time.Microsecond
}

// stallMeter measures how late a goroutine wakes up that does nothing but sleep.
type stallMeter struct {
	longest   atomic.Int64
	isStopped atomic.Bool
}

func (m *stallMeter) watch(ctx context.Context) {
	const interval = 5 * time.Millisecond
	for !m.isStopped.Load() && ctx.Err() == nil {
		due := time.Now().Add(interval)
		time.Sleep(interval)
		m.longest.Store(max(m.longest.Load(), int64(time.Since(due))))
	}
}

// stop returns the longest stall.
func (m *stallMeter) stop() time.Duration {
	m.isStopped.Store(true)
	return time.Duration(m.longest.Load())
}
