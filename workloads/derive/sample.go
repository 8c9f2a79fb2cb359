package derive

import (
	"bytes"
	"cmp"
	"context"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"rmqbench/refbroker/protocol"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers/rocketmq"
	"rmqbench/workloads/internal/payload"
)

// pullSize is the most that a broker returns for one pull by default (maxTransferCountOnMessageInMemory).
const pullSize = 32

// stretch is the messages of one pull.
type stretch struct {
	queue  *queue
	offset int64
	n      int
}

// chooseStretches returns all messages of the time range if there are at most limit, and otherwise about that many, spread evenly
// over queues and offsets. Their order is random, so that any first part of them is a fair sample too.
func chooseStretches(queues []*queue, total int64, limit int) (all []stretch) {
	gap := max(pullSize, total*pullSize/int64(limit))
	random := rand.New(rand.NewPCG(1, 1))
	for _, q := range queues {
		for from := q.begin; from < q.end; from += gap {
			// A random place in each gap gives every message the same chance, and cannot be in step with the traffic.
			at := from + pullSize*random.Int64N(gap/pullSize)
			if at < q.end {
				all = append(all, stretch{q, at, int(min(pullSize, q.end-at))})
			}
		}
	}

	random.Shuffle(len(all), func(i, j int) { all[i], all[j] = all[j], all[i] })
	return all
}

// takeSample reads messages of the time range until it has about maxMessages, or maxBytes of bodies.
func (c *cluster) takeSample(ctx context.Context, t *topic, maxMessages, maxBytes int) error {
	stretches := chooseStretches(t.queues, t.messageCount(), maxMessages)
	var mu sync.Mutex
	return driver.ForEach(ctx, len(stretches), inFlight, func(ctx context.Context, i int) error {
		s := stretches[i]

		mu.Lock()
		full := t.sample.bytes >= maxBytes
		mu.Unlock()

		if full {
			return nil
		}

		return c.pullMessages(ctx, s.queue, s.offset, s.n, func(m *protocol.Message) {
			mu.Lock()
			defer mu.Unlock()
			if t.sample.bytes < maxBytes {
				t.sample.add(m, s.queue)
			}
		})
	})
}

// sample sums up some messages of a topic. Unless it keeps the messages, it has none of their bodies, keys or property values.
type sample struct {
	sizes      []int // of the bodies, uncompressed
	bytes      int
	tags       map[string]int
	keys       map[uint64]*keyUse // by hash
	properties map[string]*propertyUse

	transactions, sharded int
	delays                []time.Duration // of those that were delayed
	timers                int             // how many of those had a timer, and not a delay level
	priorities            map[int]int
	compression           compressionUse

	keepsMessages bool
	messages      []keptMessage
	buffer        []byte
}

type keyUse struct {
	count  int
	queue  *queue // of its first message
	spread bool   // it also appeared in another queue
}

type propertyUse struct{ count, bytes int }

type compressionUse struct {
	algorithm                   workloads.Compression
	smallest, plain, compressed int // bytes
}

type keptMessage struct {
	workloads.Record
	stored, offset int64
}

func newSample(keepsMessages bool) sample {
	return sample{
		tags:          map[string]int{},
		keys:          map[uint64]*keyUse{},
		properties:    map[string]*propertyUse{},
		priorities:    map[int]int{},
		keepsMessages: keepsMessages,
	}
}

// add counts a message from the queue q.
func (s *sample) add(m *protocol.Message, q *queue) {
	record := workloads.Record{Body: s.decompress(m)}
	s.sizes = append(s.sizes, max(workloads.MinSize, len(record.Body)))
	s.bytes += len(record.Body)

	var system map[string]string
	record.Properties, system = s.addProperties(m)
	record.Key = cmp.Or(system[protocol.PropShardingKey], system[protocol.PropKeys])
	record.Tag = system[protocol.PropTags]

	s.tags[record.Tag]++
	s.addKey(record.Key, q)
	s.addKind(m, system)

	if s.keepsMessages && record.Check() == nil {
		record.Body = bytes.Clone(record.Body) // m is valid only during the call
		s.bytes += 2 * len(m.Properties)       // they take room in the file too
		s.messages = append(s.messages, keptMessage{record, m.StoreTimestamp, m.QueueOffset})
	}
}

// addProperties counts the application's properties of a message. It returns them, and those of the system.
func (s *sample) addProperties(m *protocol.Message) (own []workloads.RecordProperty, system map[string]string) {
	system = map[string]string{}
	protocol.EachProperty(strings.Clone(m.Properties), func(name, value string) bool {
		if isSystemProperty(name) {
			system[name] = value
		} else if value != "" {
			use := cmp.Or(s.properties[name], &propertyUse{})
			use.count++
			use.bytes += len(value)
			s.properties[name] = use
			own = append(own, workloads.RecordProperty{Name: name, Value: value})
		}
		return true
	})
	return own, system
}

func (s *sample) addKey(key string, q *queue) {
	if key == "" {
		return
	}

	hash := payload.KeyHash(key)
	use := cmp.Or(s.keys[hash], &keyUse{queue: q})
	use.count++
	use.spread = use.spread || use.queue != q
	s.keys[hash] = use
}

// isSystemProperty also knows the properties that proxies and newer brokers add.
func isSystemProperty(name string) bool {
	return workloads.IsSystemProperty(name) || strings.HasPrefix(name, "__") || strings.HasPrefix(name, "TIMER_") ||
		slices.Contains([]string{driver.CheckProperty, protocol.PropPreparedQueueOffset, protocol.PropBornTimestamp,
			protocol.PropTraceContext}, name)
}

// decompress returns the plain body, which is valid until the next call.
func (s *sample) decompress(m *protocol.Message) []byte {
	if m.SysFlag&protocol.SysFlagCompressed == 0 {
		return m.Body
	}

	s.buffer = rocketmq.Decompress(s.buffer[:0], m.Body)
	c := &s.compression
	c.smallest = min(cmp.Or(c.smallest, len(s.buffer)), len(s.buffer))
	c.plain += len(s.buffer)
	c.compressed += len(m.Body)
	algorithms := map[int32]workloads.Compression{
		protocol.SysFlagCompressionLZ4: workloads.LZ4, protocol.SysFlagCompressionZSTD: workloads.Zstd,
	}
	c.algorithm = cmp.Or(algorithms[m.SysFlag&protocol.SysFlagCompressionMask], workloads.Zlib)
	return s.buffer
}

// addKind counts the kind of a message. A transaction or a delay shows in what the broker's internal topics have left on it.
func (s *sample) addKind(m *protocol.Message, system map[string]string) {
	has := func(names ...string) bool {
		return slices.ContainsFunc(names, func(name string) bool { return system[name] != "" })
	}

	switch priority, err := strconv.Atoi(system[protocol.PropPriority]); {
	case m.SysFlag&protocol.SysFlagTransaction == protocol.SysFlagCommit || has(protocol.PropTransactionPrepared):
		s.transactions++
	case has(protocol.PropTimerOutMs, protocol.PropTimerDeliverMs, protocol.PropTimerDelayMs, protocol.PropTimerDelaySec):
		s.delays = append(s.delays, timerDelay(m, system))
		s.timers++
	case has(protocol.PropRealTopic):
		s.delays = append(s.delays, time.Duration(m.StoreTimestamp-m.BornTimestamp)*time.Millisecond)
	case has(protocol.PropShardingKey):
		s.sharded++
	case err == nil && priority >= 0:
		s.priorities[priority]++
	}
}

// timerDelay returns the delay that the producer of a timer message asked for.
func timerDelay(m *protocol.Message, system map[string]string) time.Duration {
	number := func(name string) int64 {
		n, _ := strconv.ParseInt(system[name], 10, 64) // 0 if the message does not have the property
		return n
	}
	due := cmp.Or(number(protocol.PropTimerDeliverMs), number(protocol.PropTimerOutMs), m.StoreTimestamp)
	millis := cmp.Or(1000*number(protocol.PropTimerDelaySec), number(protocol.PropTimerDelayMs), due-m.BornTimestamp)
	return time.Duration(millis) * time.Millisecond
}

// share returns n as a share of the sampled messages.
func (s *sample) share(n int) float64 { return float64(n) / float64(len(s.sizes)) }

// isOrdered reports whether the messages have sharding keys, or their producers evidently choose the queue by the key.
func (s *sample) isOrdered(queues int) bool {
	const minRepeated = 20 // with two queues, chance keeps so many keys together once in a million times
	repeated, spread := 0, 0
	for _, use := range s.keys {
		if use.count > 1 {
			repeated++
		}
		if use.spread {
			spread++
		}
	}

	keysStayInOneQueue := queues > 1 && repeated >= minRepeated && spread <= repeated/100
	return s.share(s.sharded) >= 0.5 || keysStayInOneQueue
}
