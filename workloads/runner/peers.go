package runner

import (
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/amqp"
	"rmqbench/workloads/driver/amqp091"
	"rmqbench/workloads/driver/kafka"
)

// peerDriver describes a driver for systems other than RocketMQ.
type peerDriver struct {
	systems []profiles.System
	// describe does no I/O, and gets no addresses and no log. Its error is about a client option.
	describe  func(driver.Options) (driver.Capabilities, error)
	newDriver func(driver.Options) (driver.Driver, error)
	newAdmin  func(driver.Options) (driver.Admin, error)
}

// peerDrivers has those drivers by name.
var peerDrivers = map[string]peerDriver{
	amqp.Name:    {[]profiles.System{target.ActiveMQ, target.Artemis}, amqp.Describe, amqp.New, amqp.NewAdmin},
	kafka.Name:   {[]profiles.System{target.Kafka}, kafka.Describe, kafka.New, kafka.NewAdmin},
	amqp091.Name: {[]profiles.System{target.RabbitMQ}, amqp091.Describe, amqp091.New, amqp091.NewAdmin},
}

func (o *driverOptions) peerOptions() driver.Options {
	p := o.profile
	return driver.Options{
		System: p.System.String(), Addresses: o.addresses, User: p.Access.AccessKey, Password: p.Access.SecretKey,
		TLS: o.access.TLS, Client: p.Client, Log: o.log, CompileSQL: compileSQL,
	}
}
