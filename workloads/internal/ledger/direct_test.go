package ledger

import (
	"sync"

	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/payload"
)

// direct is a journal with its ledger. Unless it is part of a fleet, it imports each entry at once.
type direct struct {
	*Ledger
	*Journal
	clock func() int64 // set in a fleet, which imports when it likes

	importMu sync.Mutex
	replays  int64
}

func newDirect(c Config) *direct {
	d := new(direct)
	c.Generators = 1
	c.OnReplay = func(int, int64) { d.replays++ }
	d.Ledger = New(c)
	d.Journal = NewJournal(c)
	d.sync(nil)
	return d
}

// delivery is how the ledger counted a delivery.
type delivery int

const (
	Foreign delivery = iota
	First
	Retried
	Replayed
	Redelivered
	Duplicated
)

// sync imports the journal, and returns which count of v, if any, that changed.
func (d *direct) sync(v *subscription) delivery {
	if d.clock != nil {
		return Foreign
	}

	d.importMu.Lock()
	defer d.importMu.Unlock()

	before := d.countsOf(v)
	if err := d.Import([]*Entries{d.Take(never-1, false)}); err != nil {
		panic(err)
	}

	for kind, n := range d.countsOf(v) {
		if n > before[kind] {
			return delivery(kind)
		}
	}

	return Foreign
}

func (d *direct) countsOf(v *subscription) (n [Duplicated + 1]int64) {
	d.callMu.Lock()
	defer d.callMu.Unlock()

	if v != nil {
		n[First] = v.received
		n[Retried] = v.retried
		n[Replayed] = d.replays
		n[Duplicated] = v.duplicated
		for _, q := range v.subscriber.queues {
			n[Redelivered] += q.redelivered
		}
	}

	return n
}

func (d *direct) time() int64 {
	if d.clock == nil {
		return 0
	}
	return d.clock()
}

func (d *direct) RecordSend(m *driver.Message) {
	d.Journal.RecordSend(m)
	d.sync(nil)
}

func (d *direct) RecordResult(m *driver.Message, r *driver.Result) int {
	defer d.sync(nil)
	return d.Journal.RecordResult(m, r, 0)
}

func (d *direct) RecordHandlerFailure(sub int, id payload.Identity) {
	d.Journal.RecordHandlerFailure(sub, id, d.time())
	d.sync(nil)
}

func (d *direct) RecordDelivery(sub int, r *driver.Received) (payload.Identity, delivery) {
	id, _ := d.Journal.RecordDelivery(sub, r, d.time())
	return id, d.sync(d.subscriptionOf(id.Producer, sub))
}

// recordOwn is RecordDelivery for a message without a body.
func (d *direct) recordOwn(sub int, r *driver.Received, id payload.Identity) delivery {
	d.addDelivery(d.Journal.subscribers[sub], r, &id, 0, d.time())
	return d.sync(d.subscriptionOf(id.Producer, sub))
}
