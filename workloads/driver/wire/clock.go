package wire

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

var errNoTime = errors.New("the broker does not list its producers with the time of their heartbeat")

const (
	clockTries = 8
	clockGroup = "rmqbench_clock"
	clockStep  = time.Millisecond // the precision of the broker's answer
)

// Clocks compares the clock of each master, by name, with this machine's.
func (a *Admin) Clocks(ctx context.Context) ([]driver.Clock, error) {
	masters, err := a.names.masters(ctx)
	if err != nil {
		return nil, fmt.Errorf("clocks of the cluster: %w", err)
	}
	names := slices.Sorted(maps.Keys(masters))
	all, errs := make([]driver.Clock, len(names)), make([]error, len(names))
	var asked sync.WaitGroup
	for i, name := range names {
		asked.Go(func() { all[i], errs[i] = a.clock(ctx, masters[name]) })
	}
	asked.Wait()
	unknown := func(c driver.Clock) bool { return c.Uncertain == 0 }
	return slices.DeleteFunc(all, unknown), errors.Join(errs...)
}

// clock compares the clock of one broker with this machine's. The broker records the
// time of every heartbeat. Of several heartbeats, clock uses the one with the shortest
// round trip. The result may be wrong by half of that round trip and one millisecond.
func (a *Admin) clock(ctx context.Context, addr string) (best driver.Clock, err error) {
	id := clientID("clock-" + protocol.NewUniqKey())
	defer a.forget(ctx, addr, id)
	for range clockTries {
		ahead, uncertain, err := a.clockOnce(ctx, addr, id)
		if err != nil {
			return driver.Clock{}, fmt.Errorf("clock of %s: %w", addr, err)
		}
		if best.Uncertain == 0 || uncertain < best.Uncertain {
			best = driver.Clock{Ahead: ahead, Uncertain: uncertain}
		}
	}
	return best, nil
}

func (a *Admin) clockOnce(ctx context.Context, addr, id string) (ahead, uncertain time.Duration, err error) {
	body := producerBeat(id, clockGroup)
	asked := time.Now()
	if _, err = a.node(addr).Do(ctx, &protocol.Command{Code: protocol.CodeHeartBeat, Body: body}); err != nil {
		return 0, 0, err
	}
	trip := time.Since(asked)
	table, err := a.node(addr).Producers(ctx)
	if err != nil {
		return 0, 0, err
	}
	for _, p := range table.Data[clockGroup] {
		if p.ClientID == id {
			then := time.UnixMilli(p.LastUpdateTimestamp).Add(clockStep / 2)
			return then.Sub(asked.Add(trip / 2)), (trip + clockStep) / 2, nil
		}
	}
	return 0, 0, errNoTime
}

// forget unregisters the producer that clock used.
func (a *Admin) forget(ctx context.Context, addr, id string) {
	_, err := a.node(addr).Do(ctx, protocol.NewRequest(protocol.CodeUnregisterClient,
		&protocol.UnregisterClientRequestHeader{ClientID: id, ProducerGroup: clockGroup}))
	if err != nil {
		a.names.log.Debug("leaving a broker whose clock was read", "broker", addr, "error", err)
	}
}
