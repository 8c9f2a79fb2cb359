package runner

import (
	"context"
	"errors"
	"strings"
	"time"

	"rmqbench/profiles"
	"rmqbench/profiles/target"
	"rmqbench/results/i18n"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/amqp"
	"rmqbench/workloads/driver/amqp091"
	"rmqbench/workloads/driver/kafka"
)

// peerDriver describes the driver of a system other than RocketMQ.
type peerDriver struct {
	name string
	port int // the default port of the servers for the driver's protocol
	// describe does no I/O, and gets no addresses. Its error is about a client option.
	describe  func(driver.Options) (driver.Capabilities, error)
	newDriver func(driver.Options) (driver.Driver, error)
	newAdmin  func(driver.Options) (driver.Admin, error)
}

var peerDrivers = map[profiles.System]peerDriver{
	target.ActiveMQ: {amqp.Name, 5672, amqp.Describe, amqp.New, amqp.NewAdmin},
	target.Artemis:  {amqp.Name, 5672, amqp.Describe, amqp.New, amqp.NewAdmin},
	target.Kafka:    {kafka.Name, 9092, kafka.Describe, kafka.New, kafka.NewAdmin},
	target.RabbitMQ: {amqp091.Name, 5672, amqp091.Describe, amqp091.New, amqp091.NewAdmin},
}

var peerDriverNames = []string{amqp.Name, amqp091.Name, kafka.Name}

func (o *driverOptions) peerOptions() driver.Options {
	p := o.profile
	return driver.Options{
		System: p.System.String(), Addresses: o.addresses, User: p.Access.AccessKey, Password: p.Access.SecretKey,
		TLS: o.access.TLS, Client: p.Client, CompileSQL: compileSQL,
	}
}

// handshakeTimeout is how long each address of an external peer may take to accept a client.
const handshakeTimeout = 10 * time.Second

// checkHandshake explains why an external peer does not accept a client. At a wrong port, the clients' own errors are cryptic.
func (r *run) checkHandshake(ctx context.Context, cluster profiles.Cluster) error {
	d, options := peerDrivers[r.Profile.System], driverOptions{r.entryPoints(cluster), r.Profile, r.access, r.log}
	admin, err := d.newAdmin(options.peerOptions())
	if err != nil {
		return err
	}
	defer func() { _ = admin.Close() }()
	limited, cancel := context.WithTimeout(ctx, handshakeTimeout*time.Duration(len(options.addresses)))
	defer cancel()
	if err = admin.(driver.Pinger).Ping(limited); err == nil || ctx.Err() != nil {
		return err
	} else if explained := explainAuthError(err, r.Profile); !errors.Is(err, explained) {
		return explained
	}
	return i18n.Errorf("%s accepts connections, but does not respond like a broker of %s: check that this is its port for clients "+
		"(%d by default), and whether it requires --set tls=true or --set accessKey=NAME (%w)",
		strings.Join(options.addresses, ", "), r.Profile.System, d.port, err)
}
