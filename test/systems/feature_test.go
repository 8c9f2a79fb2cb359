//go:build e2e || java || soak

package systems

import (
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/workloads"
	"rmqbench/workloads/driver"
)

// featureCases check that what a driver declares does work.
var featureCases = []testCase{
	{"order", workloads.OrderlyMode, testOrder},
	{"pull", workloads.PullMode, testMode(driver.Pull)},
	{"pop", workloads.PopMode, testMode(driver.Pop)},
	{"broadcast", workloads.Broadcasts, testBroadcast},
	{"tags", workloads.TagFilters, testFilter(driver.ConsumerConfig{Tags: "red || rose"})},
	{"SQL", workloads.SQLFilters, testFilter(driver.ConsumerConfig{SQL: "shade = 'warm'"})},
	{"batch", workloads.Batches, testBatch},
	{"zlib", workloads.ZlibBodies, testCompression(workloads.Zlib)},
	{"zstd", workloads.LZ4AndZstdBodies, testCompression(workloads.Zstd)},
	{"delay level", workloads.DelayLevels, testDelay(func(m *driver.Message) { m.DelayLevel = 1 })},
	{"timer", workloads.Timers, testDelay(func(m *driver.Message) { m.DeliverAt = time.Now().Add(time.Second) })},
	{"transactions", workloads.Transactions, testTransactions},
	{"request", workloads.Requests, testRequest},
	{"priorities", workloads.Priorities, testPriorities},
	{"topic count", workloads.TopicCounts, testTopicCount},
}

// testOrder checks that the messages of a key are handled one at a time and in order, also when one fails.
func testOrder(f *fixture) {
	group := f.setUp(driver.TypeFIFO, driver.ConsumerConfig{Mode: driver.Orderly})
	p := f.newProducer(driver.ProducerConfig{})
	var bodies []string
	for _, n := range numbered("", 10) {
		for queue, key := range []string{"a", "b"} {
			bodies = append(bodies, key+n)
			p.send(&driver.Message{Body: []byte(key + n), Key: key, Queue: int32(queue), FIFO: f.pops()})
		}
	}

	var failed atomic.Bool
	busy := map[string]*atomic.Bool{"a": {}, "b": {}}
	handled := &inbox{t: f.T}
	group.Handle = func(r *driver.Received) error {
		if busy[r.Key].Swap(true) {
			f.Errorf("%s is handled together with another message of its key", r.Body)
		}
		defer busy[r.Key].Store(false)

		time.Sleep(time.Millisecond) // in which another message could overtake
		if string(r.Body) == "a003" && !f.overtakes && !failed.Swap(true) {
			return errHandler
		}

		handled.add(r)
		return nil
	}

	f.join(group)
	handled.want(bodies...)

	for key := range busy {
		got := slices.DeleteFunc(firstDeliveries(handled.all()), func(body string) bool { return !strings.HasPrefix(body, key) })
		if !slices.IsSorted(got) {
			f.Errorf("out of order: %s", got)
		}
	}
}

func testMode(mode driver.Mode) func(*fixture) {
	return func(f *fixture) {
		group := f.setUp(driver.TypeNormal, driver.ConsumerConfig{Mode: mode, PullBatch: 4})
		m := f.join(group)
		m.want(f.newProducer(driver.ProducerConfig{}).sendAll(numbered("m", 12)...)...)
		m.leave()
		f.wantLag(group, 0)
	}
}

func testBroadcast(f *fixture) {
	group := f.setUp(driver.TypeNormal, driver.ConsumerConfig{Broadcast: true})
	first := f.join(group)
	second := f.join(group)
	bodies := f.newProducer(driver.ProducerConfig{}).sendAll(numbered("m", 6)...)
	first.want(bodies...)
	second.want(bodies...)
}

// testFilter sends the messages that match last and to the same queue, so that the others would arrive before them.
func testFilter(c driver.ConsumerConfig) func(*fixture) {
	return func(f *fixture) {
		f.createTopic(1, driver.TypeNormal)
		m := f.join(f.createGroup(c))
		p := f.newProducer(driver.ProducerConfig{})
		p.sendAll("plain")

		for _, color := range [][2]string{{"blue", "cold"}, {"redwood", "dark"}, {"red", "warm"}, {"rose", "warm"}} {
			p.send(&driver.Message{
				Body: []byte(color[0]), Queue: -1, Tag: color[0], Properties: []driver.Property{{Name: "shade", Value: color[1]}},
			})
		}

		m.want("red", "rose")
		m.leave()
		m.want("red", "rose")
	}
}

func testBatch(f *fixture) {
	m := f.join(f.setUp(driver.TypeNormal, driver.ConsumerConfig{}))
	bodies := numbered("m", 3)
	batch := &driver.Message{Queue: -1}
	for _, body := range bodies {
		batch.Batch = append(batch.Batch, driver.Item{Body: []byte(body), Tag: "tag" + body, Key: "key" + body})
	}

	f.newProducer(driver.ProducerConfig{Batches: true}).send(batch)

	for body, r := range m.want(bodies...) {
		if r.Tag != "tag"+body || r.Key != "key"+body {
			f.Errorf("%+v", r)
		}
	}
}

// testWholeBatches counts Kafka's requests by the client's ID, which is in the header of each. The client could split a batch.
func testWholeBatches(f *fixture) {
	const batches = 20
	f.setUp(driver.TypeNormal, driver.ConsumerConfig{})
	p := f.newProducer(driver.ProducerConfig{Batches: true})
	p.awaitAck() // the client has its connections now
	requests := f.relay.watch("producer-")

	for range batches {
		p.send(&driver.Message{Batch: slices.Repeat([]driver.Item{{Body: []byte("small")}}, 2000)})
	}

	if n := len(requests()); n != batches {
		f.Errorf("%d batches took %d requests", batches, n)
	}
}

func testCompression(c workloads.Compression) func(*fixture) {
	return func(f *fixture) {
		m := f.join(f.setUp(driver.TypeNormal, driver.ConsumerConfig{}))
		m.want(f.newProducer(driver.ProducerConfig{Compression: c}).sendAll(strings.Repeat("compressible ", 1000))...)
	}
}

// testDelay delays a message by a second. It allows for the precision of a timer, and has no upper bound.
func testDelay(delay func(*driver.Message)) func(*fixture) {
	return func(f *fixture) {
		group := f.setUp(driver.TypeDelay, driver.ConsumerConfig{})
		arrivals := make(chan time.Time, 16)
		group.Handle = func(*driver.Received) error {
			arrivals <- time.Now()
			return nil
		}

		f.join(group)
		p := f.newProducer(driver.ProducerConfig{})
		m := message("m")
		sent := time.Now()
		delay(m)
		p.send(m)
		if took := await(f.T, "the message", arrivals).Sub(sent); took < 800*time.Millisecond {
			f.Errorf("delivered after %s", took)
		}
	}
}

func testTransactions(f *fixture) {
	m := f.join(f.setUp(driver.TypeTransaction, driver.ConsumerConfig{}))
	p := f.newProducer(driver.ProducerConfig{Transaction: true})
	send := func(body string, now, later driver.TxAction) {
		p.send(&driver.Message{Body: []byte(body), Queue: -1, Transaction: now, Check: later})
	}

	send("rolled back", driver.TxRollback, driver.TxRollback)
	send("rolled back later", driver.TxUnknown, driver.TxRollback)
	send("committed", driver.TxCommit, driver.TxUnknown) // no check would commit it
	send("committed later", driver.TxUnknown, driver.TxCommit)
	m.want("committed", "committed later")
}

func testRequest(f *fixture) {
	m := f.join(f.setUp(driver.TypeNormal, driver.ConsumerConfig{Reply: func(*driver.Received) []byte { return []byte("reply") }}))
	f.newProducer(driver.ProducerConfig{Request: true}).send(&driver.Message{Body: []byte("m"), Queue: -1, Request: true})
	if len(m.all()) == 0 {
		f.Error("the request was acknowledged before a member had it")
	}
}

// testPriorities has a backlog, and one thread, so that the order of the handlers is that of the deliveries.
func testPriorities(f *fixture) {
	f.createTopic(workloads.MaxPriority+1, driver.TypePriority)
	var c driver.ConsumerConfig
	if f.lacks(workloads.PopMode).IsZero() {
		c.Mode = driver.Pop // RocketMQ has priorities only there
	}

	witness := f.createGroup(c)
	group := f.createGroup(c)

	p := f.newProducer(driver.ProducerConfig{})
	for _, priority := range []uint8{1, 8, 5} {
		p.send(&driver.Message{Body: []byte{'0' + priority}, Queue: -1, HasPriority: true, Priority: priority})
	}

	f.join(witness).want("8", "5", "1") // a message may become readable some time after its acknowledgement
	group.Threads = 1

	m := f.join(group)
	for body, r := range m.want("8", "5", "1") {
		if r.Priority != body[0]-'0' {
			f.Errorf("sent with priority %s, received with %d", body, r.Priority)
		}
	}

	if got := firstDeliveries(m.all()); !slices.Equal(got, []string{"8", "5", "1"}) {
		f.Errorf("delivered in the order %s", got)
	}
}

func testTopicCount(f *fixture) {
	f.topicCount = 3

	if limits := f.capabilities.CheckLimits; limits != nil {
		plan := &workloads.Plan{
			Topics: []workloads.Topic{{Name: f.topic, Count: 3, Queues: 2}}, Consumers: []workloads.Consumer{{Topic: f.topic, Members: 1}},
		}
		if err := limits(plan); err != nil {
			f.Skip(err)
		}
	}

	group := f.setUp(driver.TypeNormal, driver.ConsumerConfig{})
	m := f.join(group)

	p := f.newProducer(driver.ProducerConfig{})
	for i, topic := range group.Topics() {
		p.send(&driver.Message{Body: []byte(topic), Queue: -1, TopicIndex: int32(i)})
	}

	for topic, r := range m.want(group.Topics()...) {
		if r.Topic != topic {
			f.Errorf("sent to %s, received from %s", topic, r.Topic)
		}
	}
}
