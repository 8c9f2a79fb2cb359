package calibrate

import (
	"context"
	"errors"

	"rmqbench/internal/i18n"
	"rmqbench/results"
	"rmqbench/workloads/closedloop"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

const bodySize = 1024

// shape is a number of connections, and of sends in flight on each.
type shape struct{ conns, window int }

var (
	latencyShape     = shape{1, 1}
	throughputShapes = []shape{{4, 16}, {8, 32}, {8, 128}}
)

func measureLoopback(ctx context.Context, command []string, size effort, c *results.Calibration) error {
	echo, err := StartEcho(ctx, command)
	if err != nil {
		return err
	}
	defer echo.Close()

	client, err := wire.New(wire.Options{NameServers: []string{echo.Address}})
	if err != nil {
		return err
	}
	defer client.Close() //nolint:errcheck // no request is in flight

	latency, err := runRound(ctx, client, latencyShape, size)
	if err != nil {
		return err
	}

	c.LoopbackPerSec = latency.Rate
	c.LoopbackP50 = latency.P50.Microseconds()
	c.LoopbackP99 = latency.P99.Microseconds()

	for _, s := range throughputShapes {
		throughput, err := runRound(ctx, client, s, size)
		if err != nil {
			return err
		}
		c.LoopbackPerSec = max(c.LoopbackPerSec, throughput.Rate)
	}

	return nil
}

// runRound measures one round.
func runRound(ctx context.Context, d driver.Driver, s shape, size effort) (closedloop.Result, error) {
	body := make([]byte, bodySize)
	cfg := driver.ProducerConfig{Group: "calibrate", Topic: "calibrate", MaxInFlight: s.window}
	senders, err := closedloop.ConnectSenders(ctx, d, cfg, s.conns, func(m *driver.Message, _ int) bool {
		m.Body = body
		return true
	})
	if err != nil {
		return closedloop.Result{}, err
	}

	r, err := senders.Run(ctx, size.leadIn, size.round)
	if err == nil && r.Rate == 0 {
		err = i18n.Errorf("no send was acknowledged")
	}
	return r, errors.Join(err, senders.Close())
}
