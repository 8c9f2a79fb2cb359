//go:build e2e || soak

package e2e

import (
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/profiles"
	"rmqbench/refbroker/protocol"
	"rmqbench/test/internal/harness"
	"rmqbench/workloads/driver"
	"rmqbench/workloads/language"
)

// TestDerive checks what does not depend on timing; TestSoakDeriveRoundTrip also runs the result.
func TestDerive(t *testing.T) {
	t.Parallel()

	s := newSource(t, harness.StartCluster(t, "go-single", nil), "--set", "scale=0.02", "--set", "phases.warm-up.duration=100ms")
	stored := s.read(t, "orders")
	plan, err := language.Load(s.derive(t, "--with-messages"), language.Options{})
	harness.Must(t, err)
	planned := plan.Phases[0].Arrivals[0].Planned(plan.Phases[0].Duration)
	records := plan.Producers[0].Content.Records
	if math.Round(planned) != float64(len(stored.sizes)) || len(records) != len(stored.sizes) || len(plan.Consumers) != 2 {
		t.Errorf("%g messages, %d records and the groups %+v, for %d stored messages", planned, len(records), plan.Consumers,
			len(stored.sizes))
	}

	for args, want := range map[string]string{
		"orders --between -2h,-1h": "it has messages from", "order": "the cluster has no topic order",
	} {
		c := rmqbench(t, strings.Fields("init --namesrv "+s.nameServer+" --from-topic "+args)...)
		c.run(t, 2)
		c.wantStderrLine(t, want)
	}
}

// newSource returns a cluster whose topic orders has the messages of a flash sale.
func newSource(t *testing.T, c profiles.Cluster, args ...string) *source {
	s := newEmptySource(t, c)
	s.run(t, "flashsale", "orders", []string{"orders-fulfilment", "orders-analytics"}, args...)
	return s
}

// run runs a workload on a new topic and new groups that outlast the run.
func (s *source) run(t *testing.T, workload, topic string, groups []string, args ...string) {
	s.create(t, topic, 8, groups...)
	s.prepare(t, workload, slices.Concat([]string{"--driver", "wire",
		"--set", "thresholds=[lost == 0, {threshold: send.errorRate < 100%, replacesDefault: true}]", "--set",
		"limits.lateness=1m", "--set", "phases.drain.duration=5m",
	}, args)...).run(t, 0)
}

// derive returns the file of the derived workload, and checks that the groups and their offsets are unchanged.
func (s *source) derive(t *testing.T, args ...string) string {
	state := func() (offsets protocol.ConsumerOffsetTable, names []string) {
		offsets, err := s.admin.Node(s.broker).ConsumerOffsets(t.Context())
		harness.Must(t, err)
		topics, groups, err := s.admin.Names(t.Context())
		harness.Must(t, err)
		return offsets, append(topics, groups...)
	}

	offsets, names := state()
	c := rmqbench(t, append([]string{"init", "--from-topic", "orders", "--namesrv", s.nameServer}, args...)...)
	c.run(t, 0)
	t.Log(c.stdout)
	if offsetsAfter, namesAfter := state(); !reflect.DeepEqual(offsets.OffsetTable, offsetsAfter.OffsetTable) ||
		!slices.Equal(names, namesAfter) {
		t.Errorf("the broker had %v and %q, and now has %v and %q", offsets, names, offsetsAfter, namesAfter)
	}

	return filepath.Join(c.dir, "orders.yaml")
}

// traffic describes all messages of a topic.
type traffic struct {
	stored []time.Time
	sizes  []int
	tags   map[string]int
}

func (s *source) read(t *testing.T, topic string) traffic {
	all := traffic{tags: map[string]int{}}
	harness.Must(t, s.admin.Messages(t.Context(), topic, func(r *driver.Received) {
		all.stored = append(all.stored, r.Stored)
		all.sizes = append(all.sizes, len(r.Body))
		all.tags[strings.Clone(r.Tag)]++
	}))
	return all
}
