// Package clientgo drives a target through the official client
// github.com/apache/rocketmq-client-go/v2: it measures what an application
// written in Go sees.
//
// The driver keeps side effects of the client out of the measurement, or makes them
// visible:
//   - Each producer and consumer has its own client instance. So they share no socket, and
//     none waits for a lock that another holds while it connects.
//   - There are no retries. A send that times out has an unknown result, because the client
//     does not report it when a connection drops.
//   - There is no compression.
//   - Sends are synchronous, on a bounded number of workers: the client's asynchronous send
//     starts two goroutines per message, without a bound. Requests are asynchronous in any
//     case, and wait on the same workers.
//   - The size of pull batches is set explicitly, and messages are consumed one by one.
//   - The driver bounds the number of handlers. The client has a separate bound for each
//     topic, and none for orderly consumers.
//
// # Delays of the client
//
// The following times come from the client itself and are part of the measurement. The
// client's names for them are in brackets.
//
// All consumers: a pull that fails leaves its queue alone for 3 s
// (_PullDelayTimeWhenError); offsets reach the broker every 5 s, first after
// 10 s (_PersistOffsetInterval), and at Close; queues are rebalanced when the broker
// announces a new member, and every 20 s (_RebalanceInterval); the client asks for
// routes every 30 s (_PullNameServerInterval). So if the retry topic of a group does not
// exist when a member starts, retries take up to 50 s: create %RETRY%<group> before. A
// push consumer pauses for 50 ms when 1,024
// messages of a queue wait or they span 1,000 offsets (_PullDelayTimeWhenFlowControl).
//
// Orderly: a member pulls a new queue once before it knows that it has the lock, and
// then pauses for 3 s; locks are first renewed after 1 s, then every 20 s
// (RebalanceLockInterval). A member that loses a queue to another does not unlock it.
// The other gets it after the lock has expired at the broker (60 s by default) and
// queues are rebalanced, so after 60 to 80 s, and Ready waits for that. The client
// checks an empty queue every 10 ms. A failed message is tried again at once:
// SuspendCurrentQueueTimeMillis is -1.
//
// In every mode, when a member loses a queue to another, the client forgets all offsets
// of its other queues that it has not committed yet (removeUnnecessaryMessageQueue).
// Messages of up to the last 5 s are then handled again, and a queue without new
// messages keeps a lag.
//
// Rewind while members run, if the broker tells the members (request 220, with
// useServerSideResetOffset=false): a push consumer is suspended and sleeps 10 s
// (ResetOffset), and pulls of other queues that return meanwhile pause for 30 s
// (_PullDelayTimeWhenSuspend); a pull consumer does nothing, and later overwrites the
// new offsets with its own. If the broker moves the offset itself, which is the
// default, members learn of it from the next answer to a pull (with Java's broker up to
// 20 s later), drop the queue, sleep 10 s (PullOffsetIllegal), and take the queue again
// at the next rebalance: 30 to 50 s in all.
//
// FromLast is ConsumeFromLastOffset. While the first message of a queue is still in
// memory, brokers tell a new group to begin at offset 0, and the client does so. If
// that matters, set the group to the end before. Broadcast consumers do begin at the
// end.
//
// Pull: when one message of a fetch fails, all messages of the fetch come again.
// Broadcast: a failed message is not tried again.
//
// Requests: each asks the name server for the route first (CheckTopicRouteHasTopic),
// which is part of its time. Requests and transactions: a broker knows a producer from
// its heartbeat, which comes a second after the start (for requests the driver makes it
// come at once) and then every 30 s (_HeartbeatBrokerInterval). After a restart of the
// broker, replies and checks are lost until the next heartbeat.
//
// Some goroutines of the client survive its shutdown, and the driver cannot end them:
// five for each instance for up to 20 s; those that sleep, until they wake up; the
// reader of the connection to the name server, until the name server closes it; some
// eleven for each consumer, which keep statistics, until the end of the hour or the
// month; one for a push consumer, for 15 min (ConsumeTimeout); one for a transaction
// producer, for ever.
package clientgo

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math"
	"net"
	"strconv"
	"sync"

	"github.com/apache/rocketmq-client-go/v2/primitive"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/rocketmq"
)

// Options configure a Driver. NameServers is required.
type Options struct {
	NameServers []string     // host:port
	Log         *slog.Logger // the client's own log goes there, at level debug

	AccessKey, SecretKey string // for a target with access control, else empty
	TLS                  bool   // the client does not check certificates
}

// Name is what the driver is called on the command line.
const Name = "client-go"

const neverCompress = math.MaxInt

const noPop = "client-go has no POP consumer; use the driver wire, or push consumers"

// Capabilities declares that the driver supports every feature except POP consumers.
var Capabilities = driver.Capabilities{Provider: "the driver " + Name, Unsupported: func(f workloads.Feature) string {
	if f == workloads.PopMode {
		return noPop
	}
	return ""
}}

// Driver makes producers and consumers of the official Go client.
type Driver struct {
	rocketmq.Protocol

	names []string // ip:port, the only form that the client takes
	log   *slog.Logger
	keys  primitive.Credentials // empty without access control

	mu           sync.Mutex
	broadcasters map[broadcaster]bool // whose offsets are on disk
}

var _ driver.Driver = (*Driver)(nil)

// New returns a driver. It looks up host names now, because the client takes only
// addresses. All clients of a process share the log and the choice of TLS: those of the
// last New count.
func New(opts Options) (*Driver, error) {
	if len(opts.NameServers) == 0 {
		return nil, errors.New("client-go: no name server given")
	}
	d := &Driver{
		log: opts.Log, keys: primitive.Credentials{AccessKey: opts.AccessKey, SecretKey: opts.SecretKey}, broadcasters: map[broadcaster]bool{},
	}
	for _, a := range opts.NameServers {
		addr, err := resolve(a)
		if err != nil {
			return nil, fmt.Errorf("client-go: name server %q: %w", a, err)
		}
		d.names = append(d.names, addr)
	}
	if d.log == nil {
		d.log = slog.Default()
	}
	setLog(d.log)
	setTLS(opts.TLS)
	return d, nil
}

// resolve makes ip:port of host:port.
func resolve(addr string) (string, error) {
	host, port, err := net.SplitHostPort(addr)
	if err != nil {
		return "", err
	}
	if n, err := strconv.Atoi(port); err != nil || n < 1 || n > math.MaxUint16 {
		return "", fmt.Errorf("port %q is not one", port)
	}
	if net.ParseIP(host) != nil {
		return addr, nil
	}
	ips, err := net.DefaultResolver.LookupIP(context.Background(), "ip4", host)
	if err != nil {
		return "", err
	}
	return net.JoinHostPort(ips[0].String(), port), nil
}

// resolver passes the addresses to the client, which copies them.
func (d *Driver) resolver() primitive.NsResolver {
	return primitive.NewPassthroughResolver(append([]string(nil), d.names...))
}
