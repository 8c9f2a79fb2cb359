//go:build e2e

package clientgrpc

import (
	"testing"
	"time"

	"rmqbench/workloads/driver"
)

func TestPushAndSimpleConsumersFilter(t *testing.T) {
	r := newRig(t, "NORMAL", map[string]string{"enablePropertyFilter": "true"})
	push := r.consumer(driver.ConsumerConfig{Group: "push", Tags: "b"})
	simple := r.consumer(driver.ConsumerConfig{Group: "simple", Mode: driver.Pop, SQL: "n = '1'", Invisible: time.Hour})
	_, send := r.producer(driver.ProducerConfig{})
	began := time.Now().Truncate(time.Second)
	r.mustSend(send, driver.Message{Body: []byte("none"), Tag: "a"},
		driver.Message{Body: []byte("one"), Tag: "a", Properties: []driver.Property{{Name: "n", Value: "1"}}},
		driver.Message{Body: []byte("fail"), Tag: "b", Key: "k"})
	if _, bodies := receive(simple, 1); bodies[0] != "one" {
		t.Errorf("the simple consumer got %q", bodies)
	}

	all, _ := receive(push, 2)
	if m := all[0]; string(m.Body) != "fail" || m.Topic != topic || m.Tag != "b" || m.Key != "k" || m.Broker != "broker-a" ||
		m.Queue < 0 || m.Queue > 1 || m.Retry || m.Attempt != 0 || m.Stored.Before(began) {
		t.Errorf("first delivery: %+v", m)
	}
	if m := all[1]; string(m.Body) != "fail" || m.Topic != topic || !m.Retry || m.Attempt != 1 {
		t.Errorf("retry: %+v", m)
	}
}
