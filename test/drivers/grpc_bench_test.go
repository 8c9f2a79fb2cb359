//go:build e2e || java || soak

package drivers

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
)

// BenchmarkWireOverGRPC reports how many messages of 1 KiB the driver wire moves over gRPC per second of this process's
// CPU time. The cluster runs in other processes:
//
//	go test -tags e2e ./test/drivers -run '^$' -bench WireOverGRPC -benchtime 5x
func BenchmarkWireOverGRPC(b *testing.B) {
	const round = 10_000 // messages
	cluster := harness.StartCluster(b, "go-proxy", nil)
	admin, err := wire.NewAdmin(wire.Options{NameServers: cluster.NameServers()})
	if err != nil {
		b.Fatal(err)
	}
	defer admin.Close()

	options := driver.Options{Protocol: driver.GRPC, Addresses: cluster.Endpoints(profiles.GRPC)}
	for _, work := range []string{"send", "send-and-receive"} {
		b.Run(work, func(b *testing.B) {
			topic := fmt.Sprintf("%s-%d", work, time.Now().UnixNano())
			if _, err := admin.CreateTopic(b.Context(), topic, 8, driver.TypeNormal); err != nil {
				b.Fatal(err)
			}

			load := startClosedLoad(b, wire.Name, options, topic, work != "send")
			load.run(round / 5) // warms up

			var used time.Duration
			for b.Loop() {
				used += load.run(round)
			}

			b.ReportMetric(0, "ns/op")
			b.ReportMetric(float64(b.N*round)/used.Seconds(), "msgs/core-s")
		})
	}
}

// closedLoad keeps a fixed number of sends in flight.
type closedLoad struct {
	producer driver.Producer
	free     chan *driver.Message
	events   int            // of each message: its result, and its delivery if there is a consumer
	pending  sync.WaitGroup // counts events
}

func startClosedLoad(b *testing.B, name string, o driver.Options, topic string, consume bool) *closedLoad {
	const inFlight = 256
	d, err := harness.Driver(b, name).New(o)
	if err != nil {
		b.Fatal(err)
	}

	b.Cleanup(func() { _ = d.Close() })
	l := &closedLoad{free: make(chan *driver.Message, inFlight), events: 1}
	for range inFlight {
		l.free <- &driver.Message{Topic: topic, Queue: -1, Tag: "tag", Key: "key", Body: make([]byte, 1024)}
	}

	if consume {
		l.events++
		c, err := d.NewConsumer(b.Context(), driver.ConsumerConfig{
			Group: topic, Instance: "c", Topic: topic, Threads: 20, Handle: func(r *driver.Received) error {
				if r.Attempt == 0 {
					l.pending.Done()
				}
				return nil
			},
		})
		if err != nil {
			b.Fatal(err)
		}

		b.Cleanup(func() { _ = c.Close(context.Background()) })
		<-c.Ready()
	}

	l.producer, err = d.NewProducer(b.Context(), driver.ProducerConfig{
		Group: topic, Instance: "p", Topic: topic, MaxInFlight: inFlight, Timeout: time.Minute,
		Done: func(m *driver.Message, r driver.Result) {
			if r.Outcome != driver.Acked {
				b.Errorf("%s: %+v", name, r)
				l.pending.Add(1 - l.events) // no delivery is expected
			}
			l.free <- m
			l.pending.Done()
		},
	})
	if err != nil {
		b.Fatal(err)
	}

	b.Cleanup(func() { _ = l.producer.Close(context.Background()) })
	return l
}

// run moves n messages, and returns the CPU time that this process used for it, including the collection of its garbage.
func (l *closedLoad) run(n int) time.Duration {
	begin := processCPUTime()
	l.pending.Add(n * l.events)

	for range n {
		m := <-l.free
		m.Called = time.Now()
		l.producer.Send(m)
	}

	l.pending.Wait()
	runtime.GC()
	return processCPUTime() - begin
}

func processCPUTime() time.Duration {
	var usage syscall.Rusage
	_ = syscall.Getrusage(syscall.RUSAGE_SELF, &usage) // fails only for invalid arguments
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}
