package main

import (
	"cmp"
	"math"
	"slices"
	"time"

	"rmqbench/workloads/payload"
)

// anomaly is what the target does wrong with a chosen message.
type anomaly uint8

const (
	noAnomaly anomaly = iota
	lose              // acknowledge, give it an offset, never deliver it
	loseAck           // store and deliver, never respond
	duplicate         // store twice; every other copy is stored a second later
	swap              // swap it with the next message of its key
	corrupt           // flip a bit of the content after the identity
	reject            // reject it
	shift             // deliver a delayed message early or late
	misreport         // acknowledge it with an offset that is not its own
	overwrite         // acknowledge it with the offset that the next message gets as well, and never store it
	overtake          // deliver it after the next message of its queue
	vanish            // deliver it once, and then drop it from its queue
)

// misreportBy is what misreport adds to an offset. No queue gets that long.
const misreportBy = 1_000_000

// The response to a rejected send.
const (
	rejectionCode   = 2
	rejectionKind   = "[TIMEOUT_CLEAN_QUEUE]"
	rejectionRemark = rejectionKind + "broker busy, start flow control for a while, period in queue: 203ms, size of queue: 317"
)

// A fault is what is planted into one run. Times count from the first send.
type fault struct {
	hold func(at time.Duration) time.Duration // how long a send that arrives at a time is held; may be nil

	anomaly     anomaly
	every       int64         // every nth message of each producer; 1: all
	first, last int64         // only these sequence numbers; last 0: up to the end
	shift       time.Duration // for shift: later, or earlier if negative
}

// chosen reports whether the fault applies to a message. The choice is by sequence number, not by
// time, so that it is the same on a machine that stalls.
func (f *fault) chosen(id message) bool {
	inRange := id.Sequence >= f.first && (f.last == 0 || id.Sequence <= f.last)
	return f.anomaly != noAnomaly && inRange && id.Sequence%f.every == f.every-1
}

// stall holds all sends for length, at start and every period after it; a period of 0 means once.
func stall(start, length, period time.Duration) func(time.Duration) time.Duration {
	return func(at time.Duration) time.Duration {
		into := at - start
		if into < 0 {
			return 0
		}
		if period > 0 {
			into %= period
		}
		return max(0, length-into)
	}
}

// slowStart holds the first send for peak, and later ones for linearly less, down to 0 after length. peak must
// be less than length, or responses would overtake each other.
func slowStart(peak, length time.Duration) func(time.Duration) time.Duration {
	return func(at time.Duration) time.Duration {
		return max(0, peak-time.Duration(float64(peak)*float64(at)/float64(length)))
	}
}

// percentile calculates the percentile q (0…100) of a constant-rate run of duration whole, whose latency
// falls linearly from peak to 0 during length and is 0 otherwise.
//
// The share of messages with a latency above x is (peak − x)/peak · length/whole, and the percentile is the
// x at which that is 1 − q/100:
//
//	x = peak · (1 − (1 − q/100) · whole/length).
//
// A stall of S in each period P has peak = length = S, so x = S − (1 − q/100) · P. With S = 500 ms and P =
// 5 s, p99.9 is 495 ms and p99 is 450 ms, plus the latency without a stall.
func percentile(q float64, peak, length, whole time.Duration) time.Duration {
	share := 1 - q/100
	return time.Duration(math.Max(0, float64(peak)*(1-share*float64(whole)/float64(length))))
}

// message identifies one message of a run.
type message struct {
	Producer int
	Sequence int64
}

func (m message) compare(o message) int {
	return cmp.Or(cmp.Compare(m.Producer, o.Producer), cmp.Compare(m.Sequence, o.Sequence))
}

func messageOf(body []byte) (m message, ok bool) {
	id, err := payload.ReadIdentity(body)
	return message{id.Producer, id.Sequence}, err == nil
}

// groundTruth is the target's own record, against which a report is checked.
type groundTruth struct {
	Sends     int           // messages that reached the target
	Planted   []message     // messages that the fault was applied to
	First     time.Duration // times of the first and the last of them
	Last      time.Duration
	Delayed   int       // delayed messages
	Reordered []message // stored after a later message of their key, by the fault or by the client

	Anomalies map[string][]position // sorted, by consistency check
}

func (b *groundTruth) plant(id message, at time.Duration) {
	if len(b.Planted) == 0 {
		b.First = at
	}
	b.Last = at
	b.Planted = append(b.Planted, id)
}

func sorted(list []message) []message {
	return slices.SortedFunc(slices.Values(list), message.compare)
}
