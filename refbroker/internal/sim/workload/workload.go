// Package workload runs the clients of a simulation, and records their history.
//
// The clients are those of the production driver wire. Producers send every kind of message to one topic, and each
// consumer group has to receive all of it. The history is taken from the clients' connections (tap.go), so it has what
// each broker said, even if the driver did not wait for it or does not pass it on.
//
// A Workload writes the Ops, Replicas, End and Config.Subscriptions of its history, and reads Config.Nodes. The caller
// may write the other fields meanwhile.
package workload

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"rmqbench/refbroker/admin"
	"rmqbench/refbroker/internal/sim/history"
	"rmqbench/refbroker/internal/task"
	"rmqbench/refbroker/internal/vnet"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// Topic is the topic of all messages.
const Topic = "sim"

// retryPause is how long a client waits before it repeats a step that has failed.
const retryPause = 200 * time.Millisecond

// Mix says what the clients do.
type Mix struct {
	Kinds         []Kind // each host has a sender for each
	Groups        []Group
	Members       int           // of each group, on different hosts
	Queues        int           // of the topic on each broker name
	SendInterval  time.Duration // the mean pause of a sender
	SendTimeout   time.Duration
	PullBackoff   time.Duration `json:",omitempty"` // 0: the driver's default
	InvisibleTime time.Duration // of popped messages
	FailRate      float64       // the share of first deliveries that a consumer does not process
}

// DrawMix returns a light load with a random subset of the kinds of messages and of the groups.
func DrawMix(r *rand.Rand) Mix {
	m := Mix{
		Kinds:         drawSubset(r, Plain, Batch, Ordered, Timer, Delayed, Transactional),
		Groups:        drawSubset(r, Push, Pull, Orderly, Pop),
		Members:       1 + r.IntN(2),
		Queues:        1 + r.IntN(2),
		SendTimeout:   time.Duration(1+r.IntN(3)) * time.Second,
		InvisibleTime: time.Duration(2+r.IntN(4)) * time.Second,
		FailRate:      []float64{0, 0.02, 0.1}[r.IntN(3)],
	}

	m.SendInterval = time.Duration(len(m.Kinds)*(200+r.IntN(400))) * time.Millisecond
	if r.IntN(8) > 0 { // with the default, retries during outages take much of the CPU time of a run
		m.PullBackoff = time.Duration(100+r.IntN(200)) * time.Millisecond
	}
	return m
}

// drawSubset returns at least one of the values, and more often few than many.
func drawSubset[T any](r *rand.Rand, all ...T) []T {
	r.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all[:1+min(r.IntN(len(all)), r.IntN(len(all)+1))]
}

// Host is a machine that runs clients. Its clock is the true one.
type Host struct {
	Name    string
	Network vnet.Network
}

// Config has the dependencies of a Workload. Brokers need messageDelayLevel=DelayLevels and slaveReadEnable=true.
type Config struct {
	Seed        uint64
	Mix         Mix
	NameServers []string
	Hosts       []Host
	Operator    vnet.Network // of a host that no fault hits: it creates the topic, and reads offsets and replicas
	History     *history.History
	Origin      time.Time // when history.Time is 0
	Log         *slog.Logger
}

// Workload is the running clients.
type Workload struct {
	Config
	brokers []history.Node
	admin   *wire.Admin      // the operator's, recorded
	direct  *remoting.Client // the operator's, not recorded
	drivers []*wire.Driver

	ctx         context.Context // ends with Close
	cancel      context.CancelFunc
	stopSending chan struct{}
	draining    atomic.Bool // consumers no longer fail
	clients     sync.WaitGroup

	mu      sync.Mutex                 // guards these fields and History.Ops
	sent    []history.Message          // what its sender knows of each message, at ID-1
	handles map[string]history.Message // by the names that requests use: UNIQ_KEY, offset message id, POP handle
	drained bool                       // the replicas have been read for the last time
}

// Start waits until the cluster is up, creates the topic and the groups, and starts the clients. ctx limits the wait.
func Start(ctx context.Context, cfg Config) (*Workload, error) {
	w := &Workload{
		Config:      cfg,
		stopSending: make(chan struct{}),
		handles:     map[string]history.Message{},
		brokers:     slices.DeleteFunc(slices.Clone(cfg.History.Config.Nodes), func(n history.Node) bool { return n.Broker == "" }),
		direct:      remoting.NewClient(remoting.ClientOptions{Network: cfg.Operator, Log: cfg.Log, Encoding: protocol.Binary}),
	}

	w.ctx, w.cancel = context.WithCancel(context.Background())
	if err := w.start(ctx); err != nil {
		w.Close()
		return nil, fmt.Errorf("start the workload: %w", err)
	}
	return w, nil
}

func (w *Workload) start(ctx context.Context) (err error) {
	if w.admin, err = wire.NewAdmin(w.driverOptions(Host{"operator", w.Operator})); err != nil {
		return err
	}

	for _, step := range []func(context.Context) error{w.checkMasters, w.provision} {
		if err := retry(ctx, step); err != nil {
			return err
		}
	}

	for _, host := range w.Hosts {
		d, err := wire.New(w.driverOptions(host))
		if err != nil {
			return err
		}
		w.drivers = append(w.drivers, d)
		w.clients.Go(func() { w.runProducer(d, host.Name) })
	}

	for i, g := range w.Mix.Groups {
		w.History.Config.Subscriptions = append(w.History.Config.Subscriptions,
			history.Subscription{Group: string(g), Topic: Topic, Orderly: g == Orderly})
		for member := range min(w.Mix.Members, len(w.Hosts)) {
			host := (i + member) % len(w.Hosts)
			w.clients.Go(func() { w.runMember(w.drivers[host], w.Hosts[host].Name, g) })
		}
	}

	w.clients.Go(func() { task.Every(w.ctx.Done(), offsetInterval, w.queryOffsets) })
	return nil
}

func (w *Workload) driverOptions(h Host) wire.Options {
	return wire.Options{
		NameServers: w.NameServers,
		Network:     tap{h.Network, w, h.Name},
		Log:         w.Log.With("node", h.Name),
		PullBackoff: w.Mix.PullBackoff,
	}
}

// checkMasters returns an error unless every name server knows a master of every broker name.
func (w *Workload) checkMasters(ctx context.Context) error {
	for _, addr := range w.NameServers {
		info, err := admin.At(w.direct, addr).ClusterInfo(ctx)
		if err != nil {
			return err
		}

		for _, n := range w.brokers {
			if info.BrokerAddrTable[n.Broker].BrokerAddrs[protocol.MasterID] == "" {
				return fmt.Errorf("name server %s knows no master of %s", addr, n.Broker)
			}
		}
	}

	return nil
}

// provision creates the groups and the topic. It returns an error until the slaves have copied the topic too, because
// RocketMQ does not promise that it survives a failover before that.
func (w *Workload) provision(ctx context.Context) error {
	for _, g := range w.Mix.Groups {
		if _, err := w.admin.CreateGroup(ctx, driver.GroupConfig{Name: string(g), Orderly: g == Orderly}); err != nil {
			return err
		}
	}

	if _, err := w.admin.CreateTopic(ctx, Topic, w.Mix.Queues, ""); err != nil {
		return err
	}

	return retry(ctx, func(ctx context.Context) error {
		for _, n := range w.brokers {
			if _, err := admin.At(w.direct, n.Addr).TopicConfig(ctx, Topic); err != nil {
				return err
			}
		}
		return nil
	})
}

// retry calls step until it succeeds or ctx ends.
func retry(ctx context.Context, step func(context.Context) error) error {
	for {
		err := step(ctx)
		if err == nil {
			return nil
		}
		if !task.Sleep(ctx.Done(), retryPause) {
			return errors.Join(err, ctx.Err())
		}
	}
}

// Close stops all clients. The history is complete when it returns.
func (w *Workload) Close() {
	w.cancel()
	w.clients.Wait()

	for _, d := range w.drivers {
		_ = d.Close() // the run is over
	}

	if w.admin != nil {
		_ = w.admin.Close()
	}

	w.direct.Close()
}

func (w *Workload) now() history.Time { return time.Since(w.Origin) }

// newRand returns the random stream of one client.
func (w *Workload) newRand(name string) *rand.Rand {
	return rand.New(rand.NewPCG(w.Seed, uint64(protocol.JavaHash(name))))
}

// drawDuration returns a duration below limit.
func drawDuration(r *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(r.Int64N(int64(limit)))
}
