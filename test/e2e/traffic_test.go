//go:build e2e

package e2e

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"rmqbench/refbroker/protocol"
	"rmqbench/results"
	"rmqbench/test/internal/harness"
)

// TestCapturedMessages sends the same files with every driver, and from two generators.
func TestCapturedMessages(t *testing.T) {
	t.Parallel()

	const messages = `{"key": "a", "tag": "paid", "properties": {"region": "cn"}, "body": {"id":"1"}}
{"key": "b", "tag": "new", "bodyBase64": "Uk1RQv8="}`
	const workload = `
broker: {waitTimeMillsInSendQueue: 60000, osPageCacheBusyTimeOutMills: 60000} # a busy machine must not cause rejections
topics: {orders: {queues: 2}, events: {queues: 2}}
producers:
  shop: {topic: orders, timeout: 1m, content: {kind: messages, path: orders.jsonl}}
  web: {topic: events, timeout: 1m, content: {kind: template, template: '{"id":"{{uuid}}"}'}}
consumers: {billing: {topic: orders, tags: paid, mode: MODE}, audit: {topic: events, mode: MODE}}
phases: {load: {arrivals: {shop: {trace: {file: curve.csv}}, web: 20/s}}, drain: {duration: 1m}}
thresholds: [send.errorRate == 0]
limits: {lateness: 1m}`
	for args, mode := range map[string]string{
		"--driver client-go": "push", "--driver wire --generators 2": "push",
		"--profile go-proxy --set protocol=grpc": "pop",
	} {
		c := rmqbench(t, strings.Fields("run own.yaml --out run "+args)...)
		for name, text := range map[string]string{
			"own.yaml": strings.ReplaceAll(workload, "MODE", mode), "orders.jsonl": messages, "curve.csv": "time,count\n0,10\n0.5,30\n",
		} {
			harness.Must(t, os.WriteFile(filepath.Join(c.dir, name), []byte(text), 0o600))
		}

		c.run(t, 0)
		if l := c.record(t, "run").Run.Ledger; l.Acked != 60 || l.Received != 40 || l.Lost+l.Corrupt+l.Foreign != 0 {
			t.Errorf("%s: %+v, want 60 acknowledged and 40 received", args, l)
		}
	}
}

func TestClientCertificate(t *testing.T) {
	t.Parallel()

	cluster, trusted := startWithMutualTLS(t, patientBroker)
	defer cluster.Stop()
	stranger := filepath.Join(t.TempDir(), "stranger")
	writeCertificate(t, stranger)

	present := func(name string) string {
		return " --set tls=true --set tlsCert=" + name + ".pem --set tlsKey=" + name + ".key"
	}

	run := func(args string, code int) *command {
		c := rmqbench(t,
			slices.Concat(strings.Fields("run --messages 25 --rate 100KB/s --size 1KB --out run --namesrv "+cluster.NameServer()+" "+args),
				[]string{"--set", "limits.lateness=1m"})...)
		c.run(t, code)
		return c
	}
	if l := run("--driver wire --generators 2"+present(trusted), 0).record(t, "run").Run.Ledger; l.Received != 25 {
		t.Errorf("%+v, want 25 received", l)
	}

	for args, want := range map[string]string{
		"--driver wire":                     "requires a client certificate",
		"--driver wire --set tls=true":      "requires a client certificate",
		"--driver wire" + present(stranger): "does not accept the certificate in tlsCert",
		"--driver wire" + present("absent"): "must be PEM files",
		present(trusted):                    "cannot present a certificate",
	} {
		run(args, 2).wantStderrLine(t, want)
	}
}

// TestClientOptions checks what reaches the broker when producers collect batches, send one-way and compress small bodies.
func TestClientOptions(t *testing.T) {
	t.Parallel()

	const workload = `
topics: {orders: }
producers:
  collector: {timeout: 1m, size: 100B, batch: {linger: 10s, messages: 5}}
  careless: {size: 200B, oneWay: true}
  packer: {timeout: 1m, size: 300B, content: zero, compression: zlib, compressFrom: 256B}
consumers: {billing: }
phases: {load: {duration: 500ms, arrivals: {collector: 100/s, careless: 60/s, packer: 40/s}}, drain: {duration: 1m}}
limits: {lateness: 1m}`

	for _, name := range []string{"client-go", "wire"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()

			s := newEmptySource(t, harness.StartCluster(t, "go-single", patientBroker))
			s.create(t, "orders", 1, "billing")

			run := s.runText(t, workload, "--driver", name)
			sends := map[string]results.Operation{}
			for _, o := range run.Phases[0].Operations {
				sends[o.Name+" "+o.Group] = o
			}

			// The first message of each batch waits for four others, which come every 10 ms.
			if o := sends["send collector"]; o.Count != 50 || o.Sends != 10 || o.Latency.Max < 40_000 {
				t.Errorf("batches: %+v", o)
			}
			if o := sends["send careless"]; o.OneWay != 30 || o.Count+o.Failures() != 0 || run.Ledger.Acked != 70 {
				t.Errorf("one-way sends: %+v", o)
			}
			if got := s.countCompressed(t, "orders"); got != 20 {
				t.Errorf("the broker has %d compressed messages, want 20", got)
			}
		})
	}
}

// patientBroker has the settings with which a busy machine causes no rejections.
var patientBroker = map[string]string{"waitTimeMillsInSendQueue": "60000", "osPageCacheBusyTimeOutMills": "60000"}

func (s *source) countCompressed(t *testing.T, topic string) (n int) {
	for offset := range int64(len(s.read(t, topic).sizes)) {
		response, err := s.admin.Node(s.broker).Do(t.Context(),
			protocol.NewRequest(protocol.CodePullMessage, &protocol.PullMessageRequestHeader{
				ConsumerGroup: protocol.ToolsGroup, Topic: topic, QueueOffset: offset, MaxMsgNums: 1,
				SysFlag: protocol.PullSubscription, Subscription: "*",
			}))

		harness.Must(t, err)
		harness.Must(t, protocol.DecodeMessages(response.Body, func(m *protocol.Message) error {
			n += int(m.SysFlag & protocol.SysFlagCompressed)
			return nil
		}))
	}

	return n
}

// TestProducersAloneConsumersAlone drains what another run and another application have left in a topic.
func TestProducersAloneConsumersAlone(t *testing.T) {
	t.Parallel()
	s := newEmptySource(t, harness.StartCluster(t, "go-single", patientBroker))
	s.create(t, "orders", 4, "client-go", "wire")
	s.runText(t, `
topics: {orders: }
producers: {shop: {count: 2, size: 100B, timeout: 1m}}
phases: {load: {messages: 2000, arrivals: {closedLoop: {concurrency: 16}}}}`, "--driver", "wire")
	_, err := s.admin.Node(s.broker).Do(t.Context(),
		&protocol.Command{Code: protocol.CodeSendMessageV2, Body: []byte("of an application"),
			Header: &protocol.SendMessageRequestHeader{ProducerGroup: "other", Topic: "orders", DefaultTopic: protocol.TopicAutoCreate}})
	harness.Must(t, err)

	for _, name := range []string{"client-go", "wire"} {
		workload := "topics: {orders: }\nconsumers: {" + name +
			": }\nphases: {drain: {duration: 1m}}\nthresholds: [gaps == 0, drain.catchUp < 1m]"
		refused := s.prepareText(t, workload, "--driver", name)
		refused.run(t, 2)
		refused.wantStderrLine(t, "allowSharedGroups="+name)

		run := s.runText(t, workload, "--driver", name, "--set", "allowSharedGroups="+name)
		if l := run.Ledger; l.Received != 2001 || l.Identified != 2000 || !l.Gaps.IsKnown() || l.Duplicated != 0 {
			t.Errorf("%s: %+v", name, l)
		}
		if p := run.Phases[0]; p.Backlog != 2001 || p.Operations[0].Latency.Count != 2000 || p.Operations[0].Untimed != 1 {
			t.Errorf("%s: %+v", name, p)
		}
	}
}
