//go:build e2e

package diagnosis

import (
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"rmqbench/internal/eventually"
	"rmqbench/profiles/faults"
	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// TestGrossCauses is the part of the blind test that holds on an overloaded machine, which may add findings of its own.
func TestGrossCauses(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker, durable, injectedFaults...)
	for want, fault := range map[truth]faults.Fault{
		{Cause: results.CauseDisk, Where: "broker-b"}: {
			Action: faults.SlowDisk, Target: "broker-b", By: 200 * time.Millisecond,
		},
		{Cause: results.CauseNetworkDelay, Where: "broker-a"}: {
			Action: faults.Delay, Target: "broker-a", Peers: clients, By: 75 * time.Millisecond,
		},
		{Cause: results.CauseSlowMember, Where: "billing", Part: "0"}: {},
	} {
		t.Run(string(want.Cause), func(t *testing.T) {
			s := newScenario(refbroker, string(want.Cause), 1)
			s.syncSlaves = false
			s.driver = "wire"
			s.group = "billing"
			s.rate = 100
			s.duration = 4 * time.Second

			if fault.Action == "" {
				s.addCauses(want.Cause)
			} else {
				s.addFault(fault)
			}

			if findings := s.run(t, c, t.TempDir()).Diagnosis.Findings; !slices.ContainsFunc(findings, want.matches) {
				t.Errorf("%+v is not among the findings %+v", want, findings)
			}
		})
	}
}

const existingTopicWorkload = `
topics: {%[1]s: {}}
consumers: {%[1]s-readers: {}}
phases: {load: {duration: %s, arrivals: 50/s}, drain: {duration: 500ms}}
`

// TestRouteFindings loads existing topics whose routes show the cause.
func TestRouteFindings(t *testing.T) {
	t.Parallel()

	c := startCluster(t, refbroker, plain)
	for cause, route := range map[results.Cause]struct {
		brokers              []string
		write, read, growsTo int32 // queues on each broker
		duration             time.Duration
	}{
		results.CauseUnreadableQueues: {masters, 6, 3, 0, time.Second},
		results.CauseUnevenRoute:      {masters[:1], 4, 4, 0, time.Second},
		results.CauseRouteChange:      {masters, 2, 2, 8, 6 * time.Second},
	} {
		t.Run(string(cause), func(t *testing.T) {
			t.Parallel()

			topic := string(cause)
			out := filepath.Join(t.TempDir(), "run")
			c.updateTopic(t, topic, route.brokers, route.write, route.read)
			p := startRun(t, c, fmt.Sprintf(existingTopicWorkload, topic, route.duration), out,
				"--driver", "wire", "--set", "provision=false", "--yes")
			if route.growsTo > 0 {
				c.awaitMessages(t, p, topic, 1)
				c.updateTopic(t, topic, route.brokers, route.growsTo, route.growsTo)
			}

			findings := awaitRun(t, p, out).Diagnosis.Findings
			want := truth{Cause: cause, Where: topic}
			i := slices.IndexFunc(findings, want.matches)
			if i < 0 {
				t.Fatalf("%+v is not among the findings %+v:\n%s", want, findings, p.Output)
			}

			beforeLoad, _, hasProgress := strings.Cut(strings.Join(strings.Fields(p.Output.String()), " "), "achieved")
			if what := findings[i].What.Text; route.growsTo == 0 && (what == "" || !hasProgress || !strings.Contains(beforeLoad, what)) {
				t.Errorf("%q is not printed before the first progress line:\n%s", what, p.Output)
			}
		})
	}
}

// updateTopic creates or changes a topic, and waits until its route has all the brokers.
func (c *cluster) updateTopic(t *testing.T, topic string, brokers []string, write, read int32) {
	for _, b := range brokers {
		harness.Must(t, c.admin(b).CreateTopic(t.Context(), &protocol.CreateTopicRequestHeader{
			Topic: topic, WriteQueueNums: write, ReadQueueNums: read, Perm: protocol.PermRead | protocol.PermWrite,
			TopicFilterType: "SINGLE_TAG",
		}))
	}

	eventually.NoError(t, func() error {
		route, err := c.admin("namesrv").Route(t.Context(), topic)
		return harness.Expect(err == nil && len(route.QueueDatas) == len(brokers), "route %+v: %v", route, err)
	})
}
