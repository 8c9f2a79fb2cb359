package collect

import (
	"cmp"
	"context"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/workloads/internal/load/generator"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/rpc"
)

// ReportTimeout is how long a round waits for generators. A report that arrives later belongs to a later round.
const ReportTimeout = 250 * time.Millisecond

// GeneratorConn is the coordinator's connection to a process that has called Serve for the run.
type GeneratorConn struct {
	Conn *rpc.Conn
	Host string // the name of the generator's pod or machine
}

// Fleet has the generators of a run, by index.
type Fleet []*Link

// Link is what the coordinator knows about a generator.
type Link struct {
	generator.Control
	GeneratorConn // zero for the generator in this process
	index         int
	offset        clockOffset // before the load

	// The collector's lock guards the fields below.
	owed  chan reportResult   // the report that was requested and not taken yet, or nil
	next  observation.Request // includes what rounds requested while the generator owed a report
	final bool                // the generator has reported all of its observations
	dead  bool
}

type reportResult struct {
	report *observation.Report
	err    error
}

// RemoteFleet returns the fleet of the generators at the other ends of some connections.
func RemoteFleet(generators []GeneratorConn) (f Fleet) {
	for i, g := range generators {
		f = append(f, &Link{Control: generator.Remote(g.Conn), GeneratorConn: g, index: i})
	}
	return f
}

// IsRemote reports whether the generators are other processes.
func (f Fleet) IsRemote() bool { return f[0].Conn != nil }

// CallAll calls f concurrently for all generators, and waits for all calls. It returns the error of the failed generator
// with the lowest index, prefixed with the generator's index and host.
func CallAll(generators []GeneratorConn, f func(index int, conn *rpc.Conn) error) error {
	return RemoteFleet(generators).Each(func(g *Link) error { return f(g.index, g.Conn) })
}

// Each is CallAll for a fleet.
func (f Fleet) Each(call func(*Link) error) error {
	errs := make([]error, len(f))
	var all sync.WaitGroup
	for i, g := range f {
		all.Go(func() { errs[i] = g.AnnotateError(call(g)) })
	}
	all.Wait()
	return cmp.Or(errs...)
}

// AnnotateError adds the index and host of a remote generator to the error of a command. err may be nil.
func (g *Link) AnnotateError(err error) error {
	if err == nil || g.Conn == nil {
		return err
	}
	return i18n.Errorf("generator %d (%s): %w", g.index, g.Host, err)
}

// fetchReports fetches a report from each generator, and calls died for each generator that fails. It waits at most
// ReportTimeout, and does not wait for a generator that still owes an earlier report. If such earlier reports have arrived,
// it returns only these reports, and sets isStale.
func (f Fleet) fetchReports(request observation.Request, died func(*Link, error)) (round []*observation.Report, isStale bool) {
	round = make([]*observation.Report, len(f))
	take := func(g *Link, r reportResult) {
		g.owed = nil
		g.dead = r.err != nil
		if g.dead {
			died(g, r.err)
		} else {
			round[g.index] = r.report
			g.final = r.report.Final != nil
		}
	}

	// A round has room for one report of each generator, so late reports make a round of their own.
	for _, g := range f {
		if len(g.owed) > 0 {
			take(g, <-g.owed)
			isStale = true
		}
	}

	var asked Fleet
	for _, g := range f {
		g.addRequest(request)
		if g.owed == nil && !g.dead && !isStale {
			g.sendRequest()
			asked = append(asked, g)
		}
	}

	ctx, cancel := context.WithTimeout(context.Background(), ReportTimeout)
	defer cancel()

	for _, g := range asked {
		select {
		case r := <-g.owed:
			take(g, r)
		case <-ctx.Done():
			if len(g.owed) > 0 { // select chooses at random if both are ready
				take(g, <-g.owed)
			}
		}
	}

	return round, isStale
}

// addRequest merges a request into g.next, so that a generator which misses a round still reports what the round asked for.
func (g *Link) addRequest(request observation.Request) {
	g.next = observation.Request{
		At:           request.At,
		Tallies:      g.next.Tallies || request.Tallies,
		EndsInterval: g.next.EndsInterval || request.EndsInterval,
	}
}

// sendRequest sends g.next in the background. The result arrives in g.owed.
func (g *Link) sendRequest() {
	request := g.next
	owed := make(chan reportResult, 1)
	g.next = observation.Request{}
	g.owed = owed

	go func() {
		report, err := g.Report(context.Background(), request)
		owed <- reportResult{report, err}
	}()
}
