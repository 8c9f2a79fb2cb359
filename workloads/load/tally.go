package load

import (
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// measure is one kind of time that is recorded.
type measure uint8

const (
	sendLatency measure = iota
	sendService
	sendError // of requests as well
	replyLatency
	replyService
	receiveLatency // of messages that were not delayed
	deliveryError  // how late delayed messages came
	deliveryEarly  // how early delayed messages came
	lateness
	numMeasures
)

var logNames = [numMeasures]string{
	results.LogSend, results.LogSendService, results.LogSendError, results.LogReply, results.LogReplyService,
	results.LogReceive, results.LogDelivery, results.LogEarly, results.LogLateness,
}

// completions counts the operations that succeeded during a phase or window, whichever phase
// they were due in. All throughput is computed from it.
type completions struct {
	acked    int64 // messages
	sends    int64 // that the acknowledged messages took; a batch is one
	bytes    int64 // acknowledged payload
	received int64 // first deliveries
	delayed  int64 // those of delayed messages among them
}

func (c *completions) add(o completions) {
	c.acked += o.acked
	c.sends += o.sends
	c.bytes += o.bytes
	c.received += o.received
	c.delayed += o.delayed
}

// tally is what was measured of one stream in one phase. Every field but completed is about
// the messages that were due in the phase, whenever they completed.
type tally struct {
	hist          [numMeasures]*histogram // nil until there is a sample
	negative      [numMeasures]int64      // number of times below zero; for deliveryError, of early messages
	outcomes      [driver.NumOutcomes]int64
	codes         map[int32]int64 // rejections by response code
	expected      int64           // deliveries that should come: of acknowledged messages, and of others that were received
	delayed       int64           // those of delayed messages among them
	received      int64           // first deliveries
	ackedBytes    int64           // payload bytes acknowledged
	sends         int64           // acknowledged sends, each of a message or a batch
	receivedBytes int64           // payload bytes received
	used          bool

	completed completions
}

// record records the time of n messages.
func (t *tally) record(m measure, d time.Duration, n int64) {
	t.used = true
	if d < 0 {
		t.negative[m] += n
		return
	}
	h := t.hist[m]
	if h == nil {
		h = new(histogram)
		t.hist[m] = h
	}
	h.record(int64(d/time.Microsecond), n)
}

// add merges from into t.
func (t *tally) add(from *tally) {
	if !from.used {
		return
	}
	t.used = true
	for m, h := range from.hist {
		t.negative[m] += from.negative[m]
		if h.count() == 0 {
			continue
		}
		if t.hist[m] == nil {
			t.hist[m] = new(histogram)
		}
		t.hist[m].add(h)
	}
	for o, n := range from.outcomes {
		t.outcomes[o] += n
	}
	for code, n := range from.codes {
		t.reject(code, n)
	}
	t.expected += from.expected
	t.delayed += from.delayed
	t.received += from.received
	t.ackedBytes += from.ackedBytes
	t.sends += from.sends
	t.receivedBytes += from.receivedBytes
	t.completed.add(from.completed)
}

// reset forgets what was measured and keeps the memory.
func (t *tally) reset() {
	for _, h := range t.hist {
		h.reset()
	}
	*t = tally{hist: t.hist}
}

// reject counts n messages that the broker refused with a code.
func (t *tally) reject(code int32, n int64) {
	if t.codes == nil {
		t.codes = map[int32]int64{}
	}
	t.codes[code] += n
}

// errors is the number of messages that were not acknowledged.
func (t *tally) errors() int64 {
	var n int64
	for o, c := range t.outcomes {
		if driver.Outcome(o) != driver.Acked {
			n += c
		}
	}
	return n
}

// failures returns the number of errors by name. Rejections are named after the broker's
// response code.
func (t *tally) failures(p driver.Protocol) map[string]int64 {
	out := map[string]int64{}
	for o, n := range t.outcomes {
		if o := driver.Outcome(o); n > 0 && o != driver.Acked && o != driver.Rejected {
			out[o.String()] = n
		}
	}
	for code, n := range t.codes {
		out[codeName(p, code)] += n
	}
	return out
}

// sumTallies returns a new tally with the sum of those of a phase.
func sumTallies(all []tally) *tally {
	sum := new(tally)
	for i := range all {
		sum.add(&all[i])
	}
	return sum
}
