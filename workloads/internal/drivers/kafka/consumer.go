package kafka

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"time"
	"unsafe"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

const (
	maxPollRecords = 500                    // as in Kafka's Java client
	fetchMaxWait   = 500 * time.Millisecond // likewise
	// heartbeatInterval bounds how late a member learns of a rebalance or a rewind.
	heartbeatInterval = 500 * time.Millisecond
	rejoinDelay       = time.Second // in which a rewind can commit; see Admin.evictMembers
	commitInterval    = time.Second
	requestTimeout    = 3 * time.Second // as that of a send; the client's 10 s would prolong the outage of a frozen broker
)

// consumer is Kafka's poll loop: it handles the records of a poll on Threads goroutines, marks them for the next
// commit, and only then polls again or lets the group rebalance. So it never commits a record that is in progress.
type consumer struct {
	d        *Driver
	cfg      driver.ConsumerConfig
	client   *kgo.Client
	tags     []string        // nil: all
	selector driver.Selector // nil: all
	ready    chan struct{}
	stop     context.CancelFunc // ends the poll loop
	abort    context.CancelFunc // ends the client's requests
	stopped  chan struct{}
}

// NewConsumer connects and begins to join the group.
func (d *Driver) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (_ driver.Consumer, err error) {
	c := &consumer{d: d, cfg: cfg, tags: workloads.SelectedTags(cfg.Tags), ready: make(chan struct{}), stopped: make(chan struct{})}
	if cfg.SQL != "" {
		if c.selector, err = d.CompileSQL(cfg.SQL); err != nil {
			return nil, err
		}
	}

	requests, abort := context.WithCancel(context.Background())
	c.abort = abort
	if c.client, err = d.newClient(append(c.options(), kgo.WithContext(requests))...); err != nil {
		return nil, err
	}
	if err := c.client.Ping(ctx); err != nil {
		c.client.Close()
		return nil, wrapCause(err)
	}

	ctx, c.stop = context.WithCancel(requests)
	go c.poll(ctx)
	return c, nil
}

func (c *consumer) options() []kgo.Opt {
	start := kgo.NewOffset().AtStart()
	if c.cfg.FromLast { // not AtEnd, which the client would resolve only after Ready
		start = kgo.NewOffset().AfterMilli(time.Now().UnixMilli() + 1)
	}

	options := []kgo.Opt{
		kgo.ClientID(cmp.Or(c.cfg.Instance, Name)), kgo.ConsumeTopics(c.cfg.Topics()...), kgo.ConsumeStartOffset(start),
		kgo.FetchMaxWait(fetchMaxWait), kgo.RequestTimeoutOverhead(requestTimeout),
	}
	if c.cfg.Broadcast {
		close(c.ready)
		return options
	}

	var assigned sync.Once
	return append(options, kgo.ConsumerGroup(c.cfg.Group), kgo.HeartbeatInterval(heartbeatInterval),
		kgo.Balancers(kgo.StickyBalancer()), // an eager one, so that the first assignment is complete
		kgo.WithHooks(c), kgo.BlockRebalanceOnPoll(), kgo.AutoCommitMarks(), kgo.AutoCommitInterval(commitInterval),
		kgo.OnPartitionsAssigned(func(context.Context, *kgo.Client, map[string][]int32) { assigned.Do(func() { close(c.ready) }) }),
		kgo.AutoCommitCallback(func(_ *kgo.Client, _ *kmsg.OffsetCommitRequest, _ *kmsg.OffsetCommitResponse, err error) {
			c.report(driver.OpCommit, err)
		}))
}

// OnGroupManageError implements kgo.HookGroupManageError. An evicted member leaves the group empty for a while.
func (*consumer) OnGroupManageError(err error) {
	if errors.Is(err, kerr.UnknownMemberID) {
		time.Sleep(rejoinDelay)
	}
}

func (c *consumer) report(op driver.Op, err error) {
	if !errors.Is(err, context.Canceled) && !errors.Is(err, kgo.ErrClientClosed) && !errors.Is(err, kerr.UnknownMemberID) {
		c.d.Report(op, err)
	}
}

// task is a record of a poll.
type task struct {
	record   *kgo.Record
	received driver.Received
	done     bool // handled, or not selected
}

func (c *consumer) poll(ctx context.Context) {
	defer close(c.stopped)

	var pending sync.WaitGroup
	batch := cmp.Or(c.cfg.PullBatch, max(maxPollRecords, c.cfg.Threads))
	handlers := othersystem.StartHandlers(context.Background(), &c.cfg, batch, func(t *task) {
		defer pending.Done()
		t.done = othersystem.HandleInPlace(ctx, &c.cfg, &t.received)
	})
	defer handlers.Stop()

	tasks := make([]task, 0, batch) // it must not grow, because handlers get pointers into it
	for ctx.Err() == nil {
		tasks = tasks[:0]
		fetches := c.client.PollRecords(ctx, batch)
		fetches.EachError(func(_ string, _ int32, err error) { c.report(driver.OpPull, err) })

		for r := range fetches.RecordsAll() {
			tasks = append(tasks, task{record: r, received: toReceived(r)})
			t := &tasks[len(tasks)-1]
			t.done = !c.selects(t)
			if !t.done {
				pending.Add(1)
				handlers.Add(r.Partition, t)
			}
		}

		pending.Wait()
		c.markHandled(tasks)
		c.client.AllowRebalance()
	}
}

func toReceived(r *kgo.Record) driver.Received {
	m := driver.Received{
		Topic:      r.Topic,
		Key:        string(r.Key),
		Broker:     othersystem.Broker,
		Queue:      r.Partition,
		Offset:     r.Offset,
		Stored:     r.Timestamp,
		Body:       r.Value,
		Properties: (*headers)(&r.Headers),
	}

	for _, h := range r.Headers {
		switch h.Key {
		case othersystem.TagProperty:
			m.Tag = string(h.Value)
		case driver.IdentityProperty:
			m.Identity = string(h.Value)
		}
	}

	return m
}

// headers implements driver.Properties.
type headers []kgo.RecordHeader

func (h *headers) Lookup(name string) (string, bool) {
	for _, header := range *h {
		if header.Key == name {
			return unsafe.String(unsafe.SliceData(header.Value), len(header.Value)), true
		}
	}
	return "", false
}

func (c *consumer) selects(t *task) bool {
	if c.selector == nil {
		return c.tags == nil || slices.Contains(c.tags, t.received.Tag)
	}
	properties := make([]driver.Property, len(t.record.Headers))
	for i, h := range t.record.Headers {
		properties[i] = driver.Property{Name: h.Key, Value: string(h.Value)}
	}
	return c.selector.Match(t.received.Tag, properties)
}

// markHandled marks the records of each partition up to the first that is not done. A poll returns them together.
func (c *consumer) markHandled(tasks []task) {
	var last []*kgo.Record
	complete := false // all records of the current partition so far are done
	for i := range tasks {
		r := tasks[i].record
		begins := i == 0 || r.Partition != tasks[i-1].record.Partition || r.Topic != tasks[i-1].record.Topic
		complete = (complete || begins) && tasks[i].done
		if complete && begins {
			last = append(last, r)
		} else if complete {
			last[len(last)-1] = r
		}
	}

	c.client.MarkCommitRecords(last...)
}

func (c *consumer) Ready() <-chan struct{} { return c.ready }

func (c *consumer) Close(ctx context.Context) error {
	defer c.client.CloseAllowingRebalance()
	defer c.abort()

	c.stop()

	select {
	case <-c.stopped:
	case <-ctx.Done():
		return context.Cause(ctx)
	}

	if c.cfg.Broadcast {
		return nil
	}
	return cmp.Or(c.client.CommitMarkedOffsets(ctx), c.client.LeaveGroupContext(ctx))
}
