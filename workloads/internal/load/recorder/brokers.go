package recorder

import (
	"maps"
	"strings"
	"sync"
	"sync/atomic"

	"rmqbench/results"
)

// A broker is a name under which tallies are kept, together with the name's index in the cells of a
// stripe.
type broker struct {
	name  string // as drivers report it
	index int
}

// The brokers that exist from the start.
const (
	unattributed = iota
	otherBrokers
	firstNamed
)

// brokerTable numbers the first results.MaxBrokers brokers that drivers name. Lookups take no lock.
type brokerTable struct {
	known atomic.Pointer[map[string]broker] // replaced, never changed

	mu    sync.Mutex
	names []string // by index
}

func newBrokerTable() *brokerTable {
	t := &brokerTable{names: []string{unattributed: results.Unattributed, otherBrokers: results.OtherBrokers}}
	t.known.Store(&map[string]broker{
		results.Unattributed: {results.Unattributed, unattributed}, results.OtherBrokers: {results.OtherBrokers, otherBrokers},
	})
	return t
}

// find returns the broker with a name. A new broker is added if there is room, and otherwise counts
// as otherBrokers. find does not retain name.
func (t *brokerTable) find(name string) broker {
	known := *t.known.Load()
	if b, ok := known[name]; ok {
		return b
	}
	if len(known) >= firstNamed+results.MaxBrokers {
		return broker{index: otherBrokers}
	}

	// Another goroutine may have added this broker, or filled the table, since the lookup.
	t.mu.Lock()
	known = *t.known.Load()
	_, isKnown := known[name]
	if !isKnown && len(known) < firstNamed+results.MaxBrokers {
		b := broker{strings.Clone(name), len(t.names)}
		next := maps.Clone(known)
		next[b.name] = b
		t.names = append(t.names, b.name)
		t.known.Store(&next)
	}
	t.mu.Unlock()

	return t.find(name)
}

func (t *brokerTable) nameOf(index int) string {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.names[index]
}
