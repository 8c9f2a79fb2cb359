package runner

import (
	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/amqp"
	"rmqbench/workloads/driver/amqp091"
	"rmqbench/workloads/driver/kafka"
)

// peerDriver describes the driver of a system other than RocketMQ.
type peerDriver struct {
	name string
	// describe does no I/O, and gets no addresses. Its error is about a client option.
	describe  func(driver.Options) (driver.Capabilities, error)
	newDriver func(driver.Options) (driver.Driver, error)
	newAdmin  func(driver.Options) (driver.Admin, error)
}

var peerDrivers = map[profiles.System]peerDriver{
	target.ActiveMQ: {amqp.Name, amqp.Describe, amqp.New, amqp.NewAdmin},
	target.Artemis:  {amqp.Name, amqp.Describe, amqp.New, amqp.NewAdmin},
	target.Kafka:    {kafka.Name, kafka.Describe, kafka.New, kafka.NewAdmin},
	target.RabbitMQ: {amqp091.Name, amqp091.Describe, amqp091.New, amqp091.NewAdmin},
}

var peerDriverNames = []string{amqp.Name, amqp091.Name, kafka.Name}

func (o *driverOptions) peerOptions() driver.Options {
	p := o.profile
	return driver.Options{
		System: p.System.String(), Addresses: o.addresses, User: p.Access.AccessKey, Password: p.Access.SecretKey,
		TLS: o.access.TLS, Client: p.Client, CompileSQL: compileSQL,
	}
}
