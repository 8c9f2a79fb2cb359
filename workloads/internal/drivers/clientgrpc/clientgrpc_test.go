package clientgrpc

import (
	"context"
	"crypto/tls"
	"errors"
	"flag"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"rmqbench/refbroker"
	"rmqbench/refbroker/protocol"
	"rmqbench/refbroker/remoting"
	"rmqbench/workloads/driver"
)

// TestMain requires that closed clients leave nothing but the goroutines that sleep until their first task.
func TestMain(m *testing.M) {
	if raceEnabled {
		fmt.Println("skipped: the official client has data races of its own")
		return
	}

	_ = flag.Set("test.parallel", "16") // the tests mostly wait
	before := goleak.IgnoreCurrent()
	code := m.Run()
	for deadline := time.Now().Add(time.Minute); code == 0; {
		err := goleak.Find(before, goleak.IgnoreTopFunction("time.Sleep"))
		if err == nil {
			break
		}
		if time.Now().After(deadline) {
			fmt.Println(err)
			code = 1
		}
	}

	os.Exit(code)
}

const topic = "space%orders"

// rig is a driver, with TLS and a namespace, in front of a cluster that has topic.
type rig struct {
	*testing.T
	cluster *refbroker.Cluster
	d       *Driver
}

func newRig(t *testing.T, messageType string, settings map[string]string) rig {
	t.Parallel()

	cluster, err := refbroker.Start(t.Context(), refbroker.Config{Proxy: true, Broker: settings})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = cluster.Stop() })
	if err := cluster.CreateTopic(t.Context(), topic, 2, "message.type="+messageType); err != nil {
		t.Fatal(err)
	}

	d, err := New(driver.Options{
		Addresses: []string{cluster.Proxy()}, Namespace: "space", User: "root", Password: "secret",
		TLS: &tls.Config{InsecureSkipVerify: true},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = d.Close() })
	return rig{t, cluster, d}
}

// producer returns a producer, and a function that sends a message and waits for its result.
func (r rig) producer(cfg driver.ProducerConfig) (driver.Producer, func(driver.Message) driver.Result) {
	results := make(chan driver.Result, 1)
	cfg.Topic = topic
	cfg.Instance = "p"
	cfg.Timeout = time.Minute
	cfg.Done = func(_ *driver.Message, result driver.Result) { results <- result }
	p, err := r.d.NewProducer(r.Context(), cfg)
	if err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() { _ = p.Close(context.Background()) })
	return p, func(m driver.Message) driver.Result {
		m.Topic = topic
		if m.Queue == 0 {
			m.Queue = -1
		}
		p.Send(&m)
		return <-results
	}
}

// consumer returns the deliveries of a member that is ready. It fails the first delivery of the body "fail".
func (r rig) consumer(cfg driver.ConsumerConfig) <-chan driver.Received {
	got := make(chan driver.Received, 100)
	cfg.Topic = topic
	cfg.Group = "space%" + cfg.Group
	cfg.Instance = "c"

	cfg.Handle = func(m *driver.Received) error {
		got <- *m
		if string(m.Body) == "fail" && m.Attempt == 0 {
			return errors.New("planned")
		}
		return nil
	}

	c, err := r.d.NewConsumer(r.Context(), cfg)
	if err != nil {
		r.Fatal(err)
	}

	r.Cleanup(func() {
		if err := c.Close(context.Background()); err != nil {
			r.Error(err)
		}
	})

	<-c.Ready()
	return got
}

func (r rig) mustSend(send func(driver.Message) driver.Result, all ...driver.Message) {
	r.Helper()
	for _, m := range all {
		if result := send(m); result.Outcome != driver.Acked {
			r.Fatalf("%s: %+v", m.Body, result)
		}
	}
}

// receive returns the next n deliveries, and their bodies.
func receive(got <-chan driver.Received, n int) (all []driver.Received, bodies []string) {
	for range n {
		m := <-got
		all = append(all, m)
		bodies = append(bodies, string(m.Body))
	}
	return all, bodies
}

// authenticated makes the rig's user the only one.
var authenticated = map[string]string{
	"authenticationEnabled": "true", "initAuthenticationUser": `{"username":"root","password":"secret"}`,
	"innerClientAuthenticationCredentials": `{"accessKey":"root","secretKey":"secret"}`,
}

// Further attempts carry their signatures after that of the first, which the proxy has to accept.
func TestEachAttemptIsReported(t *testing.T) {
	r := newRig(t, "NORMAL", authenticated)
	responses := make(chan protocol.ResponseCode, 3)
	r.cluster.Intercept(protocol.CodeSendMessageV2, func(request *remoting.Request) bool {
		if len(responses) == 0 {
			return false
		}
		request.Error(<-responses, "planned")
		return true
	})

	var repeated []driver.Outcome
	_, send := r.producer(driver.ProducerConfig{Resend: func(_ *driver.Message, r driver.Result) {
		repeated = append(repeated, r.Outcome)
	}})

	const busy, failure = protocol.RespSystemBusy, protocol.RespSystemError
	for _, c := range []struct {
		responses []protocol.ResponseCode
		repeated  []driver.Outcome
		want      driver.Outcome
	}{
		{nil, nil, driver.Acked},
		{[]protocol.ResponseCode{failure}, []driver.Outcome{driver.Broken}, driver.Acked},
		{[]protocol.ResponseCode{busy, busy, busy}, []driver.Outcome{driver.Busy, driver.Busy}, driver.Busy},
		{[]protocol.ResponseCode{failure, busy, busy}, []driver.Outcome{driver.Broken, driver.Busy}, driver.Broken}, // may be stored
	} {
		repeated = nil
		for _, code := range c.responses {
			responses <- code
		}
		if got := send(driver.Message{Body: []byte("m")}); got.Outcome != c.want || !slices.Equal(repeated, c.repeated) {
			t.Fatalf("responses %v: %+v after %v, want %s after %v", c.responses, got, repeated, c.want, c.repeated)
		}
	}

	got := send(driver.Message{Body: []byte("m"), DeliverAt: time.Now()})
	if got.Outcome != driver.Unsent || !strings.Contains(got.Remark, "message type") {
		t.Errorf("a message of another type: %+v", got)
	}
}

// Close ends a send that gets no response, without a further attempt.
func TestCloseEndsSends(t *testing.T) {
	r := newRig(t, "NORMAL", nil)
	ctx, arrived := context.WithCancel(t.Context())
	defer arrived()

	r.cluster.Intercept(protocol.CodeSendMessageV2, func(request *remoting.Request) bool {
		request.Ignore()
		arrived()
		return true
	})

	var resends atomic.Int64
	p, send := r.producer(driver.ProducerConfig{Resend: func(*driver.Message, driver.Result) { resends.Add(1) }})
	var sending sync.WaitGroup
	sending.Go(func() {
		if got := send(driver.Message{Body: []byte("m")}); !got.Outcome.Unknown() {
			t.Errorf("a send in flight: %+v", got)
		}
	})

	<-ctx.Done()
	if err := p.Close(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("Close: %v", err)
	}

	sending.Wait()
	if got := send(driver.Message{Body: []byte("m")}); got.Outcome != driver.Unsent || resends.Load() != 0 {
		t.Errorf("a send after Close: %+v; %d resends", got, resends.Load())
	}
}

func TestStartErrors(t *testing.T) {
	r := newRig(t, "NORMAL", authenticated)
	for want, start := range map[string]func() error{
		"UNAUTHORIZED": func() error {
			o := r.d.Options
			o.Password = "guessed"
			d, err := New(o)
			if err == nil {
				_, err = d.NewProducer(t.Context(), driver.ProducerConfig{Topic: topic, Timeout: time.Minute})
			}
			return err
		},
		"TOPIC_NOT_FOUND": func() error {
			_, err := r.d.NewProducer(t.Context(), driver.ProducerConfig{Topic: "missing", Timeout: time.Minute})
			return err
		},
		"maxMessageSize": func() error {
			_, err := r.d.NewProducer(t.Context(), driver.ProducerConfig{Topic: topic, MaxSend: 5 << 20, Timeout: time.Minute})
			return err
		},
		"does not consume in order": func() error {
			_, err := r.d.NewConsumer(t.Context(), driver.ConsumerConfig{Topic: topic, Group: "g", Mode: driver.Orderly})
			return err
		},
	} {
		if err := start(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q in the error: %v", want, err)
		}
	}
}
