//go:build e2e

package combinations

import (
	"cmp"
	"iter"
	"math/bits"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
)

// values is a set of the constants below. A row is a set with one value of each dimension.
type values uint64

// Each paragraph is a dimension, whose first value is its default.
const (
	run values = 1 << iota
	capacity
	compare
	gate

	wire
	wireGRPC
	clientGo
	clientJava
	clientJavaGRPC

	adminRights  // an external cluster, by its name server
	clientOnly   // the same with provision=false
	endpointOnly // an external cluster, by its proxy alone
	startedByRun

	plain
	batch
	ordered
	delayed
	transaction
	request
	oneWay
	priority

	push
	pull
	orderly
	pop
	broadcast
	noConsumer

	noChain
	chain

	noWatch
	watchLoaded    // an application's group that consumes the load
	watchNeighbour // an application's group on another topic, whose lag can stop the run

	noMatch
	match

	noFault
	freeze

	noDrill
	drill

	oneGenerator
	twoGenerators
)

const (
	grpc          = wireGRPC | clientJavaGRPC
	java          = clientJava | clientJavaGRPC
	noAdminRights = clientOnly | endpointOnly
	watch         = watchLoaded | watchNeighbour

	commands = run | capacity | compare | gate
	drivers  = wire | clientGo | grpc | java
	targets  = adminRights | noAdminRights | startedByRun
	kinds    = plain | batch | ordered | delayed | transaction | request | oneWay | priority
	modes    = push | pull | orderly | pop | broadcast | noConsumer
)

var dimensions = []values{
	commands, drivers, targets, kinds, modes, noChain | chain, noWatch | watch,
	noMatch | match, noFault | freeze, noDrill | drill, oneGenerator | twoGenerators,
}

// names leaves out the values that only stand for the absence of a feature.
var names = map[values]string{
	run: "run", capacity: "capacity", compare: "compare", gate: "gate",

	wire: "wire", wireGRPC: "wire-grpc", clientGo: "client-go",
	clientJava: "client-java", clientJavaGRPC: "client-java-grpc",

	adminRights: "admin", clientOnly: "client-only", endpointOnly: "endpoint",
	startedByRun: "started",

	plain: "plain", batch: "batch", ordered: "ordered", delayed: "delayed",
	transaction: "transaction", request: "request", oneWay: "one-way", priority: "priority",

	push: "push", pull: "pull", orderly: "orderly", pop: "pop", broadcast: "broadcast",
	noConsumer: "no-consumer",

	chain: "chain", watchLoaded: "watch", watchNeighbour: "neighbour", match: "match",
	freeze: "freeze", drill: "drill", twoGenerators: "generators",
}

func (v values) String() string {
	var words []string
	for value := range v.each() {
		if name, ok := names[value]; ok {
			words = append(words, name)
		}
	}
	return strings.Join(words, ",")
}

// has reports whether v has at least one of the given values.
func (v values) has(anyOf values) bool  { return v&anyOf != 0 }
func (v values) hasAll(all values) bool { return v&all == all }
func (v values) count() int             { return bits.OnesCount64(uint64(v)) }
func (v values) first() values          { return v & -v }

func (v values) each() iter.Seq[values] {
	return func(yield func(values) bool) {
		for rest := v; rest != 0 && yield(rest.first()); {
			rest &^= rest.first()
		}
	}
}

// withDefaults completes v to a row.
func (v values) withDefaults() values {
	for _, dimension := range dimensions {
		if !v.has(dimension) {
			v |= dimension.first()
		}
	}
	return v
}

// product returns every way to choose one value of v from each dimension in which v has any.
func (v values) product() []values {
	choices := []values{0}
	for _, dimension := range dimensions {
		if !v.has(dimension) {
			continue
		}

		var longer []values
		for value := range (v & dimension).each() {
			for _, choice := range choices {
				longer = append(longer, choice|value)
			}
		}
		choices = longer
	}
	return choices
}

var allRows = sync.OnceValue((^values(0)).product)

// runnableRows returns the rows that no refusal applies to, in the order of the seed.
var runnableRows = sync.OnceValue(func() []values {
	rows := slices.DeleteFunc(slices.Clone(allRows()), func(row values) bool {
		return len(refusalsOf(row)) > 0
	})
	rand.New(rand.NewPCG(*seed, 1)).Shuffle(len(rows), func(i, j int) {
		rows[i], rows[j] = rows[j], rows[i]
	})
	return rows
})

// pairsMissingFrom returns the pairs of values from two dimensions that none of the rows has.
func pairsMissingFrom(rows []values) (pairs []values) {
	for i, first := range dimensions {
		for _, second := range dimensions[:i] {
			pairs = append(pairs, (first | second).product()...)
		}
	}
	return slices.DeleteFunc(pairs, func(pair values) bool {
		return slices.ContainsFunc(rows, func(row values) bool { return row.hasAll(pair) })
	})
}

// coverPairs adds rows to the given ones, until every pair that can run at all is in a row that
// runs. It never chooses a refused row, which would prove nothing about its other pairs.
//
// Each round takes a missing pair, and adds the row with that pair that has the most other missing
// pairs. The result depends only on the dimensions, the refusals, the seed and the given rows.
func coverPairs(rows []values) []values {
	for missing := pairsMissingFrom(rows); len(missing) > 0; {
		// The two largest dimensions decide how many rows are needed, so their pairs go first.
		pair := missing[max(0, slices.IndexFunc(missing, (kinds|modes).hasAll))]

		best, bestScore := pair, 0
		for _, row := range runnableRows() {
			if !row.hasAll(pair) {
				continue
			}
			if score := scoreRow(row, missing); score > bestScore {
				best, bestScore = row, score
			}
		}

		if bestScore > 0 { // otherwise every row with the pair is refused
			rows = append(rows, best)
		}
		missing = slices.DeleteFunc(missing, best.hasAll)
	}
	return rows
}

// scoreRow ranks rows by their missing pairs, and rows with equally many by their CPU time.
func scoreRow(row values, missing []values) (score int) {
	const costly = java | capacity | compare | gate | twoGenerators
	for _, pair := range missing {
		if row.hasAll(pair) {
			score += len(dimensions)
		}
	}
	return score - (row & costly).count()
}

// simplestRow completes v to the row with the fewest refusals, and then the most defaults.
func simplestRow(v values) values {
	candidates := v
	for _, dimension := range dimensions {
		if !v.has(dimension) {
			candidates |= dimension
		}
	}

	defaults := values(0).withDefaults()
	return slices.MinFunc(candidates.product(), func(a, b values) int {
		return cmp.Or(
			len(refusalsOf(a))-len(refusalsOf(b)),
			(b&defaults).count()-(a&defaults).count())
	})
}
