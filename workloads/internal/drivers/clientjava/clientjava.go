// Package clientjava is the driver for Apache's Java clients: rocketmq-client for the remoting protocol, and
// rocketmq-client-java for gRPC. It measures what a Java application gets, so the clients keep their defaults, retries
// included, unless the workload or the user says otherwise.
//
// The clients run in one JVM, which is a child process. The directory adapter has the Java code between them and this
// package. That code only calls the client and reads the JVM's clock; the schedule and the handlers stay in Go. It is
// compiled on first use against the jars that the user has chosen (install.go). The two sides exchange frames over a pair of
// pipes (frames.go).
//
// Invariants:
//   - Each producer and consumer is a client instance of its own, with its own connections, routes and timers.
//   - A send is a synchronous call in a thread of its own, as in an application's request handler.
//   - Results and deliveries have the times at which they happened in the JVM. The way back through the pipe is not in them.
//   - The JVM is part of the generator (driver.Subprocess). If it fails, sends are abandoned, and no error of the target
//     is reported.
//
// All exported types are safe for concurrent use. One goroutine reads the JVM's frames, and calls ProducerConfig.Done.
package clientjava

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/internal/i18n"
	"rmqbench/profiles/target"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/grpcapi"
	"rmqbench/workloads/internal/drivers/rocketmq"
)

// Name is what the driver is called on the command line.
const Name = "client-java"

// Spec describes the driver.
var Spec = driver.Spec{
	Name:       Name,
	Systems:    []string{"rocketmq"},
	Protocols:  []driver.Protocol{driver.Remoting, driver.GRPC},
	ClientKeys: suggestedKeys,
	Describe:   describe,
	Inspect:    inspect,
	Install:    installAndCheck,
	New:        New,
}

// New returns a driver, which the caller must close. The JVM starts when it is first needed.
func New(o driver.Options) (driver.Driver, error) {
	config, err := parseConfig(o)
	if err != nil {
		return nil, err
	}

	d := &subprocess{options: o, config: config, addresses: rocketmq.NewNameServerList(o.Addresses, o.FetchAddresses, o.Log)}
	if o.Protocol != driver.GRPC {
		d.nameOf = func(name string) string { return name }
		return remotingDriver{subprocess: d}, nil
	}

	proxies, err := grpcapi.New(o)
	if err != nil {
		return nil, err
	}
	d.nameOf = func(name string) string { return proxies.Resource(name).GetName() }
	return grpcDriver{subprocess: d, Proxies: proxies}, nil
}

type remotingDriver struct {
	*subprocess
	rocketmq.Explainer
}

// grpcDriver leaves the checks before a load to Proxies, which needs no JVM.
type grpcDriver struct {
	*subprocess
	*grpcapi.Proxies
}

func (d grpcDriver) ReportErrors(report func(driver.ClientError)) { d.subprocess.ReportErrors(report) }

func (d grpcDriver) Close() error { return errors.Join(d.subprocess.Close(), d.Proxies.Close()) }

// subprocess is what the drivers of both protocols have in common.
type subprocess struct {
	options   driver.Options
	config    config
	addresses *rocketmq.NameServerList // a client keeps those that it has started with
	nameOf    func(string) string      // returns a topic or group as the client has to name it

	report   atomic.Pointer[func(driver.ClientError)]
	starting sync.Mutex
	jvm      atomic.Pointer[jvm]
}

var _ driver.Subprocess = (*subprocess)(nil)

// runningJVM returns the JVM, and starts it if this is the first call that succeeds.
func (d *subprocess) runningJVM(ctx context.Context) (*jvm, error) {
	d.starting.Lock()
	defer d.starting.Unlock()

	if running := d.jvm.Load(); running != nil {
		return running, nil
	}

	installed, err := install(ctx, d.config, func(note i18n.Message) { d.options.Log.Info(note.String()) })
	if err != nil {
		return nil, err
	}
	started, err := startJVM(ctx, installed, d.reportError)
	if err != nil {
		return nil, err
	}

	d.jvm.Store(started)
	return started, nil
}

// targetClients returns what starts clients of the run's target.
func (d *subprocess) targetClients(ctx context.Context) (*clients, error) {
	running, err := d.runningJVM(ctx)
	if err != nil {
		return nil, err
	}

	d.addresses.Refresh(ctx)
	target := d.connection()
	target.addresses = strings.Join(d.addresses.Addresses(), ";")
	if target.tlsFiles, err = tlsFilesForJVM(d.options.TLSFiles); err != nil {
		return nil, err
	}
	return &clients{jvm: running, target: target, namespace: d.options.Namespace, settings: d.config.settings, nameOf: d.nameOf}, nil
}

// tlsFilesForJVM sets KeyPEM, because the JVM gets the key through its pipe. It makes the other
// paths absolute, because the JVM has another working directory.
func tlsFilesForJVM(files driver.TLSFiles) (_ driver.TLSFiles, err error) {
	files.KeyPEM, err = target.Access{Key: files.Key, KeyPEM: files.KeyPEM}.ReadKey()
	for _, path := range []*string{&files.CA, &files.Cert} {
		if *path != "" && err == nil {
			*path, err = filepath.Abs(*path)
		}
	}
	return files, err
}

// connection returns how clients sign and encrypt, without the addresses and files of a particular cluster.
func (d *subprocess) connection() connection {
	return connection{accessKey: d.options.User, secretKey: d.options.Password, useTLS: d.options.TLS != nil}
}

// NewProducer implements driver.Driver.
func (d *subprocess) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	c, err := d.targetClients(ctx)
	if err != nil {
		return nil, err
	}
	return c.startProducer(ctx, cfg)
}

// NewConsumer implements driver.Driver.
func (d *subprocess) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	c, err := d.targetClients(ctx)
	if err != nil {
		return nil, err
	}

	if cfg.Mode == driver.Pop && d.options.Protocol != driver.GRPC {
		if err := enablePop(ctx, d.options, &cfg); err != nil {
			return nil, err
		}
	}
	return c.startConsumer(ctx, cfg)
}

// RoutePollInterval implements driver.RoutePoller.
func (d *subprocess) RoutePollInterval() time.Duration { return d.config.routePollInterval }

// ReportErrors implements driver.ErrorReporter. The adapter sees only the errors with which a server responds.
func (d *subprocess) ReportErrors(report func(driver.ClientError)) { d.report.Store(&report) }

func (d *subprocess) reportError(err driver.ClientError) {
	if report := d.report.Load(); report != nil {
		(*report)(err)
	}
}

// Status implements driver.Subprocess.
func (d *subprocess) Status() driver.ProcessStatus { return d.jvm.Load().status() }

// TakePauses implements driver.Subprocess.
func (d *subprocess) TakePauses() []time.Duration { return d.jvm.Load().takePauses() }

// Close ends the JVM.
func (d *subprocess) Close() error {
	d.starting.Lock()
	defer d.starting.Unlock()

	if running := d.jvm.Load(); running != nil {
		return running.close()
	}
	return nil
}

// clients starts the producers and consumers of one cluster in a JVM.
type clients struct {
	jvm       *jvm
	target    connection
	namespace string
	settings  map[string]string // the user's
	nameOf    func(string) string
}

// newSpec returns the part of a clientSpec that producers and consumers have in common.
func (c *clients) newSpec(instance, group string, topics []string) clientSpec {
	spec := clientSpec{
		id:         c.jvm.newID(),
		connection: c.target,
		instance:   instance,
		group:      c.nameOf(group),
		ofWorkload: map[string]string{},
		ofUser:     c.settings,
	}
	for _, topic := range topics {
		spec.topics = append(spec.topics, c.nameOf(topic))
	}

	// The remoting client only puts the namespace in front of each name, and the names have that prefix already.
	if c.namespace != "" && c.jvm.isGRPC() {
		spec.ofWorkload["namespace"] = c.namespace
	}
	return spec
}
