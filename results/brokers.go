package results

import (
	"fmt"
	"hash/crc32"
)

// MaxBrokers is how many brokers a generator measures separately, which bounds the generator's memory and the number
// of files.
const MaxBrokers = 64

// Placeholder broker names, which make the per-broker counts of an operation add up to the operation's total.
const (
	Unattributed = "unattributed" // no broker was tried, or the driver does not know which
	OtherBrokers = "others"       // all brokers beyond MaxBrokers
)

// AtBroker returns the name of an operation at one broker, "send@broker-a", as in thresholds and metric names.
// Without a broker it returns op.
func AtBroker(op, broker string) string {
	if broker == "" {
		return op
	}
	return op + "@" + broker
}

// BrokerLog returns the name of the interval log that holds one broker's part of a log. Only latencies from the
// intended time are logged per broker. A broker name that is unsuitable for a file name is sanitized, and gets a
// checksum.
func BrokerLog(log, broker string) string {
	if safe := fileName(broker); safe != broker || len(safe) > 50 {
		broker = fmt.Sprintf("%.50s_%08x", safe, crc32.ChecksumIEEE([]byte(broker)))
	}
	return AtBroker(log, broker)
}

// BrokerNames returns the sorted names of the brokers that have an operation in any phase.
func (r *Run) BrokerNames(op string) []string {
	names := map[string]bool{}
	for _, o := range r.AllOperations {
		if o.Name == op && o.Broker != "" {
			names[o.Broker] = true
		}
	}
	return sortedKeys(names)
}

// ensureOperation returns an operation of the phase, and adds the operation first if it is missing.
func (p *Phase) ensureOperation(name, group, broker string) *Operation {
	list := &p.Operations
	if broker != "" {
		list = &p.Brokers
	}

	for i := range *list {
		if o := &(*list)[i]; o.Name == name && o.Group == group && o.Broker == broker {
			return o
		}
	}

	*list = append(*list, Operation{Name: name, Group: group, Broker: broker, Errors: map[string]int64{}})
	return &(*list)[len(*list)-1]
}

// allOperations yields Operations and then Brokers.
func (p *Phase) allOperations(yield func(*Operation) bool) {
	for _, list := range [][]Operation{p.Operations, p.Brokers} {
		for i := range list {
			if !yield(&list[i]) {
				return
			}
		}
	}
}

// AllOperations is like Operations, but also yields the per-broker operations.
func (r *Run) AllOperations(yield func(*Phase, *Operation) bool) {
	for i := range r.Phases {
		for o := range r.Phases[i].allOperations {
			if !yield(&r.Phases[i], o) {
				return
			}
		}
	}
}

// OpsAt returns the operations of a broker. For the broker "", it returns the totals over all brokers.
func (p *Point) OpsAt(broker string) map[string]OpPoint {
	if broker == "" {
		return p.Ops
	}
	return p.Brokers[broker]
}

// SetOp sets an operation of a broker. For the broker "", it sets the total over all brokers. Ops must not be nil.
func (p *Point) SetOp(broker, name string, op OpPoint) {
	if broker != "" && p.Brokers[broker] == nil {
		p.Brokers = nonNilMap(p.Brokers)
		p.Brokers[broker] = map[string]OpPoint{}
	}
	p.OpsAt(broker)[name] = op
}

// EachOp calls f for the totals over all brokers (broker ""), and then for the operations of each broker, in sorted
// order.
func (p *Point) EachOp(f func(broker, name string, op OpPoint)) {
	for _, broker := range append([]string{""}, sortedKeys(p.Brokers)...) {
		for _, name := range sortedKeys(p.OpsAt(broker)) {
			f(broker, name, p.OpsAt(broker)[name])
		}
	}
}
