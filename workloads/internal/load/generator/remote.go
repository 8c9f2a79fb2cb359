package generator

import (
	"bytes"
	"context"
	"encoding/gob"
	"time"

	"rmqbench/workloads/internal/load/failover"
	"rmqbench/workloads/internal/load/observation"
	"rmqbench/workloads/internal/rpc"
)

// command is a method without a response.
type command[Request any] = rpc.Method[Request, rpc.None]

const (
	prepareMethod        command[Preparation]   = "load.prepare"
	joinMethod           command[Member]        = "load.join"
	awaitReadyMethod     command[[]MemberID]    = "load.awaitReady"
	awaitBacklogsMethod  command[rpc.None]      = "load.awaitBacklogs"
	startProducersMethod command[rpc.None]      = "load.startProducers"
	startMethod          command[time.Time]     = "load.start"
	pauseMethod          command[Pause]         = "load.pause"
	leaveMethod          command[MemberID]      = "load.leave"
	crashMethod          command[MemberID]      = "load.crash"
	awaitQuotaMethod     command[int]           = "load.awaitQuota"
	endPhaseMethod       command[PhaseEnd]      = "load.endPhase"
	beginPhaseMethod     command[PhaseStart]    = "load.beginPhase"
	awaitSentMethod      command[rpc.None]      = "load.awaitSent"
	trackMethod          command[bool]          = "load.trackLocations"
	stopMethod           command[time.Duration] = "load.stop"

	nowMethod    rpc.Method[rpc.None, time.Time]           = "load.now"
	filesMethod  rpc.Method[rpc.None, FileCount]           = "load.countFiles"
	reportMethod rpc.Method[observation.Request, []byte]   = "load.report"
	locateMethod rpc.Method[MessageID, *failover.Location] = "load.locate"
)

// Serve passes the commands that arrive over conn to g. It returns at once.
func Serve(conn *rpc.Conn, g Control) {
	handleCommand(conn, prepareMethod, g.Prepare)
	handleCommand(conn, joinMethod, g.Join)
	handleCommand(conn, awaitReadyMethod, g.AwaitReady)
	handleCommand(conn, awaitBacklogsMethod, func(ctx context.Context, _ rpc.None) error { return g.AwaitBacklogs(ctx) })
	handleCommand(conn, startProducersMethod, func(ctx context.Context, _ rpc.None) error { return g.StartProducers(ctx) })
	handleCommand(conn, startMethod, g.Start)
	handleCommand(conn, pauseMethod, g.Pause)
	handleCommand(conn, leaveMethod, g.Leave)
	handleCommand(conn, crashMethod, g.Crash)
	handleCommand(conn, awaitQuotaMethod, g.AwaitQuota)
	handleCommand(conn, endPhaseMethod, g.EndPhase)
	handleCommand(conn, beginPhaseMethod, g.BeginPhase)
	handleCommand(conn, awaitSentMethod, func(ctx context.Context, _ rpc.None) error { return g.AwaitSent(ctx) })
	handleCommand(conn, trackMethod, g.TrackLocations)
	handleCommand(conn, stopMethod, g.Stop)
	nowMethod.Handle(conn, func(ctx context.Context, _ rpc.None) (time.Time, error) { return g.Now(ctx) })
	filesMethod.Handle(conn, func(ctx context.Context, _ rpc.None) (FileCount, error) { return g.CountFiles(ctx) })
	locateMethod.Handle(conn, g.Locate)

	// The reports of a run are one gob stream, so that their types are described once. JSON costs the coordinator too much.
	var encoded bytes.Buffer
	reports := gob.NewEncoder(&encoded)
	reportMethod.Handle(conn, func(ctx context.Context, request observation.Request) ([]byte, error) {
		r, err := g.Report(ctx, request)
		encoded.Reset()
		if err == nil {
			err = reports.Encode(r)
		}
		return encoded.Bytes(), err
	})
}

func handleCommand[Request any](conn *rpc.Conn, m command[Request], f func(context.Context, Request) error) {
	m.Handle(conn, func(ctx context.Context, request Request) (rpc.None, error) { return rpc.None{}, f(ctx, request) })
}

// Remote returns the generator that is served at the other end of conn. Errors from that generator keep their text, but not
// their type.
func Remote(conn *rpc.Conn) Control {
	encoded := new(bytes.Reader)
	return remote{conn, encoded, gob.NewDecoder(encoded)}
}

type remote struct {
	conn    *rpc.Conn
	encoded *bytes.Reader // the latest report
	reports *gob.Decoder  // must see every report since Serve
}

func callCommand[Request any](ctx context.Context, r remote, m command[Request], request Request) error {
	_, err := m.Call(ctx, r.conn, request)
	return err
}

func (r remote) Prepare(ctx context.Context, p Preparation) error {
	return callCommand(ctx, r, prepareMethod, p)
}

func (r remote) Join(ctx context.Context, m Member) error { return callCommand(ctx, r, joinMethod, m) }

func (r remote) AwaitReady(ctx context.Context, members []MemberID) error {
	return callCommand(ctx, r, awaitReadyMethod, members)
}

func (r remote) AwaitBacklogs(ctx context.Context) error {
	return callCommand(ctx, r, awaitBacklogsMethod, rpc.None{})
}

func (r remote) StartProducers(ctx context.Context) error {
	return callCommand(ctx, r, startProducersMethod, rpc.None{})
}

func (r remote) Start(ctx context.Context, at time.Time) error {
	return callCommand(ctx, r, startMethod, at)
}

func (r remote) Pause(ctx context.Context, p Pause) error { return callCommand(ctx, r, pauseMethod, p) }

func (r remote) Leave(ctx context.Context, m MemberID) error {
	return callCommand(ctx, r, leaveMethod, m)
}

func (r remote) Crash(ctx context.Context, m MemberID) error {
	return callCommand(ctx, r, crashMethod, m)
}

func (r remote) AwaitQuota(ctx context.Context, phase int) error {
	return callCommand(ctx, r, awaitQuotaMethod, phase)
}

func (r remote) EndPhase(ctx context.Context, end PhaseEnd) error {
	return callCommand(ctx, r, endPhaseMethod, end)
}

func (r remote) BeginPhase(ctx context.Context, start PhaseStart) error {
	return callCommand(ctx, r, beginPhaseMethod, start)
}

func (r remote) AwaitSent(ctx context.Context) error {
	return callCommand(ctx, r, awaitSentMethod, rpc.None{})
}

func (r remote) Stop(ctx context.Context, grace time.Duration) error {
	return callCommand(ctx, r, stopMethod, grace)
}

func (r remote) Now(ctx context.Context) (time.Time, error) {
	return nowMethod.Call(ctx, r.conn, rpc.None{})
}

func (r remote) CountFiles(ctx context.Context) (FileCount, error) {
	return filesMethod.Call(ctx, r.conn, rpc.None{})
}

func (r remote) TrackLocations(ctx context.Context, on bool) error {
	return callCommand(ctx, r, trackMethod, on)
}

func (r remote) Locate(ctx context.Context, id MessageID) (*failover.Location, error) {
	return locateMethod.Call(ctx, r.conn, id)
}

func (r remote) Report(ctx context.Context, request observation.Request) (*observation.Report, error) {
	b, err := reportMethod.Call(ctx, r.conn, request)
	if err != nil {
		return nil, err
	}
	r.encoded.Reset(b)
	report := new(observation.Report)
	return report, r.reports.Decode(report)
}
