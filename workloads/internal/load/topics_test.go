package load_test

import (
	"context"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/refbroker"
	"rmqbench/results"
	"rmqbench/workloads"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/driver/wire"
	"rmqbench/workloads/internal/load"
	"rmqbench/workloads/internal/load/probe"
	"rmqbench/workloads/language"
)

// inspectingAdmin reads each topic of the load before it deletes it.
type inspectingAdmin struct {
	*wire.Admin
	mu     sync.Mutex
	queues map[string]map[driver.Queue]int // messages by topic and queue
	topics map[string]map[string]bool      // by key
}

// ReleasePulls sends nothing, so that the topics have only the messages of the load.
func (*inspectingAdmin) ReleasePulls(context.Context, map[string][]string, []string) error {
	return nil
}

func (a *inspectingAdmin) DeleteTopic(ctx context.Context, topic string) error {
	if strings.HasPrefix(topic, "rmqbench-") {
		a.mu.Lock()
		defer a.mu.Unlock()

		a.queues[topic] = map[driver.Queue]int{}
		err := a.Messages(ctx, topic, func(r *driver.Received) {
			if string(r.Body) == probe.Body {
				return
			}

			a.queues[topic][driver.Queue{Broker: strings.Clone(r.Broker), ID: r.Queue}]++
			if key := strings.Clone(r.Key); key != "" {
				if a.topics[key] == nil {
					a.topics[key] = map[string]bool{}
				}
				a.topics[key][topic] = true
			}
		})
		if err != nil {
			return err
		}
	}

	return a.Admin.DeleteTopic(ctx, topic)
}

const manyTopics = `
topics: {orders: {count: 12, queues: 2}}
producers:
  shop: {count: 2, size: 100B, timeout: 1m}
  tracker: {size: 100B, timeout: 1m, ordered: true, keys: {kind: uniform, count: 20}}
consumers:
  billing: {members: 3}
  audit: {MODE}
phases:
  rush: {duration: 1s, arrivals: {shop: 240/s, tracker: 100/s}}
  drain: {drain: true, duration: 5m}
thresholds: ["disappeared == 0"]
limits: {lateness: 1m}
`

// TestTopicCount: every queue of every topic gets messages, a key stays in one topic, the ledger tells the queues of
// the topics apart, results have one row for each group, and the run removes all topics.
func TestTopicCount(t *testing.T) {
	t.Parallel()

	for name, mode := range map[string]string{"wire": "mode: pop", "client-go": "members: 1"} {
		t.Run(name, func(t *testing.T) {
			skipUnderRace(t, name)
			t.Parallel()

			plan, err := language.Parse("many.yaml", []byte(strings.Replace(manyTopics, "MODE", mode, 1)), nil)
			if err != nil {
				t.Fatal(err)
			}

			// A stall rejects nothing.
			patient := map[string]string{"brokerFastFailureEnable": "false", "osPageCacheBusyTimeOutMills": "600000"}
			cfg := configFor(t, name, []string{start(t, refbroker.Config{Brokers: 2, Broker: patient}).NameServer()}, plan)
			admin := &inspectingAdmin{
				Admin: cfg.Admin.(*wire.Admin), queues: map[string]map[driver.Queue]int{}, topics: map[string]map[string]bool{},
			}
			cfg.Admin = admin
			cfg.RunID = "run"
			r, err := load.Run(t.Context(), cfg)
			if err != nil {
				t.Fatal(err)
			}

			l := r.Ledger
			if l.Acked != l.Sent || l.Received != 2*l.Acked || l.Lost+l.Foreign != 0 || len(l.Groups) != 2 {
				t.Errorf("ledger %+v", l)
			}

			for _, n := range []results.Count{l.OffsetConflicts, l.OffsetMismatches, l.SkippedOffsets, l.Disappeared} {
				if n != results.Counted(0) {
					t.Errorf("consistency %+v, violations %+v", l.Consistency, l.Violations)
				}
			}

			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()

			for _, topic := range workloads.TopicNames("rmqbench-orders-run", 12) {
				if len(admin.queues[topic]) != 4 {
					t.Errorf("%s had messages in %v, want in 4 queues", topic, admin.queues[topic])
				}
				if _, err := admin.Lag(ctx, "x", topic); err == nil {
					t.Errorf("%s still exists", topic)
				}
			}

			for key, topics := range admin.topics {
				if len(topics) != 1 {
					t.Errorf("key %s is in %v", key, topics)
				}
			}
		})
	}
}
