package kafka

import (
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"rmqbench/workloads/driver"
)

func TestClientOptions(t *testing.T) {
	for option, valid := range map[string]bool{
		"acks=1": true, "acks=0": false, "linger=5ms": true, "linger=5": false, "linger=2m": false, "retries=3": true,
		"retries=-1":      false,
		"compression=lz4": true, "compression=zip": false, "sasl=PLAIN": true, "sasl=GSSAPI": false, "batch=1": false,
	} {
		key, value, _ := strings.Cut(option, "=")
		c, err := newConfig(driver.Options{Addresses: []string{"127.0.0.1:1"}, Client: map[string]string{key: value}})
		if err == nil {
			var client *kgo.Client
			if client, err = c.newClient(c.producerOptions(&driver.ProducerConfig{})...); err == nil {
				client.Close()
			}
		}

		if valid != (err == nil) || (!valid && !strings.Contains(err.Error(), key+": "+value)) {
			t.Errorf("%s: %v", option, err)
		}
	}
}

// A send may count as failed only if its message cannot have been stored.
func TestOutcomeOfFailedSend(t *testing.T) {
	for _, c := range []struct {
		name    string
		err     error
		writes  int64
		stored  int
		retries bool
		age     time.Duration
		want    driver.Outcome
	}{
		{name: "too large", err: kerr.MessageTooLarge, want: driver.Rejected},
		{name: "before the append", err: kerr.NotEnoughReplicas, writes: 1, want: driver.Rejected},
		{name: "after the append", err: kerr.NotEnoughReplicasAfterAppend, writes: 1, want: driver.Broken},
		{name: "leader replaced", err: kerr.NotLeaderForPartition, writes: 1, want: driver.Broken},
		{name: "part of a batch", err: kerr.NotEnoughReplicas, writes: 2, stored: 1, want: driver.Broken},
		{name: "after another attempt", err: kerr.NotEnoughReplicas, writes: 2, retries: true, want: driver.Broken},
		{name: "no connection", err: kgo.ErrRecordRetries, want: driver.Unsent},
		{name: "connection lost", err: kgo.ErrRecordRetries, writes: 1, want: driver.Broken},
		{name: "no response", err: kgo.ErrRecordRetries, writes: 1, age: time.Hour, want: driver.Timeout},
		{name: "closed during a write", err: kgo.ErrClientClosed, want: driver.Broken},
	} {
		p := &producer{cfg: driver.ProducerConfig{Timeout: time.Hour}, retries: c.retries}
		p.writes.Store(c.writes)
		if got, _ := (&send{producer: p, err: c.err, stored: c.stored, began: time.Now().Add(-c.age)}).classifyFailure(
			new(pipeline)); got != c.want {
			t.Errorf("%s: %s, want %s", c.name, got, c.want)
		}
	}
}

// A refusal also fails the sends of later requests, which may have been stored.
func TestRefusalWithRequestsInFlight(t *testing.T) {
	var got driver.Outcome
	p := &producer{topics: []roundRobin{{pipelines: make([]pipeline, 1)}},
		cfg: driver.ProducerConfig{Timeout: 10 * time.Minute, Done: func(_ *driver.Message, r driver.Result) { got = r.Outcome }}}
	c := must(newConfig(driver.Options{Addresses: []string{"127.0.0.1:1"}}))(t)
	p.client = must(c.newClient(c.producerOptions(&p.cfg)...))(t)
	defer p.client.Close()

	if n := p.client.OptValue(kgo.MaxProduceRequestsInflightPerBroker); n != 5 {
		t.Errorf("%v requests may be in flight, and 5 in Java's client", n)
	}

	before := time.Now()
	after := time.Now().Add(time.Hour)
	for i, step := range []struct {
		began time.Time
		err   error
		want  driver.Outcome
	}{
		{before, nil, driver.Acked}, {before, kerr.NotEnoughReplicas, driver.Rejected},
		{before, kerr.NotEnoughReplicas, driver.Broken}, {after, kerr.NotEnoughReplicas, driver.Rejected},
	} {
		s := &send{producer: p, message: new(driver.Message), records: make([]kgo.Record, 1), began: step.began}
		s.complete(&s.records[0], step.err)
		if got != step.want {
			t.Errorf("send %d: %s, want %s", i, got, step.want)
		}
	}
}
