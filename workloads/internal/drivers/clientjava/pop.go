package clientjava

import (
	"context"

	"rmqbench/internal/i18n"
	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/protocol"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// enablePop does what `mqadmin setConsumeMode` does for an application: the remoting client pops only if the brokers tell it
// to. Slaves get the mode too, because they may become masters. The driver declares this side effect, so the group is always
// the run's own.
func enablePop(ctx context.Context, o driver.Options, cfg *driver.ConsumerConfig) error {
	access := wire.Access{TLS: o.TLS}
	if o.User != "" {
		access.Credentials = &protocol.Credentials{AccessKey: o.User, SecretKey: o.Password}
	}

	inspector := wire.NewInspector(access)
	defer inspector.Close()
	client := access.Client()
	defer client.Close()

	for _, topic := range cfg.Topics() {
		// With a popShareQueueNum of 0, every member pops from all queues.
		mode := protocol.MessageRequestMode{Topic: topic, ConsumerGroup: cfg.Group, Mode: "POP"}
		brokers := inspector.BrokersOfTopic(ctx, o.Addresses, topic)
		if len(brokers) == 0 {
			return i18n.Errorf("route of topic %s: %w", topic, driver.ErrNoBroker)
		}

		for name, replicas := range brokers {
			var err error
			for id, address := range replicas {
				request := &protocol.Command{Code: protocol.CodeSetMessageRequestMode, Body: protocol.Marshal(&mode)}
				if _, failure := admin.At(client, address).Do(ctx, request); id == 0 {
					err = failure // a slave that is down must not keep a member from starting
				}
			}

			if err != nil {
				return i18n.Errorf("switching consumer group %s to POP on %s, which Java's remoting client needs: %w",
					cfg.Group, name, err)
			}
		}
	}

	return nil
}
