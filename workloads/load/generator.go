package load

import "rmqbench/workloads/internal/rpc"

// Serve makes this process one of the generators of a run. It returns at once, and from then on does what the
// coordinator's Run asks for over conn. cfg is the coordinator's, with Shard and a Driver of its own, and without
// Admin, Preflight, and what concerns nodes, faults and results.
//
// The caller must call stop once Run has returned or conn has ended, before it closes the driver or serves another run.
// stop ends the load if necessary, and returns when all clients are closed.
func Serve(conn *rpc.Conn, cfg Config) (stop func(), err error) {
	e, err := newEngine(cfg)
	if err != nil {
		return nil, err
	}
	e.handleCalls(conn)
	return e.stop, nil
}

// handleCalls registers the methods that the coordinator calls.
func (e *engine) handleCalls(conn *rpc.Conn) {
	e.handleLedgerCalls(conn)
	e.handleFaultCalls(conn)
}
