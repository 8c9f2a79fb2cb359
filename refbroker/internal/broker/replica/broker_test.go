package replica_test

import (
	"log/slog"

	"rmqbench/refbroker/internal/broker"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/replica"
)

// Only an external test package may import the broker, so it passes the start function to the internal tests.
func init() {
	replica.StartBroker = func(cfg broker.Config, log *slog.Logger) (brokertest.Broker, *replica.Service, error) {
		b, err := broker.New(cfg, log)
		if err != nil {
			return nil, nil, err
		}
		err = b.Start()
		_, part := b.Parts()
		return b, part, err
	}
}
