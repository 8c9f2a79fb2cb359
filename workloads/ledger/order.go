package ledger

import (
	"hash/maphash"

	"rmqbench/results"
	"rmqbench/workloads/driver"
)

// maxKeys is the minimum number of keys remembered per producer when messagesPerKey is unknown. Beyond that,
// the least recently seen keys are forgotten.
const maxKeys = 1 << 18

// keyOrder checks that one subscriber receives a producer's messages in send order: per key or, without keys,
// per queue. Only first deliveries count, so rebalances and missing messages do not affect it. A key is
// forgotten after its last message.
type keyOrder struct {
	messagesPerKey int // 0: unknown
	limit          int
	young, old     map[uint64]lastOfKey
}

type lastOfKey struct {
	sequence int64
	n        int // messages so far
}

func newKeyOrder(perKey int) *keyOrder {
	return &keyOrder{messagesPerKey: perKey, limit: maxKeys, young: map[uint64]lastOfKey{}}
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
	inOrder := seq > last.sequence
	last.n++
	last.sequence = max(last.sequence, seq)
	if r.Key != "" && last.n == o.messagesPerKey {
		delete(o.young, key)
	} else {
		o.young[key] = last
		o.rotate()
	}
	return inOrder
}

// rotate drops the older generation of keys when the young one is full.
func (o *keyOrder) rotate() {
	if o.messagesPerKey == 0 && len(o.young) >= o.limit {
		o.old, o.young = o.young, map[uint64]lastOfKey{}
	}
}

// markUnordered marks the groups that had no order check.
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
