package main

import (
	"context"
	"sync/atomic"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// counters are what the driver has seen.
type counters struct{ sent, received atomic.Int64 }

// countingSpec describes a driver that counts its messages, and leaves the protocol to the driver wire. A driver for another
// client library has the same parts.
func countingSpec(counted *counters) driver.Spec {
	return driver.Spec{
		Name:      "counting",
		Systems:   []string{"rocketmq"},
		Protocols: []driver.Protocol{driver.Remoting},
		Describe:  describe,
		New: func(options driver.Options) (driver.Driver, error) {
			client, err := wire.Spec.New(options)
			if err != nil {
				return nil, err
			}
			return &countingDriver{client: client, counted: counted}, nil
		},
	}
}

// describe says what the driver supports, so that Prepare refuses other workloads before anything is started.
func describe(driver.Options) (driver.Capabilities, error) {
	unsupported := func(feature workloads.Feature) driver.Text {
		if feature == workloads.Requests {
			return driver.PlainText("it would not count the replies")
		}
		return driver.Text{}
	}
	return driver.Capabilities{Provider: driver.PlainText("the driver counting"), Unsupported: unsupported}, nil
}

// countingDriver implements driver.Driver.
type countingDriver struct {
	client  driver.Driver
	counted *counters
}

func (d *countingDriver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	producer, err := d.client.NewProducer(ctx, cfg)
	if err != nil {
		return nil, err
	}
	return &countingProducer{producer: producer, counted: d.counted}, nil
}

func (d *countingDriver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	handle := cfg.Handle
	cfg.Handle = func(message *driver.Received) error {
		d.counted.received.Add(1)
		return handle(message)
	}
	return d.client.NewConsumer(ctx, cfg)
}

func (d *countingDriver) Close() error { return d.client.Close() }

// countingProducer implements driver.Producer.
type countingProducer struct {
	producer driver.Producer
	counted  *counters
}

func (p *countingProducer) Send(message *driver.Message) {
	p.counted.sent.Add(int64(message.Messages()))
	p.producer.Send(message)
}

func (p *countingProducer) Close(ctx context.Context) error { return p.producer.Close(ctx) }
