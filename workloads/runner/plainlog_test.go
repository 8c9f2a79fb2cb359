//go:build application

package runner

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"rmqbench/results"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/internal/drivers"
)

// The outages of a run agree with a plain log of every send and delivery of the same clients.
func TestOutagesAgreeWithPlainLog(t *testing.T) {
	const tolerance = 200 * time.Millisecond
	const workload = `
topics: {orders: {queues: 2}}
producers: {shop: {count: 1}}
consumers: {billing: {members: 1}}
phases:
  load: {duration: 45s, arrivals: 100/s, events: [{at: 5s, fault: {%s: master of broker-a, for: %s}}]}
  drain: {duration: 60s}
limits: {lateness: 1s}
faultProbes: false
`

	for _, name := range []string{"wire", "client-go", "client-java"} {
		for _, c := range []struct{ profile, fault, length string }{
			{"go-2m-2s-async", "freeze", "2500ms"}, {"go-single", "kill", "4s"}, {"go-controller", "freeze", "15s"},
		} {
			t.Run(name+"-"+c.profile, func(t *testing.T) {
				t.Parallel()

				log, run := runWithPlainLog(t, name, c.profile, fmt.Sprintf(workload, c.fault, c.length))
				truth := map[string]time.Duration{results.Producers: log.longestSilence(), results.Consumers: log.longestWait()}
				for clients, want := range truth {
					got := time.Duration(run.OutageTotals[clients].MaxMillis) * time.Millisecond
					t.Logf("%s: reported %s, logged %s", clients, got, want.Round(time.Millisecond))

					isNoOutage := got < time.Second && want < time.Second
					if (got-want).Abs() > tolerance && !isNoOutage {
						t.Errorf("the outage for %s differs from the log by %s", clients, got-want)
					}
				}
			})
		}
	}
}

func runWithPlainLog(t *testing.T, driverName, profile, workload string) (*plainLog, *results.Run) {
	path := filepath.Join(t.TempDir(), "workload.yaml")
	if err := os.WriteFile(path, []byte(workload), 0o600); err != nil {
		t.Fatal(err)
	}
	builtIn, err := drivers.Find(driverName)
	if err != nil {
		t.Fatal(err)
	}

	log := &plainLog{acks: map[string][]time.Time{}, acked: map[position]time.Time{}, deliveries: map[driver.Queue][]delivery{}}
	spec := builtIn
	spec.Name = "logging"
	spec.New = func(o driver.Options) (_ driver.Driver, err error) {
		o.Cold = true
		log.Driver, err = builtIn.New(o)
		if process, ok := log.Driver.(driver.Subprocess); ok {
			return plainLogOfProcess{log, process}, err
		}
		return log, err
	}

	job, err := Prepare(t.Context(), Options{Workload: path, Profile: profile, OwnDrivers: []driver.Spec{spec}, Out: t.TempDir()})
	if err != nil {
		t.Fatal(err)
	}
	rec, err := job.Run(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	return log, &rec.Run
}

// plainLog is a driver that logs what the workload's only producer and its consumer see.
type plainLog struct {
	driver.Driver

	mu         sync.Mutex
	acks       map[string][]time.Time // by broker
	acked      map[position]time.Time
	deliveries map[driver.Queue][]delivery
}

type plainLogOfProcess struct {
	*plainLog
	driver.Subprocess
}

type position struct {
	driver.Queue
	offset int64
}

type delivery struct {
	position
	at time.Time
}

func (l *plainLog) NewProducer(ctx context.Context, cfg driver.ProducerConfig) (driver.Producer, error) {
	done := cfg.Done
	cfg.Done = func(m *driver.Message, r driver.Result) {
		if r.Outcome == driver.Acked && !strings.HasPrefix(m.Key, "probe-") {
			queue := driver.Queue{Broker: strings.Clone(r.Broker), ID: r.Queue}
			l.mu.Lock()
			l.acks[queue.Broker] = append(l.acks[queue.Broker], time.Now())
			l.acked[position{queue, r.Offset}] = time.Now()
			l.mu.Unlock()
		}
		done(m, r)
	}
	return l.Driver.NewProducer(ctx, cfg)
}

func (l *plainLog) NewConsumer(ctx context.Context, cfg driver.ConsumerConfig) (driver.Consumer, error) {
	handle := cfg.Handle
	cfg.Handle = func(r *driver.Received) error {
		queue := driver.Queue{Broker: strings.Clone(r.Broker), ID: r.Queue}
		l.mu.Lock()
		l.deliveries[queue] = append(l.deliveries[queue], delivery{position{queue, r.Offset}, time.Now()})
		l.mu.Unlock()
		return handle(r)
	}
	return l.Driver.NewConsumer(ctx, cfg)
}

// longestSilence returns the longest time between two acknowledgements of a broker.
func (l *plainLog) longestSilence() (longest time.Duration) {
	for _, times := range l.acks {
		for i := 1; i < len(times); i++ {
			longest = max(longest, times[i].Sub(times[i-1]))
		}
	}
	return longest
}

// longestWait returns the longest time in which a queue delivered nothing, although it had an acknowledged
// message that it had never delivered.
func (l *plainLog) longestWait() (longest time.Duration) {
	for _, all := range l.deliveries {
		for i, d := range all {
			ackedAt, wasAcked := l.acked[d.position]
			isRepeat := slices.ContainsFunc(all[:i], func(earlier delivery) bool { return earlier.position == d.position })
			if !wasAcked || isRepeat {
				continue
			}

			since := ackedAt
			for _, next := range all[:i+1] {
				if next.at.After(since) {
					longest = max(longest, next.at.Sub(since))
					since = next.at
				}
			}
		}
	}
	return longest
}
