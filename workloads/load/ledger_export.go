package load

import (
	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/payload"
)

// Ledger accounts for every message of a load that is sent without this package's
// engine. The caller reports what it sent, the result of each send, and every message
// that it read back. Methods may be called from any goroutine.
//
// The body of each message carries an Identity with the number of the run. The caller
// is to read each stored message once: a second time counts as a duplicate.
type Ledger struct{ ledger *ledger }

// NewLedger makes the ledger of a run with producers numbered from 0.
func NewLedger(run uint64, topic string, producers int) *Ledger {
	c := ledgerConfig{Run: run, Groups: []ledgerGroup{{Name: "reader", Topic: topic}}, Ordered: true}
	for range producers {
		c.Producers = append(c.Producers, ledgerProducer{Topic: topic})
	}
	return &Ledger{newLedger(c)}
}

// Sent records that m is about to be sent. Call it before Resolved and Received.
func (l *Ledger) Sent(m *driver.Message) { l.ledger.send(m) }

// Resolved records the result of sending m: acknowledged, failed or unknown.
func (l *Ledger) Resolved(m *driver.Message, r *driver.Result) { l.ledger.resolve(m, r) }

// Received records that r was read. Messages of one producer with the same key have to
// come in the order in which they were sent; so do messages without keys in one queue.
// first reports whether r belongs to this run and was not read before; only then id is
// valid.
func (l *Ledger) Received(r *driver.Received) (id payload.Identity, first bool) {
	id, d := l.ledger.receive(0, r)
	return id, d == deliveryFirst
}

// Totals returns the totals, once all stored messages have been read: acknowledged
// messages that were not received count as lost. More may be sent afterwards.
func (l *Ledger) Totals() results.Ledger {
	out, _ := l.ledger.close(func(int) bool { return true })
	return out
}
