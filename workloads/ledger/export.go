package ledger

import (
	"math/bits"
	"slices"
	"sync/atomic"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// exporter is the state of a generator's ledger. The entries of its journal are kept with their accounts,
// subscriptions and subscribers, under their locks.
type exporter struct {
	now        func() time.Time
	generators int
	exportedAt int64 // Unix nanoseconds
	// phaseTimes has a time in each phase. Receipts carry it instead of their own, which would take several bytes.
	phaseTimes [256]atomic.Int64
}

// journalDelivery journals a delivery, and classifies it as far as one generator can: it is First unless it is a retry
// or comes from an offset that is known to have been delivered.
func (l *Ledger) journalDelivery(sub int, r *driver.Received, id payload.Identity, corrupt bool) Delivery {
	v := l.subscribers[sub]
	a, k := l.accountOf(sub, id)
	if a == nil {
		l.journalForeign(results.KindForeign, v, id, r)
		return Foreign
	}
	d, e := First, l.newReceipt(v.fetchFlags(r)|isCorrupt.when(corrupt), id, r)
	switch {
	case r.Retry || r.Attempt > 0:
		d = Retried
	case l.offsetDelivered(v, e.place):
		d = Redelivered
	}
	if d != First {
		e.flags, e.at = e.flags|repeated, l.exporter.now().UnixNano()
	}
	phaseTime := &l.exporter.phaseTimes[id.Phase]
	if e.intended = phaseTime.Load(); e.intended == 0 {
		e.intended = id.Intended
		phaseTime.Store(id.Intended)
	}
	a.Lock()
	s := &a.subs[k]
	e.flags |= outOfOrder.when(d == First && s.order != nil && !s.order.check(id.Sequence, r))
	s.receipts = append(s.receipts, e)
	a.Unlock()
	return d
}

// offsetDelivered reports whether an offset was delivered before, and remembers it. It does not remember those of a
// POP group, which are scattered over all generators and would take memory for each message.
func (l *Ledger) offsetDelivered(v *subscriber, at location) bool {
	q := l.queueOf(v, at.Broker, at.Queue, false)
	if q == nil || at.Offset < 0 {
		return false
	}
	q.Lock()
	defer q.Unlock()
	if v.invisibleTime > 0 {
		return q.received.Has(at.Offset)
	}
	return !q.received.Add(at.Offset)
}

func (l *Ledger) journalForeign(kind string, v *subscriber, id payload.Identity, r *driver.Received) {
	e := l.newReceipt(foreignKinds[kind]|v.fetchFlags(r), id, r)
	v.Lock()
	defer v.Unlock()
	v.foreignReceipts = append(v.foreignReceipts, e)
}

func (v *subscription) journalFiltered(seq int64) {
	v.receipts = append(v.receipts, receipt{flags: filteredOut, sequence: seq})
	if v.subscriber.match != nil {
		v.filtered.Add(seq) // until its result is exported; see account.expects
	}
}

// Export returns a generator's journal since the last call, for Import, and forgets it. final says that nothing more
// will be recorded. Recording may continue meanwhile, but only one Export may run at a time.
func (l *Ledger) Export(final bool) []byte {
	h := journalHeader{at: l.exporter.now().UnixNano(), final: final}
	h.sampleMask = l.chooseSample(time.Duration(h.at - l.exporter.exportedAt))
	l.exporter.exportedAt = h.at
	body := new(writer)
	for _, a := range l.accounts {
		a.export(body, h.sampleMask)
	}
	body.relative(-1, 0)
	for _, v := range l.subscribers {
		v.Lock()
		exportReceipts(body, &v.foreignReceipts)
		v.Unlock()
	}
	h.brokers = *l.brokerNames.Load() // last, so that it has every broker that the entries refer to
	head := new(writer)
	h.code(head)
	return slices.Concat(head.b, body.b)
}

// maxLocationRate bounds the acknowledged locations per second that all generators together export. Remembering and
// comparing them is the coordinator's most expensive work.
const maxLocationRate = 1 << 18

// chooseSample returns the mask that keeps the results of the last d within this generator's share of maxLocationRate.
func (l *Ledger) chooseSample(d time.Duration) int64 {
	n := 0
	for _, a := range l.accounts {
		a.Lock()
		n += len(a.results)
		a.Unlock()
	}
	d = min(max(d, time.Second/10), time.Second) // a short burst is no high rate, and a long journal needs memory
	return 1<<bits.Len(uint(results.PerSecond(int64(n*l.exporter.generators), d)/maxLocationRate)) - 1
}

func (a *account) export(w *writer, sampleMask int64) {
	a.Lock()
	defer a.Unlock()
	next := a.next.Load()
	if next == 0 && !slices.ContainsFunc(a.subs, func(v subscription) bool { return len(v.receipts) > 0 }) {
		return
	}
	w.number(&a.producer)
	for k := range a.subs {
		exportReceipts(w, &a.subs[k].receipts)
	}
	w.number(&next)
	if next == 0 { // the producer is another generator's
		return
	}
	w.number(&a.gaps)
	codeList(w, &a.newResends, w.number)
	var plain SequenceSet
	a.results = slices.DeleteFunc(a.results, func(s sendResult) bool {
		return s.outcome == outcomeAcked && !a.filtered && !inSample(s.sequence, sampleMask) && plain.Add(s.sequence)
	})
	w.set(&plain)
	w.length(len(a.results))
	last := new(sendResult)
	for i := range a.results {
		s := &a.results[i]
		s.code(w, last, sampleMask)
		last = s
		for k := 0; a.filtered && k < len(a.subs); k++ {
			a.subs[k].filtered.Remove(s.sequence)
		}
	}
	a.results, a.newResends = a.results[:0], a.newResends[:0]
}

func exportReceipts(w *writer, all *[]receipt) {
	w.length(len(*all))
	last := &noReceipt
	for i := range *all {
		e := &(*all)[i]
		e.code(w, last)
		last = e
	}
	*all = (*all)[:0]
}

// noReceipt precedes the first entry of a list.
var noReceipt receipt

// DeliveredOffsets are the offsets that a subscriber has received from a queue. They can be encoded as JSON.
type DeliveredOffsets struct {
	Subscriber int
	Queue      driver.Queue
	Set        []byte // as in the file
}

// DeliveredOffsets returns what a group has received, for AddDeliveredOffsets.
func (l *Ledger) DeliveredOffsets(group int) (all []DeliveredOffsets) {
	l.forEachQueue(group, func(v *subscriber, q *queueState) {
		if !q.retry {
			all = append(all, DeliveredOffsets{v.index, driver.Queue{Broker: q.broker, ID: int32(q.id)}, appendSet(nil, &q.received)})
		}
	})
	return all
}

// AddDeliveredOffsets tells a generator what all generators have received. After a rewind it then recognizes replays
// even in queues that it did not read before, and does not take them for first deliveries with a long latency.
func (l *Ledger) AddDeliveredOffsets(all []DeliveredOffsets) error {
	for _, d := range all {
		r := reader{b: d.Set}
		if q := l.queueOf(l.subscribers[d.Subscriber], l.brokerIndex(d.Queue.Broker), d.Queue.ID, false); q != nil {
			q.Lock()
			r.set(&q.received)
			q.Unlock()
		}
		if r.err != nil {
			return r.err
		}
	}
	return nil
}
