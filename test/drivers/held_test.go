//go:build e2e || java || soak

package drivers

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/workloads/driver"
)

// heldMessages: a message is held for as long as a broker is still to deliver it, and no longer.
func (w *wireTarget) heldMessages() {
	topic, group := w.setUp(1, driver.GroupConfig{RetryMax: 16})
	query := driver.HeldQuery{Since: time.Now(), Topics: []string{topic}}
	query.Groups = []driver.HeldGroup{{Name: group, Topics: []string{topic}, Pops: true}}

	var checks atomic.Int64
	plain := w.producer(topic, nil)
	transactional := w.producer(topic, func(cfg *driver.ProducerConfig) {
		cfg.Group = w.name("transactions")
		cfg.Instance = w.name("transactional")
		cfg.Transaction = true
		cfg.Checked = func() { checks.Add(1) }
	})
	message := func(body string, m driver.Message) *driver.Message {
		m.Topic = topic
		m.Body = []byte("held-" + body)
		return &m
	}

	plain.send(message("level", driver.Message{DelayLevel: 1}))
	plain.send(message("timer", driver.Message{DeliverAt: time.Now().Add(time.Second)}))
	plain.send(message("late", driver.Message{DeliverAt: time.Now().Add(time.Hour)}))
	transactional.send(message("checked", driver.Message{Transaction: driver.TxUnknown, Check: driver.TxCommit}))
	transactional.send(message("open", driver.Message{Transaction: driver.TxUnknown, Check: driver.TxUnknown}))

	w.awaitHeld(query, "late for the topic", "open for the topic",
		"checked for the group", "level for the group", "timer for the group")
	if checks.Load() == 0 {
		w.Error("a transaction was committed without a check")
	}

	// The group acknowledges all messages but one, which goes round through checkpoints and the retry topic.
	var inbox wireInbox
	member, err := w.client.NewConsumer(w.Context(), driver.ConsumerConfig{
		Group: group, Instance: w.name("member"), Topic: topic, Tags: "*", Mode: driver.Pop, Threads: 1, Invisible: 5 * time.Second,
		Handle: func(r *driver.Received) error {
			inbox.add(r)
			if string(r.Body) == "held-timer" {
				return errors.New("failed")
			}
			return nil
		},
	})
	if err != nil {
		w.Fatal(err)
	}
	eventually.True(w.T, "three deliveries", func() bool {
		return len(slices.Compact(slices.Sorted(slices.Values(inbox.bodies())))) == 3
	})
	w.close(member)

	w.awaitHeld(query, "late for the topic", "open for the topic", "timer for the group")
}

// awaitHeld waits until the brokers hold exactly some of the test's messages.
func (w *wireTarget) awaitHeld(query driver.HeldQuery, want ...string) {
	w.Helper()
	slices.Sort(want)

	eventually.NoError(w.T, func() error {
		held := map[string]bool{}
		err := w.admin.HeldMessages(w.Context(), query, func(group string, m *driver.Received) {
			name, isOwn := strings.CutPrefix(string(m.Body), "held-")
			switch {
			case isOwn && group == "":
				held[name+" for the topic"] = true
			case isOwn:
				held[name+" for the group"] = true
			}
		})

		if got := slices.Sorted(maps.Keys(held)); err != nil || !slices.Equal(got, want) {
			return errors.Join(err, fmt.Errorf("held are %q, want %q", got, want))
		}
		return nil
	})
}
