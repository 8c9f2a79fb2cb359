package ledger

import (
	"hash/maphash"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// maxKeys is how many keys of a producer are remembered at least, if it is not known when a
// key ends. Beyond that, the keys that were not seen for longest are forgotten.
const maxKeys = 1 << 18

// keyOrder checks for one view that the messages of a producer come in the order in which
// they were sent: those with the same key or, without keys, those of one queue. Only first
// deliveries count, to any member, so a rebalance or a missing message does not matter. A
// key is forgotten after its last message.
type keyOrder struct {
	messagesPerKey int // messages of a key; 0: not known
	limit          int
	young, old     map[uint64]lastOfKey
}

type lastOfKey struct {
	sequence int64
	n        int // messages so far
}

func newKeyOrder(life int) *keyOrder {
	return &keyOrder{messagesPerKey: life, limit: maxKeys, young: map[uint64]lastOfKey{}}
}

var orderSeed = maphash.MakeSeed()

// check reports whether a message comes in order.
func (o *keyOrder) check(seq int64, r *driver.Received) bool {
	key := maphash.String(orderSeed, r.Key)
	if r.Key == "" {
		key = maphash.String(orderSeed, r.Broker) + uint64(r.Queue)
	}
	last, ok := o.young[key]
	if !ok {
		if last, ok = o.old[key]; ok {
			delete(o.old, key)
		} else {
			last.sequence = -1
		}
	}
	turn := seq > last.sequence
	last.n++
	last.sequence = max(last.sequence, seq)
	switch {
	case r.Key != "" && last.n == o.messagesPerKey:
		delete(o.young, key)
	default:
		o.young[key] = last
		o.rotate()
	}
	return turn
}

// rotate limits the number of keys whose last message is not known.
func (o *keyOrder) rotate() {
	if o.messagesPerKey == 0 && len(o.young) >= o.limit {
		o.old, o.young = o.young, map[uint64]lastOfKey{}
	}
}

// markUnordered marks the groups for which the order of no producer's messages is checked.
func (l *Ledger) markUnordered(groups []results.GroupLedger) {
	checked := map[string]bool{}
	for _, a := range l.accounts {
		for k := range a.subs {
			if v := &a.subs[k]; v.order != nil {
				checked[v.subscriber.groupName] = true
			}
		}
	}
	for i := range groups {
		groups[i].Unordered = !checked[groups[i].Name]
	}
}
