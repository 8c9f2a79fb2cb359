package amqp

import (
	"context"
	"sync"
	"testing"
	"time"

	client "github.com/Azure/go-amqp"

	"rmqbench/profiles"
	"rmqbench/workloads/driver"
)

const (
	inFlight = 256
	burst    = 5000
	topic    = "bench"
)

var body = make([]byte, 1024)

// BenchmarkAgainstBareClient starts Artemis, and alternates between the driver and a bare loop over the client. Each
// sends a burst to a group and then consumes it. The metrics are the driver's rates as a share of the loop's.
func BenchmarkAgainstBareClient(b *testing.B) {
	p := must(profiles.Load("artemis-single"))
	p.Java.Heap = "512m"
	cluster, err := p.Start(b.Context(),
		profiles.Options{Dir: b.TempDir(), Overrides: map[string]string{"persistence-enabled": "false"}})
	if err != nil {
		b.Fatalf("Artemis does not start: %v", err)
	}
	defer func() { check(cluster.Stop(context.Background())) }()
	o := driver.Options{System: "artemis", Addresses: []string{cluster.Nodes()[0].Address}}
	admin := must(NewAdmin(o)).(*admin)
	defer func() { check(admin.Close()) }()
	starting, cancel := context.WithTimeout(b.Context(), time.Minute)
	defer cancel()
	must(admin.CreateTopics(starting, []string{topic}, 1, ""))
	must(admin.CreateGroup(b.Context(), driver.GroupConfig{Name: "g", Topics: []string{topic}}))

	steps := []func(context.Context, driver.Options) time.Duration{sendBare, receiveBare, sendDriver, receiveDriver}
	var took [4]time.Duration
	round := func() {
		for _, i := range []int{0, 1, 2, 3, 2, 3, 0, 1} { // so that a trend favors neither
			took[i] += steps[i](b.Context(), o)
		}
	}
	for range 4 { // warms up the JVM
		round()
	}
	clear(took[:])
	for b.Loop() {
		round()
	}
	b.ReportMetric(float64(2*burst*b.N)/took[2].Seconds(), "sent/s")
	b.ReportMetric(float64(2*burst*b.N)/took[3].Seconds(), "received/s")
	b.ReportMetric(100*took[0].Seconds()/took[2].Seconds(), "%bare-send")
	b.ReportMetric(100*took[1].Seconds()/took[3].Seconds(), "%bare-receive")
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func sendBare(ctx context.Context, o driver.Options) time.Duration {
	c := must(client.Dial(ctx, "amqp://"+o.Addresses[0], &client.ConnOptions{SASLType: client.SASLTypeAnonymous()}))
	defer func() { check(c.Close()) }()

	session := must(c.NewSession(ctx, nil))
	link := must(session.NewSender(ctx, topic,
		&client.SenderOptions{TargetCapabilities: isTopic, SettlementMode: client.SenderSettleModeUnsettled.Ptr()}))
	m := &client.Message{Header: &client.MessageHeader{Durable: true}, Data: [][]byte{body}}
	receipts := make([]client.SendReceipt, inFlight)
	start := time.Now()

	for i := range burst + inFlight {
		if i >= inFlight {
			must(receipts[i%inFlight].Wait(ctx))
		}
		if i < burst {
			receipts[i%inFlight] = must(link.SendWithReceipt(ctx, m, nil))
		}
	}

	return time.Since(start)
}

func sendDriver(ctx context.Context, o driver.Options) time.Duration {
	free := make(chan *driver.Message, inFlight)
	for range inFlight {
		free <- &driver.Message{Topic: topic, Body: body, Queue: -1}
	}

	p := must(must(New(o)).NewProducer(ctx, driver.ProducerConfig{
		Topic: topic, MaxInFlight: inFlight, Timeout: time.Minute, Done: func(m *driver.Message, r driver.Result) {
			free <- m
			if r.Outcome != driver.Acked {
				panic(r.Outcome.String() + " " + r.Remark)
			}
		},
	}))
	defer func() { check(p.Close(ctx)) }()

	start := time.Now()

	for range burst {
		p.Send(<-free)
	}

	for range inFlight {
		<-free
	}

	return time.Since(start)
}

func receiveBare(ctx context.Context, o driver.Options) time.Duration {
	s := sourceOf(&o, &driver.ConsumerConfig{Group: "g", Topic: topic})
	s.options.Credit = pushCredit
	start := time.Now()

	r := must(attachReceiver(ctx, &o, o.Addresses[0], &s))
	for range burst {
		check(r.link.AcceptMessage(ctx, must(r.link.Receive(ctx, nil))))
	}

	check(r.close(false))
	return time.Since(start)
}

func receiveDriver(ctx context.Context, o driver.Options) time.Duration {
	var pending sync.WaitGroup
	pending.Add(burst)
	start := time.Now()

	c := must(must(New(o)).NewConsumer(ctx, driver.ConsumerConfig{
		Group: "g", Topic: topic, Threads: 8, Handle: func(*driver.Received) error {
			pending.Done()
			return nil
		},
	}))

	pending.Wait()
	check(c.Close(ctx))
	return time.Since(start)
}
