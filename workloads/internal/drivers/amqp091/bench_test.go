package amqp091

import (
	"crypto/rand"
	"os"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp "github.com/rabbitmq/amqp091-go"

	"rmqbench/workloads/driver"
)

const (
	benchMessages = 2000 // in each round
	benchWindow   = 256
)

// BenchmarkAgainstBareLoop alternates the driver with plain loops over the client, which send and receive the same
// messages through the same classic queue. It reports the driver's rates as shares of theirs.
//
//	RMQBENCH_RABBITMQ=127.0.0.1:5672 go test -bench BareLoop -benchtime 50x ./workloads/internal/drivers/amqp091
func BenchmarkAgainstBareLoop(b *testing.B) {
	address := os.Getenv("RMQBENCH_RABBITMQ")
	if address == "" {
		b.Skip("set RMQBENCH_RABBITMQ to the host:port of a RabbitMQ node")
	}

	options := driver.Options{Addresses: []string{address}}
	name := "rmqbench-" + rand.Text()
	a := must(NewAdmin(options)).(*admin)
	must(a.CreateTopics(b.Context(), []string{name}, 1, ""))
	must(a.CreateGroup(b.Context(), driver.GroupConfig{Name: name, Topics: []string{name}}))
	defer func() {
		check(a.DeleteGroup(b.Context(), name))
		check(a.DeleteTopic(b.Context(), name))
		check(a.Close())
	}()

	r := round{b, must(New(options)).(*Driver), name, make([]byte, 1024)}
	var bareSend, bareReceive, send, receive time.Duration
	for b.Loop() {
		bareSend += r.bareSend()
		bareReceive += r.bareReceive()
		send += r.send()
		receive += r.receive()
	}

	b.ReportMetric(float64(b.N*benchMessages)/send.Seconds(), "sent/s")
	b.ReportMetric(100*bareSend.Seconds()/send.Seconds(), "%send")
	b.ReportMetric(100*bareReceive.Seconds()/receive.Seconds(), "%receive")
}

type round struct {
	*testing.B
	driver *Driver
	name   string // of the topic and the group
	body   []byte
}

func (r round) bareSend() time.Duration {
	s := must(r.driver.dial(r.Context(), r.driver.Addresses[0]))
	defer func() { check(s.close()) }()

	confirms := s.NotifyPublish(make(chan amqp.Confirmation, benchWindow))
	start := time.Now()

	for i := range benchMessages + benchWindow {
		if i >= benchWindow && !(<-confirms).Ack {
			r.Fatal("a message was not confirmed")
		}
		if i < benchMessages {
			id := strconv.FormatInt(int64(i), 36) // as the driver's, which needs it to recognize a returned message
			check(s.Publish(r.name, "", true, false, amqp.Publishing{MessageId: id, DeliveryMode: amqp.Persistent, Body: r.body}))
		}
	}

	return time.Since(start)
}

func (r round) send() time.Duration {
	free := make(chan *driver.Message, benchWindow)
	for range benchWindow {
		free <- &driver.Message{Topic: r.name, Queue: -1, Body: r.body}
	}

	p := must(r.driver.NewProducer(r.Context(), driver.ProducerConfig{
		Topic: r.name, MaxInFlight: benchWindow, Timeout: time.Minute,
		Done: func(m *driver.Message, result driver.Result) {
			if result.Outcome != driver.Acked {
				r.Errorf("send: %+v", result)
			}
			free <- m
		},
	}))
	defer func() { check(p.Close(r.Context())) }()

	start := time.Now()

	for i := range benchMessages + benchWindow {
		if m := <-free; i < benchMessages {
			p.Send(m)
		}
	}

	return time.Since(start)
}

func (r round) bareReceive() time.Duration {
	start := time.Now()
	s := must(r.driver.dial(r.Context(), r.driver.Addresses[0]))
	deliveries := must(consume(s.Channel, queueName(r.name, r.name), defaultPrefetch, nil))
	for range benchMessages {
		check((<-deliveries).Ack(false))
	}
	check(s.close())
	return time.Since(start)
}

func (r round) receive() time.Duration {
	var pending sync.WaitGroup
	pending.Add(benchMessages)
	start := time.Now()

	c := must(r.driver.NewConsumer(r.Context(), driver.ConsumerConfig{
		Group: r.name, Topic: r.name, Threads: 1, Handle: func(*driver.Received) error {
			pending.Done()
			return nil
		},
	}))

	pending.Wait()
	check(c.Close(r.Context()))
	return time.Since(start)
}

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}
