//go:build e2e

package grpc

import (
	"slices"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/workloads/driver"
)

func TestFilterRetryAndDeadLetter(t *testing.T) {
	c, d := startCluster(t)
	await := consume(t, d,
		driver.ConsumerConfig{Group: "plain", Topic: "NORMAL", SQL: "TAGS = 'a'", Mode: driver.Pop, Invisible: time.Hour})
	send := newSender(t, d, "NORMAL")
	sendUntilAcked(t, send,
		driver.Message{Queue: -1, Batch: []driver.Item{{Tag: "b", Body: []byte("other")}, {Tag: "a", Body: []byte("bad")}}})
	if got := await("bad/1"); slices.Contains(got, "other/0") || got[0] != "bad/0" {
		t.Errorf("deliveries: %q", got)
	}

	eventually.True(t, "the dead letter queue", func() bool { // the broker creates it for the first dead letter
		return newDriver(t, driver.Options{Addresses: []string{c.Proxy()}}).CheckSend(t.Context(), "", "%DLQ%plain", nil) == nil
	})
}
