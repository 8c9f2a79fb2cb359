package pop_test

import (
	"log/slog"

	"rmqbench/refbroker/internal/broker"
	"rmqbench/refbroker/internal/broker/brokertest"
	"rmqbench/refbroker/internal/broker/pop"
)

// Only an external test package may import the broker, so it passes the start function to the internal tests.
func init() {
	pop.StartBroker = func(cfg broker.Config, log *slog.Logger) (brokertest.Broker, *pop.Processor, error) {
		b, err := broker.New(cfg, log)
		if err != nil {
			return nil, nil, err
		}
		err = b.Start()
		part, _ := b.Parts()
		return b, part, err
	}
}
