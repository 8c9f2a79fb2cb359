package kafka

import (
	"cmp"
	"context"
	"errors"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/othersystem"
)

const (
	minTimeout     = 100 * time.Millisecond // of the client
	maxBatchBytes  = 1_000_000              // within the brokers' default limit
	recordOverhead = 64 << 10               // room for the key and the headers
	batchLinger    = time.Second            // see endsLinger
	maxRequests    = 5                      // Java: max.in.flight.requests.per.connection
)

var workloadCodecs = map[workloads.Compression]string{workloads.Zlib: "gzip", workloads.LZ4: "lz4", workloads.Zstd: "zstd"}

// producer has up to maxRequests in flight to each broker. The next request takes all messages that have arrived meanwhile.
type producer struct {
	cfg        driver.ProducerConfig
	client     *kgo.Client
	retries    bool
	endsLinger bool         // see config.endsLinger
	topics     []roundRobin // by Message.TopicIndex
	writes     atomic.Int64 // produce requests so far
}

type roundRobin struct {
	partitions uint32
	next       atomic.Uint32
	pipelines  []pipeline // by partition
}

// pipeline tells whether a refusal is a send's own. When a broker refuses a request, the client fails all sends of the
// partition with that error, including those in later requests, which the broker may have stored. It then has only one
// request of the partition in flight until one succeeds. Only send.complete uses a pipeline, so it needs no lock.
type pipeline struct {
	open     bool      // the last response was a success
	closedAt time.Time // sends that began before may have been in a later request
}

// recordRefusal records that s failed with a refusal, and reports whether s is certainly not stored.
func (l *pipeline) recordRefusal(s *send) bool {
	if l.open {
		l.open = false
		l.closedAt = time.Now()
		return len(s.records) == 1 // the oldest record was in the refused request
	}
	return s.began.After(l.closedAt)
}

// NewProducer connects and looks up the partitions of the topics.
func (d *Driver) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (_ driver.Producer, err error) {
	cfg.Timeout = cmp.Or(cfg.Timeout, driver.DefaultTimeout)
	topics := cfg.Topics()
	p := &producer{cfg: cfg, retries: d.retries > 0, endsLinger: d.endsLinger(&cfg), topics: make([]roundRobin, len(topics))}
	if p.client, err = d.newClient(append(d.producerOptions(&cfg), kgo.WithHooks(p))...); err != nil {
		return nil, err
	}

	ends, err := listOffsets(ctx, kadm.NewClient(p.client).ListEndOffsets, topics...)
	if err != nil {
		p.client.Close()
		return nil, err
	}

	for i, topic := range topics {
		p.topics[i].partitions = uint32(len(ends[topic]))
		p.topics[i].pipelines = make([]pipeline, len(ends[topic]))
		p.topics[i].next.Store(uint32(cfg.Stagger * float64(p.topics[i].partitions)))
	}

	return p, nil
}

// endsLinger reports whether the producer makes the client linger, and ends the wait itself after the last message of each batch.
// Without a linger, the client would send the first messages of a batch while it is still being given the others.
func (c *config) endsLinger(cfg *driver.ProducerConfig) bool { return cfg.Batches && c.linger == 0 }

func (c *config) producerOptions(cfg *driver.ProducerConfig) []kgo.Opt {
	linger := c.linger
	if c.endsLinger(cfg) {
		linger = batchLinger
	}

	options := []kgo.Opt{
		kgo.ClientID(cmp.Or(cfg.Instance, Name)), kgo.RecordPartitioner(kgo.ManualPartitioner()),
		kgo.ProducerLinger(linger), kgo.RecordRetries(c.retries),
		kgo.ProducerBatchCompression(cmp.Or(codecs[workloadCodecs[cfg.Compression]], c.codec)),
		kgo.ProducerBatchMaxBytes(int32(max(maxBatchBytes, cfg.MaxSend+recordOverhead))),
		kgo.MaxBufferedRecords(1 << 30), // the caller keeps to MaxInFlight
		// The client waits for a response for the sum of the first two.
		kgo.ProduceRequestTimeout(max(minTimeout, cfg.Timeout*2/3)), kgo.RequestTimeoutOverhead(max(minTimeout, cfg.Timeout/3)),
		kgo.DialTimeout(cfg.Timeout), kgo.RecordDeliveryTimeout(max(time.Second, cfg.Timeout)),
	}

	if cfg.OneWay {
		options = append(options, kgo.RequiredAcks(kgo.NoAck()))
	} else if c.leaderAck {
		options = append(options, kgo.RequiredAcks(kgo.LeaderAck()))
	} else if c.retries > 0 { // brokers discard the copies that retries make; an idempotent client always allows maxRequests
		return append(options, kgo.AllowIdempotentProduceCancellation())
	}

	return append(options, kgo.DisableIdempotentWrite(), kgo.MaxProduceRequestsInflightPerBroker(maxRequests))
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (p *producer) OnBrokerWrite(_ kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	if key == kmsg.Produce.Int16() {
		p.writes.Add(1)
	}
}

// send is the state of a message in flight. It stays in Message.Driver, so that its memory is reused.
type send struct {
	producer *producer
	message  *driver.Message
	promise  func(*kgo.Record, error) // complete, which the client calls for one record at a time
	records  []kgo.Record
	headers  []kgo.RecordHeader
	text     []byte // the keys and the values of headers
	began    time.Time
	writes   int64 // producer.writes at that time

	stored, failed int
	err            error // the first
}

// Send produces the messages of a batch to one partition. While an earlier request is in flight, the client may still split them
// between two requests; a batch of which only a part is acknowledged has an unknown outcome.
func (p *producer) Send(m *driver.Message) {
	s, _ := m.Driver.(*send)
	if s == nil {
		s = new(send)
		m.Driver = s
		s.promise = s.complete
	}

	*s = send{
		producer: p,
		message:  m,
		promise:  s.promise,
		records:  s.records[:0],
		headers:  s.headers[:0],
		text:     s.text[:0],
		began:    time.Now(),
		writes:   p.writes.Load(),
	}

	topic := &p.topics[m.TopicIndex]
	queue := uint32(m.Queue)
	if m.Queue < 0 {
		queue = topic.next.Add(1) - 1
	}

	partition := int32(queue % topic.partitions)
	if len(m.Batch) == 0 {
		s.addRecord(partition, &driver.Item{Tag: m.Tag, Key: m.Key, Body: m.Body, Properties: m.Properties})
	}

	for i := range m.Batch {
		s.addRecord(partition, &m.Batch[i])
	}

	for i := range s.records {
		p.client.Produce(context.Background(), &s.records[i], s.promise)
	}

	if p.endsLinger {
		_ = p.client.Flush(withoutWaiting) // its only error is that of the context
	}
}

// withoutWaiting is a context that has ended. With it, Flush starts the requests and returns at once.
var withoutWaiting = func() context.Context {
	ctx, cancel := context.WithCancel(context.Background())
	cancel()
	return ctx
}()

func (s *send) addRecord(partition int32, item *driver.Item) {
	first := len(s.headers)
	if item.Tag != "" {
		s.headers = append(s.headers, kgo.RecordHeader{Key: othersystem.TagProperty, Value: s.copyText(item.Tag)})
	}

	for _, property := range item.Properties {
		s.headers = append(s.headers, kgo.RecordHeader{Key: property.Name, Value: s.copyText(property.Value)})
	}

	s.records = append(s.records, kgo.Record{
		Topic:     s.message.Topic,
		Partition: partition,
		Key:       s.copyText(item.Key),
		Value:     item.Body,
		Headers:   s.headers[first:],
		Timestamp: s.began,
	})
}

func (s *send) copyText(text string) []byte {
	if text == "" {
		return nil
	}
	s.text = append(s.text, text...)
	return s.text[len(s.text)-len(text):]
}

func (s *send) complete(last *kgo.Record, err error) {
	line := &s.producer.topics[s.message.TopicIndex].pipelines[last.Partition]
	if err == nil {
		s.stored++
		line.open = true
	} else {
		s.failed++
		s.err = cmp.Or(s.err, err)
	}

	if s.stored+s.failed < len(s.records) {
		return
	}

	result := driver.Result{Broker: othersystem.Broker, Queue: last.Partition, Offset: -1}
	if s.err != nil {
		s.producer.client.ForceMetadataRefresh() // the client looks for a new leader only if it retries
		result.Outcome, result.Code = s.classifyFailure(line)
		result.Remark = s.err.Error()
	} else if s.message.OneWay {
		result.Outcome = driver.OneWay
	} else if first := s.records[0].Offset; last.Offset == first+int64(s.stored-1) {
		result.Offset = first
	}

	s.producer.cfg.Done(s.message, result)
}

// classifyFailure returns the outcome of a failed send. Most of Kafka's retriable errors leave it unknown: a leader that
// has appended a message and is then replaced responds with NOT_LEADER_FOR_PARTITION.
func (s *send) classifyFailure(line *pipeline) (_ driver.Outcome, code int32) {
	response, responded := errors.AsType[*kerr.Error](s.err)
	if responded {
		code = int32(response.Code)
	}

	switch {
	case responded && isRefusal(response) && line.recordRefusal(s) && s.stored == 0 && !s.producer.retries:
		return driver.Rejected, code
	case errors.Is(s.err, kgo.ErrRecordRetries) && s.producer.writes.Load() == s.writes: // other errors may come during a write
		return driver.Unsent, code
	case response == kerr.RequestTimedOut || time.Since(s.began) >= s.producer.cfg.Timeout*9/10:
		return driver.Timeout, code
	}

	return driver.Broken, code
}

func isRefusal(e *kerr.Error) bool {
	return (!e.Retriable && e != kerr.UnknownServerError) || e == kerr.NotEnoughReplicas || e == kerr.UnknownTopicOrPartition
}

func (p *producer) Close(ctx context.Context) error {
	err := p.client.Flush(ctx)
	p.client.Close()
	_ = p.client.Flush(context.Background()) // until the client has failed the rest
	return err
}
