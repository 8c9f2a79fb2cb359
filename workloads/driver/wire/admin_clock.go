package wire

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
)

var errNoTime = i18n.Errorf("the broker does not list its producers with the time of their heartbeat")

const (
	clockTries = 8
	clockGroup = "rmqbench_clock"
	clockStep  = time.Millisecond // resolution of the broker's timestamps
)

// Clocks compares the clock of each master, by name, with this machine's.
func (a *Admin) Clocks(ctx context.Context) ([]driver.Clock, error) {
	masters, err := a.nameServers.fetchMasters(ctx)
	if err != nil {
		return nil, i18n.Errorf("clocks of the cluster: %w", err)
	}

	names := slices.Sorted(maps.Keys(masters))
	all := make([]driver.Clock, len(names))
	errs := make([]error, len(names))
	var requested sync.WaitGroup
	for i, name := range names {
		requested.Go(func() { all[i], errs[i] = a.measureClock(ctx, masters[name]) })
	}

	requested.Wait()
	unknown := func(c driver.Clock) bool { return c.Uncertain == 0 }
	return slices.DeleteFunc(all, unknown), errors.Join(errs...)
}

// measureClock compares the clock of one broker with this machine's. The broker records the
// time of every heartbeat. Of several heartbeats, clock uses the one with the shortest
// round trip. The result may be wrong by half of that round trip and one millisecond.
func (a *Admin) measureClock(ctx context.Context, addr string) (best driver.Clock, err error) {
	id := clientID("clock-" + protocol.NewUniqKey())
	defer a.unregisterClockClient(ctx, addr, id)

	for range clockTries {
		ahead, uncertain, err := a.measureClockOnce(ctx, addr, id)
		_, isRefused := errors.AsType[*protocol.ResponseError](err)
		if isRefused || errors.Is(err, errNoTime) {
			err = errors.Join(errors.ErrUnsupported, err)
		}
		if err != nil {
			return driver.Clock{}, i18n.Errorf("clock of %s: %w", addr, err)
		}
		if best.Uncertain == 0 || uncertain < best.Uncertain {
			best = driver.Clock{Ahead: ahead, Uncertain: uncertain}
		}
	}

	return best, nil
}

func (a *Admin) measureClockOnce(ctx context.Context, addr, id string) (ahead, uncertain time.Duration, err error) {
	body := producerHeartbeat(id, clockGroup)
	requested := time.Now()
	if _, err = a.Node(addr).Do(ctx, &protocol.Command{Code: protocol.CodeHeartBeat, Body: body}); err != nil {
		return 0, 0, err
	}

	trip := time.Since(requested)
	table, err := a.Node(addr).Producers(ctx)
	if err != nil {
		return 0, 0, err
	}

	for _, p := range table.Data[clockGroup] {
		if p.ClientID == id {
			then := time.UnixMilli(p.LastUpdateTimestamp).Add(clockStep / 2)
			return then.Sub(requested.Add(trip / 2)), (trip + clockStep) / 2, nil
		}
	}

	return 0, 0, errNoTime
}

func (a *Admin) unregisterClockClient(ctx context.Context, addr, id string) {
	_, err := a.Node(addr).Do(ctx, protocol.NewRequest(protocol.CodeUnregisterClient,
		&protocol.UnregisterClientRequestHeader{ClientID: id, ProducerGroup: clockGroup}))
	if err != nil {
		a.nameServers.log.Debug("unregistering the clock probe failed", "broker", addr, "error", err)
	}
}
