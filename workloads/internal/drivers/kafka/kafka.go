// Package kafka is the driver for Apache Kafka, on github.com/twmb/franz-go.
//
// A queue is a partition, and a consumer group is one of the classic protocol. A broadcasting member reads all
// partitions without a group. Tags and properties are headers. Kafka has no filters, and only its share groups redeliver
// single messages, so consumers do both themselves. Leadership moves, so all partitions are reported as of one broker.
//
// The client options of a profile are acks (all or 1), linger (0s), retries (0), compression (none, gzip, snappy, lz4
// or zstd) and sasl (PLAIN, SCRAM-SHA-256 or SCRAM-SHA-512). The first value of each is the default.
package kafka

import (
	"errors"
	"maps"
	"slices"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl"
	"github.com/twmb/franz-go/pkg/sasl/plain"
	"github.com/twmb/franz-go/pkg/sasl/scram"

	"rmqbench/internal/i18n"
	"rmqbench/internal/secret"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

// Name is the driver's name on the command line.
const Name = "kafka"

// Spec describes the driver.
var Spec = driver.Spec{
	Name:       Name,
	Systems:    []string{"kafka"},
	ClientKeys: []string{"acks", "linger", "retries", "compression", "sasl"},
	Describe:   Describe,
	New:        New,
	NewAdmin:   NewAdmin,
	Port:       9092,
}

// backoff replaces the client's pauses of up to 5 s, which would be measured as part of an outage.
const backoff = 100 * time.Millisecond

// Describe returns what the driver supports, or an error about a client option.
func Describe(o driver.Options) (driver.Capabilities, error) {
	_, err := newConfig(o)
	return driver.Capabilities{
		Provider:    i18n.Sprintf("the driver %s", Name),
		Unsupported: unsupported,
		InClient:    inClient,
		CheckLimits: checkLimits,
	}, err
}

func checkLimits(plan *workloads.Plan) error {
	for _, p := range plan.Producers {
		if p.Timeout < 3*minTimeout { // see producerOptions
			return i18n.Errorf("producer group %s: the driver %s needs a `timeout` of at least %s", p.Name, Name, 3*minTimeout)
		}
	}
	return nil
}

func unsupported(f workloads.Feature) i18n.Message {
	switch f {
	case workloads.DelayLevels, workloads.Timers:
		return i18n.Sprintf("Kafka has no delayed messages")
	case workloads.Transactions:
		return i18n.Sprintf("Kafka's transactions have no half messages that the broker checks")
	case workloads.Requests:
		return i18n.Sprintf("Kafka has no replies")
	case workloads.Priorities:
		return i18n.Sprintf("Kafka has no priorities")
	case workloads.PopMode:
		return i18n.Sprintf("it does not use Kafka's share groups; use another mode")
	}

	return i18n.None
}

func inClient(f workloads.Feature) bool {
	return f == workloads.TagFilters || f == workloads.SQLFilters || f == workloads.Redelivery
}

var codecs = map[string]kgo.CompressionCodec{
	"none": kgo.NoCompression(), "gzip": kgo.GzipCompression(), "snappy": kgo.SnappyCompression(),
	"lz4": kgo.Lz4Compression(), "zstd": kgo.ZstdCompression(),
}

// config is what all clients of a driver or an Admin have in common.
type config struct {
	driver.Options
	leaderAck  bool
	linger     time.Duration
	retries    int
	codec      kgo.CompressionCodec
	mechanisms []sasl.Mechanism
}

func newConfig(o driver.Options) (*config, error) {
	user := scram.Auth{User: o.User, Pass: o.Password}
	c := &config{
		Options: o,
		codec:   kgo.NoCompression(),
		mechanisms: []sasl.Mechanism{
			plain.Auth{User: o.User, Pass: o.Password}.AsMechanism(), user.AsSha256Mechanism(), user.AsSha512Mechanism(),
		},
	}

	for _, key := range slices.Sorted(maps.Keys(o.Client)) {
		if !c.setOption(key, o.Client[key]) {
			return nil, i18n.Errorf(
				"client: the driver %s has no option %s: %s; it has acks (all, 1), linger (up to 1m), retries (a number), "+
					"compression (none, gzip, snappy, lz4, zstd) and sasl (PLAIN, SCRAM-SHA-256, SCRAM-SHA-512)",
				Name, key, secret.ConcealValue(key, o.Client[key]))
		}
	}

	return c, nil
}

// setOption reports whether the option exists and its value is valid.
func (c *config) setOption(key, value string) (ok bool) {
	var err error
	switch key {
	case "acks":
		c.leaderAck = value == "1"
		ok = c.leaderAck || value == "all"
	case "linger":
		c.linger, err = time.ParseDuration(value)
		ok = c.linger >= 0 && c.linger <= time.Minute
	case "retries":
		c.retries, err = strconv.Atoi(value)
		ok = c.retries >= 0
	case "compression":
		c.codec, ok = codecs[value]
	case "sasl":
		c.mechanisms = slices.DeleteFunc(c.mechanisms, func(m sasl.Mechanism) bool { return m.Name() != value })
		ok = len(c.mechanisms) > 0
	}

	return ok && err == nil
}

func (c *config) newClient(options ...kgo.Opt) (*kgo.Client, error) {
	options = append(options, kgo.SeedBrokers(c.Addresses...), kgo.DialTLSConfig(c.TLS), kgo.DisableClientMetrics(),
		kgo.MetadataMinAge(backoff), kgo.RetryBackoffFn(func(int) time.Duration { return backoff }))
	if c.User != "" {
		options = append(options, kgo.SASL(c.mechanisms[0])) // a broker that refuses one closes the connection
	}
	return kgo.NewClient(options...)
}

// wrapCause adds the cause that package driver has for an error, if any.
func wrapCause(err error) error {
	isAny := func(all ...error) bool {
		return slices.ContainsFunc(all, func(e error) bool { return errors.Is(err, e) })
	}
	switch {
	case isAny(kerr.SaslAuthenticationFailed, kerr.UnsupportedSaslMechanism, kerr.IllegalSaslState):
		return i18n.Errorf("%w: %w", driver.ErrUnauthenticated, err)
	case isAny(kerr.TopicAuthorizationFailed, kerr.GroupAuthorizationFailed, kerr.ClusterAuthorizationFailed):
		return i18n.Errorf("%w: %w", driver.ErrForbidden, err)
	}

	return err
}

// Driver makes producers and consumers, each of which is a client with its own connections.
type Driver struct {
	*config
	othersystem.Errors
}

// New returns a driver. It does no I/O.
func New(o driver.Options) (driver.Driver, error) {
	c, err := newConfig(o)
	return &Driver{config: c}, err
}

// Close does nothing, because the driver has no connections of its own.
func (*Driver) Close() error { return nil }
