package recorder

import (
	"math/bits"
	"slices"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// Measure is one kind of time that is recorded.
type Measure uint8

// The measures. A latency counts from the intended time, a service time from the call of the driver.
const (
	SendLatency Measure = iota
	SendService
	SendError // of requests as well
	ReplyLatency
	ReplyService
	ReceiveLatency // of messages that were not delayed
	DeliveryError  // how late delayed messages came
	deliveryEarly  // how early delayed messages came
	Lateness
	ProcessedLatency
	FlowLatency
	// PriorityLatency+p is the part of ReceiveLatency that messages of priority p have, in topics with priorities.
	PriorityLatency
	numMeasures = PriorityLatency + workloads.MaxPriority + 1
)

// LogNames has the name of the interval log of each Measure, or "" if it has none.
var LogNames = [numMeasures]string{
	results.LogSend, results.LogSendService, results.LogSendError, results.LogReply, results.LogReplyService,
	results.LogReceive, results.LogDelivery, results.LogEarly, results.LogLateness, results.LogProcessed, results.LogFlow,
}

// Completions counts the operations that succeeded during a phase or window, whichever phase they were due in. All
// throughput is computed from these counts.
type Completions struct {
	Acked    int64 // messages
	Bytes    int64 // acknowledged payload
	Received int64 // first deliveries
	Delayed  int64 // first deliveries of delayed messages

	ReceivedBytes int64
	Processed     int64
	Flows         int64
}

// Tally has the measurements of one stream in one phase. All fields except Completed refer to the messages that
// were due in the phase, whenever they completed.
type Tally struct {
	Hist             [numMeasures]*Histogram // nil until there is a sample
	Negative         [numMeasures]int64      // number of times below zero; for DeliveryError, of early messages
	Outcomes         [driver.NumOutcomes]int64
	codes            map[int32]int64 // rejections by response code
	Expected         int64           // expected deliveries: of acknowledged messages, and of other messages that were received
	Delayed          int64           // the part of Expected that is delayed messages
	Received         int64           // first deliveries
	Untimed          int64           // the part of Received that has no latency; see ledger.FirstDelivery
	ClockSkew        time.Duration   // the most by which a delivery seemed to precede its send; set only in the accounting
	AckedBytes       int64           // payload bytes acknowledged
	Sends            int64           // acknowledged sends, each of a message or a batch
	ReceivedBytes    int64           // payload bytes received
	Calls            int64           // of the handlers that ProcessedLatency has timed
	UntimedProcessed int64           // delayed messages that were processed before they were due, or whose due time is not known
	LateDrops        int64           // the dropped messages for which the generator was later than its limit
	Used             bool

	// LastAck and LastError are when the latest acknowledged send and the latest failed send were called, or 0.
	LastAck, LastError time.Duration
	// LastErrorEnd is when the latest rejection arrived, or else when the latest send without a response was called. The
	// time of a timeout says nothing about the broker.
	LastErrorEnd time.Duration

	Completed Completions
}

// Record records the time of n messages.
func (t *Tally) Record(m Measure, d time.Duration, n int64) {
	t.Used = true
	if d < 0 {
		t.Negative[m] += n
		return
	}

	h := t.Hist[m]
	if h == nil {
		h = new(Histogram)
		t.Hist[m] = h
	}

	h.record(int64(d/time.Microsecond), n)
}

// Add adds from to t.
func (t *Tally) Add(from *Tally) {
	if !from.Used {
		return
	}

	t.Used = true
	t.ClockSkew = max(t.ClockSkew, from.ClockSkew)

	for m, h := range from.Hist {
		t.Negative[m] += from.Negative[m]
		if h.Count() == 0 {
			continue
		}
		if t.Hist[m] == nil {
			t.Hist[m] = new(Histogram)
		}
		t.Hist[m].add(h)
	}

	for o, n := range from.Outcomes {
		t.Outcomes[o] += n
	}

	for code, n := range from.codes {
		t.AddRejections(code, n)
	}

	t.LastAck = max(t.LastAck, from.LastAck)
	t.LastError = max(t.LastError, from.LastError)
	t.LastErrorEnd = max(t.LastErrorEnd, from.LastErrorEnd)

	sums := t.counters()
	for i, n := range from.counters() {
		*sums[i] += *n
	}
}

// counters lists the single counters of t, for adding and for encoding tallies.
func (t *Tally) counters() [17]*int64 {
	c := &t.Completed
	return [...]*int64{
		&t.Expected, &t.Delayed, &t.Received, &t.Untimed, &t.AckedBytes, &t.Sends, &t.ReceivedBytes, &t.LateDrops, &t.Calls,
		&t.UntimedProcessed,
		&c.Acked, &c.Bytes, &c.Received, &c.Delayed, &c.ReceivedBytes, &c.Processed, &c.Flows,
	}
}

// Reset clears the tally and keeps its memory.
func (t *Tally) Reset() {
	for _, h := range t.Hist {
		h.reset()
	}
	*t = Tally{Hist: t.Hist}
}

// AddRejections counts n messages that the broker rejected with a code.
func (t *Tally) AddRejections(code int32, n int64) {
	if t.codes == nil {
		t.codes = map[int32]int64{}
	}
	t.codes[code] += n
}

// Log returns the histogram for one of LogNames.
func (t *Tally) Log(name string) *Histogram { return t.Hist[slices.Index(LogNames[:], name)] }

// Ended returns how many sends and requests ended, successfully or not.
func (t *Tally) Ended() int64 {
	return t.Outcomes[driver.Acked] + t.Outcomes[driver.OneWay] + t.Errors()
}

// DelayedReceived returns the first deliveries of delayed messages. It includes early messages, which have no latency.
func (t *Tally) DelayedReceived() int64 { return t.CountTimes(DeliveryError) }

// CountTimes returns how many times of a measure were recorded, including negative ones.
func (t *Tally) CountTimes(m Measure) int64 { return t.Hist[m].Count() + t.Negative[m] }

// Errors is the number of messages whose sends had an error.
func (t *Tally) Errors() int64 {
	var n int64
	for o, c := range t.Outcomes {
		if driver.Outcome(o).IsError() {
			n += c
		}
	}
	return n
}

// ErrorsByName returns the number of errors by name. Rejections are named after the broker's response code.
func (t *Tally) ErrorsByName(p driver.Explainer) map[string]int64 {
	out := map[string]int64{}
	for o, n := range t.Outcomes {
		if o := driver.Outcome(o); n > 0 && o.IsError() && o != driver.Rejected {
			out[o.String()] = n
		}
	}

	for code, n := range t.codes {
		out[CodeName(p, code)] += n
	}

	return out
}

// SumTallies returns the sum of all.
func SumTallies(all []Tally) *Tally {
	sum := new(Tally)
	for i := range all {
		sum.Add(&all[i])
	}
	return sum
}

// Grid is a table with one T per phase and group.
type Grid[T any] struct {
	groups int
	cells  []T // phase by phase
}

// NewGrid returns a grid of zero values.
func NewGrid[T any](phases, groups int) Grid[T] {
	return Grid[T]{groups, make([]T, phases*groups)}
}

// At returns one cell.
func (g *Grid[T]) At(phase, group int) *T { return &g.cells[phase*g.groups+group] }

// Phase returns the cells of a phase, by group.
func (g *Grid[T]) Phase(phase int) []T { return g.cells[phase*g.groups : (phase+1)*g.groups] }

// Each calls f for all phases and groups.
func (g *Grid[T]) Each(f func(phase, group int, cell *T)) {
	for i := range g.cells {
		f(i/g.groups, i%g.groups, &g.cells[i])
	}
}

// Histogram counts microseconds in the same buckets as results.NewHistogram, so that Export is lossless. Its pages
// are allocated on first use, because latencies cluster and a full histogram takes 250 KiB.
//
// Page 0 has a bucket for each value below 1024. Page k has the values of k+10 bits; the 10 bits after the leading
// 1 bit select the bucket.
type Histogram struct {
	pages [numPages]*[pageCounts]int64
	total int64
}

const (
	countBits  = 10
	pageCounts = 1 << countBits
	numPages   = 31
)

// maxMicros is the value to which longer times are clamped.
var maxMicros = results.NewHistogram().HighestTrackableValue()

// record counts n samples. micros must not be negative.
func (h *Histogram) record(micros, n int64) {
	micros = min(micros, maxMicros)
	h.total += n

	page := 0
	slot := micros
	if micros >= pageCounts {
		shift := bits.Len64(uint64(micros)) - countBits - 1
		page = shift + 1
		slot = micros>>shift - pageCounts
	}

	h.page(page)[slot%pageCounts] += n
}

func (h *Histogram) page(i int) *[pageCounts]int64 {
	if h.pages[i] == nil {
		h.pages[i] = new([pageCounts]int64)
	}
	return h.pages[i]
}

func (h *Histogram) add(from *Histogram) {
	for i, p := range from.pages {
		if p == nil {
			continue
		}
		to := h.page(i)
		for k, n := range p {
			to[k] += n
		}
	}

	h.total += from.total
}

func (h *Histogram) reset() {
	if h == nil || h.total == 0 {
		return
	}

	h.total = 0
	for _, p := range h.pages {
		if p != nil {
			clear(p[:])
		}
	}
}

// Count returns how many times were recorded; h may be nil, here and in the methods below.
func (h *Histogram) Count() int64 {
	if h == nil {
		return 0
	}
	return h.total
}

// Export returns the counts as an HDR histogram, nil if there are none.
func (h *Histogram) Export() *hdrhistogram.Histogram {
	if h.Count() == 0 {
		return nil
	}
	out := results.NewHistogram()
	for _, b := range h.buckets() {
		_ = out.RecordValues(b.Micros, b.Count) // cannot fail: within the range
	}
	return out
}

// Latency summarizes the times together with a number of failures; see results.LatencyOfDue.
func (h *Histogram) Latency(failed int64) results.Latency {
	return results.LatencyOfBuckets(h.buckets(), failed)
}

func (h *Histogram) buckets() (all []results.Bucket) {
	if h.Count() == 0 {
		return nil
	}

	for i, page := range h.pages {
		if page == nil {
			continue
		}

		for slot, n := range page {
			if n > 0 {
				all = append(all, results.Bucket{Micros: valueOf(i, int64(slot)), Count: n})
			}
		}
	}

	return all
}

// valueOf returns the lower bound of a bucket.
func valueOf(page int, slot int64) int64 {
	if page == 0 {
		return slot
	}
	return (pageCounts + slot) << (page - 1)
}

// Max returns the longest time, or 0.
func (h *Histogram) Max() int64 { return h.Latency(0).Max }
